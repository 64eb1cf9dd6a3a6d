//! Traces: one request across nodes and datacenters, as a collector of OpenTelemetry gets it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_client::TraceId;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::{Cluster, Seats, until};

/// Keeps every span with the node that sent it.
#[derive(Clone)]
struct Collector {
    address: String,
    spans: Arc<Mutex<Vec<(String, Span)>>>,
}

impl Collector {
    #[expect(clippy::disallowed_methods, reason = "it is no part of a node")]
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let collector = Self { address, spans: Arc::default() };
        let this = collector.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                this.take(stream).await;
            }
        });
        collector
    }

    /// Reads one request, and says that it is taken. A node that ends meanwhile loses it.
    async fn take(&self, mut stream: TcpStream) {
        let mut bytes = Vec::new();
        let body = loop {
            if matches!(stream.read_buf(&mut bytes).await, Ok(0) | Err(_)) {
                return;
            }
            let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") else { continue };
            let head = String::from_utf8(bytes[..end].to_vec()).unwrap().to_lowercase();
            assert!(head.contains("content-type: application/x-protobuf"), "{head}");
            let length = head.split_once("content-length: ").unwrap().1;
            let length: usize = length.lines().next().unwrap().parse().unwrap();
            if bytes.len() >= end + 4 + length {
                break if head.starts_with("post /v1/traces ") { &bytes[end + 4..] } else { &[] };
            }
        };
        for resource in ExportTraceServiceRequest::decode(body).unwrap().resource_spans {
            let attributes = resource.resource.unwrap().attributes;
            let node = attributes.iter().find(|pair| pair.key == "service.instance.id").unwrap();
            let Some(Value::StringValue(node)) = node.value.clone().unwrap().value else {
                panic!("the name of a node is text")
            };
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            self.spans.lock().extend(spans.map(|span| (node.clone(), span)));
        }
        let _ = stream
            .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
            .await;
    }

    /// Makes requests until one of them has a trace with exactly these spans, by name. The first ones may come before the nodes
    /// know what the others understand; and a replica that is slow is asked twice. `request` returns the trace, if it knows it.
    async fn trace_with(
        &self,
        expected: &[(&str, usize)],
        mut request: impl AsyncFnMut() -> Option<TraceId>,
    ) -> Vec<(String, Span)> {
        let expected: BTreeMap<&str, usize> = expected.iter().copied().collect();
        let mut asked = Vec::new();
        until("a trace is complete", async || {
            asked.push(request().await.map(|trace| trace.0.to_be_bytes().to_vec()));
            let mut traces = BTreeMap::<_, Vec<_>>::new();
            for (node, span) in self.spans.lock().iter().cloned() {
                traces.entry(span.trace_id.clone()).or_default().push((node, span));
            }
            traces.retain(|id, _| asked.contains(&None) || asked.contains(&Some(id.clone())));
            let complete = traces.values().find(|spans| counted(spans) == expected);
            complete.cloned().ok_or_else(|| format!("{traces:?}"))
        })
        .await
    }
}

fn counted(spans: &[(String, Span)]) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for (_, span) in spans {
        *counts.entry(span.name.as_str()).or_default() += 1;
    }
    counts
}

fn named<'a>(spans: &'a [(String, Span)], name: &str) -> Vec<&'a (String, Span)> {
    spans.iter().filter(|(_, span)| span.name == name).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn one_trace_has_the_relay_and_every_sync_in_two_datacenters() {
    let collector = Collector::start().await;
    let cluster =
        Cluster::start_varied(Seats::all().await, &[("eu", 2), ("us", 2)], &[], |config| {
            config.telemetry.otlp = Some(collector.address.clone());
            config.telemetry.slow_request = Some("0s".to_owned());
        })
        .await;
    let expected =
        [("put default", 1), ("replicate", 3), ("relay", 1), ("apply", 4), ("log sync", 4)];
    let spans = collector
        .trace_with(&expected, async || {
            let put = ["put", "secret", "value", "--level", "ALL", "--trace"];
            let put = cluster.cli().ok(&put).await;
            let trace = put.stderr.lines().find_map(|line| line.strip_prefix("trace ")).unwrap();
            Some(TraceId(u128::from_str_radix(trace, 16).unwrap()))
        })
        .await;
    let nodes =
        |name| BTreeSet::from_iter(named(&spans, name).iter().map(|(node, _)| node.as_str()));
    let all = BTreeSet::from(["eu-0", "eu-1", "us-0", "us-1"]);
    assert_eq!((nodes("apply"), nodes("log sync")), (all.clone(), all));
    let [(coordinator, _)] = named(&spans, "put default")[..] else { panic!("{spans:?}") };
    let [(relay, relayed)] = named(&spans, "relay")[..] else { panic!("{spans:?}") };
    assert_ne!(coordinator[..2], relay[..2], "a relay is in the other datacenter");
    let behind =
        named(&spans, "apply").into_iter().find(|(_, s)| s.parent_span_id == relayed.span_id);
    assert!(behind.is_some_and(|(node, _)| node[..2] == relay[..2] && node != relay));
    // Every span is part of another one, but the first.
    let ids: BTreeSet<_> = spans.iter().map(|(_, span)| &span.span_id).collect();
    assert_eq!(ids.len(), spans.len());
    let first: Vec<_> =
        spans.iter().filter(|(_, span)| !ids.contains(&span.parent_span_id)).collect();
    assert!(
        matches!(first[..], [(_, span)] if span.name == "put default" && span.parent_span_id.is_empty())
    );
    assert!(!format!("{spans:?}").contains("secret"), "keys are not named");

    // A trace that began elsewhere, such as in a web server.
    let mut number = 0_u128;
    let spans = collector
        .trace_with(&[("get default", 1), ("fetch", 3), ("read", 4)], async || {
            number += 1;
            let parent = format!("--trace=00-{number:032x}-00f067aa0ba902b7-01");
            cluster.cli().ok(&["get", "secret", "--level", "ALL", &parent]).await;
            Some(TraceId(number))
        })
        .await;
    let [(_, get)] = named(&spans, "get default")[..] else { panic!("{spans:?}") };
    assert_eq!(get.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_and_failed_requests_are_told_without_being_sampled() {
    let collector = Collector::start().await;
    let mut cluster = Cluster::start_varied(Seats::all().await, &[("eu", 2)], &[], |config| {
        config.telemetry.otlp = Some(collector.address.clone());
        config.telemetry.slow_request = Some("1ns".to_owned());
    })
    .await;
    let put = ["put", "secret", "value", "--level", "ALL"];
    // The put and its two replicas; the other node did not know that there would be a trace.
    let spans = collector
        .trace_with(&[("put default", 1), ("apply", 1), ("replicate", 1)], async || {
            cluster.cli().ok(&put).await;
            None
        })
        .await;
    let [(coordinator, slow)] = named(&spans, "put default")[..] else { panic!("{spans:?}") };
    assert!(
        slow.status.iter().all(|status| status.code == 0)
            && spans.iter().all(|(node, _)| node == coordinator)
    );
    let log = std::fs::read_to_string(cluster.log(coordinator)).unwrap();
    let words = ["slow request", "eu-0 in eu", "eu-1 in eu", "done at", "token"];
    assert!(log.lines().any(|line| words.iter().all(|word| line.contains(word))), "{log}");
    assert!(!log.contains("secret"), "{log}");

    cluster.kill(1);
    let left = cluster.members[0].address.to_string();
    let cli = cluster.cli_with(|profile| profile.seeds = vec![left]);
    until("a put fails, and its trace says why", async || {
        let put = cli.run(&put).await;
        let spans = collector.spans.lock().clone();
        let failed = spans.iter().filter(|(_, span)| span.name == "put default");
        let failed = failed.filter_map(|(_, span)| span.status.as_ref());
        let is_told = failed.map(|status| &status.message).any(|why| why.contains("ALL"));
        if put.code != Some(0) && is_told { Ok(()) } else { Err(put.stderr) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_slow_transaction_is_logged_and_traced_with_its_wait() {
    let collector = Collector::start().await;
    let cluster = Cluster::start_varied(Seats::all().await, &[("eu", 1)], &[], |config| {
        config.telemetry.otlp = Some(collector.address.clone());
        config.telemetry.slow_request = Some("1ns".to_owned());
    })
    .await;
    let cli = cluster.cli();
    cli.ok(&["keyspace", "create", "market", "--kind", "serial"]).await;
    let order = br#"{"op": "add", "key": "secret", "by": 1}"#;
    // Late traces have a rate limit, which the rounds of a transaction share.
    until("a transaction is logged and traced", async || {
        cli.run_with_input(&["batch", "--atomic", "-k", "market"], order).await.expect_code(0);
        let log = std::fs::read_to_string(cluster.log("eu-0")).unwrap();
        assert!(!log.contains("secret"), "{log}");
        let words = ["slow request", "transaction", "market", "took", "waited", "token"];
        let is_logged = log.lines().any(|line| words.iter().all(|word| line.contains(word)));
        let has_wait = |(_, span): &(String, Span)| {
            span.name == "transaction market"
                && span.attributes.iter().any(|pair| pair.key == "atoll.waited")
        };
        let is_traced = collector.spans.lock().iter().any(has_wait);
        if is_logged && is_traced { Ok(()) } else { Err(log) }
    })
    .await;
}
