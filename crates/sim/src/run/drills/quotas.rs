//! I63: a quota stops a flood near its limit, and refuses nothing else.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Call, ErrorCode, PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, command, grow, name, pause, require, switch_off};
use crate::exec::ProcessId;
use crate::run::quotas::BOUNDED;
use crate::run::recovery::Operator;
use crate::world::World;

const FLOODED: &str = "flooded";
const OTHER: &str = "other";

/// The node that the client uses. It does not collect the cluster's keyspace sizes until the first founder is lost.
const ENTRY: ProcessId = ProcessId(1);

/// The size of each value, large enough that metadata adds little. The quota is `QUOTA_VALUES` such values, or 80 kB.
const VALUE_BYTES: usize = 2_000;
const QUOTA_VALUES: usize = 40;
const TTL: Duration = Duration::from_secs(20);
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// How many values may be accepted before the quota refuses one. The lower bound allows for metadata, which adds less than a
/// tenth to each value. The upper bound allows for the documented overshoot of two seconds, which is 20 writes.
const ACCEPTED: Range<usize> = QUOTA_VALUES * 9 / 10..QUOTA_VALUES + 21;

pub(super) fn flood(world: &mut World) -> Option<()> {
    for keyspace in [FLOODED, OTHER] {
        let mut create = CreateKeyspace::new(name(keyspace));
        create.replication_factor = vec![(name("dc0"), 3)];
        create.conflict = Conflict::Lww;
        create.settings.quota_bytes = Some((QUOTA_VALUES * VALUE_BYTES) as u64);
        command(world, FOUNDER, Request::Call(Call::new(&create)))?;
    }
    pause(world);
    let written = write(world, FLOODED, PutBody::Value, ACCEPTED.end)?;
    require(world, BOUNDED, &format!("{written} values are accepted"), |_| {
        ACCEPTED.contains(&written)
    })?;
    expect_put(world, OTHER, 1, "another keyspace is refused")?;
    world.kill_all();
    pause(world);
    expect_put(world, FLOODED, 0, "a restart reopens the keyspace")?;
    grow(world, "fourth", "dc0")?;
    expect_put(world, FLOODED, 0, "a move reopens the keyspace")?;
    switch_off(world, FOUNDER);
    expect_put(world, FLOODED, 0, "the loss of the collector reopens the keyspace")?;
    let deleted = write(world, FLOODED, PutBody::Tombstone, written)?;
    require(world, BOUNDED, "a delete is refused", |_| deleted == written)?;
    pause(world);
    expect_put(world, FLOODED, 1, "deleting does not reopen the keyspace")?;
    expire_without_purge(world)
}

/// Fills the keyspace with values that expire while a replica is down.
fn expire_without_purge(world: &mut World) -> Option<()> {
    let expiry = world.exec.now().after(TTL + Duration::from_secs(30));
    let written = write_expiring(world, FLOODED, PutBody::Value, Some(TTL), ACCEPTED.end)?;
    require(world, BOUNDED, "values with a TTL do not count", |_| ACCEPTED.contains(&written))?;
    world.run_until(expiry, |_| false);
    expect_put(world, FLOODED, 1, "expiry does not reopen the keyspace")?;
    world.kill_all();
    pause(world);
    expect_put(world, FLOODED, 1, "expired values count again after a restart")
}

fn expect_put(
    world: &mut World,
    keyspace: &'static str,
    expected: usize,
    detail: &str,
) -> Option<()> {
    let accepted = write(world, keyspace, PutBody::Value, 1)?;
    require(world, BOUNDED, detail, |_| accepted == expected)
}

/// Writes the first `count` keys, and returns how many were accepted before the quota refused one.
fn write(world: &mut World, keyspace: &'static str, body: PutBody, count: usize) -> Option<usize> {
    write_expiring(world, keyspace, body, None, count)
}

fn write_expiring(
    world: &mut World,
    keyspace: &'static str,
    body: PutBody,
    ttl: Option<Duration>,
    count: usize,
) -> Option<usize> {
    let accepted = Arc::new(AtomicUsize::new(0));
    let (next, client) = (accepted.clone(), ProcessId(world.exec.processes()));
    let value: Bytes =
        if matches!(body, PutBody::Value) { vec![b'v'; VALUE_BYTES].into() } else { Bytes::new() };
    let doing = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        while next.load(Ordering::Relaxed) < count {
            let request = Request::Put(PutRequest {
                keyspace: name(keyspace),
                key: format!("quota-{}", next.load(Ordering::Relaxed)).into(),
                level: Level::Quorum,
                context: None,
                body,
                ttl,
                quorum: QuorumKind::Strict,
                at_least: None,
            });
            match admin.ask(ENTRY.0, &request, value.clone()).await {
                Some((Reply::Failed(failure), _))
                    if failure.code() == Some(ErrorCode::QuotaExceeded) =>
                {
                    break;
                }
                None | Some((Reply::Failed(_), _)) => {}
                Some(_) => _ = next.fetch_add(1, Ordering::Relaxed),
            }
            admin.env.sleep(WRITE_PAUSE).await;
        }
    });
    let deadline = world.exec.now().after(Duration::from_secs(30));
    let has_ended = world.run_until(deadline, |_| doing.lock().is_none());
    world.exec.kill(client);
    require(world, BOUNDED, "writes fail for another reason", |_| has_ended)?;
    Some(accepted.load(Ordering::Relaxed))
}
