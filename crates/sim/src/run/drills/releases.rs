//! I48: a node whose release is too old is refused by its peers, and serves no clients. The refusal starts no second cluster (I47).

use atoll_protocol::ids::Epoch;

use super::steps::{
    FOUNDER, accepts, command, get, happens, newest, pause, require, settle, start_empty,
    switch_off,
};
use crate::exec::ProcessId;
use crate::plan::Release;
use crate::run::recovery::RECOVERABLE;
use crate::world::World;

/// A node of such a release is refused by its peers.
const REFUSED: &str = "I48 a release that is too old is refused";
/// Empty founders that have refused a peer for its release serve nothing.
const FOUNDED_ONCE: &str = "I47 empty founders beside a refused peer found no second cluster";
/// Its peers refuse it too.
const FAILS_CLOSED: &str = "I48 a node that cannot read the topology serves no client";

/// The node with the old release.
const OLD: ProcessId = ProcessId(2);

pub(super) fn start_old_release(world: &mut World) -> Option<()> {
    [Release::TooOld, Release::Previous].into_iter().try_for_each(|old| start_release(world, old))
}

fn start_release(world: &mut World, release: Release) -> Option<()> {
    switch_off(world, OLD);
    let links = world.admitted_links(FOUNDER);
    world.install(OLD.0, release);
    start_empty(world, OLD);
    require(world, REFUSED, &format!("a member admits {release}"), |world| {
        !happens(world, |world| world.admitted_links(FOUNDER) > links)
    })?;
    world.upgrade_all();
    settle(world)?;
    command(world, OLD, get())
}

pub(super) fn reinstall_previous_release(world: &mut World) -> Option<()> {
    reinstall(world, Release::Previous)
}

fn reinstall(world: &mut World, release: Release) -> Option<()> {
    switch_off(world, OLD);
    world.install(OLD.0, release);
    start_empty(world, OLD);
    pause(world);
    require(world, FAILS_CLOSED, "it answers a get", |world| !accepts(world, OLD, get()))?;
    world.upgrade_all();
    settle(world)?;
    command(world, OLD, get())
}

pub(super) fn replace_machines_beside_old_release(world: &mut World) -> Option<()> {
    replace_machines_beside(world, Release::TooOld)
}

fn replace_machines_beside(world: &mut World, release: Release) -> Option<()> {
    let (before, emptied) = (newest(world).ancestry(), [FOUNDER, ProcessId(1)]);
    world.install(OLD.0, release);
    world.stop(OLD.0);
    emptied.into_iter().for_each(|founder| switch_off(world, founder));
    emptied.into_iter().for_each(|founder| start_empty(world, founder));
    let is_waiting = |world: &mut World| {
        emptied.into_iter().all(|founder| !accepts(world, founder, get()))
            && world
                .topologies()
                .iter()
                .all(|topology| topology.epoch() == Epoch(1) || topology.ancestry().id == before.id)
    };
    require(world, FOUNDED_ONCE, "they serve clients", is_waiting)?;
    // They must remember the peer while it is stopped for its upgrade.
    switch_off(world, OLD);
    emptied.into_iter().for_each(|founder| world.stop(founder.0));
    require(world, FOUNDED_ONCE, "they serve clients after a restart", is_waiting)?;
    world.install(OLD.0, Release::Current);
    world.bring_back(OLD.0)();
    pause(world);
    emptied.into_iter().try_for_each(|founder| command(world, founder, get()))?;
    require(world, RECOVERABLE, "they do not join the cluster", |world| {
        world.topologies().iter().all(|topology| topology.ancestry().id == before.id)
    })
}

/// A new founder also waits until it has met all others, so no single mutant makes it serve. A release that is not too old does.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{assert_reported, plan, started};

    #[test]
    fn a_reinstalled_node_that_serves_is_reported() {
        let mut world = started(&plan(3, 3));
        assert_eq!(reinstall(&mut world, Release::Current), None);
        assert_reported("I48 a node that cannot read the topology serves no client", &world);
    }

    #[test]
    fn empty_founders_that_serve_are_reported() {
        let mut world = started(&plan(3, 3));
        assert_eq!(replace_machines_beside(&mut world, Release::Current), None);
        assert_reported("I47 empty founders beside a refused peer found no second cluster", &world);
    }
}
