//! Oversized, truncated and slow requests, and idle connections.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Gateway, KEYS, Response};
use crate::harness::{Cluster, PATIENCE, is_available, shell};

async fn closed(mut stream: TcpStream) {
    let ended = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the gateway closes the connection");
}

/// Sends two puts over HTTP/2: `k` is reset in its body, and `whole` is complete.
async fn reset_an_upload(gateway: &Gateway) {
    let (mut client, connection) = h2::client::handshake(gateway.connect().await).await.unwrap();
    let mut put = |key| {
        let request = gateway.http2("PUT", &format!("{KEYS}/{key}"));
        let (response, mut body) = client.send_request(request, false).unwrap();
        body.send_data("part".into(), key == "whole").unwrap();
        (response, body)
    };
    let exchange = async {
        let (_response, mut unfinished) = put("k");
        assert_eq!(put("whole").0.await.unwrap().status(), 204);
        unfinished.send_reset(h2::Reason::NO_ERROR);
        assert_eq!(put("whole").0.await.unwrap().status(), 204);
    };
    tokio::select! {
        biased;
        ended = connection => panic!("{ended:?}"),
        () = exchange => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn broken_requests_are_refused_and_store_nothing() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let put = format!("PUT {KEYS}/k");
    let begin = async |header: &str, body: &str| {
        let mut stream = gateway.connect().await;
        stream
            .write_all((gateway.head(&format!("{put}\n{header}")) + body).as_bytes())
            .await
            .unwrap();
        stream
    };
    let (mut slow_body, mut slow_head) =
        (begin("Content-Length: 9", "part").await, gateway.connect().await);
    slow_head.write_all(b"GET /v1/sta").await.unwrap();

    let chunked = "Transfer-Encoding: chunked";
    let huge_chunk = format!("200000\r\n{}", "x".repeat(0x11_0000));
    for (header, body) in [("Content-Length: 99999999999", ""), (chunked, &huge_chunk)] {
        Response::read(&mut begin(header, body).await).await.refused(413, "too-large");
    }
    for length in [20_000, 2 << 20] {
        gateway.send(&put, vec![0; length]).await.refused(413, "too-large");
    }
    gateway.send(&format!("{put}\nCookie: {}", "x".repeat(200_000)), "v").await.is(431);
    for (header, body) in [("Content-Length: 9", "part"), (chunked, "4\r\npart\r\n")] {
        let mut truncated = begin(header, body).await;
        truncated.shutdown().await.unwrap();
        Response::read(&mut truncated).await.refused(400, "invalid-request");
    }
    reset_an_upload(&gateway).await;
    Response::read(&mut slow_body).await.refused(408, "body-timeout");
    closed(slow_head).await;
    gateway.get(&format!("{KEYS}/k")).await.refused(404, "key-not-found");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn curl_gets_the_refusal_of_an_http2_upload() {
    if !is_available("curl --version | grep HTTP2", "the test of refusals over HTTP/2") {
        return;
    }
    let mut cluster = Cluster::single().await;
    let Gateway { address, password } = Gateway::enable(&mut cluster, "").await;
    let script = format!(
        "for _ in $(seq 10); do curl -sS --http2-prior-knowledge -T {} --oauth2-bearer {} -o /dev/null -w '%{{http_code}} ' http://{address}{KEYS}/k || exit; done",
        cluster.write("large", vec![0; 3 << 20]).display(),
        password.unwrap()
    );
    let output = shell(&script).output().unwrap();
    assert!(output.status.success() && output.stdout == b"413 ".repeat(10), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn idle_connections_lock_no_client_out() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "connections_max = 16").await;
    let (mut established, mut idle) = (gateway.connect().await, Vec::new());
    gateway.send_on(&mut established, &format!("PUT {KEYS}/k"), b"v").await.is(204);
    for _ in 0..200 {
        idle.push(gateway.connect().await);
    }
    assert_eq!(gateway.get(&format!("{KEYS}/k")).await.body, b"v");
    gateway.send_on(&mut established, &format!("GET {KEYS}/k"), b"").await.is(200);
    closed(idle.remove(0)).await;
    assert!(cluster.stop(0).await.success());
    closed(established).await;
}
