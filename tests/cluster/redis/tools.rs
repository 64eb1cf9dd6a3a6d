//! What monitoring and command-line tools ask for.

use super::{Connection, OPEN, atoll, single};
use crate::harness::{is_available, shell, until};

/// The number after `label` in the reply of `INFO`.
async fn figure(redis: &mut Connection, label: &str) -> Option<u64> {
    let info = redis.call("INFO").await.head;
    info.split_once(label)?.1.split(['\r', ',']).next()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn statistics_follow_the_traffic() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    let before = figure(&mut redis, "total_commands_processed:").await.unwrap();
    redis.check("SET a 1 => +OK\nSET b 1 EX 9000 => +OK\nROLE => *[$master :0 *]").await;
    assert_eq!(figure(&mut redis, "total_commands_processed:").await, Some(before + 4));
    let _second = gateways.database(0).await;
    assert_eq!(figure(&mut redis, "connected_clients:").await, Some(2));
    redis.becomes("INFO", "…db0:keys=2,expires=1,avg_ttl=…atoll_keys_db0:counted…").await;

    let mut cache = Connection::to(&gateways.memcached).await;
    for (request, expected) in [
        ("stats", "STAT curr_connections 1 /"),
        ("stats settings", "STAT atoll_pipelines ordered"),
        ("stats items", "END"),
        ("stats slabs", "STAT active_slabs 0"),
        ("stats other", "ERROR"),
    ] {
        let reply = cache.cache(request).await;
        assert!(reply.contains(expected), "{request}: {reply}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_database_is_estimated_and_flushed() {
    let (cluster, gateways) = single(OPEN).await;
    atoll(&cluster.cli(), "redis create 1 large --across-keys each").await;
    let mut redis = gateways.database(1).await;
    for batch in 0..40 {
        let pairs = String::from_iter((0..100).map(|key| format!(" {batch}:{key} v")));
        redis.becomes(&format!("MSET{pairs}"), "+OK").await;
    }
    until("the estimate is near 4000", async || match figure(&mut redis, "db1:keys=").await {
        Some(3_400..=4_600) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    redis.becomes("INFO", "…atoll_keys_db1:estimated…").await;
    redis.check("DBSIZE => :4000\nFLUSHDB => +OK\nDBSIZE => :0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_lists_only_its_own_connections() {
    let (cluster, gateways) = single(OPEN).await;
    let password = atoll(&cluster.cli(), "password create shop").await.text().trim().to_owned();
    let mut stranger = gateways.database(0).await;
    stranger.check(&format!("AUTH {password} => +OK\nCLIENT SETNAME stranger => +OK")).await;
    let mut listener = gateways.database(0).await;
    listener.check("CLIENT SETNAME listener => +OK\nSUBSCRIBE news => *…").await;
    let mut redis = gateways.database(0).await;
    for (command, lines, expected) in [
        ("CLIENT LIST", 2, "name=listener"),
        ("CLIENT LIST TYPE pubsub", 1, "flags=P db=0 sub=1 psub=0"),
        ("CLIENT LIST ID 1 2", 1, "cmd=subscribe"),
        ("CLIENT INFO", 1, "cmd=client|info user=app"),
    ] {
        let list = redis.call(command).await.head;
        assert_eq!(list.lines().count(), lines, "{list}");
        assert!(list.contains(expected) && !list.contains("stranger"), "{list}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn redis_cli_finds_the_largest_keys() {
    if !is_available("redis-cli --version", "the test of redis-cli --memkeys") {
        return;
    }
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    redis.check(&format!("SET page {} => +OK", "x".repeat(5_000))).await;
    redis.check("SET small v => +OK\nSADD tags a => :1\nMEMORY USAGE missing => nil$").await;
    let output =
        shell(&format!("redis-cli -u redis://{} --memkeys", gateways.redis)).output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(
        report.lines().any(|line| line.contains("page") && line.contains("has 500")),
        "{report}"
    );
}
