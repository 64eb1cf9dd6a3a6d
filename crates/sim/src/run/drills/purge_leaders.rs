//! I59: dead records are purged although their partitions get other leaders, without a restart or a later write.
//! Neither does the distance between their owners hold the purge up.

use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, DEFAULT_KEYSPACE_NAME};
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Request};

use super::steps::{FOUNDER, command, grow, name, pause, require};
use crate::world::World;

/// Keys that expired before a node joined disappear from all nodes, without a restart or another
/// write.
const PURGED: &str = "I59 dead records are purged after a change of leader";

/// The number of keys to write: about two for each of the 16 partitions.
const KEYS: usize = 32;

/// A number of keys at which few of them are in adjacent Merkle leaves.
const SCATTERED_KEYS: usize = 1_000;

/// The time allowed for all expired records to disappear. The new leader must count them, establish a purge frontier and remove
/// them, and former owners must drop their copies.
const PATIENCE: Duration = Duration::from_secs(180);

pub(super) fn change_before_sweep(world: &mut World) -> Option<()> {
    let keys: Vec<StoredKey> = (0..KEYS).map(key).collect();
    let put = |key| expiring_put(key, Level::All, Duration::from_secs(1));
    keys.iter().try_for_each(|key| command(world, FOUNDER, put(key)))?;
    // Wait for the values to expire, and for every owner to notice that before the purge leaders change.
    pause(world);
    require(world, PURGED, "they were purged before the change", |world| {
        stored(world, &keys) == KEYS
    })?;
    grow(world, "fourth", "dc0")?;
    let end = world.exec.now().after(PATIENCE);
    while stored(world, &keys) > 0 && world.exec.now() < end {
        pause(world);
    }
    let left = stored(world, &keys);
    require(world, PURGED, &format!("{left} of {KEYS} expired keys are left"), |_| left == 0)
}

/// Keys that expire together are swept in pages. With a round trip for each Merkle leaf, most would be left after three pauses.
pub(super) fn sweep_between_regions(world: &mut World) -> Option<()> {
    let keys: Vec<StoredKey> = (0..SCATTERED_KEYS).map(key).collect();
    // Each put has a new connection, and takes up to two round trips.
    let expiry = world.exec.now().after(Duration::from_secs(700));
    for key in &keys {
        let ttl = expiry.since(world.exec.now()).max(Duration::from_secs(1));
        command(world, FOUNDER, expiring_put(key, Level::One, ttl))?;
    }
    require(world, PURGED, "the puts ended after the expiry", |world| world.exec.now() < expiry)?;
    while stored(world, &keys) == keys.len() && world.exec.now() < expiry.after(PATIENCE) {
        pause(world);
    }
    (0..3).for_each(|_| pause(world));
    let left = stored(world, &keys);
    require(world, PURGED, &format!("{left} scattered keys are left"), |_| left == 0)
}

/// How many of `keys` some node still has.
fn stored(world: &World, keys: &[StoredKey]) -> usize {
    keys.iter().filter_map(|key| world.recorder.any_holder(key)).count()
}

fn key(number: usize) -> StoredKey {
    StoredKey::new(DEFAULT_KEYSPACE_ID, format!("session-{number}").as_bytes())
}

fn expiring_put(key: &StoredKey, level: Level, ttl: Duration) -> Request {
    Request::Put(PutRequest {
        keyspace: name(DEFAULT_KEYSPACE_NAME),
        key: key.user_key(),
        level,
        context: None,
        body: PutBody::Value,
        ttl: Some(ttl),
        quorum: QuorumKind::Strict,
        at_least: None,
    })
}
