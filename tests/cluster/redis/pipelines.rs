//! The order of pipelined commands across keys.

use futures_util::future::{join, join_all};

use super::{Connection, Gateways, OPEN, atoll, single};
use crate::harness::{Cluster, Seats};

/// Makes 20 deposits under a lock. `wrapper` surrounds the write and the unlock.
async fn deposit(mut redis: Connection, wrapper: [&str; 2]) {
    for _ in 0..20 {
        let balance: u32 = loop {
            let replies = redis.pipeline(&["SET lock 1 NX", "GET total"]).await;
            if replies[0] != "nil$" {
                assert_eq!(replies[0], "+OK");
                break replies[1][1..].parse().unwrap();
            }
        };
        let write = format!("SET total {}", balance + 1);
        let replies = redis.pipeline(&[wrapper[0], &write, "DEL lock", wrapper[1]]).await;
        assert!(!replies.concat().contains('-'), "{replies:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_pipelined_lock_loses_no_deposit() {
    let (cluster, gateways) = single(OPEN).await;
    atoll(&cluster.cli(), "redis create 1 bank --across-keys each").await;
    let mut redis = gateways.database(1).await;
    redis.check("SET total 0 => +OK").await;
    let wrappers = [["PING", "PING"], ["MULTI", "EXEC"]].repeat(2);
    join_all(
        wrappers
            .into_iter()
            .map(async |wrapper| deposit(gateways.database(1).await, wrapper).await),
    )
    .await;
    redis.check("GET total => $80").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn memcached_writes_without_replies_become_visible_in_order() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    redis.check("SET a 0 => +OK\nSET b 0 => +OK").await;
    let mut cache = Connection::to(&gateways.memcached).await;
    let writes = ["incr a 1 noreply / incr b 1 noreply"; 100].join(" / ");
    let reads = async {
        for _ in 0..200 {
            let replies = redis.pipeline(&["GET b", "GET a", "GET b"]).await;
            let seen: Vec<_> =
                replies.iter().map(|reply| reply[1..].parse::<u32>().unwrap()).collect();
            assert!(seen[0] <= seen[1] && seen[1] <= seen[2] + 1, "{seen:?}");
        }
    };
    assert_eq!(join(cache.cache(&writes), reads).await.0, "");
    redis.check("MGET a b => *[$100 $100]").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_failure_stops_the_rest_of_an_ordered_pipeline_only() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    for options in [
        "0 far --rf eu=0,us=1",
        "1 near --rf eu=1,us=0",
        "2 loose --rf eu=0,us=1 --pipelines concurrent",
    ] {
        atoll(&cluster.cli(), &format!("redis create {options}")).await;
    }
    let mut ordered = gateways.database(0).await;
    let mut concurrent = gateways.database(2).await;
    ordered.check("INFO atoll => …pipelines=ordered…atoll_db2:…pipelines=concurrent…").await;
    assert!(cluster.stop(1).await.success());

    let commands =
        ["SET a 1", "SELECT 1", "FLUSHDB", "SET b 1", "GET b", "PUBLISH news b", "ATOLL.PUT c 1"];
    let replies = ordered.pipeline(&commands).await;
    assert!(
        replies[2..].iter().all(|reply| reply.starts_with("-TRYAGAIN the command did not run")),
        "{replies:?}"
    );
    ordered.check("EXISTS b c => :0").await;

    let replies = concurrent.pipeline(&commands).await;
    assert!(replies[0].starts_with('-'), "{replies:?}");
    ordered.check("EXISTS b c => :2\nINFO => …atoll_keys_db0:unavailable…").await;

    let mut cache = Connection::to(&gateways.memcached).await;
    cache.send("delete a noreply\r\ndelete b noreply\r\n").await;
    assert_eq!(cache.closed().await, "");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn shared_reads_see_earlier_writes_and_survive_an_error() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 shop").await;
    let mut redis = gateways.database(0).await;
    let keys = 0..150;
    let sets = keys.clone().map(|key| (format!("SET {key} {key}"), "+OK".to_owned()));
    let gets = keys.map(|key| (format!("GET {key}"), format!("${key}")));
    let others = [
        ("HLEN 7", "-WRONGTYPE"),
        ("GET missing", "nil$"),
        ("INCR 7", ":8"),
        ("GET 7", "$8"),
        ("GET 6", "$6"),
        ("GET 7", "$8"),
    ];
    let (commands, expected): (Vec<_>, Vec<_>) = sets
        .chain(gets)
        .chain(others.map(|(command, reply)| (command.to_owned(), reply.to_owned())))
        .unzip();
    let replies = redis.pipeline(&commands.iter().map(String::as_str).collect::<Vec<_>>()).await;
    assert_eq!(
        replies.iter().map(|reply| reply.split(' ').next().unwrap()).collect::<Vec<_>>(),
        expected
    );
}
