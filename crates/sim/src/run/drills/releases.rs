//! I48: a node whose release cannot read the topology is refused by its peers, and serves no clients.

use atoll_protocol::wire::{Feature, Features};

use super::steps::{
    FOUNDER, accepts, command, get, happens, pause, require, settle, start_empty, switch_off,
};
use crate::exec::ProcessId;
use crate::plan::Release;
use crate::run::new_features::set_comment;
use crate::world::World;

const REFUSED: &str = "I48 a release that is too old is refused";
const FAILS_CLOSED: &str = "I48 a node that cannot read the topology serves no client";

/// The node with the old release.
const OLD: ProcessId = ProcessId(2);

pub(super) fn start_old_release(world: &mut World) -> Option<()> {
    [Release::Sixth, Release::Seventh].into_iter().try_for_each(|old| start_release(world, old))
}

fn start_release(world: &mut World, release: Release) -> Option<()> {
    switch_off(world, OLD);
    let links = world.admitted_links(FOUNDER);
    world.install(OLD.0, release);
    start_empty(world, OLD);
    require(world, REFUSED, &format!("a member admits {release}"), |world| {
        !happens(world, |world| world.admitted_links(FOUNDER) > links)
    })?;
    world.upgrade_older_than(Release::Current);
    settle(world)?;
    command(world, OLD, get())
}

pub(super) fn start_without_feature(world: &mut World) -> Option<()> {
    switch_off(world, OLD);
    command(world, FOUNDER, set_comment())?;
    world.withhold(OLD.0, Features::NONE.with(Feature::Extensions));
    world.bring_back(OLD.0)();
    require(world, FAILS_CLOSED, "it answers a get", |world| !accepts(world, OLD, get()))?;
    world.withhold(OLD.0, Features::NONE);
    world.kill_all();
    pause(world);
    command(world, OLD, get())
}
