//! Expiry beside concurrent writes, default TTLs, and deletions of missing keys.

use super::{Gateways, OPEN, atoll, single};
use crate::harness::{Cluster, Seats};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_expiry_undoes_no_write_of_another_region() {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let eu = Gateways::enable(&mut cluster, 0, OPEN).await;
    let us = Gateways::enable(&mut cluster, 1, OPEN).await;
    for line in [
        "redis create 0 app --available",
        "keyspace create last --conflict lww",
        "redis create 1 last",
    ] {
        atoll(&cluster.cli(), line).await;
    }
    let mut databases = [
        [eu.database(0).await, us.database(0).await],
        [eu.database(1).await, us.database(1).await],
    ];
    for [eu, us] in &mut databases {
        eu.check("SET role admin => +OK\nSET token 1 => +OK\nSET kept 1 => +OK").await;
        us.becomes("EXISTS role token kept", ":3").await;
    }
    databases[0][0].check("HSET cart tea 1 => :1").await;
    databases[0][1].becomes("HLEN cart", ":1").await;

    atoll(&cluster.cli(), "fault partition eu-0 us-0").await;
    for [eu, us] in &mut databases {
        eu.check("SET role guest => +OK\nDEL token => :1").await;
        for key in ["role", "token", "kept"] {
            us.check(&format!("EXPIREAT {key} 4100000000 => :1\nEXPIREAT {key} 4000000000 => :1"))
                .await;
        }
    }
    let [eu, us] = &mut databases[0];
    eu.check("EXPIRE cart 100000 => :1").await;
    us.check("PEXPIRE cart 50 => :1").await;
    us.becomes("EXISTS cart", ":0").await;
    us.check("HSET cart sugar 1 => :1\nHLEN cart => :1").await;

    atoll(&cluster.cli(), "fault heal").await;
    for side in [us, eu] {
        side.becomes("HKEYS cart", "*[$sugar $tea]").await;
    }
    for [eu, us] in &mut databases {
        us.becomes("MGET role token", "*[$guest nil$]").await;
        eu.becomes("EXPIRETIME kept", ":4000000000").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn conditions_ignore_a_default_ttl() {
    let (cluster, gateways) = single(OPEN).await;
    atoll(&cluster.cli(), "redis create 1 cache --ttl 30d --across-keys each").await;
    let dialogue = "INCR old => :1
        RENAME old hits => +OK
        EXPIREAT hits 4100000000 XX => :0
        EXPIREAT hits 4000000000 NX => :1
        INCR hits => :2
        EXPIREAT hits 4100000000 NX => :0
        EXPIRETIME hits => :4000000000";
    gateways.database(1).await.check(dialogue).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn deleting_a_missing_key_proposes_nothing() {
    let (cluster, gateways) = single(OPEN).await;
    let client = cluster.client().await;
    let changes = async || {
        client.activity().await.unwrap()[0]
            .told
            .as_ref()
            .unwrap()
            .counter("serial_changes")
            .unwrap()
    };
    let mut redis = gateways.database(0).await;
    redis.check("SET present 1 => +OK").await;
    let before = changes().await;
    redis.check("DEL a => :0\nDEL present => :1\nGETDEL c => nil$\nEXISTS present => :0").await;
    assert_eq!(changes().await, before + 1);
}
