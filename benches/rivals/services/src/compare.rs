//! Asks Atoll and another service in turns.

use std::time::Duration;

use atoll_client::Level;
use rig::{Asked, Asker, Failure, Loop, ProcessorTime, pause};
use rustix::process::Pid;

use crate::Arguments;
use crate::atoll::Atoll;
use crate::report::{self, Measured, Spent, Targets};

/// What a cluster has left to do when it was asked no more, before the other is.
const REST: Duration = Duration::from_secs(1);

pub(crate) const GET_ONE: Request = Request::new("get ONE, 1 node", Asked::Get, Level::One);
pub(crate) const GET_QUORUM: Request = Request::new("get QUORUM", Asked::Get, Level::Quorum);
pub(crate) const PUT_QUORUM: Request = Request::new("put QUORUM, fsync", Asked::Put, Level::Quorum);
pub(crate) const SCAN_QUORUM: Request =
    Request::new("scan of 100 keys", Asked::Scan, Level::Quorum);

/// A store that runs.
pub(crate) trait Service {
    /// Its name in the table.
    const NAME: &str;

    type Asker: Asker;

    /// Its processes.
    fn pids(&self) -> Result<Vec<Pid>, Failure>;

    /// Writes the keys of `lap`, and returns each way in which it is to be asked. Targets are for the first one.
    async fn prepare(
        &mut self,
        lap: &Loop,
        arguments: &Arguments,
    ) -> Result<&mut [Clients<Self::Asker>], Failure>;
}

/// The askers of a loop, and how they are connected.
pub(crate) type Clients<A> = (String, Vec<A>);

/// One request to both.
#[derive(Clone, Copy)]
pub(crate) struct Request {
    name: &'static str,
    asked: Asked,
    level: Level,
    targets: Targets,
}

impl Request {
    const fn new(name: &'static str, asked: Asked, level: Level) -> Self {
        Self { name, asked, level, targets: Targets::NONE }
    }

    /// With a target for the ratio of the rates.
    pub(crate) fn at_least(mut self, ratio: f64) -> Self {
        self.targets.rate_min = Some(ratio);
        self
    }

    /// With a target for the ratio of the 99th percentiles.
    pub(crate) fn p99_at_most(mut self, ratio: f64) -> Self {
        self.targets.p99_max = Some(ratio);
        self
    }
}

/// Measures `requests` to a new cluster of so many `nodes`, and to `rival`.
pub(crate) async fn compare<S: Service>(
    arguments: &Arguments,
    nodes: usize,
    rival: &mut S,
    requests: &[Request],
) -> Result<(), Failure> {
    let mut atoll = Atoll::start(arguments, (&arguments.atoll, "atoll"), nodes).await?;
    let (our_pids, their_pids) = (atoll.pids()?, rival.pids()?);
    report::print_header();
    for request in requests {
        let lap = Loop {
            asked: request.asked,
            level: request.level,
            askers: arguments.under_way,
            keys: arguments.keys,
            value_bytes: arguments.value_bytes,
            span: Duration::from_secs(arguments.seconds),
        };
        let (_, ours) = &mut atoll.prepare(&lap, arguments).await?[0];
        let theirs = rival.prepare(&lap, arguments).await?;
        let mut our_rounds = Vec::new();
        let mut their_rounds: Vec<_> = theirs.iter().map(|_| Vec::new()).collect();
        for _ in 0..arguments.rounds {
            our_rounds.push(measure(&lap, ours, (&our_pids, &their_pids)).await?);
            for ((_, askers), rounds) in theirs.iter_mut().zip(&mut their_rounds) {
                rounds.push(measure(&lap, askers, (&their_pids, &our_pids)).await?);
            }
        }
        report::print_rounds((request.name, Atoll::NAME), &our_rounds);
        let mut targets = request.targets;
        for ((how, _), rounds) in theirs.iter().zip(&their_rounds) {
            report::print_rounds((how, S::NAME), rounds);
            report::print_ratios(
                &our_rounds,
                rounds,
                std::mem::replace(&mut targets, Targets::NONE),
            );
        }
    }
    atoll.stop().await
}

/// Runs `lap`, after a rest, against the servers `asked`, while `other` have nothing to do.
pub(crate) async fn measure<A: Asker>(
    lap: &Loop,
    askers: &mut Vec<A>,
    (asked, other): (&[Pid], &[Pid]),
) -> Result<Measured, Failure> {
    pause(REST).await;
    let before = Clocks::read(asked, other)?;
    let run = lap.run(askers).await?;
    let after = Clocks::read(asked, other)?;
    if let Some(error) = &run.error {
        println!("first error: {error}");
    }
    let since = |clock: fn(&Clocks) -> &ProcessorTime| clock(&after).micros_since(clock(&before));
    let spent = since(|of| &of.asked) + since(|of| &of.own);
    let other = since(|of| &of.other);
    let rest = since(|of| &of.machine) - spent - other;
    Ok(Measured::of(&run, Spent { asked: spent, other, rest }))
}

/// Processor time at one moment.
struct Clocks {
    asked: ProcessorTime,
    own: ProcessorTime,
    other: ProcessorTime,
    machine: ProcessorTime,
}

impl Clocks {
    fn read(asked: &[Pid], other: &[Pid]) -> Result<Self, Failure> {
        Ok(Self {
            asked: ProcessorTime::of(asked)?,
            own: ProcessorTime::own()?,
            other: ProcessorTime::of(other)?,
            machine: ProcessorTime::machine()?,
        })
    }
}
