//! Commands about many runs: batches, mutants, and the worker that both start.

use std::ffi::OsString;
use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use atoll_sim::batch::candidates::{Candidate, Finder, arm, candidates};
use atoll_sim::batch::own_tests::TestPrograms;
use atoll_sim::batch::{
    Event, Failure, Job, Launch, Options, Process, Repeat, Stop, Summary, batch, describe_failure,
    execute, invariants_of_failure, mutants as hunt,
};
use atoll_sim::plan::{FailureFile, Plan, Tier};
use atoll_sim::run::Trace;

use crate::args::{Error, MutantsArgs, RunArgs, ScaleArgs, Verdict, WorkerArgs, say};

/// The number of seeds if neither `--seeds` nor `--time` is given.
const SEEDS_DEFAULT: u64 = 100;

/// The number of failures reported in full. Later ones show only seed and invariant, since one bug fails many seeds.
const TOLD_IN_FULL: usize = 5;

/// The maximum number of failure files.
const FILES_MAX: usize = 100;

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Where failure files go, below the current folder.
const FAILURE_FOLDER: &str = "target/sim";

/// Runs a batch of seeds.
pub(crate) fn run(arguments: &RunArgs, mutant: Option<&str>) -> Result<Verdict, Error> {
    let unbounded = arguments.time.is_some() && arguments.seeds.is_none();
    let options = Options {
        from: arguments.from,
        seeds: (!unbounded).then(|| arguments.seeds.unwrap_or(SEEDS_DEFAULT)),
        time: arguments.time,
        tier: arguments.tier.into(),
        needs: arguments.needs(mutant),
        repeat: if arguments.verify_all { Repeat::All } else { Repeat::Sample },
        stop: Stop::AtTheEnd,
    };
    let workers = workers(arguments.workers, mutant)?;
    let mut reporter = Reporter::new(options.tier, options.needs);
    let (summary, _) = batch(&options, workers, stopwatch(), |event| reporter.on_event(event));
    say(&summary.text());
    if let Some(error) = reporter.error {
        return Err(Error::File(error));
    }
    Ok(if summary.failures == 0 { Verdict::Kept } else { Verdict::Violated })
}

/// Reports a batch's progress and failures.
struct Reporter {
    tier: Tier,
    needs: &'static [&'static str],
    commit: String,
    failures: usize,
    last_progress: Duration,
    /// The first failure file that could not be written.
    error: Option<atoll_sim::plan::FileError>,
}

impl Reporter {
    fn new(tier: Tier, needs: &'static [&'static str]) -> Self {
        Self {
            tier,
            needs,
            commit: commit(),
            failures: 0,
            last_progress: Duration::ZERO,
            error: None,
        }
    }

    fn on_event(&mut self, event: Event<'_>) {
        match event {
            Event::Failed(failure) => self.on_failure(failure),
            Event::Progress(summary) => self.on_progress(summary),
        }
    }

    fn on_failure(&mut self, failure: &Failure) {
        self.failures += 1;
        let plan = Plan::draw_with(failure.seed, self.tier, self.needs);
        let path = failure_path(failure.seed);
        let broken = invariants_of_failure(failure);
        if self.failures <= TOLD_IN_FULL {
            say(&format!("{}\n", describe_failure(failure, &plan, &path)));
        } else {
            say(&format!("seed {}: {}\n", failure.seed, broken.join(", ")));
        }
        if self.failures <= FILES_MAX {
            let file = FailureFile::new(plan, self.commit.clone(), failure.violations());
            if let Err(error) = file.save(&path) {
                self.error.get_or_insert(error);
            }
        }
    }

    fn on_progress(&mut self, summary: &Summary) {
        if summary.took.saturating_sub(self.last_progress) >= PROGRESS_INTERVAL {
            self.last_progress = summary.took;
            let took = summary.took.as_secs();
            eprintln!("{took} s: {} seeds, {} failures", summary.seeds, summary.failures);
        }
    }
}

/// Runs the autoscaling simulation.
pub(crate) fn scale(arguments: &ScaleArgs) -> Verdict {
    let ScaleArgs { halve, seeds, from, jobs } = *arguments;
    if let Some(servers) = halve {
        return halve_datacenter(servers);
    }
    let mut verdict = Verdict::Kept;
    for ((course, policy), tally) in atoll_sim::scale::tally(from, seeds, jobs) {
        say(&format!("{course}, {policy}: {tally}\n"));
        if policy == atoll_sim::scale::OURS && !(tally.slow.is_empty() && tally.broken.is_empty()) {
            let slow = tally.slow.iter().take(TOLD_IN_FULL);
            slow.for_each(|seed| say(&format!("  seed {seed}: requests were too slow\n")));
            tally.broken.iter().take(TOLD_IN_FULL).for_each(|what| say(&format!("  {what}\n")));
            verdict = Verdict::Violated;
        }
    }
    verdict
}

fn halve_datacenter(servers: u16) -> Verdict {
    let Some(outcome) = atoll_node::control::autoscale::model::time_to_halve(servers / 3) else {
        say("a topology change was refused\n");
        return Verdict::Violated;
    };
    say(&format!(
        "halving {} servers: {:.1} hours, {} steps, requests too slow for {} s\n",
        outcome.servers_most,
        outcome.span.as_secs_f64() / 3_600.0,
        outcome.back,
        outcome.over.as_secs()
    ));
    Verdict::Kept
}

fn failure_path(seed: u64) -> PathBuf {
    Path::new(FAILURE_FOLDER).join(format!("seed-{seed}.json"))
}

/// Prints the table of all mutants.
pub(crate) fn list_mutants() -> Result<Verdict, Error> {
    say(&hunt::list(&candidates().map_err(Error::Usage)?));
    Ok(Verdict::Kept)
}

/// Searches for every mutant, or only the requested ones.
pub(crate) fn mutants(arguments: &MutantsArgs) -> Result<Verdict, Error> {
    let mut candidates = candidates().map_err(Error::Usage)?;
    let is_known = |name: &&String| candidates.iter().any(|candidate| candidate.name == *name);
    if let Some(unknown) = arguments.only.iter().find(|name| !is_known(name)) {
        return Err(Error::Usage(format!("there is no mutant `{unknown}`")));
    }
    if !arguments.only.is_empty() {
        candidates.retain(|candidate| arguments.only.iter().any(|name| name == candidate.name));
    }
    if let Some(first) = arguments.tenth {
        candidates = candidates.into_iter().skip(first.into()).step_by(10).collect();
    }
    let method = hunt::Hunt {
        seeds: arguments.seeds,
        time: Some(arguments.time_per),
        tier: arguments.tier.into(),
    };
    let (mut rows, mut programs) = (Vec::new(), None);
    for candidate in candidates {
        eprintln!("{}: {}", candidate.name, candidate.description);
        let row = match candidate.finder {
            Finder::Cluster => find_in_clusters(candidate, &method, arguments)?,
            Finder::Enumerator => {
                arm(candidate.name).map_err(Error::Usage)?;
                hunt::enumerate(candidate, &method, stopwatch())
            }
            Finder::Tests(target, filter) => {
                let programs = match &mut programs {
                    Some(programs) => programs,
                    None => programs.insert(TestPrograms::build().map_err(Error::Internal)?),
                };
                let killer = programs.killer(candidate.name, target, filter);
                hunt::Row::of_tests(candidate, killer.map_err(Error::Internal)?)
            }
        };
        match &row.found {
            Some((0, test)) => eprintln!("  found by {test}"),
            Some((seeds, invariant)) => eprintln!("  found after {seeds} seeds: {invariant}"),
            None => eprintln!("  NOT found in {} seeds", row.seeds),
        }
        if let Some((seed, invariants)) = &row.own_bug {
            eprintln!("  seed {seed} fails without it, too: a bug of our own ({invariants})");
        }
        rows.push(row);
    }
    say(&hunt::table(&rows));
    let all_found = rows.iter().all(|row| row.found.is_some());
    Ok(if all_found { Verdict::Kept } else { Verdict::Violated })
}

/// Tries the saved plan of `candidate`, and then random plans.
fn find_in_clusters(
    candidate: Candidate,
    method: &hunt::Hunt,
    arguments: &MutantsArgs,
) -> Result<hunt::Row, Error> {
    let name = candidate.name;
    let worker = |mutant| launch(arguments.workers.limit, mutant).map(Process::new);
    if let Some(plan) = hunt::saved_plan(name)?.filter(|plan| plan.tier == method.tier) {
        if let Some(row) = hunt::replay(candidate, plan, worker(Some(name))?, worker(None)?) {
            return Ok(row);
        }
        eprintln!("  its saved plan does not find it; `--save` replaces that plan");
    }
    let armed = workers(arguments.workers, Some(name))?;
    let row = method.run(candidate, armed, vec![worker(None)?], stopwatch());
    if let Some((seeds, _)) = row.found.as_ref().filter(|_| arguments.save) {
        hunt::save_plan(name, &Plan::draw_with(seeds - 1, method.tier, hunt::needs(name)))?;
    }
    Ok(row)
}

/// Carries out jobs until standard input ends.
pub(crate) fn work() -> Result<Verdict, Error> {
    let failed = |error: &dyn std::fmt::Display| Error::Internal(format!("worker: {error}"));
    for line in std::io::stdin().lock().lines() {
        let line = line.map_err(|error| failed(&error))?;
        let job: Job = serde_json::from_str(&line).map_err(|error| failed(&error))?;
        let outcome = execute(&job, Trace::Hash);
        let mut answer = serde_json::to_string(&outcome).map_err(|error| failed(&error))?;
        answer.push('\n');
        let mut out = std::io::stdout().lock();
        out.write_all(answer.as_bytes())
            .and_then(|()| out.flush())
            .map_err(|error| failed(&error))?;
    }
    Ok(Verdict::Kept)
}

fn workers(workers: WorkerArgs, mutant: Option<&str>) -> Result<Vec<Process>, Error> {
    let launch = launch(workers.limit, mutant)?;
    Ok((0..workers.jobs).map(|_| Process::new(launch.clone())).collect())
}

/// How to start this program as a worker.
pub(crate) fn launch(limit: Duration, mutant: Option<&str>) -> Result<Launch, Error> {
    let program = std::env::current_exe()
        .map_err(|error| Error::Internal(format!("cannot find this program: {error}")))?;
    let mut arguments = vec![OsString::from("worker")];
    if let Some(name) = mutant {
        arguments.extend(["--mutant".into(), name.into()]);
    }
    Ok(Launch { program, arguments, limit })
}

/// The commit that is checked out; empty where there is none.
pub(crate) fn commit() -> String {
    let mut git = Command::new("git");
    git.args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude", "*"]);
    let output = git.stdin(Stdio::null()).stderr(Stdio::null()).output();
    let text = output.ok().filter(|output| output.status.success());
    text.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

/// Returns a function that measures the time since this call.
#[expect(
    clippy::disallowed_methods,
    reason = "a batch has a budget of real time; runs never see it"
)]
fn stopwatch() -> impl Fn() -> Duration + Sync {
    let began = Instant::now();
    move || began.elapsed()
}
