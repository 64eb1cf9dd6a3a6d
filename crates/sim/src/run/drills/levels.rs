//! I39: a request at `ALL` that a sick replica holds up does not fail the other writes of its serial key.

use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Change};
use atoll_protocol::token::Grouping;
use atoll_protocol::wire::{KeyspaceRequest, Reply, Request, SerialRequest};
use bytes::Bytes;

use super::steps::{FOUNDER, command, name, pause};
use crate::check::applications::AVAILABLE;
use crate::run::recovery::{Operator, wait_for};
use crate::world::World;

const KEYSPACE: &str = "locks";

/// The deadline of the write at `QUORUM`, and its delay after the write at `ALL`.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn write_behind_all(world: &mut World) -> Option<()> {
    let keyspace = KeyspaceRequest {
        name: name(KEYSPACE),
        replication_factor: Vec::new(),
        conflict: Conflict::Lww,
        ttl: None,
        record_bytes_max: None,
    };
    command(world, FOUNDER, Request::CreateSerialKeyspace(keyspace, Grouping::WholeKey))?;
    world.schedule_faults();
    // A node notices its sick disk only when it writes.
    command(world, FOUNDER, write(Level::Quorum))?;
    pause(world);
    let blocker = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        admin.budget = 4 * TIMEOUT;
        admin.ask(FOUNDER.0, &write(Level::All), "all".into()).await;
    });
    let waiter =
        Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
            admin.budget = TIMEOUT;
            admin.env.sleep(TIMEOUT).await;
            let reply = admin.ask(FOUNDER.0, &write(Level::Quorum), "quorum".into()).await;
            if !matches!(reply, Some((Reply::Serial(_), _))) {
                recorder.find(AVAILABLE, format!("a write at QUORUM behind one at ALL: {reply:?}"));
            }
        });
    (wait_for(world, &waiter) && wait_for(world, &blocker)).then_some(())
}

fn write(level: Level) -> Request {
    let (key, change) = (Bytes::from_static(b"lock"), Change::always(Action::Put(None)));
    Request::Serial(SerialRequest { keyspace: name(KEYSPACE), key, level, change, trace: None })
}
