//! Keys, siblings, batches and scans over HTTP.

use serde_json::{Value, json};

use super::{Gateway, KEYS, atoll};
use crate::harness::{Cluster, admin_port, http};

#[tokio::test(flavor = "multi_thread")]
async fn any_bytes_are_stored_and_siblings_are_resolved_by_their_context() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let (key, value) = (format!("{KEYS}/a/%2F%FF+"), b"<html>\xff\0");
    gateway.get(&key).await.refused(404, "key-not-found");
    gateway.send(&format!("PUT {key}"), "").await.is(204);
    let written = gateway
        .send(&format!("PUT {key}?ttl=1h&session=new\nContent-Type: text/html"), value)
        .await
        .is(204);
    let found = gateway
        .get(&format!("{KEYS}?key=a//%ff%2B\nAtoll-Session: {}", written.header("atoll-session")))
        .await
        .is(200);
    assert_eq!(
        (&found.body[..], found.header("content-type")),
        (&value[..], "application/octet-stream")
    );
    assert_eq!(found.header("x-content-type-options"), "nosniff");
    let native = cluster.client().await.keyspace("default").get(b"a//\xff+").await.unwrap();
    assert_eq!(native.bytes().unwrap(), &value[..]);
    let touched = gateway.send("POST /v1/keyspaces/default/touch/a//%FF+?ttl=2h", "").await.is(200);
    assert!(touched.header("atoll-expires-at") > found.header("atoll-expires-at"));

    gateway.send(&format!("PUT {key}?context=none"), "other").await.is(204);
    let siblings = gateway.get(&key).await.refused(409, "siblings").json();
    let values = siblings["values"].as_array().unwrap();
    assert!(
        values.iter().any(|sibling| sibling["value"] == "other")
            && values.iter().any(|sibling| sibling["value_base64"] == "PGh0bWw+/wA=")
    );
    let context = siblings["context"].as_str().unwrap();
    gateway
        .send(&format!("PUT {KEYS}/b?context={context}"), "x")
        .await
        .refused(409, "token-mismatch");
    gateway.send(&format!("PUT {key}\nAtoll-Context: {context}"), "merged").await.is(204);
    gateway
        .send(&format!("PUT {key}\nIf-None-Match: *"), "x")
        .await
        .refused(400, "invalid-request");
    gateway.send(&format!("PUT {key}?level=THREE"), "x").await.refused(409, "level-impossible");
    assert_eq!(gateway.get(&key).await.body, b"merged");
    gateway.send(&format!("DELETE {key}"), "").await.is(204);
    gateway.get(&key).await.refused(404, "key-not-found");

    let admin = admin_port(&cluster.cli(), 0).await;
    gateway.get("/metrics").await.refused(404, "route-not-found");
    assert_eq!(http(&admin, "GET /v1/keyspaces").await.0, 404);
    let (_, metrics) = http(&admin, "GET /metrics").await;
    let counted = metrics
        .lines()
        .find(|line| line.starts_with("atoll_node_requests_total") && line.contains("\"http\""));
    assert!(counted.unwrap().ends_with(" 15"), "{counted:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_has_a_result_for_each_operation_and_a_scan_finds_each_key_once() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let mut operations = vec![
        json!({"op": "put", "key_base64": "/w==", "value": "first", "ttl": 600.0}),
        json!({"op": "get", "key_base64": "/w=="}),
        json!({"op": "delete", "key_base64": "/w=="}),
        json!({"op": "touch", "key_base64": "/w==", "ttl": "1h"}),
        json!({"op": "put", "key": "no value"}),
    ];
    let keys: Vec<_> = (0..7).map(|number| format!("k{number}")).collect();
    operations.extend(keys.iter().map(|key| json!({"op": "put", "key": key, "value": key})));
    let batch = async |operations: Value| {
        gateway
            .send("POST /v1/keyspaces/default/batch", json!({"operations": operations}).to_string())
            .await
    };
    let done = batch(operations.into()).await.is(200).json();
    assert_eq!((&done["failed"], &done["results"][3]["values"]), (&json!(1), &json!([])));
    assert_eq!(done["results"][1]["values"][0]["value"], "first");
    assert_eq!(done["results"][4]["error"]["code"], "invalid-request");
    batch(json!([{"op": "delete", "key": "k0"}, {"op": "get", "kye": "k1"}]))
        .await
        .refused(400, "invalid-request");

    let (scan, mut found) = ("/v1/keyspaces/default/scan?limit=2", Vec::new());
    let mut next = Some(scan.to_owned());
    while let Some(path) = next {
        let page = gateway.get(&path).await.is(200).json();
        let items = page["items"].as_array().unwrap().iter();
        found.extend(items.map(|item| item["values"][0]["value"].as_str().unwrap().to_owned()));
        next = page["cursor"].as_str().map(|cursor| format!("{scan}&cursor={cursor}"));
        if let Some(next) = &next {
            gateway.get(&format!("{next}&prefix=other")).await.refused(409, "token-mismatch");
        }
    }
    found.sort();
    assert_eq!(found, keys);

    let cli = cluster.cli();
    atoll(&cli, "keyspace create other").await;
    atoll(&cli, "set -k other k chosen").await;
    let read = cli
        .command(&["get", "k", "-o", "raw"])
        .env("ATOLL_KEYSPACE", "other")
        .output()
        .await
        .unwrap();
    assert!(read.stdout.starts_with(b"chosen"), "{read:?}");
    assert_eq!(gateway.get("/v1/keyspaces/other/keys/k").await.body, b"chosen");
    assert_eq!(gateway.get("/v1/status").await.json()["nodes"][0]["up"], true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_scan_runs_in_reverse_or_in_segments() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    atoll(&cluster.cli(), "keyspace create mail --group-by /").await;
    for key in ["a/1", "a/2", "a/3", "b/1"] {
        gateway.send(&format!("PUT /v1/keyspaces/mail/keys/{key}"), "").await.is(204);
    }
    let scan = async |query: &str| {
        gateway.get(&format!("/v1/keyspaces/mail/scan?keys_only=true&{query}")).await
    };
    let page: Value = scan("prefix=a/&reverse=true&limit=2").await.is(200).json();
    assert_eq!(page["items"], json!([{"key": "a/3"}, {"key": "a/2"}]));
    let resume = format!("prefix=a/&cursor={}", page["cursor"].as_str().unwrap());
    let rest: Value = scan(&format!("{resume}&reverse=true")).await.is(200).json();
    assert_eq!(rest, json!({"items": [{"key": "a/1"}], "cursor": null}));
    scan(&resume).await.refused(409, "token-mismatch");
    for wrong in ["reverse=true", "segment=2/2", "segment=1"] {
        scan(wrong).await.refused(400, "invalid-request");
    }
    let mut found: usize = 0;
    for query in ["prefix=a/&segment=0/2", "prefix=a/&segment=1/2"] {
        found += scan(query).await.is(200).json()["items"].as_array().unwrap().len();
    }
    assert_eq!(found, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn preconditions_are_enforced_or_refused() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    atoll(&cluster.cli(), "keyspace create s --conflict serial").await;
    gateway
        .send(&format!("PUT {KEYS}/k\nIf-None-Match: *"), "")
        .await
        .refused(400, "invalid-request");
    let send = async |method: &str, header: &str| {
        gateway.send(&format!("{method} /v1/keyspaces/s/keys/k\n{header}"), "").await
    };
    let add =
        async |query: &str| gateway.send(&format!("POST /v1/keyspaces/s/add/k{query}"), "").await;

    send("PUT", "If-Match: *").await.refused(412, "condition-failed");
    let first = send("PUT", "If-None-Match: *").await.is(204).header("etag").to_owned();
    assert_eq!(send("PUT", "If-None-Match: *").await.is(412).header("etag"), first);
    assert_eq!(gateway.get("/v1/keyspaces/s/keys/k").await.is(200).header("etag"), first);
    for header in ["If-Match: W/\"1\"", "If-Match: \"1\", \"2\"", "If-None-Match: \"1\""] {
        send("PUT", header).await.is(400);
    }
    let second = send("PUT", &format!("If-Match: {first}")).await.is(204);
    send("DELETE", &format!("If-Match: {first}")).await.is(412);
    add("").await.refused(409, "not-an-integer");
    send("DELETE", &format!("If-Match: {}", second.header("etag"))).await.is(204);
    assert_eq!(add("?by=2").await.is(200).json(), 2);
    add("?by=-3&min=0").await.refused(409, "out-of-bounds");
    assert_eq!(add("").await.is(200).json(), 3);
}
