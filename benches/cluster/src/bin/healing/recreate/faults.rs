//! What goes wrong meanwhile: one or two faults at a time, then a calm in which deletions can be purged.
//!
//! Invariants
//! - Every fault that has begun is ended, also when the other one cannot be.
//! - Only processes that the roster names are stopped: those are the cluster's own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use atoll_prng::Prng;
use rustix::process::{Pid, Signal, kill_process};

use rig::Failure;
use rig::pause;
use rig::{DevCluster, Node};

/// How long a fault lasts, in milliseconds: shorter and longer than it takes to be noticed.
const FAULT_MS: (u64, u64) = (300, 6_000);

/// How long nothing is wrong between two, in milliseconds: a purge takes two or three seconds.
const CALM_MS: (u64, u64) = (2_000, 7_000);

/// One in so many faults has a second one on top.
const SECOND_ONCE_IN: usize = 4;

/// Attempts to take back the faults of links: a busy node may miss one.
const HEAL_ATTEMPTS_MAX: u32 = 20;

/// One thing that goes wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fault {
    /// The process is killed, and started again.
    Kill(String),
    /// The process is stopped, and continued.
    Freeze(String),
    /// No link of it works.
    Isolate(String),
    /// The links between two nodes, or two datacenters, do not work.
    Cut(String, String),
}

/// How to end a fault.
enum Remedy {
    Start(String),
    Continue(Pid),
    Heal,
}

/// How often which fault was injected.
pub(crate) type Injected = BTreeMap<&'static str, u32>;

/// Begins and ends faults until `stopped`; in the end none is left.
pub(crate) async fn run(
    cluster: &DevCluster,
    mut prng: Prng,
    (began, stopped): (Instant, &AtomicBool),
) -> Result<Injected, Failure> {
    let mut injected = Injected::new();
    let nodes = cluster.nodes()?;
    while !stopped.load(Ordering::Relaxed) {
        let first = draw(&mut prng, &nodes);
        let second = (prng.index(SECOND_ONCE_IN) == 0).then(|| draw(&mut prng, &nodes));
        let mut remedies = Vec::new();
        let mut outcome = Ok(());
        for fault in std::iter::once(first.clone()).chain(second.filter(|second| *second != first))
        {
            let at = began.elapsed().as_secs_f64();
            match begin(cluster, &fault).await {
                Ok(remedy) => remedies.push(remedy),
                // Its process may be missing because of the first one.
                Err(error) if !remedies.is_empty() => {
                    println!("{at:>6.1} s  not {fault:?}: {error}");
                    continue;
                }
                Err(error) => outcome = Err(error),
            }
            println!("{at:>6.1} s  {fault:?}");
            *injected.entry(fault.name()).or_default() += 1;
            pause(duration(&mut prng, FAULT_MS)).await;
        }
        // A node that starts waits for the others, so that links come first. A node that is away does not hear of that, so that they
        // come last, too.
        remedies.sort_by_key(|remedy| matches!(remedy, Remedy::Heal));
        if remedies.iter().any(|remedy| matches!(remedy, Remedy::Heal)) {
            let _ = cluster.fault(&["heal"]).await;
        }
        for remedy in remedies {
            outcome = outcome.and(end(cluster, remedy).await);
        }
        outcome?;
        pause(duration(&mut prng, CALM_MS)).await;
    }
    Ok(injected)
}

impl Fault {
    fn name(&self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Freeze(_) => "freeze",
            Self::Isolate(_) => "isolate",
            Self::Cut(..) => "cut",
        }
    }
}

/// A random duration within these bounds, in milliseconds.
fn duration(prng: &mut Prng, (min, max): (u64, u64)) -> Duration {
    Duration::from_millis(prng.between(min, max))
}

fn draw(prng: &mut Prng, nodes: &[Node]) -> Fault {
    let node = |prng: &mut Prng| prng.index(nodes.len());
    let one = node(prng);
    let other = (one + 1 + prng.index(nodes.len() - 1)) % nodes.len();
    let (one, other) = (&nodes[one], &nodes[other]);
    match prng.below(8) {
        0..=2 => Fault::Kill(one.id.clone()),
        3 | 4 => Fault::Freeze(one.id.clone()),
        5 => Fault::Isolate(one.id.clone()),
        6 if one.dc != other.dc => Fault::Cut(one.dc.clone(), other.dc.clone()),
        _ => Fault::Cut(one.id.clone(), other.id.clone()),
    }
}

async fn begin(cluster: &DevCluster, fault: &Fault) -> Result<Remedy, Failure> {
    match fault {
        Fault::Kill(node) => {
            cluster.control("kill", node).await?;
            Ok(Remedy::Start(node.clone()))
        }
        Fault::Freeze(node) => {
            let pid = cluster.pid(node)?;
            kill_process(pid, Signal::STOP)?;
            Ok(Remedy::Continue(pid))
        }
        Fault::Isolate(node) => {
            cluster.fault(&["partition", node]).await?;
            Ok(Remedy::Heal)
        }
        Fault::Cut(one, other) => {
            cluster.fault(&["partition", one, other]).await?;
            Ok(Remedy::Heal)
        }
    }
}

async fn end(cluster: &DevCluster, remedy: Remedy) -> Result<(), Failure> {
    match remedy {
        Remedy::Start(node) => cluster.control("start", &node).await,
        // It may have been killed meanwhile, by the second fault.
        Remedy::Continue(pid) => kill_process(pid, Signal::CONT).or(Ok(())),
        Remedy::Heal => heal(cluster).await,
    }
}

/// Takes back all faults of links, at every node.
async fn heal(cluster: &DevCluster) -> Result<(), Failure> {
    for _ in 0..HEAL_ATTEMPTS_MAX {
        if let Ok(true) = cluster.fault(&["heal"]).await {
            return Ok(());
        }
        pause(Duration::from_millis(300)).await;
    }
    Err("a node does not take back the faults of its links".into())
}
