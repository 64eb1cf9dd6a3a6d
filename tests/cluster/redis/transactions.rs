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
