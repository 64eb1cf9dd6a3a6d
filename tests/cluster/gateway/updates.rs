//! Read-modify-write: conditions, additions and edits in batches, and the SDK's `try_update`.

use std::time::Duration;

use atoll_client::{Decision, Keyspace, RequestId, ValueType};
use serde_json::{Value, json};

use super::{Gateway, atoll};
use crate::harness::Cluster;
use crate::openapi::OpenApi;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn batches_and_updates_apply_conditionally_and_once() {
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "keyspace create shop --kind merged").await;
    atoll(&cluster.cli(), "keyspace create exact --kind serial").await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    conditions_are_enforced(&gateway).await;
    additions_count_once(&gateway).await;
    misplaced_members_are_refused(&gateway).await;
    writes_that_cannot_remember_a_request_id_refuse_it(&gateway).await;
    for kind in ["siblings", "lww", "merged", "serial"] {
        atoll(&cluster.cli(), &format!("keyspace create {kind} --kind {kind} --ttl 1h")).await;
        a_put_sets_an_expiry_time(&gateway, kind).await;
    }
    let client = cluster.client().await;
    for keyspace in ["shop", "exact"] {
        updates_keep_flags_and_collections(&client.keyspace(keyspace)).await;
    }
}

/// The results, which must match the OpenAPI document.
async fn batch(gateway: &Gateway, keyspace: &str, operations: Value) -> Value {
    let request = format!("POST /v1/keyspaces/{keyspace}/batch?timeout=30s");
    let body = json!({"operations": operations}).to_string();
    let reply: Value = gateway.send(&request, body).await.is(200).json();
    let openapi = OpenApi(gateway.get("/v1/openapi.json").await.json());
    openapi.check("post", "/v1/keyspaces/{keyspace}/batch", &reply).unwrap();
    reply["results"].clone()
}

fn codes(results: &Value) -> Vec<&str> {
    let results = results.as_array().unwrap().iter();
    results.map(|result| result["error"]["code"].as_str().unwrap_or("ok")).collect()
}

async fn conditions_are_enforced(gateway: &Gateway) {
    let create = json!({"op": "put", "key": "k", "value": "1", "if_absent": true});
    let results: Value = batch(gateway, "exact", json!([create, create])).await;
    assert_eq!(codes(&results), ["ok", "condition-failed"]);
    let version: &Value = &results[0]["version"];
    let operations = json!([
        {"op": "put", "key": "k", "value": "2", "if_version": version.to_string()},
        {"op": "delete", "key": "k", "if_version": version},
        {"op": "add", "key": "k", "by": -3, "min": 0},
        {"op": "delete", "key": "k", "if_present": true},
    ]);
    let results: Value = batch(gateway, "exact", operations).await;
    assert_eq!(codes(&results), ["ok", "condition-failed", "out-of-bounds", "ok"]);
    assert_ne!(codes(&batch(gateway, "default", json!([create])).await), ["ok"]);
}

async fn additions_count_once(gateway: &Gateway) {
    let id = RequestId::new().to_string();
    let add = json!({"op": "add", "key": "n", "by": "9007199254740993", "request_id": id});
    let changes = json!({"type": "hash", "add": {"apples": 2}});
    let edit = json!({"op": "edit", "key": "cart", "edit": changes, "request_id": id});
    for repeated in [false, true] {
        let results: Value = batch(gateway, "shop", json!([add, edit])).await;
        assert_eq!(results[0]["sum"], "9007199254740993");
        assert_eq!(results[0]["repeated"], repeated);
        assert_eq!(results[1]["edit"], json!({"sums": {"apples": "2"}, "repeated": repeated}));
    }
    let results: Value = batch(gateway, "exact", json!([add, edit])).await;
    assert_eq!(codes(&results), ["needs-data-types"; 2]);
}

async fn misplaced_members_are_refused(gateway: &Gateway) {
    let operations = json!([
        {"op": "add", "key": "bad", "request_id": "9b1deb4d-3b7d-4bad-9bdd-2b0d7b3dcb6d"},
        {"op": "add", "key": "bad", "if_absent": true},
        {"op": "add", "key": "bad", "by": "1.5"},
        {"op": "edit", "key": "bad"},
        {"op": "put", "key": "bad", "value": "", "renew_ttl": 1},
        {"op": "put", "key": "bad", "value": "", "if_absent": true, "if_version": 1},
    ]);
    let results: Value = batch(gateway, "exact", operations).await;
    assert_eq!(codes(&results), ["invalid-request"; 6]);
    assert!(results[0]["error"]["detail"].as_str().unwrap().contains("version 4"));
    for operation in [
        json!({"op": "add", "key": "bad", "by": null}),
        json!({"op": "put", "key": "bad", "value": "", "if_version": null}),
    ] {
        let body = json!({"operations": [operation]}).to_string();
        gateway.send("POST /v1/keyspaces/exact/batch", body).await.is(400);
    }
    gateway.send("POST /v1/keyspaces/exact/add/bad?by=", "").await.is(400);
    gateway.get("/v1/keyspaces/exact/keys/bad").await.is(404);
}

async fn writes_that_cannot_remember_a_request_id_refuse_it(gateway: &Gateway) {
    let send = async |request: &str, body: String| {
        gateway.send(&format!("{request}\nIdempotency-Key: {}", RequestId::new()), body).await
    };
    let of = |operation: Value| {
        json!({"operations": [{"op": "get", "key": "a"}, operation]}).to_string()
    };
    for (request, body) in [
        ("PUT /v1/keyspaces/shop/keys/twice", "v".to_owned()),
        ("DELETE /v1/keyspaces/shop/keys/twice", String::new()),
        ("POST /v1/keyspaces/shop/batch", of(json!({"op": "add", "key": "twice"}))),
        ("POST /v1/keyspaces/shop/batch", of(json!({"op": "put", "key": "twice", "value": "v"}))),
    ] {
        let refused = send(request, body).await.is(400).json();
        assert!(refused["detail"].as_str().unwrap().contains("Idempotency-Key"), "{refused}");
    }
    send("GET /v1/keyspaces/shop/keys/twice", String::new()).await.is(404);
    let add = of(json!({"op": "add", "key": "twice", "request_id": RequestId::new().to_string()}));
    for _ in 0..2 {
        let added = send("POST /v1/keyspaces/shop/batch", add.clone()).await.is(200).json();
        assert_eq!(added["results"][1]["sum"], "1", "{added}");
    }
}

async fn a_put_sets_an_expiry_time(gateway: &Gateway, keyspace: &str) {
    const LATER: &str = "2999-01-31T18:00:00.123456Z";
    let key = format!("/v1/keyspaces/{keyspace}/keys/k?timeout=30s");
    for (expires_at, expected) in [(LATER, LATER), ("never", "")] {
        gateway.send(&format!("PUT {key}&expires_at={expires_at}&flags=2"), "v").await.is(204);
        let read = gateway.get(&key).await.is(200);
        assert_eq!((read.header("atoll-expires-at"), read.header("atoll-flags")), (expected, "2"));
    }
    gateway.send(&format!("PUT {key}&expires_at={LATER}"), "v").await.is(204);
    gateway.send(&format!("PUT {key}&min_expires_at=2998-01-01T00:00:00Z"), "w").await.is(204);
    assert_eq!(gateway.get(&key).await.is(200).header("atoll-expires-at"), LATER);
    for wrong in ["expires_at=tomorrow", "expires_at=never&ttl=1h", "min_expires_at=never&ttl=1h"] {
        gateway.send(&format!("PUT {key}&{wrong}"), "v").await.refused(400, "invalid-request");
    }
    let expired =
        json!({"op": "set", "key": "k", "value": "v", "expires_at": "2001-01-01T00:00:00Z"});
    assert_eq!(codes(&batch(gateway, keyspace, json!([expired])).await), ["ok"]);
    gateway.get(&key).await.is(404);
}

async fn updates_keep_flags_and_collections(keyspace: &Keyspace) {
    let flagged = keyspace.set("flagged", "1").value_type(ValueType::String(2));
    flagged.ttl(Duration::from_secs(3_600)).await.unwrap();
    let numbers = keyspace.json::<u64>();
    numbers.try_update("flagged", |old| Ok(Decision::Put(old[0] + 1))).keep_ttl().await.unwrap();
    assert!(!numbers.try_update("flagged", |_| Ok(Decision::Keep)).await.unwrap().has_written());
    let found = keyspace.get("flagged").with_types().await.unwrap();
    let value = found.single().unwrap().unwrap();
    assert_eq!((value.as_str().unwrap(), value.value_type()), ("2", ValueType::String(2)));
    assert!(value.expires_at().is_some());

    let insert = keyspace.edit_set("tags").insert("a");
    keyspace.batch().add("count", 1).with(insert).await.into_result().unwrap();
    let error = keyspace.try_update("tags", |_| Ok(Decision::Delete)).await.unwrap_err();
    assert!(error.is_typed_value(), "{error}");
}
