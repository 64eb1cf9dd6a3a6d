//! Which commands a merged database accepts.

use super::{atoll, single_with_data_types};

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_cannot_merge_are_refused_and_change_nothing() {
    let (cluster, gateways) = single_with_data_types().await;
    let mut redis = gateways.database(0).await;
    redis.check("INFO atoll => …kind=available…data_types=yes…\nINCR hits => :1").await;
    for command in [
        "LPUSH list a",
        "SPOP tags",
        "ZPOPMIN scores",
        "SETBIT hits 0 1",
        "APPEND hits 0",
        "GETDEL hits",
        "SET hits 5 GET",
        "EVAL `redis.call('incr', KEYS[1]) redis.call('append', KEYS[1], 0)` 1 hits",
        "WATCH hits",
    ] {
        redis.check(&format!("{command} => -ERR …serial database…")).await;
    }
    redis
        .check(
            "INCRBYFLOAT hits 1e30 => -ERR …
             ZINCRBY scores inf ada => -ERR …
             EVAL `return redis.call('incr', KEYS[1])` 1 hits => :2
             KEYS * => *[$hits]",
        )
        .await;

    atoll(&cluster.cli(), "redis create 1 strict --available --data-types").await;
    let mut strict = gateways.database(1).await;
    strict
        .check(
            "ZADD scores 1 ada => :1
             ZADD scores GT 2 ada => -ERR …--if-absent local…
             EVAL `return 1` 0 => -ERR …--if-absent local…
             SCRIPT LOAD `return 1` => -ERR …--if-absent local…",
        )
        .await;
}
