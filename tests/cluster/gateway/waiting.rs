//! Requests that have waited to be accepted or read.

use std::time::Duration;

use rustix::process::Signal;
use tokio::io::AsyncWriteExt;

use super::{Gateway, KEYS, Response};
use crate::harness::Cluster;

/// How long the node does not run: five times the timeout of the impatient requests.
const PAUSE: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_request_does_not_run_and_keeps_its_connection() {
    if !atoll_platform::USES_LINUX {
        return;
    }
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    gateway.answers(200).await;
    let put = |key: &str, timeout: &str| {
        gateway.head(&format!("PUT {KEYS}/{key}\nContent-Length: 1")).replace("30s", timeout) + "v"
    };
    let mut established = gateway.connect().await;
    gateway.send_on(&mut established, "GET /v1/keyspaces", b"").await.is(200);
    cluster.node(0).signal(Signal::STOP);
    let (mut queued, mut patient, mut probe) =
        (gateway.connect().await, gateway.connect().await, gateway.connect().await);
    for (stream, request) in [
        (&mut established, put("a", "200ms")),
        (&mut queued, put("b", "200ms")),
        (&mut patient, put("c", "30s")),
        (&mut probe, gateway.head("GET /v1/status")),
    ] {
        stream.write_all(request.as_bytes()).await.unwrap();
    }
    patient.shutdown().await.unwrap();
    assert!(tokio::time::timeout(PAUSE, Response::read(&mut probe)).await.is_err());
    cluster.node(0).signal(Signal::CONT);

    for (stream, key) in [(&mut established, "a"), (&mut queued, "b")] {
        let refusal = Response::read(stream).await;
        assert_eq!((refusal.header("retry-after"), refusal.header("connection")), ("1", ""));
        refusal.refused(503, "overloaded");
        gateway.send_on(stream, &format!("GET {KEYS}/{key}"), b"").await.is(404);
    }
    Response::read(&mut patient).await.is(204);
    Response::read(&mut probe).await.is(200);
}
