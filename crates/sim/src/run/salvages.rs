//! Checks that damaged tables and value files are repaired (I71). The world checks what each repair leaves (I72).
//!
//! Reports
//! - `I71/P8 damaged files are repaired`: No damaged table, quarantine or value file is left 60 s
//!   after all nodes are back, plus two round trips per file, partition and replica, and 48 s to
//!   confirm a bad sector.

use std::time::Duration;

use super::rest::{HEALING, HEALING_STEP};
use crate::disk::Damage;
use crate::plan::FaultKind;
use crate::world::World;

/// The documented time until a file of one unreadable page counts as damaged.
const CONFIRMING: Duration = Duration::from_secs(48);

/// Once all replicas are back, every damaged file is found and repaired (I71).
pub(super) fn check_salvages(world: &mut World) {
    let shape = &world.plan().shape;
    // A repair asks each replica for each lost partition in turn, with two round trips, and one block may span all partitions.
    let requests = shape.partitions * u32::from(shape.replicas().iter().sum::<u8>());
    let gathering = Duration::from_millis(2 * shape.rtt_ms) * requests;
    let has_bad_sectors =
        world.plan().faults.iter().any(|fault| matches!(fault.kind, FaultKind::BadSector { .. }));
    let confirming = if has_bad_sectors { CONFIRMING } else { Duration::ZERO };
    let files = u32::try_from(world.damaged_files().len()).unwrap_or(0);
    let end = world.exec.now().after(HEALING + confirming + gathering * files);
    while let files @ [_, ..] = world.damaged_files().as_slice() {
        if world.exec.now() >= end {
            return world.recorder.find("I71/P8 damaged files are repaired", format!("{files:?}"));
        }
        world.run_until(world.exec.now().after(HEALING_STEP), |_| false);
    }
}

/// Repeats the plan's damage at the end of the run, when the tables hold the results of all moves and purges.
pub(super) fn damage_at_rest(world: &mut World) {
    for fault in world.plan().faults.clone() {
        let (node, damage) = match fault.kind {
            FaultKind::TableDamage { node } => (node, Damage::FlippedBit),
            FaultKind::BadSector { node } => (node, Damage::BadSector),
            _ => continue,
        };
        world.outside_history(|world| {
            let purged = count_purges(world);
            // A clean stop flushes the memtable.
            world.stop(node.into());
            world.run_until(world.exec.now().after(HEALING), World::is_connected);
            world.damage_table(node.into(), damage);
            check_salvages(world);
            if count_purges(world) > purged {
                world.recorder.reach("key purged during a salvage at rest");
            }
        });
    }
}

fn count_purges(world: &World) -> usize {
    world.recorder.state().history.purges.values().map(Vec::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{PUT, assert_reported, freeze, plan, started, write};

    #[test]
    fn a_file_that_stays_damaged_is_reported() {
        let mut plan = plan(1, 1);
        (plan.knobs.memtable_bytes, plan.workload.value_bytes) = (1 << 10, 2_000);
        let mut world = started(&plan);
        (0..4).for_each(|_| write(&mut world, PUT));
        freeze(&world);
        world.damage_table(0, Damage::FlippedBit);
        check_salvages(&mut world);
        assert_reported("I71/P8 damaged files are repaired", &world);
    }
}
