//! Metrics: every one is defined, and a collector gets what Prometheus reads.

use std::collections::BTreeSet;

use atoll_node::request::service::metric_definitions;
use atoll_node::telemetry::MetricKind;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;

use crate::harness::{Cluster, Collector, Seats, admin_port, http};

/// The text of the attribute `key`.
fn text<'a>(attributes: &'a [KeyValue], key: &str) -> &'a str {
    let found = attributes.iter().find(|attribute| attribute.key == key);
    match found.and_then(|attribute| attribute.value.as_ref()?.value.as_ref()) {
        Some(Value::StringValue(text)) => text,
        other => panic!("{key} is {other:?} in {attributes:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_is_defined_with_its_kind_and_help() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.ok(&["put", "k", "v"]).await;
    let admin = admin_port(&cli, 0).await;
    let (_, metrics) = http(&admin, "GET /metrics").await;
    let shown: BTreeSet<&str> = metrics.lines().filter(|line| line.starts_with('#')).collect();
    let mut defined = BTreeSet::new();
    for metric in metric_definitions() {
        let name = metric.prometheus_name();
        let kind = match metric.kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        defined.insert(format!("# HELP {name} {}", metric.help.trim()));
        defined.insert(format!("# TYPE {name} {kind}"));
    }
    let unknown: Vec<_> = shown.iter().filter(|line| !defined.contains(**line)).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
    // Some are shown only while there is something to say.
    assert!(shown.len() * 10 > defined.len() * 8, "{} of {}", shown.len(), defined.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_collector_gets_the_metrics_although_it_refuses_some() {
    let collector = Collector::start().await;
    let address = collector.address();
    let cluster = Cluster::start_varied(Seats::one().await, &[("eu", 1)], &[], move |config| {
        config.telemetry.otlp = Some(address.clone());
        config.telemetry.interval = Some("1s".to_owned());
    })
    .await;
    cluster.cli().ok(&["put", "a-secret-key", "v"]).await;
    let (path, refused) = collector.next("503 Service Unavailable").await;
    assert_eq!((path.as_str(), refused.is_empty()), ("/v1/metrics", false));
    // The put may have come after the first message was made.
    let (node, durations) = loop {
        let (node, metrics) = collector.metrics().await;
        assert!(!format!("{metrics:?}").contains("a-secret-key"), "keys are no attributes");
        let requests =
            metrics.iter().find(|metric| metric.name == "atoll.coordinator.request.duration");
        if let Some(Data::Histogram(durations)) = requests.and_then(|metric| metric.data.clone()) {
            assert_eq!(requests.unwrap().unit, "s");
            break (node, durations);
        }
    };
    let resource = node.resource.unwrap().attributes;
    assert_eq!(text(&resource, "service.name"), "atoll");
    assert_eq!(text(&resource, "service.instance.id"), "eu-0");
    let puts = &durations.data_points[0];
    let of = ["operation", "level", "result"].map(|key| text(&puts.attributes, key));
    assert_eq!(of, ["put", "LOCAL_QUORUM", "ok"]);
    assert_eq!((puts.count, puts.bucket_counts.iter().sum::<u64>()), (1, 1));
    assert_eq!(puts.bucket_counts.len(), puts.explicit_bounds.len() + 1);
    assert!(puts.sum.unwrap() > 0.0 && puts.time_unix_nano > puts.start_time_unix_nano);
}

#[test]
fn alerts_and_dashboard_ask_for_metrics_that_exist() {
    let defined: BTreeSet<String> =
        metric_definitions().iter().map(|metric| metric.prometheus_name()).collect();
    for file in ["alerts.yml", "dashboard.json"] {
        let path = format!("{}/monitoring/{file}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let names: BTreeSet<&str> = words.filter(|word| word.starts_with("atoll_")).collect();
        assert!(names.len() > 10, "{file}: {names:?}");
        for name in names {
            let of_histogram =
                ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            assert!(defined.contains(of_histogram.unwrap_or(name)), "{file}: there is no {name}");
        }
    }
}

#[test]
fn units_give_pushed_metrics_the_names_of_scraped_ones() {
    for metric in metric_definitions() {
        assert!(
            matches!(metric.unit, "" | "s" | "By") || metric.unit.starts_with('{'),
            "{metric:?}"
        );
    }
}
