//! Change feeds over HTTP.

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::types::start;
use super::{Gateway, Response, atoll};
use crate::harness::{Cluster, counter};
use crate::openapi::OpenApi;

async fn poll(gateway: &Gateway, keyspace: &str, body: Value) -> Response {
    gateway.send(&format!("POST /v1/keyspaces/{keyspace}/changes"), body.to_string()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_poll_returns_every_redis_type() {
    let (cluster, gateway, mut redis) = start().await;
    let openapi = OpenApi(gateway.get("/v1/openapi.json").await.json());
    for (database, keyspace) in ["serial", "available"].into_iter().enumerate() {
        redis.becomes(&format!("SELECT {database}"), "+OK").await;
        for (key, command) in [
            ("hash", "HSET hash f v"),
            ("set", "SADD set v"),
            ("zset", "ZADD zset 1 v"),
            ("list", "RPUSH list v"),
        ] {
            if keyspace == "available" && matches!(key, "list" | "zset") {
                continue;
            }
            let first = poll(&gateway, keyspace, json!({"key": key})).await.is(200).json();
            let request = json!({"key": key, "cursor": first["cursor"], "wait_seconds": 30});
            let (page, _) =
                tokio::join!(poll(&gateway, keyspace, request), redis.becomes(command, ":1"));
            let page = page.is(200).json();
            openapi.check("post", "/v1/keyspaces/{keyspace}/changes", &page).unwrap();
            let state = &page["states"][0];
            assert_eq!(state["values"][0]["type"], key, "{page}");
            assert_eq!(state["values"][0]["elements"][0]["value"], "v");
            assert_eq!(state["version"].is_u64(), keyspace == "serial");
        }
        let printed = atoll(
            &cluster.cli(),
            &format!("changes -k {keyspace} --prefix h --from-start --until-caught-up -o json"),
        )
        .await;
        assert_eq!(printed.json()["values"][0]["type"], "hash");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn wrong_feed_requests_and_revoked_passwords_are_refused() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let cursor =
        gateway.send("POST /v1/keyspaces/default/changes", "").await.is(200).json()["cursor"]
            .take();
    for body in [
        json!({"key": "a", "prefix": "a"}),
        json!({"key": ""}),
        json!({"prefix_base64": "!"}),
        json!({"segment": {"index": 2, "of": 2}}),
        json!({"wait_seconds": -1}),
        json!({"wait_seconds": 31}),
        json!({"curser": cursor}),
    ] {
        poll(&gateway, "default", body).await.refused(400, "invalid-request");
    }
    for body in
        [json!({"cursor": ""}), json!({"cursor": "!"}), json!({"cursor": cursor, "prefix": "a"})]
    {
        poll(&gateway, "default", body).await.refused(409, "token-mismatch");
    }
    let (response, ()) = tokio::join!(
        poll(&gateway, "default", json!({"cursor": cursor, "wait_seconds": 30})),
        async {
            atoll(&cluster.cli(), "password revoke app").await;
            atoll(&cluster.cli(), "set k secret").await;
        }
    );
    response.refused(401, "unauthenticated");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_half_closed_long_poll_gets_a_page_and_ends_in_the_node() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let first = poll(&gateway, "default", json!({"key": "k"})).await.is(200).json();
    let body = json!({"key": "k", "cursor": first["cursor"], "wait_seconds": 30}).to_string();
    let head = format!("POST /v1/keyspaces/default/changes\nContent-Length: {}", body.len());
    let request = gateway.head(&head) + &body;
    let mut stream = gateway.connect().await;
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(Response::read(&mut stream).await.is(200).json()["states"], json!([]));

    // A poll that was still waiting in the node would deliver this write too.
    atoll(&cluster.cli(), "set k v").await;
    poll(&gateway, "default", json!({"key": "k", "cursor": first["cursor"]})).await.is(200);
    assert_eq!(counter(&cluster.client().await, "feed_states").await, 1);
}
