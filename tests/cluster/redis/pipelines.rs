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
        replies[2..].iter().all(|reply| reply.starts_with("-NOTRUN the command did not run")),
        "{replies:?}"
    );
    ordered.check("EXISTS b c => :0").await;

    let replies = concurrent.pipeline(&commands).await;
    // Later commands have run, so the client must not repeat the pipeline.
    assert!(replies[0].starts_with('-') && !replies[0].starts_with("-TRYAGAIN"), "{replies:?}");
    concurrent.becomes("SELECT 2", "+OK").await;
    concurrent.becomes("INCR alone", "-TRYAGAIN…").await;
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

#[tokio::test(flavor = "multi_thread")]
async fn each_command_of_a_long_pipeline_has_its_own_reply() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    let large = "x".repeat(400_000);
    redis.check(&format!("SET a {large} => +OK\nSET b {large} => +OK\nSET c {large} => +OK")).await;
    let others = [
        ("LPUSH 7 x", "-WRONGTYPE"),
        ("GET 7", "$1"),
        ("EVAL `return redis.call('incr', KEYS[1])` 1 7", ":2"),
        ("EVAL `redis.call('incr', KEYS[1]) redis.call('incr', 'other')` 1 7", "-ERR"),
        ("SET 7 9 NX", "nil$"),
        ("INCR 7", ":3"),
        // These exceed the bytes of one run, which is halved.
        ("STRLEN a", ":400000"),
        ("STRLEN b", ":400000"),
        ("APPEND c x", ":400001"),
    ];
    let counts = |keys: std::ops::Range<u32>| keys.map(|key| (format!("INCR {key}"), ":1"));
    let others = others.map(|(command, reply)| (command.to_owned(), reply));
    let (commands, expected): (Vec<_>, Vec<_>) =
        counts(0..60).chain(others).chain(counts(60..300)).unzip();
    let replies = redis.pipeline(&commands).await;
    let codes: Vec<_> = replies.iter().map(|reply| reply.split(' ').next().unwrap()).collect();
    assert_eq!(codes, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn long_pipelines_lose_nothing_across_regions() {
    let regions = [("eu", 1), ("us", 1)];
    let mut cluster = Cluster::start(Seats::one().await, &regions, &["--allow-faults"]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 shop").await;
    let mut redis = gateways.database(0).await;
    atoll(&cluster.cli(), "fault delay 20ms eu us").await;
    let sets: Vec<_> = (0..10_000).map(|key| format!("SET {key} 1")).collect();
    assert_eq!(redis.pipeline(&sets).await.iter().find(|reply| *reply != "+OK"), None);

    let mut cache = Connection::to(&gateways.memcached).await;
    let sets: String = (0..2_000).map(|key| format!("set m{key} 0 0 1 noreply\r\nv\r\n")).collect();
    cache.send(sets).await;
    drop(cache);
    redis.becomes("GET m1999", "$v").await;
    redis.check("DBSIZE => :12000").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rate_limit_delays_the_runs_of_a_pipeline_and_refuses_none() {
    let regions = [("eu", 1), ("us", 1)];
    let mut cluster = Cluster::start(Seats::one().await, &regions, &[]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 shop").await;
    let mut redis = gateways.database(0).await;
    atoll(&cluster.cli(), "client limit app 50").await;
    let counts: Vec<_> = (0..150).map(|key| format!("INCR {key}")).collect();
    assert_eq!(redis.pipeline(&counts).await.iter().find(|reply| *reply != ":1"), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_pipeline_that_go_redis_would_repeat_is_cut_short() {
    let regions = [("eu", 1), ("us", 1)];
    let mut cluster = Cluster::start(Seats::one().await, &regions, &["--allow-faults"]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 shop").await;
    let mut redis = gateways.database(0).await;
    atoll(&cluster.cli(), "fault delay 50ms eu us").await;
    redis.check("CLIENT SETINFO LIB-NAME go-redis(,go1.23.0) => +OK").await;
    let counts: Vec<_> = (0..5_000).map(|key| format!("INCR {key}")).collect();
    let replies = redis.pipeline(&counts).await;
    let started = replies.iter().take_while(|reply| !reply.starts_with("-NOTRUN")).count();
    assert!(started < counts.len(), "40 runs take more than 80 round trips");
    assert!(replies[started..].iter().all(|reply| reply.starts_with("-NOTRUN")), "{replies:?}");
    redis.check(&format!("GET {started} => nil$\nGET 4999 => nil$")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn local_quorum_reads_keep_their_place_among_the_writes_of_an_lww_pipeline() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    let create = "redis create 0 cache --kind lww --read-level LOCAL_QUORUM --pipelines ordered";
    atoll(&cluster.cli(), create).await;
    let mut redis = gateways.database(0).await;
    let (mut values, mut dialogue) = (vec!["nil$".to_owned(); 150], Vec::new());
    // Each write is followed by a read of its key, and each round by a long run of reads.
    for round in 1..=4 {
        for key in (0..values.len()).step_by(5 - round) {
            dialogue.push((format!("GET {key}"), values[key].clone()));
            values[key] = format!("${key}-{round}");
            dialogue.push((format!("SET {key} {key}-{round}"), "+OK".to_owned()));
            dialogue.push((format!("GET {key}"), values[key].clone()));
        }
        let reads = values.iter().enumerate().rev();
        dialogue.extend(reads.map(|(key, value)| (format!("GET {key}"), value.clone())));
    }
    let (commands, expected): (Vec<_>, Vec<_>) = dialogue.into_iter().unzip();
    assert_eq!(redis.pipeline(&commands).await, expected);
}
