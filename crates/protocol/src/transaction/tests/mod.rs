//! Random histories of the driver (`model.rs`), and the cases that they rarely reach.

mod cluster;
mod executor;
mod groups;
mod history;
mod model;
mod programs;
mod ordered;
mod redis;
mod steps;

use bytes::Bytes;

use super::*;
use crate::ids::KeyspaceId;
use crate::keyspace::{Conflict, Keyspace};
use crate::record::{Cell, CellBody};
use crate::version::Timestamp;

fn keyspace() -> Keyspace {
    let (id, name, replication_factor) =
        (KeyspaceId(1), "shop".parse().unwrap(), Default::default());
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

fn run_seeds(seeds: std::ops::Range<u64>, frontier: Timestamp) {
    let count = seeds.clone().count();
    let committed: usize = seeds.map(|seed| model::run(seed, frontier)).sum();
    assert!(
        committed > 2 * count,
        "only {committed} transactions have committed in {count} histories"
    );
}

#[test]
fn histories_are_strictly_serializable() {
    run_seeds(0..20, Timestamp(0));
}

/// A read sees that an earlier member of its group has written an expired value, and a node with a slow clock then adds to it.
#[test]
fn an_expiry_within_a_group_is_final() {
    model::run(2_095, Timestamp(0));
}

/// Every sending of a request ID then asks for the same term.
#[test]
fn retries_have_their_own_locks_below_a_frontier_in_the_future() {
    run_seeds(0..20, model::FUTURE);
}

#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "a longer search is started by hand")]
fn many_histories_are_strictly_serializable() {
    let count = std::env::var("ATOLL_MODEL_SEEDS").ok();
    let seeds = count.as_deref().unwrap_or("4000");
    let (first, end) = seeds.split_once("..").unwrap_or(("0", seeds));
    run_seeds(first.parse().unwrap()..end.parse().unwrap(), Timestamp(0));
}
