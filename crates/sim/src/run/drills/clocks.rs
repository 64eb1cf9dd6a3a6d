//! I51: one wrong clock erases no dropped keyspace, but the end of its retention does.

use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::wire::{KeyspaceRequest, Request};

use super::steps::{FOUNDER, command, happens, name, newest, pause, require};
use crate::exec::ProcessId;
use crate::world::World;

/// A dropped keyspace survives a restart of the cluster in which the first node's clock is past the
/// retention.
const KEPT: &str = "I51 a dropped keyspace is kept for its retention";

const KEEP: Duration = Duration::from_hours(1);

/// The clock step: twice the retention period of the dropped keyspace.
const STEP_MS: i64 = 7_200_000;

const OTHERS: [ProcessId; 2] = [ProcessId(1), ProcessId(2)];

pub(super) fn restart_with_fast_clock(world: &mut World) -> Option<()> {
    let create = KeyspaceRequest {
        name: name("orders"),
        replication_factor: vec![(name("dc0"), 3)],
        conflict: Conflict::Siblings,
        ttl: None,
        record_bytes_max: None,
    };
    command(world, FOUNDER, Request::CreateKeyspace(create))?;
    command(world, FOUNDER, Request::DropKeyspace { keyspace: name("orders"), keep: KEEP })?;
    world.kill_all();
    world.exec.jump_clock(FOUNDER, STEP_MS);
    OTHERS.into_iter().for_each(|node| world.exec.pause(node));
    world.run_until(world.exec.now().after(Duration::from_secs(2)), |_| false);
    // Resume the other voters. If the first node has proposed to erase the keyspace while it was alone, that could now commit.
    OTHERS.into_iter().for_each(|node| world.exec.resume(node));
    pause(world);
    require(world, KEPT, "one fast clock has erased it", |world| !is_erased(world))?;
    OTHERS.into_iter().for_each(|node| world.exec.jump_clock(node, STEP_MS));
    require(world, KEPT, "it is not erased afterwards", |world| happens(world, is_erased))
}

fn is_erased(world: &World) -> bool {
    newest(world).dropped_keyspaces().next().is_none()
}
