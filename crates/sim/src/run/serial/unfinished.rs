//! I80 at rest: the purge census leaves no lock, and no prepared or unfinished part of a transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::record::Record;

use crate::check::transactions::UNLOCKED;
use crate::plan::{Fault, FaultKind, Healers, Plan};
use crate::world::World;

/// The time in which the census must end them all. A part that backups may need stays for 15 s of that.
const FINISHED_WITHIN: Duration = Duration::from_secs(120);

/// The interval between two looks at the stores.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A node keeps a part for 15 s if a backup may need it. The rest covers the step that makes it done.
const KEPT_FOR_BACKUPS: Duration = Duration::from_secs(20);

/// Waits until the transactions are finished, and no part waits for backups or for its last round.
pub(in crate::run) fn settle_transactions(world: &mut World) {
    if world.plan().workload.data.linked_keyspaces() > 0 {
        check_finished(world);
    }
    let is_pending = |tasks: &BTreeMap<&str, usize>| {
        ["forget-decisions", "propose"].iter().any(|name| tasks.get(name) > Some(&0))
    };
    let end = world.exec.now().after(KEPT_FOR_BACKUPS);
    world.run_until(end, |world| !world.tasks().iter().any(is_pending));
}

/// Checks the stores, if the plan has a census. Without anti-entropy, the replica that counts may lack a record. A clock that goes back
/// delays its next count by as much.
fn check_finished(world: &mut World) {
    let Plan { knobs, faults, .. } = world.plan();
    let goes_back = |fault: &Fault| matches!(fault.kind, FaultKind::ClockJump { by_ms: ..0, .. });
    if knobs.purge_after_ms.is_none()
        || knobs.healers != Healers::All
        || faults.iter().any(goes_back)
    {
        return;
    }
    let end = world.exec.now().after(FINISHED_WITHIN);
    let mut keys = world.recorder.find_stored(Record::is_in_transaction);
    if !keys.is_empty() {
        world.recorder.reach("transaction unfinished at rest");
    }
    while let Some(key) = keys.last() {
        match newest(world, key).filter(Record::is_in_transaction) {
            None => drop(keys.pop()),
            Some(record) if world.exec.now() >= end => {
                return world.recorder.find(UNLOCKED, format!("{key:?} still has {record:?}"));
            }
            Some(_) => _ = world.run_until(world.exec.now().after(POLL_INTERVAL), |_| false),
        }
    }
}

fn newest(world: &World, key: &StoredKey) -> Option<Record> {
    world.recorder.copies(key).into_iter().map(|(_, record)| record).max_by_key(Record::accepted)
}
