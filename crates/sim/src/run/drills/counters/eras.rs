//! A write must not begin an era if it may have missed a late write. A later reset could then remove additions that it never saw.
//!
//! Each counter here has one writer, so it gets a second tally exactly when an era begins.

use std::time::Duration;

use atoll_protocol::quorum::Level;

use super::SETTLING;
use super::regions::{NODES, Regions};
use crate::check::sums::{MERGED, RESET};
use crate::exec::ProcessId;
use crate::net::{Effect, FaultId, Impairment};
use crate::run::drills::steps::{happens, require};
use crate::world::World;

/// The time from an agreement until just before the writer fetches late writes, with a `purge_after` of one second.
const BEFORE_FETCH: Duration = Duration::from_millis(950);

/// The longest delay of a get's requests. It leaves time for two round trips before the deadline, which is `purge_after`.
const READ_DELAY_MAX: Duration = Duration::from_millis(850);

/// How long frames are delayed: until the get has sent its requests.
const SENDING_TIME: Duration = Duration::from_millis(10);

/// The number of slow gets. Their delays are random, so only some outlast the fetch.
const SLOW_GETS: u32 = 6;

pub(in crate::run::drills) fn write_while_settling(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    for number in 0..SLOW_GETS {
        let key = format!("slow-{number}");
        begin_settling(&mut regions, &key)?;
        delay_next_frames(&regions);
        let early: bool = begins_era(&mut regions, &key, Level::All)?;
        require(regions.world, RESET, "a get from before the fetch begins an era", |_| !early)?;
        regions.wait(SETTLING);
    }
    let key: &str = "isolated";
    begin_settling(&mut regions, key)?;
    regions.partition();
    regions.wait(SETTLING);
    let early: bool = begins_era(&mut regions, key, Level::LocalQuorum)?;
    require(regions.world, RESET, "an era begins without a fetch from all owners", |_| !early)?;
    regions.reconnect()?;
    // A call that was lost in the partition takes ten seconds to time out.
    regions.wait(4 * SETTLING);
    let has_begun: bool = begins_era(&mut regions, key, Level::All)?;
    require(regions.world, MERGED, "no era begins after a partition", |_| has_begun)
}

/// Creates a counter, and returns shortly before its writer can have a settled time for it.
fn begin_settling(regions: &mut Regions<'_>, key: &str) -> Option<()> {
    let agreements = |world: &World| -> Option<u64> {
        world.recorder.state().situations.get("owners agree on a purge frontier").copied()
    };
    let before: Option<u64> = agreements(regions.world);
    // The second addition finds a tally, and asks for a settled time.
    for _ in 0..2 {
        regions.write(regions.nearest, key, Level::LocalQuorum, "incrby 1")?;
    }
    require(regions.world, MERGED, "tallies start no purge round", |world| {
        happens(world, |world| agreements(world) > before)
    })?;
    regions.wait(BEFORE_FETCH);
    Some(())
}

fn begins_era(regions: &mut Regions<'_>, key: &str, level: Level) -> Option<bool> {
    regions.write(regions.nearest, key, level, "incrby 1")?;
    Some(regions.newest_copy(key)?.tally_count() > 1)
}

fn delay_next_frames(regions: &Regions<'_>) {
    let (from, to): (Vec<ProcessId>, Vec<ProcessId>) =
        NODES.into_iter().map(ProcessId).partition(|node| node.0 == regions.nearest);
    let effect = Effect::Degrade {
        loss_per_mille: 0,
        duplicate_per_mille: 0,
        jitter: READ_DELAY_MAX,
        bytes_per_second: 0,
    };
    let net = regions.world.net.clone();
    net.set(FaultId(0), Impairment { from, to, effect });
    regions.world.exec.after(SENDING_TIME, None, move || net.clear(FaultId(0)));
}
