//! Tests when a write to a counter may begin a new *era*, which closes the existing *tallies* (per-writer running totals).
//!
//! After a purge round, the writer must first fetch the *late writes*: those that read the counter before the round ended. If it
//! missed one, a later reset could remove additions that it never saw.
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

/// The time from the owners' agreement on a purge frontier until just before the writer fetches the writes that were then in
/// flight. It fetches them after `purge_after`, which is one second here.
const BEFORE_FETCH: Duration = Duration::from_millis(950);

/// The longest delay of a get's requests. It leaves time for two round trips before the deadline, which is `purge_after`.
const READ_DELAY_MAX: Duration = Duration::from_millis(850);

/// How long the network fault that delays frames stays active: just long enough for the get to send its requests.
const SENDING_TIME: Duration = Duration::from_millis(10);

/// How often the test is repeated with a delayed get. The delays are random, so only some gets are still running when the writer
/// has fetched the other owners' writes.
const SLOW_GETS: u32 = 6;

pub(in crate::run::drills) fn write_while_settling(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    for number in 0..SLOW_GETS {
        let key = format!("slow-{number}");
        begin_settling(&mut regions, &key)?;
        delay_next_frames(&regions);
        let early = begins_era(&mut regions, &key, Level::All)?;
        require(regions.world, RESET, "a get from before the fetch begins an era", |_| !early)?;
        regions.wait(SETTLING);
    }
    let key = "isolated";
    begin_settling(&mut regions, key)?;
    regions.partition();
    regions.wait(SETTLING);
    let early = begins_era(&mut regions, key, Level::LocalQuorum)?;
    require(regions.world, RESET, "an era begins without a fetch from all owners", |_| !early)?;
    regions.reconnect()?;
    // Wait longer than usual, because a call that was lost in the partition takes ten seconds to time out.
    regions.wait(4 * SETTLING);
    let has_begun = begins_era(&mut regions, key, Level::All)?;
    require(regions.world, MERGED, "no era begins after a partition", |_| has_begun)
}

/// Creates a counter, and returns shortly before its writer can establish a *settled time*: a timestamp up to which all owners
/// are known to have every write.
fn begin_settling(regions: &mut Regions<'_>, key: &str) -> Option<()> {
    let agreements = |world: &World| -> Option<u64> {
        world.recorder.state().situations.get("owners agree on a purge frontier").copied()
    };
    let before: Option<u64> = agreements(regions.world);
    // Add twice: the second addition finds the total of the first, which makes the node start a purge round.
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
