//! Which requests carry a trace, and to which nodes.

use atoll_protocol::wire::{Features, Request};

use super::fake::FakeCluster;
use super::within;
use crate::{Error, TraceContext};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn trace_of(request: &Request) -> Option<TraceContext> {
    match request {
        Request::TracedGet(trace, _) | Request::TracedPut(trace, _) => Some(*trace),
        _ => None,
    }
}

/// How often a node was asked what it understands.
fn questions(cluster: &FakeCluster) -> usize {
    let log = cluster.shared.log.borrow();
    log.iter().filter(|(_, request)| *request == Request::Features).count()
}

#[tokio::test]
async fn a_traceparent_reaches_nodes_that_know_it() {
    for features in [Features(0xffff), Features::OWN] {
        check_traces(features).await;
    }
}

async fn check_traces(features: Features) {
    let cluster = FakeCluster::three();
    *cluster.shared.features.lock() = Some(features);
    let users = within(cluster.client()).await.keyspace("default");
    users.put("k", "v").await.unwrap();
    let trace: TraceContext = TRACEPARENT.parse().unwrap();
    users.put("k", "w").trace(trace).await.unwrap();
    users.get("k").trace(trace).await.unwrap();
    users.delete("k").trace(trace).await.unwrap();
    let unsampled = TRACEPARENT.replace("-01", "-00").parse().unwrap();
    users.get("k").trace(unsampled).await.unwrap();
    let traces: Vec<_> =
        cluster.data_requests().iter().map(|(_, request)| trace_of(request)).collect();
    let yes = Some(trace);
    assert_eq!(traces, [None, yes, yes, yes, yes, None], "a delete is a get and a put");
    assert!((1..=3).contains(&questions(&cluster)), "once for each connection");
}

#[tokio::test]
async fn released_nodes_get_the_messages_that_they_know() {
    for features in [None, Some(Features::NONE)] {
        let cluster = FakeCluster::three();
        *cluster.shared.features.lock() = features;
        let client = within(cluster.builder().trace_share(1.0).connect()).await.unwrap();
        let users = client.keyspace("default");
        users.put("k", "v").await.unwrap();
        assert!(!users.get("k").trace(client.begin_trace()).await.unwrap().is_none());
        let requests = cluster.data_requests();
        assert!(requests.iter().all(|(_, request)| trace_of(request).is_none()), "{requests:?}");
    }
}

#[tokio::test]
async fn a_client_samples_as_many_requests_as_it_is_told() {
    let cluster = FakeCluster::three();
    for (share, expected) in [(0.0, 0..=0), (0.5, 20..=80), (1.0, 100..=100)] {
        let before = cluster.data_requests().len();
        let client = within(cluster.builder().trace_share(share).connect()).await.unwrap();
        for _ in 0..100 {
            client.keyspace("default").get("k").await.unwrap();
        }
        let requests = cluster.data_requests();
        let traces: Vec<_> =
            requests[before..].iter().filter_map(|(_, request)| trace_of(request)).collect();
        assert!(expected.contains(&traces.len()), "{share}: {}", traces.len());
        assert!(traces.windows(2).all(|pair| pair[0].trace != pair[1].trace));
        assert!(traces.iter().all(|trace| trace.span.is_none()), "the node has the first span");
    }
    let error = cluster.builder().trace_share(1.5).connect().await.unwrap_err();
    assert!(matches!(error, Error::Configuration { .. }), "{error}");
}
