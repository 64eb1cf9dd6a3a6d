//! A property: after random writes, every protocol reads the same from a restore, a restore of missing keys, and a loaded export.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use atoll_client::{Client, Level};
use atoll_prng::Prng;
use bytes::Bytes;

use super::connection::Connection;
use super::{Gateways, OPEN, atoll};
use crate::gateway::Gateway;
use crate::harness::{Cluster, Seats, until};

const KEYS: u64 = 40;

/// Seconds since 1970, in the year 2096.
const LATER: u64 = 4_000_000_000;

/// Commands of the wrong type or database kind are refused, which changes nothing.
async fn write(gateways: &Gateways, prng: &mut Prng) {
    let mut redis = gateways.database(0).await;
    let mut memcached = Connection::to(&gateways.memcached).await;
    for _ in 0..2 * KEYS {
        let key = prng.below(KEYS * 3 / 4);
        let value = prng.below(4);
        let command = match prng.below(11) {
            0 => format!("SET {key} {value}"),
            1 => format!("SET {key} {value} EXAT {}", LATER + prng.below(9)),
            2 | 3 => format!("HSET {key} {} {value}", prng.below(3)),
            4 => format!("SADD {key} {value}"),
            5 => format!("RPUSH {key} {value}"),
            6 => format!("ZADD {key} 1.{value} {value}"),
            7 => format!("EXPIREAT {key} {}", LATER + value),
            8 => format!("HDEL {key} {value}"),
            9 => format!("DEL {key}"),
            _ => {
                memcached.cache(&format!("set {key} {} 0 1 / {value}", prng.below(3))).await;
                continue;
            }
        };
        let reply = redis.call(&command).await.to_string();
        assert!(!reply.starts_with("-UNKNOWN"), "{command}: {reply}");
    }
}

/// Siblings that are equal, permanent, expiring or expired.
async fn write_natively(client: &Client, prng: &mut Prng) {
    for _ in 0..KEYS * 3 / 2 {
        let key = KEYS / 2 + prng.below(KEYS / 2);
        let put = client
            .keyspace("app")
            .put(key.to_string(), Bytes::from(prng.below(3).to_string()))
            .level(Level::All);
        match [None, Some(1), Some(LATER), Some(LATER + 1)][prng.index(4)] {
            Some(seconds) => {
                put.expires_at(UNIX_EPOCH + Duration::from_secs(seconds)).await.unwrap()
            }
            None => put.await.unwrap(),
        };
    }
}

/// What the SDK, Redis, memcached and HTTP return for each key.
async fn read(client: &Client, gateways: &Gateways, http: &Gateway) -> Vec<String> {
    let mut redis = gateways.database(0).await;
    let mut memcached = Connection::to(&gateways.memcached).await;
    let mut seen = Vec::new();
    for key in 0..=KEYS {
        let get = client.keyspace("app").get(key.to_string()).with_types().level(Level::All);
        let found = until("both replicas answer", async || {
            get.clone().await.map_err(|error| error.to_string())
        })
        .await;
        let native = BTreeSet::from_iter(
            found
                .values()
                .iter()
                .map(|value| (value.value_type(), value.expires_at(), value.bytes())),
        );
        let commands = [
            "TYPE K",
            "PEXPIRETIME K",
            "GET K",
            "HGETALL K",
            "SMEMBERS K",
            "LRANGE K 0 -1",
            "ZRANGE K 0 -1 WITHSCORES",
        ];
        let replies =
            redis.pipeline(&commands.map(|command| command.replace('K', &key.to_string()))).await;
        let cached = memcached.cache(&format!("get {key}")).await;
        let response = http.send(&format!("GET /v1/keyspaces/app/keys/{key}"), "").await;
        // Other bodies contain contexts.
        let body = (response.status == 200).then(|| String::from_utf8_lossy(&response.body));
        seen.push(format!("{key}: {native:?} {replies:?} {cached} {} {body:?}", response.status));
    }
    seen
}

async fn check_round_trips(mode: &str) {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let eu = Gateways::enable(&mut cluster, 0, &format!("{OPEN}http = '127.0.0.1:0'\n")).await;
    let us = Gateways::enable(&mut cluster, 1, OPEN).await;
    let cli = cluster.cli();
    let http = Gateway::of(&cli, 0).await.login(&cli, "app").await;
    http.answers(200).await;
    atoll(&cli, &format!("keyspace create app --conflict {mode} --record-bytes-max 1MiB")).await;
    atoll(&cli, "redis create 0 app").await;
    let mut sides = [eu.database(0).await, us.database(0).await];

    let seed = std::env::var("ATOLL_TEST_SEED").map_or(0, |seed| seed.parse().unwrap());
    let mut prng = Prng::stream(seed, mode);
    write(&eu, &mut prng).await;
    if mode != "serial" {
        atoll(&cli, "fault partition eu-0 us-0").await;
    }
    write(&us, &mut prng).await;
    write(&eu, &mut prng).await;
    if mode == "siblings" {
        for (field, side) in sides.iter_mut().enumerate() {
            side.check(&format!("HSET {KEYS} {field} {} => :1", "x".repeat(600_000))).await;
        }
    }
    atoll(&cli, "fault heal").await;
    let client = cluster.client().await;
    read(&client, &eu, &http).await;
    write_natively(&client, &mut prng).await;
    let before = read(&client, &eu, &http).await;
    assert!(before.iter().any(|key| key.contains("VALUE ")), "memcached reads this database");
    assert_eq!(before.last().unwrap().contains("+hash"), mode == "siblings");

    atoll(&cli, "backup create saved --no-encryption").await;
    atoll(&cli, "export -k app --level ALL --file rows.jsonl").await;
    let delete = "delete --prefix= -k app --yes --level ALL";
    for (loss, recovery) in [
        (delete, "backup restore saved -k app --only-missing"),
        ("keyspace drop app --confirm app", "backup restore saved -k app"),
        (delete, "load rows.jsonl -k app"),
    ] {
        atoll(&cli, loss).await;
        atoll(&cli, recovery).await;
        for (before, after) in before.iter().zip(read(&client, &eu, &http).await) {
            assert!(*before == after, "seed {seed}, {recovery}:\n{before:.900}\n{after:.900}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_keyspace_with_siblings_reads_the_same_after_each_recovery() {
    check_round_trips("siblings").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_lww_keyspace_reads_the_same_after_each_recovery() {
    check_round_trips("lww").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_serial_keyspace_reads_the_same_after_each_recovery() {
    check_round_trips("serial").await;
}
