//! Addresses, headers, and the points that the SDK makes of snapshots.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_sdk::metrics::Temporality;

use super::exporters::endpoint;
use super::metrics::Instruments;
use super::resource::{parse_attributes, resource};
use super::{Collector, CollectorError};
use crate::telemetry::{DurationHistogram, Family, Metric, Sample, Snapshot, Value};

fn instruments() -> Instruments {
    Instruments::new(resource::<&str>(&[]), Temporality::Cumulative)
}

fn collect(instruments: &mut Instruments, family: Family) -> Data {
    let snapshot = Snapshot { node: vec![("node", "eu-1".to_owned())], families: vec![family] };
    let request = ExportMetricsServiceRequest::from(&instruments.collect(snapshot));
    request.resource_metrics[0].scope_metrics[0].metrics[0].data.clone().unwrap()
}

#[test]
fn only_plain_http_defaults_to_the_otlp_port() {
    let shown = |text: &str| text.parse::<Collector>().map(|collector| collector.to_string());
    assert_eq!(shown("http://otel").unwrap(), "http://otel:4318");
    assert_eq!(shown("http://[::1]:99/otlp/").unwrap(), "http://[::1]:99/otlp");
    assert_eq!(shown("https://otel/otlp").unwrap(), "https://otel/otlp");
    assert_eq!([shown("otel:4318"), shown("")], [const { Err(CollectorError) }; 2]);
}

#[test]
fn headers_are_read_verbatim_and_never_shown() {
    let mut collector: Collector = "http://otel".parse().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}# comment\r\nB: 5%20,x=\r\na=secret\r\nsecret\r\n").unwrap();
    let error = collector.read_headers(file.path()).unwrap_err();
    assert_eq!(collector.headers["b"], "5%20,x=");
    assert!(error.starts_with("line 4") && !format!("{error} {collector:?}").contains("secret"));
    for (line, cause) in
        [("a=", "no value"), ("a='b'", "quotes"), ("a=b # c", "comment"), ("a=b\u{a0}c", "ASCII")]
    {
        std::fs::write(&file, format!("x=y\r{line}")).unwrap();
        let error = collector.read_headers(file.path()).unwrap_err();
        assert!(error.starts_with("line 2") && error.contains(cause), "{error}");
    }
}

#[test]
fn the_file_precedes_the_variable_of_a_signal_and_that_the_general_one() {
    let url = |file: Option<&str>, set: &[(&str, &str)]| {
        let variable =
            |name: &str| set.iter().find(|label| label.0 == name).map(|label| label.1.to_owned());
        endpoint("TRACES", file.map(|url| url.parse().unwrap()).as_ref(), &variable)
            .map(Result::unwrap)
    };
    let both = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://all"),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://own/x"),
    ];
    assert_eq!(url(None, &[]), None);
    assert_eq!(url(None, &both[..1]).unwrap(), "http://all:4318/v1/traces");
    assert_eq!(url(None, &both).unwrap(), "http://own/x");
    assert_eq!(url(Some("https://file"), &both).unwrap(), "https://file/v1/traces");
    for off in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")] {
        assert_eq!(url(Some("https://file"), &[off]), None);
    }
}

#[test]
fn a_signal_is_pushed_only_if_its_exporters_include_otlp() {
    let collector: Collector = "http://otel".parse().unwrap();
    for (exporters, is_pushed) in [("prometheus", false), ("prometheus, OTLP", true)] {
        let variable = |name: &str| (name == "OTEL_METRICS_EXPORTER").then(|| exporters.to_owned());
        assert_eq!(endpoint("METRICS", Some(&collector), &variable).is_some(), is_pushed);
    }
}

#[test]
fn resource_attributes_are_percent_decoded() {
    let expected = [KeyValue::new("team", "a b,c"), KeyValue::new("x=", "1+1=2")];
    assert_eq!(parse_attributes("team=a%20b%2Cc, x%3D = 1+1=2,"), expected);
}

#[test]
fn histograms_keep_their_buckets_sum_and_start_time() {
    let (mut instruments, histogram, mut start) =
        (instruments(), DurationHistogram::default(), None);
    for round in [&[0, 50, 51, 777, 778][..], &[], &[100, 99_000_000, 1_234]] {
        round.iter().for_each(|micros| histogram.record(Duration::from_micros(*micros)));
        let counted = histogram.durations();
        let samples = vec![Sample { labels: Vec::new(), value: Value::Durations(counted.clone()) }];
        let family = Family { metric: Metric::histogram("took", "s", ""), samples };
        let Data::Histogram(sent) = collect(&mut instruments, family) else {
            panic!("no histogram")
        };
        let point = &sent.data_points[0];
        assert_eq!((&point.bucket_counts, point.min, point.max), (&counted.buckets, None, None));
        assert!((point.sum.unwrap() - counted.sum).abs() < 1e-9, "{point:?}");
        assert_eq!(*start.get_or_insert(point.start_time_unix_nano), point.start_time_unix_nano);
        assert_eq!(point.attributes[0].key, "node");
    }
}

#[test]
fn a_series_that_ended_is_not_sent_again() {
    let mut instruments = instruments();
    for codes in [&["disk-full", "clock"][..], &["clock"]] {
        let samples = codes.iter().map(|code| (vec![("code", (*code).to_owned())], 1.0));
        let sent = collect(&mut instruments, Metric::gauge("condition", "", "").of(samples));
        assert!(
            matches!(&sent, Data::Gauge(gauge) if gauge.data_points.len() == codes.len()),
            "{sent:?}"
        );
    }
}
