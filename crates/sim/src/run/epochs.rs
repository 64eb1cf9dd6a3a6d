//! Administrators who change the topology at several nodes at once: they add nodes, most of which never run, and remove some of them.
//!
//! 1. [`change_topology`] runs them under faults. One batch of added nodes does start, and must answer gets.
//! 2. [`check_topology`] checks after healing that all nodes share one topology with every acknowledged change.
//!    It then removes the added nodes: changes must complete without waiting for nodes that never start.
//!
//! Reports
//! - `I9 one topology`: Once everything is connected, all nodes have the same.
//! - `I9 no lost change of the topology`: The topology contains every acknowledged change.
//! - `I13 changes of the topology end`: Once everything has healed, data that moves arrives, and
//!   nodes that were added can be removed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{Failure, GetRequest, Pace, Reply, Request, ScanRequest, Wanted};
use bytes::Bytes;
use parking_lot::Mutex;

use super::admin::{ATTEMPTS, Admin};
use super::incidents::delay_of_changes;
use super::visitor::PATIENCE;
use crate::clients::Control;
use crate::record::Recorder;
use crate::world::{Newcomer, World};

/// The maximum delay before an administrator makes the next change.
const PAUSE_MS_MAX: u64 = 2_000;

/// Pause before a node is asked again.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(300);

/// The time within which an abandoned change can still commit: a voter waits for five seconds after a start, and for two
/// periodic checks, before it proposes a change that it has accepted.
pub(super) const FINISHING: Duration = Duration::from_secs(15);

/// The time allowed for the newest topology to reach all nodes once they are connected.
const SPREADING: Duration = Duration::from_secs(20);

/// The share of changes that are removals.
const REMOVALS_PER_MILLE: u32 = 400;

/// Whether an added node is expected to be in the topology.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    There,
    Gone,
    Unknown,
}

/// The nodes that were added.
pub(super) type Changes = Arc<Mutex<BTreeMap<Name, Fate>>>;

/// Starts administrators that make `count` changes each.
pub(super) fn change_topology(world: &World, control: &Control, count: u32) -> Changes {
    let changes = Changes::default();
    if count == 0 {
        return changes;
    }
    bring_newcomers(world, control, &changes);
    // Applications must tolerate one faulty node at a time, and a member that never starts would be a second.
    if world.plan().knobs.applications {
        return changes;
    }
    for seat in [0, world.members().len() - 1] {
        let Some((mut admin, owner)) = Admin::new(world) else { break };
        let (told, control, recorder) = (changes.clone(), control.clone(), world.recorder.clone());
        let dc = world.topology.dcs().first().map(|dc| dc.name.clone());
        let work = async move {
            let Some(dc) = dc else { return };
            let mut added = Vec::new();
            for number in 0..count {
                let pause = admin.prng.below(PAUSE_MS_MAX);
                admin.env.sleep(Duration::from_millis(pause)).await;
                if control.is_over() {
                    return;
                }
                let is_removal = admin.prng.per_mille(REMOVALS_PER_MILLE);
                let removed = if is_removal { added.pop() } else { None };
                let (edit, fate) = match removed {
                    Some(node) => (Edit::Remove { node }, Fate::Gone),
                    None => (addition(&dc, seat, number), Fate::There),
                };
                let (Edit::Add { node, .. } | Edit::Remove { node }) = &edit else { return };
                let node = node.clone();
                if fate == Fate::There {
                    added.push(node.clone());
                }
                match admin.change(seat, vec![edit], &recorder).await {
                    Ok(_) => told.lock().insert(node, fate),
                    Err(Applied::Unknown) => told.lock().insert(node, Fate::Unknown),
                    // An addition is not retried, so a refused node must never appear.
                    Err(Applied::No | Applied::NeedsConsent) if fate == Fate::There => {
                        told.lock().insert(node, Fate::Gone)
                    }
                    Err(Applied::No | Applied::NeedsConsent) => None,
                };
            }
        };
        world.exec.spawn(owner, "admin", Box::pin(work));
    }
    changes
}

/// Adds a node that never starts. Its address may lead to another node, as a mistyped one does.
fn addition(dc: &Name, seat: usize, number: u32) -> Edit {
    let name = format!("added-{seat}-{number}");
    let node = Name::new(&name).expect("it is a name");
    let address = format!("10.9.{seat}.{number}:7400");
    Edit::Add { node, dc: dc.clone(), rack: dc.clone(), address, capacity: 0 }
}

/// Starts an administrator that adds nodes to the topology, starts them, and checks that each answers a get.
fn bring_newcomers(world: &World, control: &Control, changes: &Changes) {
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let newcomers = world.prepare_newcomers(world.plan().workload.newcomers);
    let Some(dc) = world.topology.dcs().last().map(|dc| dc.name.clone()) else { return };
    let joins: Vec<_> = newcomers.iter().map(|newcomer| world.join(newcomer)).collect();
    let recorder = world.recorder.clone();
    let (told, control) = (changes.clone(), control.clone());
    // With autoscaling, join an existing rack. In a separate rack, the autoscaler could never remove the last server it added.
    let rack = if world.plan().workload.elastic == 0 { dc.as_str() } else { "r0" };
    let rack = Name::new(rack).expect("it is a name");
    // In about a quarter of the runs, give the new nodes no capacity, so that they receive no data.
    let capacity =
        if world.plan().seed.is_multiple_of(4) && world.plan().workload.incident.is_none() {
            0
        } else {
            100
        };
    let delay = delay_of_changes(world.plan());
    if !delay.is_zero() {
        newcomers.iter().for_each(|newcomer| world.put_behind_slow_link(newcomer));
    }
    let work = async move {
        admin.env.sleep(delay).await;
        let add = |newcomer: &Newcomer| {
            let Newcomer { name, address, .. } = newcomer.clone();
            Edit::Add { node: name, dc: dc.clone(), rack: rack.clone(), address, capacity }
        };
        let edits: Vec<Edit> = newcomers.iter().map(add).collect();
        let tell = |fate| {
            told.lock().extend(newcomers.iter().map(|newcomer| (newcomer.name.clone(), fate)));
        };
        while admin.change(0, edits.clone(), &recorder).await.is_err() {
            // The failed addition may have committed anyway. If the run ends here, the added nodes never start.
            tell(Fate::Unknown);
            if control.is_over() {
                return;
            }
            admin.env.sleep(RETRY_DELAY).await;
        }
        tell(Fate::There);
        joins.iter().for_each(|join| join());
        ask_newcomers(admin, newcomers, &control, &recorder).await;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}

/// Asks each of `newcomers` for a key until it answers, and then for a page of a scan.
async fn ask_newcomers(
    mut admin: Admin,
    newcomers: Vec<Newcomer>,
    control: &Control,
    recorder: &Recorder,
) {
    let get = Request::Get(GetRequest {
        keyspace: Name::new(DEFAULT_KEYSPACE_NAME).expect("it is a name"),
        key: Bytes::from_static(b"default-0"),
        level: Level::One,
        at_least: None,
    });
    let scan = Request::Scan(ScanRequest {
        keyspace: Name::new(DEFAULT_KEYSPACE_NAME).expect("it is a name"),
        keys: KeyFilter::default(),
        segment: Segment::default(),
        pace: Pace::Resting,
        level: Level::One,
        cursor: None,
        items_max: 1,
        wanted: Wanted::Keys,
    });
    let mut silent = newcomers;
    while let Some(Newcomer { process, .. }) = silent.last()
        && !control.is_over()
    {
        if let Some((Reply::Get { .. }, _)) = admin.ask(process.0, &get, Bytes::new()).await {
            recorder.reach("node that joined answered");
            for _ in 0..ATTEMPTS {
                admin.env.sleep(RETRY_DELAY).await;
                if let Some((Reply::Page { .. }, _)) =
                    admin.ask(process.0, &scan, Bytes::new()).await
                {
                    recorder.reach("node that joined answered a scan");
                    break;
                }
            }
            silent.pop();
        } else {
            admin.env.sleep(RETRY_DELAY).await;
        }
    }
}

/// Whether a change that was not acknowledged may have been made.
pub(super) enum Applied {
    No,
    /// No, because serial keys would lose a majority of their replicas.
    NeedsConsent,
    Unknown,
}

impl Admin {
    /// Retries `edits` at the first node until they commit.
    pub(super) async fn insist(&mut self, edits: Vec<Edit>, recorder: &Recorder) {
        while self.change(0, edits.clone(), recorder).await.is_err() {
            self.env.sleep(RETRY_DELAY).await;
        }
    }

    /// Submits `edits` to `node`, and returns the resulting topology.
    pub(super) async fn change(
        &mut self,
        node: usize,
        edits: Vec<Edit>,
        recorder: &Recorder,
    ) -> Result<Topology, Applied> {
        let named = edits.iter().filter_map(|edit| match edit {
            Edit::Add { node, .. } | Edit::Remove { node } => Some(node.clone()),
            _ => None,
        });
        let named: Vec<Name> = named.collect();
        let request = Request::EditTopologyWithScaling(edits);
        match self.ask(node, &request, Bytes::new()).await {
            Some((Reply::Topology, document)) => {
                let topology = Topology::from_document(&document).map_err(|_| Applied::Unknown)?;
                recorder.reach("topology changed");
                let acked = named.into_iter().map(|node| (node, topology.epoch()));
                recorder.state().nodes_acked.extend(acked);
                if self.sees_all {
                    recorder.note_client_topology(&topology);
                }
                Ok(topology)
            }
            Some((Reply::Failed(failure), _)) => Err(applied(&failure)),
            _ => Err(Applied::Unknown),
        }
    }
}

fn applied(failure: &Failure) -> Applied {
    if failure.may_have_applied() {
        Applied::Unknown
    } else if failure.to_string().contains("a majority of the replicas of serial keys") {
        Applied::NeedsConsent
    } else {
        Applied::No
    }
}

/// Checks that all nodes share one topology with every acknowledged change, and that it accepts further changes.
pub(super) fn check_topology(world: &mut World, changes: &Changes) {
    if changes.lock().is_empty() {
        return;
    }
    // Give the voters time to complete any partly accepted change.
    let finished = world.exec.now().after(FINISHING);
    world.run_until(finished, |_| false);
    let end = world.exec.now().after(SPREADING);
    if !world.run_until(end, World::has_one_topology) {
        let epochs: Vec<u64> =
            world.topologies().iter().map(|topology| topology.epoch().0).collect();
        return world
            .recorder
            .find("I9 one topology", format!("after {SPREADING:?} nodes have epochs {epochs:?}"));
    }
    let Some(topology) = world.topologies().pop() else { return };
    for (name, fate) in changes.lock().iter() {
        let is_there = topology.node_by_name(name).is_some();
        let is_lost = *fate == if is_there { Fate::Gone } else { Fate::There };
        if is_lost && !went_with_voters(&world.recorder, name, topology.epoch()) {
            let detail = format!("{name} should be {fate:?} in epoch {}", topology.epoch());
            world.recorder.find("I9 no lost change of the topology", detail);
        }
    }
    remove_all(world, &topology, changes);
}

/// Edits that drain the nodes whose addition was not acknowledged. They never start, so moves to them would wait forever.
pub(super) fn drain_unstarted(world: &World, changes: &Changes) -> Vec<Edit> {
    let Some(topology) = world.topologies().pop() else { return Vec::new() };
    let has_share = |name| topology.node_by_name(name).is_some_and(|(_, node)| node.holds_data());
    let changes = changes.lock().clone();
    let unstarted =
        changes.iter().filter(|(name, fate)| **fate == Fate::Unknown && has_share(name));
    unstarted.map(|(name, _)| Edit::Weigh { node: name.clone(), capacity: 0 }).collect()
}

/// Whether the last change to `node` may have been lost by epoch `last`: the change reached only nodes that lost their disks, and
/// the voters were then replaced by force.
fn went_with_voters(recorder: &Recorder, node: &Name, last: Epoch) -> bool {
    let state = recorder.state();
    let Some(&decided) = state.nodes_acked.get(node) else { return false };
    let has_change = |epoch: Epoch| epoch >= decided && epoch.era() == decided.era();
    let mut had = state.epochs_had.iter().filter(|(epoch, _)| has_change(*epoch));
    last.era() > decided.era() && had.all(|(_, node)| state.history.has_forgotten(*node))
}

/// Removes all nodes that were added.
fn remove_all(world: &mut World, topology: &Topology, changes: &Changes) {
    let names: Vec<Name> = std::mem::take(&mut *changes.lock()).into_keys().collect();
    let names = names.into_iter().filter(|name| topology.node_by_name(name).is_some());
    let names: Vec<Name> = names.collect();
    if names.is_empty() {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (done, recorder) = (Arc::new(Mutex::new(false)), world.recorder.clone());
    let told = done.clone();
    let work = async move {
        let drain = |node: &Name| Edit::Weigh { node: node.clone(), capacity: 0 };
        admin.insist(names.iter().map(drain).collect(), &recorder).await;
        for node in names {
            admin.insist(vec![Edit::Remove { node }], &recorder).await;
        }
        *told.lock() = true;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    let end = world.exec.now().after(PATIENCE);
    let is_over = |world: &World| {
        let know = world.newcomers().iter().all(|(_, knows_of_removal)| *knows_of_removal);
        *done.lock() && world.has_one_topology() && know
    };
    if !world.run_until(end, is_over) {
        let detail = format!(
            "removed: {}, newcomers: {:?}; {}",
            done.lock(),
            world.newcomers(),
            world.describe_down()
        );
        world.recorder.find("I13 changes of the topology end", detail);
    }
    world.retire_newcomers();
}
