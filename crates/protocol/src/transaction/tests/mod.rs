//! Random histories of the driver (`model.rs`), and the cases that they rarely reach.

mod cluster;
mod executor;
mod groups;
mod history;
mod linked;
mod store;
mod model;
mod patches;
mod programs;
mod ordered;
mod redis;
mod staged;
mod steps;

use bytes::Bytes;

use super::*;
use crate::ids::KeyspaceId;
use crate::keyspace::{Conflict, Keyspace};
use crate::record::{Cell, CellBody};
use crate::version::Timestamp;

fn keyspace() -> Keyspace {
    let (id, name, replication_factor) = (SHOP, "shop".parse().unwrap(), Default::default());
    Keyspace {
        id,
        name,
        created: 0,
        replication_factor,
        conflict: Conflict::Lww,
        ttl: None,
        record_bytes_max: 64,
    }
}

const SHOP: KeyspaceId = KeyspaceId(1);

fn at(key: &'static str) -> Address {
    Address::new(SHOP, key.into())
}

fn limits() -> Limits {
    Limits::new(keyspace(), None)
}

fn missing() -> Cell {
    Cell { timestamp: Timestamp(0), expires_at: None, body: CellBody::Tombstone }
}

fn value(version: u64, text: &'static str) -> Cell {
    Cell {
        timestamp: Timestamp(version),
        expires_at: None,
        body: CellBody::Value(Bytes::from(text)),
    }
}

fn one_keyspace(_: u64) -> [u8; 3] {
    [0; 3]
}

/// The keyspaces of the three keys.
fn several_keyspaces(seed: u64) -> [u8; 3] {
    [[0, 0, 1], [0, 1, 1], [0, 1, 2]][usize::try_from(seed % 3).unwrap()]
}

fn run_seeds(seeds: std::ops::Range<u64>, frontier: Timestamp, layout: fn(u64) -> [u8; 3]) {
    let count = seeds.clone().count();
    let committed: usize = seeds.map(|seed| model::run(seed, frontier, layout(seed))).sum();
    assert!(
        committed > 2 * count,
        "only {committed} transactions have committed in {count} histories"
    );
}

#[test]
fn histories_are_strictly_serializable() {
    run_seeds(0..20, Timestamp(0), one_keyspace);
}

#[test]
fn histories_across_keyspaces_are_strictly_serializable() {
    run_seeds(0..12, Timestamp(0), several_keyspaces);
}

/// A read sees that an earlier member of its group has written an expired value, and a node with a slow clock then adds to it.
#[test]
fn an_expiry_within_a_group_is_final() {
    model::run(2_095, Timestamp(0), [0; 3]);
}

/// Every sending of a request ID then asks for the same term.
#[test]
fn retries_have_their_own_locks_below_a_frontier_in_the_future() {
    run_seeds(0..20, model::FUTURE, one_keyspace);
}

#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "CI or a developer selects the seeds")]
fn many_histories_are_strictly_serializable() {
    let count = std::env::var("ATOLL_TRANSACTION_SEEDS").ok();
    let seeds = count.as_deref().unwrap_or("4000");
    let (first, end) = seeds.split_once("..").unwrap_or(("0", seeds));
    let (first, end): (u64, u64) = (first.parse().unwrap(), end.parse().unwrap());
    run_seeds(first..end, Timestamp(0), one_keyspace);
    run_seeds(first / 2..end / 2, Timestamp(0), several_keyspaces);
}
