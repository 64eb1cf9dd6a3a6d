//! A load beyond the capacity, beside the plan's other workloads and faults.
//!
//! Requests may fail meanwhile. Every other invariant must hold, and the cluster must recover.

use std::time::Duration;

use atoll_protocol::time::MonoTime;

use super::load::Load;
use crate::plan::{Bottleneck, Flood};
use crate::world::World;

/// The number of keys that the flood overwrites. More would only make the later moves and repairs longer.
const KEYS: u64 = 64;

/// Gives the nodes a single stripe if their disks will be the bottleneck. Call it before they start.
pub(super) fn prepare_flood(world: &World) {
    if let Some(Flood { bottleneck: Bottleneck::Disk { .. }, .. }) = world.plan().knobs.flood {
        world.exec.set_commit_time(Duration::ZERO);
    }
}

/// Schedules the plan's flood, counting from now.
pub(super) fn start_flood(world: &World) -> Option<Load> {
    let flood = world.plan().knobs.flood.as_ref()?;
    let bottleneck = flood.bottleneck;
    let load = Load::start(world, "flood", bottleneck.value_bytes())?;
    load.limit_keys(KEYS);
    world.note_overload(&flood.during_ms);
    let per_second = bottleneck.capacity() * flood.overload().multiple;
    for (at_ms, factor) in [(flood.during_ms.start, 1), (flood.during_ms.end, 0)] {
        let (exec, load) = (world.exec.clone(), load.clone());
        world.exec.after(Duration::from_millis(at_ms), None, move || {
            load.set_rate(per_second * factor);
            if let Bottleneck::Disk { sync_ms } = bottleneck {
                exec.set_commit_time(Duration::from_millis(sync_ms * factor));
            }
        });
    }
    Some(load)
}

pub(super) fn end_flood(world: &World, load: &Load) {
    load.stop();
    let tally = load.tally(&(MonoTime::ZERO..world.exec.now()));
    if world.shed() > 0 {
        world.recorder.reach("flood shed");
    }
    world.recorder.state().history.figures.push(format!("flood: {tally}"));
}
