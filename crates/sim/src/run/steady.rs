//! Puts at a steady rate that outlast the faults. Refills, moves, table repairs and hint delivery must end meanwhile (I77).
//!
//! Writes in flight make every comparison find a difference, and make the nodes pace their background work.

use atoll_protocol::time::MonoTime;

use super::load::Load;
use super::rest::{HEALING, HEALING_STEP};
use crate::world::World;

/// With `steady_traffic`, puts continue after the faults until all moves, table repairs, refills
/// and hints have ended.
const RECOVERS: &str = "I77/P7 recovery ends under steady traffic";

/// The number of keys that the puts overwrite in turn: a few in each partition.
const KEYS: u64 = 128;

/// The size of each value. All keys together hold 1 KiB, so the traffic fills no disk.
const VALUE_BYTES: usize = 8;

/// Starts the plan's steady traffic, if it has any.
pub(super) fn start_steady(world: &World) -> Option<Load> {
    let rate = world.plan().knobs.steady_puts?;
    let load = Load::start_reconnecting(world, "steady", VALUE_BYTES)?;
    load.limit_keys(KEYS);
    load.set_rate(rate.into());
    Some(load)
}

/// Waits until no node is being refilled and no hint is left, and then ends the traffic. The caller has awaited moves and table
/// repairs since the faults `healed`.
pub(super) fn end_steady(world: &mut World, load: &Load, healed: MonoTime) {
    let end = world.exec.now().after(HEALING);
    while let Some(left) = unfinished(world) {
        if world.exec.now() >= end {
            world.recorder.find(RECOVERS, left);
            break;
        }
        world.run_until(world.exec.now().after(HEALING_STEP), |_| false);
    }
    load.stop();
    let tally = load.tally(&(healed..world.exec.now()));
    if tally.acked > 100 {
        world.recorder.reach("recovery continued beside traffic");
    }
    world
        .recorder
        .state()
        .history
        .figures
        .push(format!("steady traffic after the faults: {tally}"));
}

fn unfinished(world: &World) -> Option<String> {
    let (filling, hints) = (world.filling(), world.hinted());
    (!filling.is_empty() || hints > 0)
        .then(|| format!("the nodes {filling:?} are being refilled, and {hints} hints are left"))
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::exec::ProcessId;
    use crate::run::tests::{PUT, assert_reported, freeze, plan, run_for, started, write};

    #[test]
    fn hints_that_stay_are_reported() {
        let mut world = started(&plan(3, 3));
        world.exec.pause(ProcessId(2));
        run_for(&mut world, 10);
        write(&mut world, PUT);
        run_for(&mut world, 5);
        assert!(world.hinted() > 0);
        let (load, now) = (Load::start(&world, "idle", 1).unwrap(), world.exec.now());
        freeze(&world);
        end_steady(&mut world, &load, now);
        assert_reported("I77/P7 recovery ends under steady traffic", &world);
    }
}
