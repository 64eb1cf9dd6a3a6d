//! The contents of the single-node fixtures, read through the gateways. Each release has written all that the earlier ones had.

use std::fs;

use futures_util::future::join_all;

use super::{Stage, read_line};
use crate::gateway::Gateway;
use crate::harness::{Cluster, until};
use crate::redis::connection::Connection;

const GATEWAYS: &str = "[gateway]\nhttp = '127.0.0.1:0'\nconsole_hosts = ['atoll']\n\
    redis = '127.0.0.1:0'\nredis_client = 'client'";

/// Gives the first node gateways, for its next start.
pub(super) fn configure(cluster: &Cluster) {
    let path = cluster.config(&cluster.members[0].id);
    let config = fs::read_to_string(&path).unwrap();
    fs::write(path, format!("{config}\n{GATEWAYS}")).unwrap();
}

pub(super) async fn since_0_1_0(cluster: &Cluster, stage: Stage, lock_version: u64) {
    if stage == Stage::Finalized {
        converted(cluster).await;
    }
    let http = http(cluster).await;
    check_keyspaces(&http, lock_version).await;
    check_databases(&mut redis(cluster).await).await;
    let added = http.send("POST /v1/keyspaces/serial/add/count", "").await.is(200);
    assert_eq!(added.body, if stage == Stage::Opened { b"43\n" } else { b"44\n" });
}

pub(super) async fn since_0_1_1(cluster: &Cluster, _: Stage) {
    let (http, mut redis) = (http(cluster).await, redis(cluster).await);
    for number in 0..100 {
        let order = http.send(&format!("GET /v1/keyspaces/default/keys/order/{number}"), "").await;
        let expected = format!("order {number} is ready for delivery; ").repeat(160);
        assert_eq!(order.is(200).body, expected.as_bytes());
    }
    let session = read_line(cluster, "session.txt");
    let city = format!("GET /v1/keyspaces/default/keys/city?session={session}");
    assert_eq!(http.send(&city, "").await.is(200).body, b"London");
    check_settings(cluster, &http).await;
    for (command, reply) in [
        ("SELECT 0", "+OK"),
        ("PFCOUNT visitors", ":3"),
        ("EXPIRETIME expiring", ":4102444800"),
        ("SELECT 1", "+OK"),
        ("SMISMEMBER renewed a b", "*[:1 :1]"),
        ("TTL renewed", ":-1"),
    ] {
        redis.becomes(command, reply).await;
    }
}

pub(super) async fn since_0_1_2(cluster: &Cluster, _: Stage) {
    check_data_types(&mut redis(cluster).await).await;
    check_quota(&http(cluster).await).await;
}

pub(super) async fn since_0_1_3(cluster: &Cluster, _: Stage) {
    check_renewals(&mut redis(cluster).await).await;
    check_reverse_cursor(cluster, &http(cluster).await).await;
}

/// The HTTP gateway, with the stored password of the client `shop`.
pub(super) async fn http(cluster: &Cluster) -> Gateway {
    let password = Some(read_line(cluster, "password.txt"));
    Gateway { address: address(cluster, "http").await, password }
}

pub(super) async fn serves(http: &Gateway, path: &str) {
    until("the node serves reads", async || {
        let response = http.send(&format!("GET /v1/keyspaces/{path}"), "").await;
        if response.status == 503 { Err(format!("{response:?}")) } else { Ok(()) }
    })
    .await;
}

/// Waits until the values have left the log: only the active segment remains.
async fn converted(cluster: &Cluster) {
    until("the values are converted", async || {
        let entries = fs::read_dir(cluster.path("eu-0/storage")).unwrap();
        let names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        let count = |extension| names.iter().filter(|name| name.ends_with(extension)).count();
        (count(".wal") == 1 && count(".vlog") > 0).then_some(()).ok_or_else(|| format!("{names:?}"))
    })
    .await;
}

async fn redis(cluster: &Cluster) -> Connection {
    Connection::to(&address(cluster, "redis").await).await
}

async fn address(cluster: &Cluster, scheme: &str) -> String {
    let line = cluster.node(0).prints(&["gateway open", &format!("{scheme}://")]).await;
    line.split_once("://").unwrap().1.to_owned()
}

async fn check_keyspaces(http: &Gateway, lock_version: u64) {
    let get = async |path: &str| http.send(&format!("GET /v1/keyspaces/{path}"), "").await;
    serves(http, "default/keys/plain").await;
    for (path, value) in [
        ("default/keys/plain", "new"),
        ("default/keys/large", &"x".repeat(5000)),
        ("mail/keys/ada/1", "longer-than-the-later-limit"),
        ("serial/keys/lock", "held"),
    ] {
        assert_eq!(get(path).await.is(200).body, value.as_bytes(), "{path}");
    }
    assert_eq!(get("serial/keys/lock").await.header("etag"), format!("\"{lock_version}\""));
    get("default/keys/deleted").await.refused(404, "key-not-found");
    let cart = get("default/keys/cart").await.refused(409, "siblings").json();
    let mut values = [0, 1].map(|index| cart["values"][index]["value"].as_str().unwrap());
    values.sort_unstable();
    assert_eq!(values, ["apples", "pears"]);
    let mail = get("mail").await.is(200).json();
    assert_eq!(mail["conflict"], "lww", "{mail}");
    assert_eq!(mail["ttl_seconds"], 3600.0, "{mail}");
    assert_eq!(mail["record_bytes_max"], 20, "{mail}");
    http.send("PUT /v1/keyspaces/mail/keys/ada/2", "v").await.refused(403, "denied");
}

/// The version floor, the default access and a rate limit are still enforced.
async fn check_settings(cluster: &Cluster, http: &Gateway) {
    let written = http.send("PUT /v1/keyspaces/fenced/keys/lease", "v").await.is(204);
    let version: u64 = written.header("etag").trim_matches('"').parse().unwrap();
    assert!(version > 4_000_000_000_000_000, "{version}");
    // A closed keyspace is hidden from clients without a grant.
    http.send("GET /v1/keyspaces/closed/keys/any", "").await.refused(404, "keyspace-not-found");
    let limited = http.with_password(Some(&read_line(cluster, "limited-password.txt")));
    // The gateway delays a request that is only slightly early, so consecutive ones are rarely refused.
    until("the client exceeds its rate limit", async || {
        let burst = (0..8).map(|_| limited.send("GET /v1/keyspaces/default/keys/plain", ""));
        let refused = join_all(burst).await.into_iter().find(|response| response.status != 200);
        refused.ok_or_else(|| "all requests succeeded".to_owned())
    })
    .await
    .refused(429, "rate-limited");
}

async fn check_databases(redis: &mut Connection) {
    redis.becomes("GET string", "$text").await;
    for (command, reply) in [
        ("HGETALL hash", "*[$a $1]"),
        ("SMEMBERS set", "*[$a]"),
        ("LRANGE list 0 -1", "*[$a $b $c]"),
        ("ZRANGE sorted 0 -1 WITHSCORES", "*[$a $1.5]"),
        ("SELECT 1", "+OK"),
        ("HMGET hash a b gone", "*[$1 $2 nil$]"),
        ("SMEMBERS set", "*[$a]"),
    ] {
        redis.becomes(command, reply).await;
    }
}

/// Each sum has additions from before and after a restart.
async fn check_data_types(redis: &mut Connection) {
    for (command, reply) in [
        ("SELECT 2", "+OK"),
        ("GET views", "$12"),
        ("GET reset", "$103"),
        ("HMGET cart apples coupon pears", "*[$5 $SPRING nil$]"),
        ("SMEMBERS tags", "*[$new]"),
        ("ZRANGE scores 0 -1 WITHSCORES", "*[$ada $3.5]"),
        ("PFCOUNT visitors", ":3"),
        ("INCR views", ":13"),
        ("DECR views", ":12"),
    ] {
        redis.becomes(command, reply).await;
    }
}

/// `sliding` and `recent` keep the additions from before their renewal. `window` has none from before it expired.
async fn check_renewals(redis: &mut Connection) {
    for (command, reply) in [
        ("SELECT 2", "+OK"),
        ("INCR sliding", ":6"),
        ("DECR sliding", ":5"),
        ("EXPIRETIME sliding", ":4952633582"),
        ("HGET recent ada", "$3"),
        ("EXPIRETIME recent", ":4952633582"),
        ("GET window", "$1"),
        ("TTL window", ":-1"),
    ] {
        redis.becomes(command, reply).await;
    }
}

/// The first page had `ada/4` and `ada/3`.
async fn check_reverse_cursor(cluster: &Cluster, http: &Gateway) {
    let cursor = read_line(cluster, "reverse-cursor.txt");
    let scan = format!("GET /v1/keyspaces/events/scan?prefix=ada/&reverse=true&cursor={cursor}");
    let page = http.send(&scan, "").await.is(200).json();
    let keys: Vec<_> = page["items"].as_array().unwrap().iter().map(|item| &item["key"]).collect();
    assert_eq!(keys, ["ada/2", "ada/1"]);
}

/// Sizes are not stored, so the node must find out again that the keyspace is full.
async fn check_quota(http: &Gateway) {
    let full = http.send("GET /v1/keyspaces/full", "").await.is(200).json();
    assert_eq!(full["quota_bytes"], 4096, "{full}");
    until("the keyspace is full", async || {
        let response = http.send("PUT /v1/keyspaces/full/keys/more", "v").await;
        if response.status == 204 { Err(format!("{response:?}")) } else { Ok(response) }
    })
    .await
    .refused(507, "quota-exceeded");
}
