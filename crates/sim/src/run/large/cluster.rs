//! A large cluster of real nodes starts, loses a rack, recovers and grows, under a workload.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::topology::Edit;

use super::measurement::Measurement;
use super::observer::Observer;
use crate::exec::ProcessId;
use crate::history::KeyId;
use crate::plan::Plan;
use crate::run::factors::check_dropped;
use crate::run::keyspaces::{SharedLedger, check_keyspaces};
use crate::run::recovery::{Operator, check_health};
use crate::run::scans::check_scans;
use crate::run::{Report, Trace, phases, rest, run_with};
use crate::world::{Newcomer, World};

/// The minimum lengths of the phases. A phase lasts longer if the cluster has not reached its goal.
const START: Duration = Duration::from_secs(8);
const STEADY: Duration = Duration::from_secs(3);
const RECOVERY: Duration = Duration::from_secs(6);
const SCALE_OUT: Duration = Duration::from_secs(10);

/// The node whose CPU time is measured. It is not in the rack that fails.
const PROFILED: ProcessId = ProcessId(1);

/// Runs a plan of [`Plan::large`], and passes lines of progress to `progress`.
pub fn run_large(plan: &Plan, progress: &mut dyn FnMut(&str)) -> (Report, Measurement) {
    let mut observer = Observer::new(plan.shape.nodes().into(), PROFILED, progress);
    let report = run_with(plan, Trace::Hash, |world| _ = execute(world, &mut observer));
    (report, observer.measurement)
}

fn execute(world: &mut World, observer: &mut Observer<'_>) -> Option<()> {
    // Create these processes before any client, so that process numbers equal node numbers.
    let newcomers = world.prepare_newcomers(world.plan().workload.newcomers);
    let keys = start(world, observer)?;
    let resting = resting_tasks(world, newcomers.len());

    observer.begin(world, "steady");
    let (control, _) = phases::start_clients(world, &keys);
    observer.end(world, STEADY);

    observer.begin(world, "rack failure");
    world.schedule_faults();
    let outage = Duration::from_millis(world.plan().safety_ms);
    observer.end(world, outage);

    observer.begin(world, "recovery");
    world.heal();
    observer.wait(world, "all nodes are connected", World::is_connected)?;
    rest::check_belief(world);
    observer.end(world, RECOVERY);

    scale_out(world, observer, &newcomers)?;

    observer.begin(world, "checks");
    phases::stop_clients(world, &control);
    check_data(world, &keys);
    observer.report(world, "all keys are read");
    check_idle(world, &resting);
    phases::write_finals(world, &keys);
    observer.report(world, "done");
    Some(())
}

fn start(world: &mut World, observer: &mut Observer<'_>) -> Option<Vec<KeyId>> {
    observer.begin(world, "start");
    world.boot_all();
    observer.wait(world, "all nodes are connected", World::is_connected)?;
    let Some(keys) = phases::warm_up(world) else {
        world.recorder.find("liveness", "the cluster did not come up".to_owned());
        return None;
    };
    observer.wait(world, "the cluster is finalized", |world| {
        world.topologies().iter().all(|topology| topology.cluster_id().is_some())
    })?;
    observer.end(world, START);
    world.recorder.state().situations.clear();
    world.recorder.state().history.outages.clear();
    Some(keys)
}

/// The expected task counts of each initial node when idle. Per-peer tasks are scaled up to include the `added` nodes.
fn resting_tasks(world: &World, added: usize) -> Vec<BTreeMap<&'static str, usize>> {
    let mut tasks = world.tasks();
    let peers = tasks.len().saturating_sub(1).max(1);
    for count in tasks.iter_mut().flat_map(BTreeMap::values_mut) {
        *count += *count / peers * added;
    }
    tasks
}

/// Adds `newcomers` to the datacenters in round-robin order, which matches where the simulated network has placed their machines.
fn scale_out(world: &mut World, observer: &mut Observer<'_>, newcomers: &[Newcomer]) -> Option<()> {
    observer.begin(world, "scale-out");
    let racks = ["r0", "r1", "r2"].into_iter().flat_map(Name::new).cycle();
    let places = racks.flat_map(|rack| {
        world.topology.dcs().iter().map(move |dc| (dc.name.clone(), rack.clone()))
    });
    let add = |(Newcomer { name, address, .. }, (dc, rack))| Edit::Add {
        node: name,
        dc,
        rack,
        address,
        capacity: 100,
    };
    let edits: Vec<Edit> = newcomers.iter().cloned().zip(places).map(add).collect();
    let joins: Vec<_> = newcomers.iter().map(|newcomer| world.join(newcomer)).collect();
    Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        admin.insist(edits, &recorder).await;
        joins.iter().for_each(|join| join());
    });
    observer
        .wait(world, "the nodes are added", |world| world.newcomers().len() == newcomers.len())?;
    observer.wait(world, "the data has moved", |world| {
        world.topologies().iter().all(|topology| topology.moves().len() == 0)
            && world.has_one_topology()
    })?;
    observer.wait(world, "all nodes are connected", World::is_connected)?;
    observer.end(world, SCALE_OUT);
    Some(())
}

fn check_data(world: &mut World, keys: &[KeyId]) {
    rest::heal_without_reads(world, keys);
    check_scans(world, keys);
    if !phases::read_all(world, keys) {
        world.recorder.find("I13 liveness", "not every key could be read at ALL".to_owned());
    }
    check_dropped(world, keys);
    check_keyspaces(world, &SharedLedger::default());
}

/// Checks that the cluster is healthy and idle. `check_repair` runs two anti-entropy cycles, which also gives the last tasks time
/// to end before `check_rest` looks for leaked ones.
fn check_idle(world: &mut World, resting: &[BTreeMap<&'static str, usize>]) {
    rest::check_hints(world);
    rest::check_repair(world);
    if !world.all_up() || world.recorder.state().history.deaths.len() > world.plan().faults.len() {
        world.recorder.find("I13 liveness", "a node died without a fault".to_owned());
    }
    rest::check_rest(world, resting);
    rest::check_written(world);
    rest::check_belief_stands(world);
    world.judge_speculation();
    world.judge_refills();
    check_health(world);
}
