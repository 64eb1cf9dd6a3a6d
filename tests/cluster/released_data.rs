//! A whole data directory of release `e788ebc1` opens, with its values, keyspaces, grants and passwords.
//!
//! The stored topology has the address of the node that wrote it, which an SDK would connect to. So the test uses the gateways.

use std::fs::{self, File};

use flate2::read::GzDecoder;

use crate::gateway::Gateway;
use crate::harness::{Folder, Process, ROOT, Seats, Start, spawn_node, started, until};
use crate::redis::connection::Connection;

const GATEWAYS: &str =
    "[gateway]\nhttp = '127.0.0.1:0'\nredis = '127.0.0.1:0'\nredis_client = 'client'";

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_e788ebc1_opens() {
    let _seat = Seats::one().await;
    let folder = Folder::create(&[("eu", 1)]);
    let archive = File::open(format!("{ROOT}/tests/fixtures/data-e788ebc1/data.tar.gz")).unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(folder.path("")).unwrap();
    let password = fs::read_to_string(folder.path("password.txt")).unwrap().trim().to_owned();
    let config = fs::read_to_string(folder.config("eu-0")).unwrap();
    let config = folder.write("eu-0.toml", format!("{config}\n{GATEWAYS}"));
    // The second start reads what the first one has recovered and written.
    for sum in ["43\n", "44\n"] {
        folder.cli().ok(&["storage", "verify", "eu-0"]).await;
        let mut node = spawn_node(&config, &folder.log("eu-0"), &[]);
        let start = started(&mut node).await;
        assert!(matches!(start, Start::Serving), "{start:?}");
        let http =
            Gateway { address: address(&node, "http").await, password: Some(password.clone()) };
        if sum == "44\n" {
            converted(&folder).await;
        }
        check_keyspaces(&http).await;
        check_databases(&address(&node, "redis").await).await;
        let added = http.send("POST /v1/keyspaces/serial/add/count", "").await.is(200);
        assert_eq!(added.body, sum.as_bytes());
        assert!(node.terminate().await.success());
    }
}

/// Waits until the values have left the log: only the active segment remains.
async fn converted(folder: &Folder) {
    until("the values are converted", async || {
        let entries = fs::read_dir(folder.path("eu-0/storage")).unwrap();
        let names =
            Vec::from_iter(entries.map(|of| of.unwrap().file_name().into_string().unwrap()));
        let count = |extension| names.iter().filter(|name| name.ends_with(extension)).count();
        (count(".wal") == 1 && count(".vlog") > 0).then_some(()).ok_or_else(|| format!("{names:?}"))
    })
    .await;
}

async fn address(node: &Process, scheme: &str) -> String {
    let line = node.prints(&["gateway open", &format!("{scheme}://")]).await;
    line.split_once("://").unwrap().1.to_owned()
}

async fn check_keyspaces(http: &Gateway) {
    let get = async |path: &str| http.send(&format!("GET /v1/keyspaces/{path}"), "").await;
    until("the node serves reads", async || match get("default/keys/plain").await {
        response if response.status == 503 => Err(format!("{response:?}")),
        _ => Ok(()),
    })
    .await;
    for (path, value) in [
        ("default/keys/plain", "new"),
        ("default/keys/large", &"x".repeat(5000)),
        ("mail/keys/ada/1", "longer-than-the-later-limit"),
        ("serial/keys/lock", "held"),
    ] {
        assert_eq!(get(path).await.is(200).body, value.as_bytes(), "{path}");
    }
    assert_eq!(get("serial/keys/lock").await.header("etag"), "\"1798523576258521\"");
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

async fn check_databases(address: &str) {
    let mut redis = Connection::to(address).await;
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
