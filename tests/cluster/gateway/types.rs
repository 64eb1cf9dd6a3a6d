//! Redis collections, memcached flags and serial versions over HTTP.

use serde_json::{Value, json};

use super::{Gateway, Response, atoll};
use crate::harness::{Cluster, until};
use crate::openapi::OpenApi;
use crate::redis::connection::Connection;

const SERIAL: &str = "/v1/keyspaces/serial";
const AVAILABLE: &str = "/v1/keyspaces/available";

/// One node with the databases 0 (`serial`) and 1 (`available`), and a Redis connection to the first.
pub(super) async fn start() -> (Cluster, Gateway, Connection) {
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "redis create 0 serial").await;
    atoll(&cluster.cli(), "redis create 1 available --available").await;
    let gateway =
        Gateway::enable(&mut cluster, "redis = '127.0.0.1:0'\nredis_client = 'app'\n").await;
    let client = cluster.client().await;
    let address = until("the Redis gateway is open", async || {
        let mut reports = client.listeners().await.map_err(|error| error.to_string())?;
        let listener =
            reports.remove(0).told?.into_iter().find(|listener| listener.name == "redis");
        listener.map(|listener| listener.address).ok_or_else(|| "no listener".to_owned())
    });
    let redis = Connection::to(&address.await).await;
    (cluster, gateway, redis)
}

/// The result of a batch of one operation.
async fn batch(gateway: &Gateway, path: &str, operation: Value) -> Value {
    let body = json!({"operations": [operation]}).to_string();
    gateway.send(&format!("POST {path}"), body).await.is(200).json()["results"][0].take()
}

/// Follows a scan to its last page, or to its first error. `path` must have a query.
async fn scan(gateway: &Gateway, path: &str) -> Result<Vec<Value>, Response> {
    let mut items = Vec::new();
    let mut next = path.to_owned();
    loop {
        let response = gateway.get(&next).await;
        let page = response.json();
        items.extend_from_slice(page["items"].as_array().ok_or(response)?);
        let Some(cursor) = page["cursor"].as_str() else { return Ok(items) };
        next = format!("{path}&cursor={cursor}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_are_read_scanned_and_deleted() {
    let (cluster, gateway, mut redis) = start().await;
    redis.becomes("SADD set b a", ":2").await;
    redis.becomes("RPUSH list b a b", ":3").await;
    redis.becomes("ZADD zset 10 a 0.1 b -inf c", ":3").await;
    let binary = json!([{"base64": "/w=="}, {"base64": "/g=="}, "user", "ada"]).to_string();
    let row = json!({"key": "hash", "value": binary, "atoll": {"type": "hash"}});
    cluster.write("hash.jsonl", row.to_string());
    atoll(&cluster.cli(), "load hash.jsonl -k serial").await;
    let expected = json!({
        "hash": [{"field": "user", "value": "ada"}, {"field_base64": "/w==", "value_base64": "/g=="}],
        "set": [{"value": "a"}, {"value": "b"}],
        "list": [{"value": "b"}, {"value": "a"}, {"value": "b"}],
        "zset": [{"value": "c", "score": "-inf"}, {"value": "b", "score": "0.1"}, {"value": "a", "score": "10"}],
    });
    let openapi = OpenApi(gateway.get("/v1/openapi.json").await.json());
    let items = scan(&gateway, &format!("{SERIAL}/scan?types=true")).await.unwrap();
    openapi.check("get", "/v1/keyspaces/{keyspace}/scan", &json!({"items": items})).unwrap();
    for (key, elements) in expected.as_object().unwrap() {
        let path = format!("{SERIAL}/keys/{key}");
        let found = gateway.get(&format!("{path}?types=true")).await.is(200);
        let value = found.json();
        assert_eq!(found.header("atoll-type"), key);
        assert_eq!(
            value,
            json!({"type": key, "elements": elements, "written_at": value["written_at"]})
        );
        openapi.check("get", "/v1/keyspaces/{keyspace}/keys/{key}", &value).unwrap();
        let item = items.iter().find(|item| item["key"] == *key);
        assert_eq!(item.unwrap()["values"], json!([value]));
        let get = json!({"op": "get", "key": key});
        let read = batch(&gateway, &format!("{SERIAL}/batch?types=true"), get).await;
        assert_eq!(read["values"], json!([value]));
        assert_eq!(format!("\"{}\"", read["version"]), found.header("etag"));

        gateway.send(&format!("DELETE {path}\nIf-Match: 1"), "").await.is(412);
        gateway.send(&format!("DELETE {path}\nIf-Match: {}", read["version"]), "").await.is(204);
        redis.becomes(&format!("EXISTS {key}"), ":0").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_collection_is_never_returned_as_a_string() {
    let (_cluster, gateway, mut redis) = start().await;
    redis.becomes("SELECT 1", "+OK").await;
    redis.becomes("HSET session user ada", ":1").await;
    redis.becomes("EXPIRE session 3600", ":1").await;
    for value in ["milk", "bread"] {
        gateway.send(&format!("PUT {AVAILABLE}/keys/cart?context=none"), value).await.is(204);
    }
    for refused in [
        gateway.get(&format!("{AVAILABLE}/keys/session")).await,
        scan(&gateway, &format!("{AVAILABLE}/scan?limit=10")).await.unwrap_err(),
    ] {
        let detail = refused.refused(400, "invalid-request").json()["detail"].to_string();
        assert!(detail.contains("`session` holds a Redis hash; add `types=true`"), "{detail}");
    }
    let get = json!({"op": "get", "key": "session"});
    let read = batch(&gateway, &format!("{AVAILABLE}/batch"), get).await;
    assert_eq!(read["error"]["code"], "invalid-request");
    assert_eq!(read["error"]["reason"], "wrong-type");
    for (option, count) in [("keys_only", 2), ("siblings_only", 1), ("types", 2)] {
        let items = scan(&gateway, &format!("{AVAILABLE}/scan?{option}=true")).await.unwrap();
        assert_eq!(items.len(), count, "{option}");
    }

    let before = gateway.get(&format!("{AVAILABLE}/keys/session?types=true")).await.is(200);
    let touch = format!("POST {AVAILABLE}/touch/session?ttl=2h");
    let touched = gateway.send(&format!("{touch}&types=true"), "").await.is(200);
    assert_eq!(touched.json()["elements"], json!([{"field": "user", "value": "ada"}]));
    assert!(touched.header("atoll-expires-at") > before.header("atoll-expires-at"));
    assert_eq!(gateway.send(&touch, "").await.is(200).header("atoll-type"), "hash");
    gateway.send(&format!("DELETE {AVAILABLE}/keys/session"), "").await.is(204);
    redis.becomes("EXISTS session", ":0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn flags_are_shown_and_written_back() {
    let (cluster, gateway, _redis) = start().await;
    atoll(&cluster.cli(), "keyspace create lww --conflict lww").await;
    for name in ["serial", "available", "lww"] {
        let keyspace = format!("/v1/keyspaces/{name}");
        let key = format!("{keyspace}/keys/n");
        gateway.send(&format!("PUT {key}?ttl=1h\nAtoll-Flags: 4294967295"), "42").await.is(204);
        for wrong in ["-1", "4294967296", "x", ""] {
            let put = format!("PUT {key}?flags={wrong}");
            gateway.send(&put, "lost").await.refused(400, "invalid-request");
        }
        for request in [format!("GET {key}"), format!("POST {keyspace}/touch/n?ttl=2h&types=true")]
        {
            let found = gateway.send(&request, "").await.is(200);
            assert_eq!(found.body, b"42");
            assert_eq!(found.header("atoll-flags"), "4294967295");
            assert_ne!(found.header("atoll-expires-at"), "");
        }

        let path = format!("{keyspace}/batch");
        let read = batch(&gateway, &path, json!({"op": "get", "key": "n"})).await;
        assert_eq!(read["values"][0]["flags"], u32::MAX);
        let put =
            json!({"op": "put", "key": "n", "value": "43", "flags": 2, "context": read["context"]});
        assert_eq!(batch(&gateway, &path, put).await["siblings"], 1);
        let delete = json!({"op": "delete", "key": "n", "flags": 2});
        assert_eq!(batch(&gateway, &path, delete).await["error"]["code"], "invalid-request");
        let items = scan(&gateway, &format!("{keyspace}/scan?prefix=n")).await.unwrap();
        assert_eq!(items[0]["values"][0]["flags"], 2);
        let row = atoll(&cluster.cli(), &format!("export -k {name}")).await.json();
        assert_eq!(row["atoll"]["flags"], 2);

        gateway.send(&format!("PUT {key}"), "plain").await.is(204);
        assert_eq!(gateway.get(&key).await.is(200).header("atoll-flags"), "");
    }
}
