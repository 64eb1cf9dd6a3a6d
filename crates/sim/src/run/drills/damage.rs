//! I64: a replica that cannot read its records forwards puts to the intact replicas.

use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, name, pause};
use crate::disk::DiskFaults;
use crate::run::recovery::{Operator, wait_for};
use crate::world::World;

/// `QUORUM` puts through a node whose disk reads fail succeed without a retry.
const FORWARDED: &str = "I64 an unreadable replica fails no put";

/// The number of keys to write. Together, their values fill several memtables.
const KEYS: usize = 16;
const VALUE: &[u8] = &[b'v'; 2_000];

pub(super) fn overwrite_unreadable(world: &mut World) -> Option<()> {
    write_keys(world, Level::All)?;
    // Make later reads go to the disk: wait for the memtables to be flushed, then restart the nodes to empty their caches.
    pause(world);
    world.kill_all();
    pause(world);
    world.set_faults(FOUNDER.0, DiskFaults { read_per_mille: 1_000, ..DiskFaults::default() });
    write_keys(world, Level::Quorum)
}

/// Writes each key through the first founder, without retries.
fn write_keys(world: &mut World, level: Level) -> Option<()> {
    let doing = Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        for number in 0..KEYS {
            let request = Request::Put(PutRequest {
                keyspace: name(DEFAULT_KEYSPACE_NAME),
                key: format!("unreadable-{number}").into(),
                level,
                context: None,
                body: PutBody::Value,
                ttl: None,
                quorum: QuorumKind::Strict,
                at_least: None,
            });
            let reply = admin.ask(FOUNDER.0, &request, Bytes::from_static(VALUE)).await;
            if matches!(reply, None | Some((Reply::Failed(_), _))) {
                recorder.find(FORWARDED, format!("put {number} at {level:?}: {reply:?}"));
            }
        }
    });
    wait_for(world, &doing).then_some(())
}
