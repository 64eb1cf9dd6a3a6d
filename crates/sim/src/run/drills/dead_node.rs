//! I60: purging continues while a node of a large datacenter is down, and its return resurrects nothing.
//!
//! The drills need the `lww` keyspace, three replicas, and a `purge_after` of about a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::topology::Placement;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use super::steps::{FOUNDER, command, name, pause, require, switch_off};
use crate::exec::ProcessId;
use crate::net::Net;
use crate::run::phases::LWW;
use crate::run::recovery::{Operator, wait_for};
use crate::world::World;

/// A value that was deleted while its fallback was down stays deleted.
const STAYS_DELETED: &str = "I60/P6 a returning fallback resurrects nothing";
const LIVENESS: &str = "I13 liveness";

const DC: DcIndex = DcIndex(0);
const FACTOR: u8 = 3;

/// The time allowed for a purge. It covers several purge rounds, which each wait 5 s for hints, and the removal of the records
/// (the sweep) 9 s later.
const PURGE_WAIT: Duration = Duration::from_secs(40);

/// Deletes a key in every partition while the first founder is down.
pub(super) fn purge_other_partitions(world: &mut World) -> Option<()> {
    let keys = key_per_partition(world)?;
    let partitions = keys.len() as u64;
    switch_off(world, FOUNDER);
    for key in keys.into_values() {
        command(
            world,
            ProcessId(1),
            write(key, PutBody::Tombstone, Level::Quorum, QuorumKind::Strict),
        )?;
    }
    require(world, LIVENESS, "one dead node blocks over a third of the purges", |world| {
        purges(world, (2 * partitions).div_ceil(3))
    })
}

/// Checks that a returning fallback does not resurrect a deleted value. The fallback dies while it holds the value, and the put's
/// coordinator then crashes, so that no purge frontier covers the value. It is deleted before the fallback returns.
pub(super) fn return_with_deleted_value(world: &mut World) -> Option<()> {
    let (partition, key) = key_per_partition(world)?.pop_first()?;
    let placement = Placement::compute(&world.topology, [(DC, FACTOR)]);
    let mut nodes: Vec<NodeIndex> = placement.replicas(partition, DC, FACTOR)?.to_vec();
    // Put the purge leader first: for partition 0, that is the owner with the lowest index.
    nodes.sort_unstable();
    let first_fallback = *world.topology.fallbacks(DC, partition, &nodes).first()?;
    nodes.push(first_fallback);
    let process = |node| Net::process_at(world.topology.node(node)?.address.as_ref()?);
    let processes: Vec<ProcessId> = nodes.into_iter().filter_map(process).collect();
    let [leader, coordinator, absent, fallback] = <[ProcessId; 4]>::try_from(processes).ok()?;

    switch_off(world, absent);
    command(
        world,
        coordinator,
        write(key.clone(), PutBody::Value, Level::All, QuorumKind::Sloppy),
    )?;
    switch_off(world, fallback);
    switch_on(world, absent);
    switch_off(world, coordinator);
    switch_on(world, coordinator);
    command(world, leader, write(key.clone(), PutBody::Tombstone, Level::All, QuorumKind::Strict))?;
    // Wait while the fallback is still down, so that a bug that purges too early has time to show.
    purges(world, 1);
    switch_on(world, fallback);
    require(world, LIVENESS, "the deletion is never purged", |world| purges(world, 1))?;
    let doing = Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        if !admin.values(&name(LWW), &key).await.is_empty() {
            recorder.find(STAYS_DELETED, format!("{key:?} has a value again"));
        }
    });
    wait_for(world, &doing).then_some(())
}

fn switch_on(world: &mut World, founder: ProcessId) {
    world.bring_back(founder.0)();
    pause(world);
}

/// Whether the number of purged keys reaches `count` within [`PURGE_WAIT`].
fn purges(world: &mut World, count: u64) -> bool {
    world.run_until(world.exec.now().after(PURGE_WAIT), |world| world.purged() >= count)
}

fn write(key: Bytes, body: PutBody, level: Level, quorum: QuorumKind) -> Request {
    let keyspace = name(LWW);
    Request::Put(PutRequest {
        keyspace,
        key,
        level,
        context: None,
        body,
        ttl: None,
        quorum,
        at_least: None,
    })
}

fn key_per_partition(world: &mut World) -> Option<BTreeMap<Partition, Bytes>> {
    let (keyspace, partitions) = (keyspace_id(world)?, world.topology.partitions());
    let keys = (0..u32::MAX).map(|number| Bytes::from(format!("deleted-{number}")));
    let with_key = |partition: Partition| {
        let is_inside =
            |key: &Bytes| partitions.partition_of(Token::of(keyspace, key)) == partition;
        Some((partition, keys.clone().find(is_inside)?))
    };
    partitions.iter().map(with_key).collect()
}

fn keyspace_id(world: &mut World) -> Option<KeyspaceId> {
    let found: Arc<Mutex<Option<KeyspaceId>>> = Arc::default();
    let shared = found.clone();
    let doing = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        let Some(view) = admin.view(FOUNDER.0).await else { return };
        *shared.lock() = view
            .keyspaces
            .iter()
            .find(|keyspace| keyspace.name.as_str() == LWW)
            .map(|keyspace| keyspace.id);
    });
    wait_for(world, &doing).then_some(())?;
    let id = *found.lock();
    require(world, LIVENESS, "the keyspace is missing", |_| id.is_some())?;
    id
}
