//! Session tokens in headers, and console logins on several nodes.

use atoll_client::SessionToken;

use super::{Gateway, KEYS, atoll};
use crate::harness::{Cluster, Seats, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_session_is_refused_before_its_header_outgrows_the_limit() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "session_bytes_max = 2000").await;
    let send = async |method: &str, key: usize, token: &str| {
        gateway.send(&format!("{method} {KEYS}/user:{key:06}\nAtoll-Session: {token}"), "").await
    };
    let mut token = "new".to_owned();
    let mut keys = 0;
    let refusal = loop {
        let response = send("PUT", keys, &token).await;
        if response.status != 204 {
            break response;
        }
        token = response.header("atoll-session").to_owned();
        keys += 1;
        assert!(token.len() <= 2_000 && keys < 200);
    };
    refusal.refused(400, "session-too-large");
    send("GET", keys, "new").await.refused(404, "key-not-found");

    let released = token.parse::<SessionToken>().unwrap().to_string();
    assert!(released.len() > 3 * token.len(), "{keys} keys: {released}");
    assert_eq!(send("GET", 0, &released).await.is(200).header("atoll-session"), token);
    let batch = format!(
        r#"{{"session": "{token}", "operations": [{{"op": "put", "key": "k", "value": ""}}]}}"#
    );
    assert_eq!(gateway.send("POST /v1/keyspaces/default/batch", batch).await.json()["failed"], 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn console_links_and_sessions_work_on_every_node() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let nodes = [
        Gateway::enable_on(&mut cluster, 0, "").await,
        Gateway::enable_on(&mut cluster, 1, "").await,
    ];
    let cli = cluster.cli();
    let send = async |node: usize, method: &str, secret: &str| {
        nodes[node]
            .with_password(Some(secret))
            .send(&format!("{method} /v1/console/session\nHost: localhost"), "")
            .await
    };
    let log_in = async |secret: &str| {
        let token =
            send(1, "POST", secret).await.is(200).json()["token"].as_str().unwrap().to_owned();
        assert_eq!(send(0, "GET", &token).await.is(200).json()["node"], "eu-0");
        token
    };
    let app = nodes[1].login(&cli, "app").await;
    for node in &nodes {
        node.with_password(app.password.as_deref()).answers(200).await;
    }
    let printed = atoll(&cli, "console --print-url --node eu-0").await;
    let (_, link) = printed.text().trim().split_once("#login=").unwrap();
    let admin = log_in(link).await;
    assert_eq!(send(0, "GET", &admin).await.json()["admin"], true);
    send(0, "DELETE", &admin).await.is(204);
    for node in 0..2 {
        send(node, "POST", link).await.refused(401, "unauthenticated");
        for token in [&*admin, "session.1.unknown", "session.65535.unknown", "session.unknown"] {
            send(node, "GET", token).await.refused(401, "unauthenticated");
        }
    }

    let client = log_in(app.password.as_ref().unwrap()).await;
    assert!(cluster.stop(1).await.success());
    until("the session ends with its node", async || {
        let response = send(0, "GET", &client).await;
        if response.status == 401 { Ok(()) } else { Err(response.is(503).head) }
    })
    .await;
}
