//! Deletes in a serial database that has no room for writes.

use super::{Connection, OPEN, atoll, single};
use crate::harness::Strace;

/// Enough keys for their pipelined commands to form a run.
const KEYS: usize = 100;

/// Sends `COMMAND KEY REST` for all keys at once, and checks that each has the reply `expected`.
async fn for_all_keys(redis: &mut Connection, command: &str, rest: &str, expected: &str) {
    let commands: Vec<_> =
        (0..KEYS).map(|key| format!("{command} {key} {rest}").trim_end().to_owned()).collect();
    assert_eq!(redis.pipeline(&commands).await, [expected; KEYS], "{command}");
}

/// Stores the keys to delete, and 5 KB that stay.
async fn fill(redis: &mut Connection) {
    for_all_keys(redis, "SET", "v", "+OK").await;
    redis.check(&format!("MSET a 1 b 2 c 3 => +OK\nSET kept {} => +OK", "v".repeat(5_000))).await;
}

/// Repeats `write` until it has the reply `refusal`. Deletes must then succeed, and `write` must still fail afterwards.
async fn only_deletes_succeed(redis: &mut Connection, write: &str, refusal: &str) {
    redis.becomes(write, refusal).await;
    for_all_keys(redis, "DEL", "", ":1").await;
    redis.check("DEL a b c missing => :3").await;
    for_all_keys(redis, "GET", "", "nil$").await;
    redis.check("EXISTS a b c => :0\nSTRLEN kept => :5000").await;
    redis.check(&format!("{write} => {refusal}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn deletes_of_many_keys_succeed_at_a_full_quota() {
    let (cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    fill(&mut redis).await;
    atoll(&cluster.cli(), "keyspace alter app --quota 4KiB").await;
    only_deletes_succeed(&mut redis, "APPEND probe v", "-OOM storage quota exceeded…").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn deletes_of_many_keys_succeed_on_a_full_disk() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let (cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    fill(&mut redis).await;
    // Writes stop at `free_bytes_min`, and deletes at 6/8 of it.
    let blocks = atoll_storage::Options::default().free_bytes_min * 7 / 8 / 4_096;
    let full = strace.leave_free(cluster.node(0), blocks, &cluster.path("")).await;
    // The node measures the disk only after it has written another MiB, and it does not write an unchanged value again.
    let value = "v".repeat(400_000);
    redis.pipeline(&(0..3).map(|key| format!("SET large{key} {value}")).collect::<Vec<_>>()).await;
    let write = format!("SET probe {value}");

    only_deletes_succeed(&mut redis, &write, "-…the disk is full…").await;
    full.lift().await;
    redis.becomes("SET a 1", "+OK").await;
}
