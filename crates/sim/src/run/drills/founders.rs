//! I47: a cluster is founded once, and two clusters with one name stay apart.

use atoll_protocol::change::{Change, Removal};
use atoll_protocol::wire::Request;

use super::steps::{
    FOUNDER, accepts, addition, command, get, grow, happens, name, pause, require, settle,
    start_empty, switch_off,
};
use crate::net::{Effect, FaultId, Impairment};
use crate::run::recovery::RECOVERABLE;
use crate::world::World;

/// A removed founder that is reinstalled serves no client.
const FOUNDED_ONCE: &str = "I47 a reinstalled founder founds no second cluster";
/// The nodes of two clusters with the same name refuse each other.
const APART: &str = "I47 two clusters with one name stay apart";

pub(super) fn reinstall(world: &mut World) -> Option<()> {
    let successor = grow(world, "successor", "dc0")?;
    let removal = Change::Remove { node: name("n00"), removal: Removal::Leaving };
    command(world, successor, Request::Change(removal))?;
    pause(world);
    require(world, RECOVERABLE, "the founder is not removed", |world| {
        happens(world, |world| !world.misses_removal(FOUNDER.0))
    })?;
    switch_off(world, FOUNDER);
    start_empty(world, FOUNDER);
    require(world, FOUNDED_ONCE, "it serves clients", |world| !accepts(world, FOUNDER, get()))?;
    command(world, successor, addition("n00", "dc0", FOUNDER))?;
    settle(world)?;
    command(world, FOUNDER, get())
}

pub(super) fn found_second_cluster(world: &mut World) -> Option<()> {
    let member = grow(world, "second", "dc0")?;
    let both = [FOUNDER, member];
    world
        .net
        .set(FaultId(0), Impairment { from: both.into(), to: both.into(), effect: Effect::Cut });
    world.empty_disk(FOUNDER.0);
    pause(world);
    let ids = |world: &World| -> Vec<_> {
        world.topologies().iter().map(|topology| topology.cluster_id()).collect()
    };
    let before = ids(world);
    require(
        world,
        APART,
        &format!("their IDs are {before:?}"),
        |_| matches!(before[..], [Some(second), Some(first)] if first != second),
    )?;
    world.net.heal();
    require(world, APART, "a node admits a peer of the other cluster, or joins it", |world| {
        !happens(world, |world| both.iter().any(|node| world.admitted_links(*node) > 0))
            && ids(world) == before
    })?;
    // Apply the documented remedy: empty the founder's disk.
    world.empty_disk(FOUNDER.0);
    pause(world);
    require(world, RECOVERABLE, "the emptied founder does not rejoin", |world| {
        world.is_connected() && ids(world).first() == before.last()
    })
}
