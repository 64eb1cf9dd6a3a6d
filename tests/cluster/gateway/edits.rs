//! Counters and edits of collections, over HTTP and on the command line.

use std::time::Duration;

use atoll_client::{Error, ErrorCode, Keyspace, RequestId};
use bytes::Bytes;
use serde_json::json;

use super::{Gateway, atoll};
use crate::harness::{Cli, Cluster};
use crate::openapi::OpenApi;

const SHOP: &str = "/v1/keyspaces/shop";

const ADD: &str = r#"{"type": "hash", "add": {"n": 2}}"#;

/// A version 7 UUID from the year 2022.
const EXPIRED: &str = "017f22e2-79b0-7cc3-98c4-dc0c0c07398f";

#[tokio::test(flavor = "multi_thread")]
async fn collections_are_edited_and_retries_count_once() {
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "keyspace create shop --data-types").await;
    atoll(&cluster.cli(), "keyspace create exact --conflict serial").await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    assert_eq!(gateway.get(SHOP).await.is(200).json()["data_types"], true);
    for keyspace in ["shop", "exact"] {
        edits_are_atomic(&gateway, keyspace).await;
    }
    retries_count_once(&gateway).await;
    unusable_request_ids_are_refused(&gateway, &cluster.cli()).await;
    the_command_line_edits_and_reads(&cluster.cli()).await;
    let client = cluster.client().await;
    for name in ["shop", "exact"] {
        the_sdk_renews_and_looks_up(&client.session().keyspace(name)).await;
    }
    let bounded = client.keyspace("exact").add("visits", 1).at_most(2).renew_ttl(Duration::MAX);
    assert!(matches!(bounded.await, Err(Error::OutOfBounds { current: 2 })));
    the_command_line_looks_up(&cluster.cli()).await;
    http_renews_and_looks_up(&gateway, &cluster.cli()).await;
}

async fn edits_are_atomic(gateway: &Gateway, keyspace: &str) {
    let edit = format!("POST /v1/keyspaces/{keyspace}/edit/cart");
    gateway.send(&edit, r#"{"type": "hash", "set": {"name": "ada"}}"#).await.is(200);
    let added = gateway.send(&edit, ADD).await.is(200);
    assert_eq!(added.json(), json!({"sums": {"n": "2"}, "repeated": false}));
    assert_eq!(added.header("etag").is_empty(), keyspace == "shop");
    for (body, status, code) in [
        (r#"{"type": "hash", "add": {"n": 1, "name": 1}}"#, 409, "not-a-number"),
        (r#"{"type": "set", "insert": ["a"]}"#, 409, "wrong-type"),
        (r#"{"type": "hash"}"#, 400, "invalid-request"),
    ] {
        gateway.send(&edit, body).await.refused(status, code);
    }
    let cart = gateway.get(&format!("/v1/keyspaces/{keyspace}/keys/cart?types=true")).await;
    let elements = json!([{"field": "n", "value": "2"}, {"field": "name", "value": "ada"}]);
    assert_eq!(cart.is(200).json()["elements"], elements);
}

async fn retries_count_once(gateway: &Gateway) {
    let openapi = OpenApi(gateway.get("/v1/openapi.json").await.json());
    let once = format!("Idempotency-Key: \"{}\"", RequestId::new());
    for repeated in [false, true] {
        let edited = gateway.send(&format!("POST {SHOP}/edit/cart\n{once}"), ADD).await.is(200);
        assert_eq!(edited.json(), json!({"sums": {"n": "4"}, "repeated": repeated}));
        openapi.check("post", "/v1/keyspaces/{keyspace}/edit/{key}", &edited.json()).unwrap();
        let added = gateway.send(&format!("POST {SHOP}/add/views\n{once}"), "").await;
        assert_eq!(added.header("atoll-repeated"), repeated.to_string());
        assert_eq!(added.is(200).json(), 1);
    }
    for (request, code) in [
        (format!("POST {SHOP}/edit/cart\nIdempotency-Key: {EXPIRED}"), "request-expired"),
        (format!("POST {SHOP}/edit/cart\nIdempotency-Key: 7"), "invalid-request"),
        (format!("POST {SHOP}/edit/cart\n{once}\n{once}"), "invalid-request"),
        (format!("POST /v1/keyspaces/exact/edit/cart\n{once}"), "needs-data-types"),
        ("POST /v1/keyspaces/default/edit/cart".to_owned(), "needs-data-types"),
    ] {
        gateway.send(&request, ADD).await.refused(400, code);
    }
    let read = gateway.get(&format!("{SHOP}/keys/views")).await.is(200);
    gateway.send(&format!("POST {SHOP}/add/views"), "").await.is(200);
    let delete = format!("DELETE {SHOP}/keys/views?context={}", read.header("atoll-context"));
    gateway.send(&delete, "").await.refused(409, "stale-context");
}

async fn unusable_request_ids_are_refused(gateway: &Gateway, cli: &Cli) {
    let valid = RequestId::new();
    for (path, id, status) in [
        ("exact/add/views", "any text".to_owned(), 400),
        ("exact/add/views", EXPIRED.to_owned(), 400),
        ("exact/add/views?renew_ttl=1h", valid.to_string(), 400),
        ("exact/add/views?level=ALL", valid.to_string(), 400),
        ("default/add/views", valid.to_string(), 400),
        ("shop/add/views", "7".to_owned(), 400),
        ("missing/add/views", valid.to_string(), 404),
    ] {
        let add = format!("POST /v1/keyspaces/{path}\nIdempotency-Key: {id}");
        gateway.send(&add, "").await.is(status);
    }
    let refused = crate::grants::run(cli, "add views 1 -k exact --once new").await;
    refused.expect_code(2).expect_words(&["atomic batch"]);
    gateway.get("/v1/keyspaces/exact/keys/views").await.is(404);
}

async fn the_command_line_edits_and_reads(cli: &Cli) {
    let first = atoll(cli, "add views 5 -k shop --once new").await;
    let id = first.stderr.split_whitespace().next_back().unwrap();
    assert_eq!(atoll(cli, &format!("add views 5 -k shop --once {id}")).await.text().trim(), "7");
    assert!(atoll(cli, "explain views -k shop").await.text().contains("\nmetadata "));
    let edited = atoll(cli, "edit cart -k shop --add n=-1 --remove name --set q=a=b").await;
    assert_eq!(edited.text().trim(), "3");
    let cart = atoll(cli, "get cart -k shop --types -o json").await.json();
    assert_eq!(cart["values"][0]["value"], r#"["n","3","q","a=b"]"#);
    assert_eq!(atoll(cli, "edit missing -k shop --remove a").await.text().trim(), "unchanged");
    atoll(cli, "edit tags -k shop --insert new").await;
    for (line, text) in [("get tags -k shop", "MEMBER"), ("get tags views -k shop", "set [")] {
        cli.run(&line.split(' ').collect::<Vec<_>>())
            .await
            .expect_code(2)
            .expect_words(&["--types"]);
        let shown = atoll(cli, &format!("{line} --types")).await;
        assert!(shown.text().contains(text), "{shown}");
    }
    for (line, words) in [
        ("edit cart -k shop --add n", "FIELD=N"),
        ("edit cart -k shop --add n=1 --insert a", "different types"),
        ("edit tags -k shop --add new=1", "--type"),
        ("get cart -k shop --types -o raw", "holds a hash"),
    ] {
        cli.run(&line.split(' ').collect::<Vec<_>>()).await.expect_code(2).expect_words(&[words]);
    }
}

async fn the_sdk_renews_and_looks_up(shop: &Keyspace) {
    let mut expiries = Vec::new();
    for ttl in [1, 2].map(Duration::from_hours) {
        shop.edit_sorted_set("board").add("ada", 0.5).set("bob", 5.0).renew_ttl(ttl).await.unwrap();
        shop.add("visits", 1).renew_ttl(ttl).await.unwrap();
        for key in ["board", "visits"] {
            let touched = shop.touch(key, Duration::from_secs(1)).await.unwrap();
            expiries.push(touched.values()[0].expires_at().unwrap());
        }
    }
    assert!(expiries[0] < expiries[2] && expiries[1] < expiries[3], "{expiries:?}");
    assert_eq!(shop.top("board", 1).await.unwrap(), [(Bytes::from("bob"), 5.0)]);
    assert_eq!(shop.rank("board", "ada").lowest_first().await.unwrap(), Some(0));
    assert_eq!(shop.score("board", "ada").await.unwrap(), Some(1.0));
    assert!(!shop.contains("missing", "ada").await.unwrap());
    assert_eq!(shop.field("board", "ada").await.unwrap_err().code(), Some(ErrorCode::WrongType));
    shop.edit_map("cart").set("note", "").await.unwrap();
    assert_eq!(shop.field("cart", "note").await.unwrap(), Some(Bytes::new()));
    let full = shop.edit_set("large").insert("x".repeat(10_240)).await.unwrap_err();
    assert!(full.to_string().contains("limit is 10240 bytes"), "{full}");
}

async fn the_command_line_looks_up(cli: &Cli) {
    for line in ["get board --types", "get board --top 2", "touch board --ttl 1h"] {
        let shown = atoll(cli, &format!("{line} -k shop")).await;
        let words: Vec<_> = shown.text().split_whitespace().collect();
        assert!(words.ends_with(&["0", "bob", "5", "1", "ada", "1"]), "{shown}");
    }
    for (line, code) in [
        ("edit tags -k shop --remove new --renew-ttl 1h", 0),
        ("get tags -k shop --contains new", 3),
        ("get board -k shop --rank ada --top 1", 2),
        ("set missing 1 -k exact --if-present", 9),
        ("delete visits -k exact --if-present", 0),
    ] {
        cli.run(&line.split(' ').collect::<Vec<_>>()).await.expect_code(code);
    }
}

async fn http_renews_and_looks_up(gateway: &Gateway, cli: &Cli) {
    let add = format!("POST {SHOP}/add/big?by=9007199254740993&renew_ttl=1h");
    assert_eq!(gateway.send(&add, "").await.is(200).header("atoll-sum"), "9007199254740993");
    assert_ne!(gateway.get(&format!("{SHOP}/keys/big")).await.header("atoll-expires-at"), "");
    atoll(cli, "keyspace grant shop app read").await;
    gateway.send(&add, "").await.refused(403, "denied");
    for (query, expected) in [
        ("cart?field=n&level=ONE&session=new", json!({"found": true, "value": "3"})),
        ("cart?field=none", json!({"found": false})),
        ("board?rank=ada", json!({"found": true, "rank": 1})),
        ("board?top=1", json!({"found": true, "elements": [{"value": "bob", "score": "5"}]})),
    ] {
        assert_eq!(gateway.get(&format!("{SHOP}/lookup/{query}")).await.is(200).json(), expected);
    }
    gateway.get(&format!("{SHOP}/lookup/cart?top=1")).await.refused(409, "wrong-type");
    gateway.get(&format!("{SHOP}/lookup/board?top=1&rank=a")).await.refused(400, "invalid-request");
}
