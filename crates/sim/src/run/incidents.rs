//! Incidents: what happens to the cluster, and which commands the operator gives.
//!
//! [`begin_incident`] runs under the faults of the plan. [`end_incident`] runs once they have healed, and leaves a cluster of the founders
//! that are left, which the other checks expect.
//!
//! Reports
//! - `I9 an emptied founder rejoins its cluster`: A founder that starts from the founding file with
//!   an empty disk never answers at `QUORUM` alone.

use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::change::{Change, Removal};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{GetRequest, Reply, Request};
use bytes::Bytes;

use super::documents;
use super::epochs::RETRY_DELAY;
use super::merged;
use super::phases::LWW;
use super::recovery::{Doing, Operator, wait_for, wait_until_settled};
use super::status::check_status_of_reads;
use crate::history::LossKind;
use crate::plan::{Incident, Plan};
use crate::world::{Newcomer, World};

/// Longest time until the operator reacts to a loss, in milliseconds.
const REACTION_MS_MAX: u64 = 4_000;

/// The names of the two nodes that join a single-node cluster.
const JOINERS: [&str; 2] = ["second", "third"];

/// The interval between gets at a founder with an empty disk.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// How long the other administrators wait before their first change.
pub(super) fn delay_of_changes(plan: &Plan) -> Duration {
    let is_late = plan.workload.incident == Some(Incident::Regrouping);
    Duration::from_millis(if is_late { plan.safety_ms / 2 } else { 0 })
}

/// Schedules the plan's incident within `span`.
pub(super) fn begin_incident(world: &World, span: Duration) -> Doing {
    match world.plan().workload.incident {
        Some(incident @ (Incident::LostNode | Incident::LostDc)) => lose(world, incident, span),
        Some(Incident::EmptiedFounder) => grow(world),
        Some(Incident::Regrouping) | None => Doing::default(),
    }
}

/// Waits for the operator and for the changes that it started. Returns false if they do not finish.
pub(super) fn end_incident(world: &mut World, doing: &Doing) -> bool {
    match world.plan().workload.incident {
        Some(Incident::LostNode | Incident::LostDc) => {
            if doing.lock().is_some() {
                check_status_of_reads(world);
            }
            let is_over = wait_for(world, doing) && wait_until_settled(world);
            world.forget_ended();
            world.recorder.reach("lost machines given up");
            is_over
        }
        Some(Incident::EmptiedFounder) => {
            wait_for(world, doing)
                && wait_until_settled(world)
                && empty_founder(world)
                && shrink(world)
        }
        Some(Incident::Regrouping) | None => true,
    }
}

/// Loses the highest-numbered machines, so that the others keep their numbers.
fn lose(world: &World, incident: Incident, span: Duration) -> Doing {
    let shape = &world.plan().shape;
    let last_dc = shape.ranges().pop().unwrap_or_default();
    let first =
        usize::from(if incident == Incident::LostDc { last_dc.start } else { last_dc.end - 1 });
    let losses: Vec<_> = (first..usize::from(last_dc.end))
        .map(|node| world.lose(node, LossKind::Replaced))
        .collect();
    let names: Vec<Name> =
        world.topology.nodes().iter().skip(first).map(|node| node.name.clone()).collect();
    let dc = world.topology.dcs().last().map(|dc| dc.name.clone());
    let (Some(dc), Some(node)) = (dc, names.last().cloned()) else { return Doing::default() };
    let mut prng = Prng::stream(world.plan().seed, "incident");
    let (begin, reaction) = (
        span.mul_f64(prng.below(70) as f64 / 100.0),
        Duration::from_millis(prng.below(REACTION_MS_MAX)),
    );
    Operator::start(world, first, async move |mut operator| {
        operator.admin.env.sleep(begin).await;
        losses.iter().for_each(|lose| lose());
        operator.admin.env.sleep(reaction).await;
        let change = |removal| match incident {
            Incident::LostDc => Change::RemoveDc { dc: dc.clone(), removal },
            _ => Change::Remove { node: node.clone(), removal },
        };
        operator.give_up(&names, change).await;
    })
}

/// Two nodes join, and every key gets a replica on each node.
fn grow(world: &World) -> Doing {
    let joiners = JOINERS.map(|name| world.prepare_newcomer(name));
    let joins = joiners.each_ref().map(|joiner| world.join(joiner));
    let Some(dc) = world.topology.dcs().first().map(|dc| dc.name.clone()) else {
        return Doing::default();
    };
    let add = |Newcomer { name: node, address, .. }| Edit::Add {
        node,
        dc: dc.clone(),
        rack: dc.clone(),
        address,
        capacity: 100,
    };
    let (additions, factors) = (Change::Edits(joiners.map(add).to_vec()), set_factors(world, 3));
    Operator::start(world, 1, async move |mut operator| {
        operator.insist(&additions).await;
        joins.iter().for_each(|join| join());
        for change in factors {
            operator.insist(&change).await;
        }
    })
}

/// The commands that give the keyspaces of the workload `factor` replicas in the only datacenter.
fn set_factors(world: &World, factor: u8) -> Vec<Change> {
    let factors: Vec<(Name, u8)> =
        world.topology.dcs().iter().map(|dc| (dc.name.clone(), factor)).collect();
    let names = [DEFAULT_KEYSPACE_NAME]
        .into_iter()
        .chain((world.plan().workload.lww_keys > 0).then_some(LWW))
        .chain((world.plan().workload.data.counter_clients > 0).then_some(merged::KEYSPACE))
        .chain(documents::keyspace_names(world.plan()));
    let change = |name| {
        Some(Change::Keyspace {
            keyspace: Name::new(name).ok()?,
            edits: Vec::new(),
            factors: factors.clone(),
        })
    };
    names.filter_map(change).collect()
}

/// The founder gets an empty disk. It must not answer for the cluster until it has rejoined.
pub(super) fn empty_founder(world: &mut World) -> bool {
    world.empty_disk(0);
    let Ok(keyspace) = Name::new(DEFAULT_KEYSPACE_NAME) else { return false };
    let get = Request::Get(GetRequest {
        keyspace,
        key: Bytes::from_static(b"default-0"),
        level: Level::Quorum,
        at_least: None,
    });
    let doing = Operator::start(world, 1, async move |mut operator| {
        loop {
            match operator.ask(&get).await {
                Some((Reply::Get { answered: 2.., .. }, _)) => {
                    return operator.recorder.reach("emptied founder rejoined");
                }
                Some((Reply::Get { .. }, _)) => {
                    let detail = "it answers a get at QUORUM alone, with three replicas".to_owned();
                    return operator
                        .recorder
                        .find("I9 an emptied founder rejoins its cluster", detail);
                }
                _ => operator.admin.env.sleep(PROBE_INTERVAL).await,
            }
        }
    });
    wait_for(world, &doing) && wait_until_settled(world)
}

/// Removes the two nodes that `grow` added.
fn shrink(world: &mut World) -> bool {
    let removals = JOINERS.iter().filter_map(|name| {
        Some(Change::Remove { node: Name::new(name).ok()?, removal: Removal::Leaving })
    });
    let changes: Vec<Change> = set_factors(world, 1).into_iter().chain(removals).collect();
    let doing = Operator::start(world, 1, async move |mut operator| {
        for change in changes {
            operator.insist(&change).await;
            operator.admin.env.sleep(RETRY_DELAY).await;
        }
    });
    let is_over = wait_for(world, &doing) && wait_until_settled(world);
    world.retire_newcomers();
    is_over
}
