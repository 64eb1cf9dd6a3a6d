//! Runs a scenario and reports the outcome.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::scale::{Decision, History, Kind, Moment, Overloads, Rules, decide};
use atoll_protocol::time::{MonoTime, WallTime};

use super::world::World;
use super::{Faults, Policy, Scenario, ServerModel, Traffic};

/// How often the load of the servers is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The time step while data moves, because the throttle works in one-second intervals.
const COPY_STEP: Duration = Duration::from_secs(1);

/// A scale-in this soon after a scale-out counts as flapping.
const TOO_SOON: Duration = Duration::from_hours(2);

/// The fraction of a datacenter's requests that may be slow.
const SLOW_MAX: f64 = 0.01;

/// The evaluation interval, scale-in delay and tolerance of the ratio policy.
const RATIO_EVERY: Duration = Duration::from_secs(15);
const RATIO_PATIENCE: Duration = Duration::from_mins(5);
const RATIO_TOLERANCE: f64 = 0.1;

/// The result of a simulation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The simulated duration.
    pub span: Duration,
    /// The time during which over 1% of requests were refused or missed the latency objective.
    pub over: Duration,
    /// The peak p99 latency of the slowest server.
    pub p99_worst: Duration,
    /// The total running time of all servers, in hours.
    pub node_hours: f64,
    /// The peak number of servers.
    pub servers_most: usize,
    /// The number of scale-outs.
    pub out: usize,
    /// The number of scale-ins.
    pub back: usize,
    /// The number of scale-ins within two hours of a scale-out.
    pub back_too_soon: usize,
    /// The bytes copied, as a multiple of the data size.
    pub moved: f64,
    /// Servers that were removed while they had data.
    pub removed_with_data: usize,
}

/// A scaling policy and its state.
struct Decider {
    policy: Policy,
    history: History,
    overloads: Overloads,
    outs: Vec<MonoTime>,
    ins: Vec<MonoTime>,
    /// The server counts that the ratio policy has recently recommended.
    recommendations: VecDeque<(Duration, usize)>,
}

/// A scaling decision.
enum Change {
    None,
    Out(u16),
    In(Vec<Name>),
}

/// Runs `scenario` to the end of its traffic. Returns `None` if the initial topology or a change to it is invalid.
pub fn simulate(scenario: &Scenario) -> Option<Outcome> {
    let (rules, per_rack) = match scenario.policy {
        Policy::Rules(rules) | Policy::Ratio(rules, _) => (rules, rules.per_rack_min),
        Policy::Fixed(per_rack) => (Rules::default(), per_rack),
    };
    run(scenario, World::new(scenario, per_rack, Kind::Fixed)?, rules, |_| false)
}

/// Runs three racks of `per_rack` servers from the moment at which their load has fallen to 15%, until half of the servers are
/// terminated or two days have passed. [`Outcome::span`] is that time. Returns `None` if a topology is invalid.
pub fn time_to_halve(per_rack: u16) -> Option<Outcome> {
    let server = ServerModel::default();
    let rules = Rules { per_rack_max: per_rack, ..Rules::default() };
    let requests = server.requests_max * 3.0 * f64::from(per_rack) * 0.15;
    let scenario = Scenario {
        seed: 0,
        traffic: Traffic::days(requests, requests, 2),
        server,
        racks: 3,
        // 8 GiB per server. With 10 GiB, the amount of data alone would keep more than half of the servers running.
        data: u64::from(per_rack) * (8 << 30),
        policy: Policy::Rules(rules),
        faults: Faults::None,
    };
    let world = World::new(&scenario, per_rack, Kind::Elastic)?;
    let half = world.servers.len() / 2;
    run(&scenario, world, rules, |world| world.servers.len() <= half)
}

/// Advances `world` until the traffic ends or it `is_done`.
pub(super) fn run(
    scenario: &Scenario,
    mut world: World<'_>,
    rules: Rules,
    is_done: impl Fn(&World<'_>) -> bool,
) -> Option<Outcome> {
    let mut decider = Decider {
        policy: scenario.policy,
        history: History::new(&rules),
        overloads: Overloads::default(),
        outs: Vec::new(),
        ins: Vec::new(),
        recommendations: VecDeque::new(),
    };
    let mut outcome = Outcome { span: scenario.traffic.span(), ..Outcome::default() };
    let mut polled_at = Duration::ZERO;
    while world.now < outcome.span && !is_done(&world) {
        let step = if world.is_changing() { COPY_STEP } else { POLL_INTERVAL };
        world.advance(step)?;
        outcome.note(&world, scenario, rules.objective, step);
        if world.now < polled_at + POLL_INTERVAL {
            continue;
        }
        polled_at = world.now;
        match decider.decide(&world, &rules) {
            Change::None => {}
            Change::Out(per_rack) => {
                world.ask_for(per_rack);
                outcome.out += 1;
                decider.outs.push(MonoTime::ZERO.after(world.now));
            }
            Change::In(servers) => {
                world.decommission(&servers)?;
                outcome.back += 1;
                let now = MonoTime::ZERO.after(world.now);
                let is_soon = decider.outs.last().is_some_and(|out| now.since(*out) < TOO_SOON);
                outcome.back_too_soon += usize::from(is_soon);
                decider.ins.push(now);
            }
        }
    }
    outcome.span = outcome.span.min(world.now);
    outcome.moved = world.copied / scenario.data.max(1) as f64;
    outcome.removed_with_data = world.removed_with_data;
    Some(outcome)
}

impl Outcome {
    fn note(
        &mut self,
        world: &World<'_>,
        scenario: &Scenario,
        objective: Duration,
        step: Duration,
    ) {
        let (model, all) = (&scenario.server, scenario.traffic.at(world.now).max(1e-9));
        let living = || world.servers.values().filter(|server| server.lives(world.now));
        let slow: f64 =
            living().map(|server| server.asked / all * server.slow(model, objective)).sum();
        if slow > SLOW_MAX {
            self.over += step;
        }
        let worst = living().map(|server| server.p99(model)).max().unwrap_or_default();
        self.p99_worst = self.p99_worst.max(worst);
        self.node_hours += world.servers.len() as f64 * step.as_secs_f64() / 3_600.0;
        self.servers_most = self.servers_most.max(world.servers.len());
    }
}

impl Decider {
    fn decide(&mut self, world: &World<'_>, rules: &Rules) -> Change {
        match self.policy {
            Policy::Fixed(_) => Change::None,
            Policy::Rules(_) => self.by_rules(world, rules),
            Policy::Ratio(_, wanted) => self.by_ratio(world, (rules, wanted)),
        }
    }

    fn by_rules(&mut self, world: &World<'_>, rules: &Rules) -> Change {
        let (now, wall) =
            (MonoTime::ZERO.after(world.now), WallTime::from_micros(0).after(world.now));
        let group = world.group(rules, &mut self.overloads);
        if let Some(demand) = group.demand() {
            self.history.note(now, demand);
        }
        let Self { history, outs, ins, .. } = self;
        let moment = Moment { now, wall, history, peaks: &[], outs, ins };
        match decide(rules, &group, &moment) {
            Decision::Out { per_rack, .. } => Change::Out(per_rack),
            Decision::In { servers, .. } => Change::In(servers),
            Decision::Stay(_) => Change::None,
        }
    }

    /// Scales so that the mean load of the reporting servers reaches `wanted`.
    fn by_ratio(&mut self, world: &World<'_>, (rules, wanted): (&Rules, u64)) -> Change {
        if !world.now.as_secs().is_multiple_of(RATIO_EVERY.as_secs()) {
            return Change::None;
        }
        let group = world.group(rules, &mut self.overloads);
        let loads: Vec<u64> =
            group.serving().filter_map(|server| server.told).map(|(load, _)| load).collect();
        let servers = group.servers().count();
        let mean = loads.iter().sum::<u64>() as f64 / loads.len().max(1) as f64;
        let ratio = mean / wanted.max(1) as f64;
        let racks = group.racks.len().max(1);
        let is_near = (ratio - 1.0).abs() <= RATIO_TOLERANCE;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "servers are few"
        )]
        let desired = if is_near { servers } else { (servers as f64 * ratio).ceil() as usize };
        let limits =
            (usize::from(rules.per_rack_min) * racks, usize::from(rules.per_rack_max) * racks);
        let desired = desired.div_ceil(racks).saturating_mul(racks).clamp(limits.0, limits.1);
        self.recommendations.push_back((world.now, desired));
        self.recommendations.retain(|(at, _)| *at + RATIO_PATIENCE >= world.now);
        if desired > servers {
            return Change::Out(u16::try_from((desired - servers) / racks).unwrap_or(u16::MAX));
        }
        let patient =
            self.recommendations.iter().map(|(_, desired)| *desired).max().unwrap_or(servers);
        let excess = servers.saturating_sub(patient) / racks;
        let leaving = group.racks.values().flat_map(|rack| {
            let elastic = rack.iter().rev().filter(|server| server.kind == Kind::Elastic);
            elastic.take(excess).map(|server| server.name.clone())
        });
        let leaving: Vec<Name> = leaving.collect();
        if leaving.is_empty() { Change::None } else { Change::In(leaving) }
    }
}
