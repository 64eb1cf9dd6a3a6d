//! Commands over several keys of a serial database. `tests/redis-suite` compares random ones with Redis.

use super::{OPEN, single};

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_scripts_change_several_keys_together() {
    let (_cluster, gateways) = single(OPEN).await;
    let (mut redis, mut other) = (gateways.database(0).await, gateways.database(0).await);
    redis.becomes("MSET a 1 b 2", "+OK").await;
    redis
        .check(
            "MSETNX b 3 c 3 => :0
             RENAME a c => +OK
             MULTI => +OK
             INCR b => +QUEUED
             LPUSH c x => +QUEUED
             SADD s x => +QUEUED
             SMOVE s t x => +QUEUED
             EXEC => …[:3 -WRONGTYPE… :1 :1]
             EVAL `redis.call('incr', KEYS[1]) return redis.call('decr', KEYS[2])` 2 b c => :0
             EVAL `redis.call('incr', KEYS[1]) redis.call('set', 'd', 1)` 2 b c => -ERR…undeclared key…
             MGET a b c => …[nil$ $4 $0]
             WATCH a t => +OK",
        )
        .await;
    other.check("SADD t y => :1").await;
    redis
        .check("MULTI => +OK\nSET a 1 => +QUEUED\nSET b 1 => +QUEUED\nEXEC => nil*\nEXISTS a => :0")
        .await;

    let many: String = (0..101).map(|key| format!(" key{key} 1")).collect();
    redis.check(&format!("MSET{many} => -ERR…100 keys…\nEXISTS key0 => :0")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_with_several_keys_see_no_half_of_a_transaction() {
    let (_cluster, gateways) = single(OPEN).await;
    let (mut writer, mut reader) = (gateways.database(0).await, gateways.database(0).await);
    let write = async {
        for _ in 0..50 {
            writer.check("MSET a 1 b 1 => +OK\nDEL a b => :2").await;
        }
    };
    let read = async {
        for _ in 0..100 {
            let replies = reader.pipeline(&["MGET a b", "EXISTS a b"]).await;
            assert!(replies[0].matches("nil").count() != 1 && replies[1] != ":1", "{replies:?}");
        }
    };
    futures_util::future::join(write, read).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_of_a_transaction_refuse_no_read_or_deletion_of_several_keys() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    let page = "x".repeat(900_000);
    for key in 0..5 {
        redis.check(&format!("SET {key} {page} => +OK")).await;
    }
    assert_eq!(redis.pipeline(&["MGET 0 1 2 3 4"]).await[0].matches(&page).count(), 5);
    redis
        .check(
            "EXISTS 0 1 2 3 4 => :5
             MULTI => +OK
             DEL 0 1 2 3 => +QUEUED
             SET 4 small => +QUEUED
             EXEC => *[:4 +OK]",
        )
        .await;
    let many: String = (0..150).map(|key| format!(" {key}")).collect();
    redis.check(&format!("EXISTS{many} => :1\nDEL{many} => :1")).await;
}
