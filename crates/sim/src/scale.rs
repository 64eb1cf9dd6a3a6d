//! Simulates the autoscaling of a datacenter with varying traffic, servers and faults.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_node::control::autoscale::model::{
    Faults, Outcome, Policy, Scenario, ServerModel, Traffic, simulate,
};
use atoll_prng::Prng;
use atoll_protocol::scale::Rules;
use parking_lot::Mutex;

/// The traffic patterns that each seed runs.
const COURSES: [&str; 2] = ["a day", "a rise within 30 minutes"];

/// The report's label for Atoll's autoscaling policy, which must meet all guarantees.
pub const OURS: &str = "these rules";

/// The report's label for the conventional autoscaling policy, which is run for comparison.
const RATIO: &str = "a ratio rule";

/// The totals over all seeds for one traffic pattern and policy.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// The number of scenarios.
    pub runs: u64,
    /// Seeds of the scenarios in which requests were too slow at any time.
    pub slow: Vec<u64>,
    /// The total time during which requests were too slow.
    pub over: Duration,
    /// The total duration of the scenarios.
    pub span: Duration,
    /// The total server hours.
    pub node_hours: f64,
    /// The total number of scale-outs and scale-ins.
    pub changes: usize,
    /// Violations: servers that were removed too early, or while they still held data.
    pub broken: Vec<String>,
}

/// Runs `seeds` scenarios per traffic pattern, starting at seed `from`, on `jobs` threads. Returns totals by pattern and policy.
pub fn tally(from: u64, seeds: u64, jobs: u16) -> BTreeMap<(&'static str, &'static str), Tally> {
    let (next, all) = (AtomicU64::new(from), Mutex::new(BTreeMap::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= from + seeds {
                        return;
                    }
                    // The ratio rule oscillates heavily, so only a tenth of the seeds run it.
                    let policies =
                        if seed.is_multiple_of(10) { &[OURS, RATIO][..] } else { &[OURS] };
                    for course in COURSES {
                        for &policy in policies {
                            let outcome = simulate(&scenario(seed, course, policy));
                            let mut all = all.lock();
                            let tally: &mut Tally = all.entry((course, policy)).or_default();
                            match outcome {
                                Some(outcome) => tally.add(seed, &outcome),
                                None => {
                                    tally.broken.push(format!("seed {seed}: a change was refused"))
                                }
                            }
                        }
                    }
                }
            });
        }
    });
    all.into_inner()
}

/// Draws a scenario with a random server model and a peak of ten times the minimum traffic.
fn scenario(seed: u64, course: &str, policy: &str) -> Scenario {
    let mut prng = Prng::stream(seed, "scale");
    let server = ServerModel {
        requests_max: 10_000.0 * (1.0 + 9.0 * prng.fraction()),
        p99_idle: Duration::from_micros(prng.between(1_000, 5_000)),
        starts_after: Duration::from_secs(prng.between(30, 180)),
        ..ServerModel::default()
    };
    let low = server.requests_max * (0.5 + 0.5 * prng.fraction());
    let traffic = if course == COURSES[0] {
        Traffic::days(low, 10.0 * low, 1)
    } else {
        Traffic::rise(low, 10.0 * low, Duration::from_mins(30))
    };
    let rules = Rules { per_rack_max: 12, ..Rules::default() };
    let policy = if policy == OURS { Policy::Rules(rules) } else { Policy::Ratio(rules, 600) };
    let data = prng.between(10, 100) << 30;
    Scenario { seed, traffic, server, racks: 3, data, policy, faults: Faults::Some }
}

impl Display for Tally {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { runs, slow, over, span, node_hours, changes, .. } = self;
        let share = over.as_secs_f64() / span.as_secs_f64().max(1.0) * 100.0;
        let hours = node_hours / self.each();
        let slow = slow.len();
        write!(
            f,
            "{share:.3}% of the time too slow, in {slow} of {runs}; {hours:.0} node hours and "
        )?;
        write!(f, "{:.1} changes each", *changes as f64 / self.each())
    }
}

impl Tally {
    #[expect(clippy::cast_precision_loss, reason = "runs are few")]
    fn each(&self) -> f64 {
        self.runs.max(1) as f64
    }

    fn add(&mut self, seed: u64, outcome: &Outcome) {
        self.runs += 1;
        if !outcome.over.is_zero() {
            self.slow.push(seed);
        }
        self.over += outcome.over;
        self.span += outcome.span;
        self.node_hours += outcome.node_hours;
        self.changes += outcome.out + outcome.back;
        let found = [
            (outcome.back_too_soon, "servers left within two hours after others came"),
            (outcome.removed_with_data, "a server was removed while it had data"),
        ];
        for (_, what) in found.into_iter().filter(|(count, _)| *count > 0) {
            self.broken.push(format!("seed {seed}: {what}"));
        }
    }
}
