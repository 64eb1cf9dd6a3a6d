//! Which requests carry a trace.

use super::fake::FakeCluster;
use super::within;
use crate::{Error, TraceContext};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

#[tokio::test]
async fn a_traceparent_reaches_the_node() {
    let cluster = FakeCluster::three();
    let users = within(cluster.client()).await.keyspace("default");
    users.put("k", "v").await.unwrap();
    let trace: TraceContext = TRACEPARENT.parse().unwrap();
    users.put("k", "w").trace(trace).await.unwrap();
    users.get("k").trace(trace).await.unwrap();
    users.delete("k").trace(trace).await.unwrap();
    let unsampled = TRACEPARENT.replace("-01", "-00").parse().unwrap();
    users.get("k").trace(unsampled).await.unwrap();
    let traces = cluster.shared.traces.lock().clone();
    let yes = Some(trace);
    assert_eq!(traces, [None, yes, yes, yes, yes, None], "a delete is a get and a put");
}

#[tokio::test]
async fn a_client_samples_as_many_requests_as_it_is_told() {
    let cluster = FakeCluster::three();
    for (share, expected) in [(0.0, 0..=0), (0.5, 20..=80), (1.0, 100..=100)] {
        let client = within(cluster.builder().trace_share(share).connect()).await.unwrap();
        for _ in 0..100 {
            client.keyspace("default").get("k").await.unwrap();
        }
        let traces: Vec<_> = cluster.shared.traces.lock().drain(..).flatten().collect();
        assert!(expected.contains(&traces.len()), "{share}: {}", traces.len());
        assert!(traces.windows(2).all(|pair| pair[0].trace != pair[1].trace));
        assert!(traces.iter().all(|trace| trace.span.is_none()), "the node has the first span");
    }
    let error = cluster.builder().trace_share(1.5).connect().await.unwrap_err();
    assert!(matches!(error, Error::Configuration { .. }), "{error}");
}
