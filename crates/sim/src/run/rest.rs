//! Checks that the cluster converges by itself and becomes idle once all faults have healed.
//!
//! Reports
//! - `I9 who is alive is believed to be`: Within 20 s after everything is connected, and at rest,
//!   no node suspects another, and all are members of their pools.
//! - `I13/P9 boundedness`: At rest, a node has the tasks that it had before the first operation.
//! - `I3/P7 replicas heal without reads`: 60 s after everything has healed, the owners of each key
//!   agree, although no client has read it.
//! - `I13 failed writes are tried again`: At rest, every record that a node has minted is on its
//!   disk.
//! - `I3 repair comes to rest`: Between replicas that agree, two cycles of anti-entropy move no
//!   record. The check is repeated if a purge overlapped them.
//! - `I12 trees are those of what is stored`: At rest, a Merkle tree equals one that is built from
//!   scratch.
//! - `I11 hints are delivered`: No hint is left once all nodes have been up for a while.
//! - `I11 hints end once`: Every hint that a node found or wrote has ended in exactly one way, or
//!   waits.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;

use crate::history::KeyId;
use crate::world::{REPAIR_CYCLE, World};

/// The time allowed for all replicas to converge once the network has healed: up to 20 s for stragglers and stalled disks, plus a
/// few anti-entropy cycles.
pub(super) const HEALING: Duration = Duration::from_secs(60);

/// The interval between comparisons of the owners' records.
pub(super) const HEALING_STEP: Duration = Duration::from_millis(500);

/// Once the network has healed, the owners of every key converge without read repair (I3/P7).
pub(super) fn heal_without_reads(world: &mut World, keys: &[KeyId]) {
    let end = world.exec.now().after(HEALING);
    loop {
        let apart = keys.iter().find(|&&key| !do_owners_agree(world, key));
        let Some(&apart) = apart else { return };
        if world.exec.now() >= end {
            let key = world.recorder.state().history.keys.get(apart.0).map(|key| key.key.clone());
            return world.recorder.find(
                "I3/P7 replicas heal without reads",
                format!("after {HEALING:?} the owners of {key:?} hold different records"),
            );
        }
        let step = world.exec.now().after(HEALING_STEP).min(end);
        world.run_until(step, |_| false);
    }
}

/// Waits until no node stores `key`, or at least `replicas` do and all agree. The error lists the copies at the time `end`.
pub(super) fn await_equal_copies(
    world: &mut World,
    key: &StoredKey,
    replicas: usize,
    end: MonoTime,
) -> Result<Option<Record>, String> {
    loop {
        let copies = world.recorder.copies(key);
        let Some((_, first)) = copies.first() else { return Ok(None) };
        if copies.len() >= replicas && copies.iter().all(|(_, copy)| copy == first) {
            return Ok(Some(first.clone()));
        }
        if world.exec.now() >= end {
            return Err(format!("{copies:?}"));
        }
        world.run_until(world.exec.now().after(HEALING_STEP), |_| false);
    }
}

/// The time allowed for all suspicions to clear after reconnection. A suspicion still in flight then is refuted within seconds.
const BELIEF: Duration = Duration::from_secs(20);

/// Once everything is connected, no node suspects another one (I9).
pub(super) fn check_belief(world: &mut World) {
    let end = world.exec.now().after(BELIEF);
    while let Some(distrust) = world.describe_distrust() {
        if world.exec.now() >= end {
            return world.recorder.find("I9 who is alive is believed to be", distrust);
        }
        let step = world.exec.now().after(HEALING_STEP).min(end);
        world.run_until(step, |_| false);
    }
}

/// The time allowed to refute an old suspicion that arrives in delayed gossip.
const CONTRADICTION: Duration = Duration::from_secs(3);

/// Checks that there are still no lasting suspicions.
pub(super) fn check_belief_stands(world: &mut World) {
    let end = world.exec.now().after(CONTRADICTION);
    if !world.run_until(end, |world| world.describe_distrust().is_none()) {
        let distrust = world.describe_distrust().unwrap_or_default();
        world.recorder.find("I9 who is alive is believed to be", format!("at rest, {distrust}"));
    }
}

/// Whether all owners of `key` are readable and store the same record.
fn do_owners_agree(world: &World, key: KeyId) -> bool {
    let owners = match world.recorder.state().history.keys.get(key.0) {
        Some(key) => key.owners.clone(),
        None => return true,
    };
    let mut held = owners.into_iter().map(|(node, _)| match world.recorder.read(node, key) {
        Some(Ok(record)) => Some(record.filter(|record| !record.is_empty())),
        Some(Err(_)) | None => None,
    });
    let Some(Some(first)) = held.next() else { return false };
    held.all(|other| other.as_ref() == Some(&first))
}

/// The audit log retries a failed write after 10 s (`docs/reference/audit.md`). One more second covers the write.
const AUDIT_RETRY: Duration = Duration::from_secs(11);

/// Waits for the retry of audit writes that failed before `healed`. A failed retry leaves a task that [`check_rest`] reports.
pub(super) fn settle_audit(world: &mut World, healed: MonoTime) {
    let is_pending = |tasks: &BTreeMap<&str, usize>| tasks.get("audit-flush") > Some(&0);
    if world.tasks().iter().any(is_pending) {
        world.recorder.reach("audit retry pending at rest");
    }
    world.run_until(healed.after(AUDIT_RETRY), |world| !world.tasks().iter().any(is_pending));
}

/// The key index reads a damaged partition again after 10 s. One more second covers the read.
const INDEX_RETRY: Duration = Duration::from_secs(11);

/// Waits for the key index to read the partitions that were repaired by `repaired`.
pub(super) fn settle_key_index(world: &mut World, repaired: MonoTime) {
    let is_pending = |tasks: &BTreeMap<&str, usize>| tasks.get("key-index") > Some(&0);
    if world.tasks().iter().any(is_pending) {
        world.recorder.reach("key index incomplete at rest");
    }
    world.run_until(repaired.after(INDEX_RETRY), |world| !world.tasks().iter().any(is_pending));
}

/// The timeout of one step of a resolution. Without faults, all its steps fit into that.
const RESOLUTION: Duration = Duration::from_secs(2);

/// Waits for a resolution in flight. The purge census can begin one at any time, for a decision whose last step was lost.
fn settle_resolutions(world: &mut World) {
    let is_pending = |tasks: &BTreeMap<&str, usize>| tasks.get("resolve-transaction") > Some(&0);
    let end = world.exec.now().after(RESOLUTION);
    world.run_until(end, |world| !world.tasks().iter().any(is_pending));
}

/// Checks for leaked tasks, by comparison with the idle counts from before the first operation (I13).
pub(super) fn check_rest(world: &mut World, resting: &[BTreeMap<&'static str, usize>]) {
    settle_resolutions(world);
    for (node, (before, now)) in resting.iter().zip(world.tasks()).enumerate() {
        let links = now.get("peer-link").copied().unwrap_or(0);
        let usual_links = before.get("peer-link").copied().unwrap_or(0);
        let cores = usize::from(world.plan().knobs.cores.unwrap_or(0));
        for (name, count) in now {
            let usual = before.get(name).copied().unwrap_or(0);
            // Client links open and close, and a peer link is briefly duplicated if both sides dial. Anti-entropy keeps running,
            // so each peer may have a request in flight.
            let slack = match name {
                "peer-request" => resting.len(),
                // Each additional link of a large node has its own readers.
                "peer-reader" => links.saturating_sub(usual_links) * cores,
                "subscriber" | "pubsub-grants" => 1,
                // The indexer and the compactor of the index store start with the first index.
                "indexes" if world.plan().workload.data.document_clients > 0 => 2 - usual.min(2),
                _ if name.contains("link") || name.starts_with("quic.") => 200,
                _ => 0,
            };
            if count > usual + slack {
                world.recorder.find(
                    "I13/P9 boundedness",
                    format!("node {node} has {count} tasks `{name}` at rest, {usual} before the first operation"),
                );
            }
        }
    }
}

/// Checks that no node has a record that it coordinated but never stored (I13). Such a record blocks moves and purges of the
/// partitions that share its write queue (stripe).
pub(super) fn check_written(world: &World) {
    for node in world.nodes_with_unwritten() {
        let detail = format!("node {node} has a minted record that is not on its disk");
        world.recorder.find("I13 failed writes are tried again", detail);
    }
}

/// Runs two anti-entropy cycles, and returns the number of records that they repaired.
fn moved_in_two_cycles(world: &mut World) -> u64 {
    let before = world.repaired();
    let end = world.exec.now().after(REPAIR_CYCLE * 2);
    world.run_until(end, |_| false);
    // Saturate, because a restart resets the node's counter. Such a restart is reported separately.
    world.repaired().saturating_sub(before)
}

/// Checks that anti-entropy transfers nothing between equal replicas, and that its Merkle trees match the data (I3, I12).
pub(super) fn check_repair(world: &mut World) {
    let (purged_before, sweeps_before) = (world.purged(), world.recorder.sweeps());
    let mut moved = moved_in_two_cycles(world);
    // Measure again if a key or one of its siblings was purged meanwhile, because replicas differ briefly during a purge.
    if moved > 0 && (world.purged() > purged_before || world.recorder.sweeps() > sweeps_before) {
        moved = moved_in_two_cycles(world);
    }
    // Allow more cycles if there are serial, Redis or indexed keys, because `heal_without_reads` did not wait for those to converge.
    let end = world.exec.now().after(HEALING);
    let data = world.plan().workload.data;
    let other_clients = data.serial_clients + data.redis_clients + data.document_clients;
    while moved > 0 && other_clients > 0 && world.exec.now() < end {
        moved = moved_in_two_cycles(world);
    }
    if moved > 0 {
        let detail = format!("replicas agree, and {moved} records were moved");
        world.recorder.find("I3 repair comes to rest", detail);
    }
    for (node, partitions) in world.impure_trees() {
        world.recorder.find(
            "I12 trees are those of what is stored",
            format!("node {node}: partitions {partitions:?}"),
        );
    }
}

/// The time allowed to retry a refused hint. Handoff backs off for ten seconds if the target's disk was full for long.
const DELIVERY: Duration = Duration::from_secs(15);

/// Checks that no hint remains once all nodes have been up for a while, and that every hint is accounted for (I11).
pub(crate) fn check_hints(world: &mut World) {
    let end = world.exec.now().after(DELIVERY);
    world.run_until(end, |world| world.hinted() == 0);
    let left = world.hinted();
    if left > 0 {
        world.recorder.find("I11 hints are delivered", format!("{left} hints are left"));
    }
    for (end, count) in world.hint_ends() {
        if count > 0 {
            world.recorder.reach(end);
        }
    }
    for unbalanced in world.unbalanced_hints() {
        world.recorder.find("I11 hints end once", unbalanced);
    }
}
