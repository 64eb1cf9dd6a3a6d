//! What each kind of database refuses, and what it shares with native clients.

use super::{Connection, OPEN, atoll, run, single};
use crate::harness::{Cli, Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn refusals_name_the_way_out_and_weaker_modes_are_off_by_default() {
    let (cluster, gateways) = single(&format!("{OPEN}memcached_database = 1")).await;
    let (cli, mut redis) = (cluster.cli(), gateways.database(0).await);
    redis
        .check(
            "SELECT 1 => -ERR…atoll redis create…
             SELECT 0 => +OK
             BOGUS => -ERR unknown command…
             SSUBSCRIBE news => -ERR…subscribe…
             MSET same 1 same 2 => +OK
             GETDEL same => $2
             EVAL `redis.call('set', 'a', 1) redis.pcall('set', 'b', 1)` 1 a => -ERR…undeclared key…
             SET `` 1 => -ERR…1024…
             EXISTS a b => :0",
        )
        .await;
    atoll(&cli, "redis create 1 near --available").await;
    let mut redis = gateways.database(1).await;
    redis
        .check(
            "SET a 1 NX => -ERR…--if-absent local…
             MSET a 1 b 2 => -…--across-keys each…
             RENAME a b => -…--across-keys each…
             SMOVE a b m => -…serial database…
             MULTI => +OK
             SET a 1 => +QUEUED
             SET b 2 => -ERR…--across-keys each…
             EXEC => -EXECABORT…",
        )
        .await;
    let mut memcached = Connection::to(&gateways.memcached).await;
    assert!(memcached.cache("add a 0 0 1 / 1").await.contains("--if-absent local"));

    atoll(&cli, "redis create 1 near --available --if-absent local --across-keys each").await;
    redis.becomes("SET a 1 NX", "+OK").await;
    redis.check("SET a 2 NX => nil$\nMSET b 2 c 3 => +OK\nINFO => $…each…\nINFO => $…local…").await;
    for command in [
        "INCR a",
        "SET a 2 GET",
        "EXPIRE a 9 NX",
        "LPUSH l 1",
        "ZADD z 1 a",
        "WATCH a",
        "EVAL `return 1` 1 a",
    ] {
        redis.check(&format!("{command} => -ERR…serial database…")).await;
    }
    assert!(memcached.cache("incr a 1").await.contains("serial database"));

    atoll(&cli, "redis remove 1").await;
    redis.becomes("GET a", "-ERR…atoll redis create…").await;
    assert_eq!(atoll(&cli, "get a -o raw -k near").await.text(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_clients_share_strings() {
    let (cluster, gateways) = single(OPEN).await;
    let cli = cluster.cli();
    atoll(&cli, "redis create 1 near --available").await;
    for (number, keyspace) in [(0, "app"), (1, "near")] {
        let mut redis = gateways.database(number).await;
        atoll(&cli, &format!("set native one -k {keyspace}")).await;
        redis.check("GET native => $one\nSET text two => +OK\nHSET cart a 1 => :1\nSET brief 1 PX 1 => +OK").await;
        assert_eq!(atoll(&cli, &format!("get text -o raw -k {keyspace}")).await.text(), "two");
        run(&cli, &format!("get cart -k {keyspace}")).await.expect_words(&["hash"]);
        redis.becomes("EXISTS brief", ":0").await;
    }
    let mut memcached = Connection::to(&gateways.memcached).await;
    assert_eq!(memcached.cache("mg text v / set flagged 7 0 1 / x").await, "VA 3 / two / STORED");
    assert_eq!(atoll(&cli, "get flagged -o raw -k app").await.text(), "x");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn lua_can_be_turned_off() {
    let (_cluster, gateways) = single(&format!("{OPEN}lua = false")).await;
    let mut redis = gateways.database(0).await;
    for command in ["EVAL `return 1` 0", "EVAL `return 1` 1 k", "SCRIPT LOAD `return 1`"] {
        redis.check(&format!("{command} => -ERR…gateway.lua…")).await;
    }
    redis.check("INCR k => :1").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_database_has_ordered_pipelines_and_an_existing_one_keeps_its_mode() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    atoll(&cli, "keyspace create native --conflict serial").await;
    for (arguments, mode) in [
        ("0 app", "ordered"),
        ("0 app --across-keys each", "ordered"),
        ("0 app --pipelines concurrent", "concurrent"),
        ("0 app", "concurrent"),
        ("1 near --available", "ordered"),
        ("1 near --pipelines concurrent", "concurrent"),
        ("1 near --if-absent local", "concurrent"),
        ("1 near --pipelines ordered", "ordered"),
        ("2 fast --pipelines concurrent", "concurrent"),
        ("3 native", "ordered"),
        ("4 last --kind lww", "ordered"),
        ("5 sums --kind merged", "ordered"),
    ] {
        let created = atoll(&cli, &format!("redis create {arguments} -o json")).await;
        let created = created.expect_words(&[&format!("{mode} pipelines"), "round trips"]);
        assert_eq!(created.json()["pipelines"], mode, "{arguments}");
    }
    // A refused command changes no mode.
    for arguments in ["9 app", "9 app --pipelines ordered", "0 app --pipelines sorted"] {
        run(&cli, &format!("redis create {arguments}")).await.expect_code(2);
    }
    assert_eq!(
        pipeline_modes(&cli).await,
        ["concurrent", "ordered", "concurrent", "ordered", "ordered", "ordered"]
    );
    let listed = atoll(&cli, "redis list")
        .await
        .expect_words(&["ordered pipelines", "concurrent pipelines"]);
    assert!(listed.text().contains("PIPELINES"));
}

pub(super) async fn pipeline_modes(cli: &Cli) -> Vec<serde_json::Value> {
    let listed = atoll(cli, "redis list -o json").await.json();
    listed.as_array().unwrap().iter().map(|database| database["pipelines"].clone()).collect()
}
