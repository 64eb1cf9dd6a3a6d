//! The data directory of each release opens, with its values, keyspaces, grants and passwords.
//!
//! The stored topology has the address of the node that wrote it, which an SDK would connect to. So the test uses the gateways.

use std::fs::{self, File};

use flate2::read::GzDecoder;
use futures_util::future::join_all;

use crate::gateway::Gateway;
use crate::harness::{Folder, Process, ROOT, Seats, Start, spawn_node, started, until};
use crate::redis::connection::Connection;

const GATEWAYS: &str = "[gateway]\nhttp = '127.0.0.1:0'\nconsole_hosts = ['atoll']\n\
    redis = '127.0.0.1:0'\nredis_client = 'client'";

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_e788ebc1_opens() {
    check_release("e788ebc1", 1_798_523_576_258_521, async |_, _, _| {}).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_40105c18_opens() {
    check_release("40105c18", 1_798_694_432_429_869, check_since_0_1_1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_d5bae545_opens() {
    check_release("d5bae545", 1_798_823_681_820_951, check_since_0_1_2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_4ed2fce9_opens() {
    check_release("4ed2fce9", 1_799_033_569_256_220, async |folder, http, redis| {
        check_since_0_1_2(folder, http, redis).await;
        check_renewals(redis).await;
        check_reverse_cursor(folder, http).await;
    })
    .await;
}

/// The keys in a quarantined block must stay errors, instead of becoming absent.
#[tokio::test(flavor = "multi_thread")]
async fn a_quarantine_and_a_lost_majority_of_4ed2fce9_are_still_reported() {
    const QUARANTINED: [u32; 24] = [
        6, 12, 13, 15, 33, 34, 35, 41, 44, 45, 51, 54, 56, 59, 61, 63, 67, 69, 75, 79, 80, 83, 87,
        98,
    ];
    let _seat = Seats::one().await;
    let folder = unpack("data-4ed2fce9/failures.tar.gz");
    for _ in 0..2 {
        let (mut node, http) = start(&folder).await;
        until("both conditions are reported", async || {
            let overview = http.send("GET /v1/admin/overview", "").await.json();
            let problems = overview["problems"].as_array().into_iter().flatten();
            let is_reported = [("files-damaged", "`damaged`"), ("majority-lost", "eu-1, eu-2")]
                .iter()
                .all(|(code, words)| {
                    problems.clone().any(|problem| {
                        problem["code"] == *code && problem["detail"].to_string().contains(words)
                    })
                });
            is_reported.then_some(()).ok_or_else(|| overview.to_string())
        })
        .await;
        serves(&http, "damaged/keys/key-0").await;
        for number in 0..100 {
            let get = format!("GET /v1/keyspaces/damaged/keys/key-{number}");
            let response = http.send(&get, "").await;
            if QUARANTINED.contains(&number) {
                response.is(503);
            } else {
                assert_eq!(
                    response.is(200).body,
                    format!("value of {number} ").repeat(8).as_bytes()
                );
            }
        }
        assert!(node.terminate().await.success());
    }
}

async fn check_since_0_1_2(folder: &Folder, http: &Gateway, redis: &mut Connection) {
    check_since_0_1_1(folder, http, redis).await;
    check_data_types(redis).await;
    check_quota(http).await;
}

async fn check_since_0_1_1(folder: &Folder, http: &Gateway, redis: &mut Connection) {
    for number in 0..100 {
        let order = http.send(&format!("GET /v1/keyspaces/default/keys/order/{number}"), "").await;
        let expected = format!("order {number} is ready for delivery; ").repeat(160);
        assert_eq!(order.is(200).body, expected.as_bytes());
    }
    let session = read_line(folder, "session.txt");
    let city = format!("GET /v1/keyspaces/default/keys/city?session={session}");
    assert_eq!(http.send(&city, "").await.is(200).body, b"London");
    check_settings(folder, http).await;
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

/// Checks the contents that all fixtures share, and calls `check_more` for the rest.
async fn check_release(
    commit: &str,
    lock_version: u64,
    check_more: impl AsyncFn(&Folder, &Gateway, &mut Connection),
) {
    let _seat = Seats::one().await;
    let folder = unpack(&format!("data-{commit}/data.tar.gz"));
    // The second start reads what the first one has recovered and written.
    for sum in ["43\n", "44\n"] {
        folder.cli().ok(&["storage", "verify", "eu-0"]).await;
        let (mut node, http) = start(&folder).await;
        if sum == "44\n" {
            converted(&folder).await;
        }
        check_keyspaces(&http, lock_version).await;
        let mut redis = Connection::to(&address(&node, "redis").await).await;
        check_databases(&mut redis).await;
        check_more(&folder, &http, &mut redis).await;
        let added = http.send("POST /v1/keyspaces/serial/add/count", "").await.is(200);
        assert_eq!(added.body, sum.as_bytes());
        assert!(node.terminate().await.success());
    }
}

/// A folder with the contents of the archive `fixture`, and a node that has gateways.
fn unpack(fixture: &str) -> Folder {
    let folder = Folder::create(&[("eu", 1)]);
    let archive = File::open(format!("{ROOT}/tests/fixtures/{fixture}")).unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(folder.path("")).unwrap();
    let config = fs::read_to_string(folder.config("eu-0")).unwrap();
    folder.write("eu-0.toml", format!("{config}\n{GATEWAYS}"));
    folder
}

async fn start(folder: &Folder) -> (Process, Gateway) {
    let mut node = spawn_node(&folder.config("eu-0"), &folder.log("eu-0"), &[]);
    let start = started(&mut node).await;
    assert!(matches!(start, Start::Serving), "{start:?}");
    let password = Some(read_line(folder, "password.txt"));
    let http = Gateway { address: address(&node, "http").await, password };
    (node, http)
}

/// Waits until the values have left the log: only the active segment remains.
async fn converted(folder: &Folder) {
    until("the values are converted", async || {
        let entries = fs::read_dir(folder.path("eu-0/storage")).unwrap();
        let names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        let count = |extension| names.iter().filter(|name| name.ends_with(extension)).count();
        (count(".wal") == 1 && count(".vlog") > 0).then_some(()).ok_or_else(|| format!("{names:?}"))
    })
    .await;
}

fn read_line(folder: &Folder, file: &str) -> String {
    fs::read_to_string(folder.path(file)).unwrap().trim().to_owned()
}

async fn address(node: &Process, scheme: &str) -> String {
    let line = node.prints(&["gateway open", &format!("{scheme}://")]).await;
    line.split_once("://").unwrap().1.to_owned()
}

async fn serves(http: &Gateway, path: &str) {
    until("the node serves reads", async || {
        let response = http.send(&format!("GET /v1/keyspaces/{path}"), "").await;
        if response.status == 503 { Err(format!("{response:?}")) } else { Ok(()) }
    })
    .await;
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
async fn check_settings(folder: &Folder, http: &Gateway) {
    let written = http.send("PUT /v1/keyspaces/fenced/keys/lease", "v").await.is(204);
    let version: u64 = written.header("etag").trim_matches('"').parse().unwrap();
    assert!(version > 4_000_000_000_000_000, "{version}");
    // A closed keyspace is hidden from clients without a grant.
    http.send("GET /v1/keyspaces/closed/keys/any", "").await.refused(404, "keyspace-not-found");
    let limited = http.with_password(Some(&read_line(folder, "limited-password.txt")));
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
async fn check_reverse_cursor(folder: &Folder, http: &Gateway) {
    let cursor = read_line(folder, "reverse-cursor.txt");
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
