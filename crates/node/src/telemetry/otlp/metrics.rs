//! Metrics as messages of OTLP.

use std::time::Duration;

use atoll_protocol::time::WallTime;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value as NumberKind;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, Sum,
};
use prost::Message;

use super::common::{resource, scope, text_attribute};
use crate::telemetry::{Durations, Family, MetricKind, Sample, Snapshot, Value};

/// Between which moments the sums were counted, in nanoseconds since 1970.
#[derive(Clone, Copy)]
struct Window {
    start: u64,
    end: u64,
}

impl Snapshot {
    /// The message for `/v1/metrics`: counted by a node that started `uptime` before `now`. `attributes` say which node it is.
    pub fn to_otlp(
        &self,
        attributes: &[(String, String)],
        now: WallTime,
        uptime: Duration,
    ) -> Vec<u8> {
        let end = now.as_micros().saturating_mul(1_000);
        let uptime = u64::try_from(uptime.as_nanos()).unwrap_or(u64::MAX);
        let window = Window { start: end.saturating_sub(uptime), end };
        let families = self.families.iter().filter(|family| !family.samples.is_empty());
        let request = ExportMetricsServiceRequest {
            resource_metrics: vec![ResourceMetrics {
                resource: Some(resource(attributes)),
                scope_metrics: vec![ScopeMetrics {
                    scope: Some(scope()),
                    metrics: families.map(|family| metric(family, window)).collect(),
                    ..ScopeMetrics::default()
                }],
                ..ResourceMetrics::default()
            }],
        };
        request.encode_to_vec()
    }
}

fn metric(Family { metric, samples }: &Family, window: Window) -> Metric {
    let numbers = || samples.iter().filter_map(|sample| number(sample, window)).collect();
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let data = match metric.kind {
        MetricKind::Counter => {
            Data::Sum(Sum { data_points: numbers(), aggregation_temporality, is_monotonic: true })
        }
        MetricKind::Gauge => Data::Gauge(Gauge { data_points: numbers() }),
        MetricKind::Histogram => {
            let points = samples.iter().filter_map(|sample| durations(sample, window)).collect();
            Data::Histogram(Histogram { data_points: points, aggregation_temporality })
        }
    };
    Metric {
        name: metric.name.to_owned(),
        description: metric.help.to_owned(),
        unit: metric.unit.to_owned(),
        data: Some(data),
        ..Metric::default()
    }
}

fn number(sample: &Sample, window: Window) -> Option<NumberDataPoint> {
    let Value::Number(value) = &sample.value else { return None };
    Some(NumberDataPoint {
        attributes: attributes(sample),
        start_time_unix_nano: window.start,
        time_unix_nano: window.end,
        value: Some(NumberKind::AsDouble(*value)),
        ..NumberDataPoint::default()
    })
}

fn durations(sample: &Sample, window: Window) -> Option<HistogramDataPoint> {
    let Value::Durations(durations) = &sample.value else { return None };
    Some(HistogramDataPoint {
        attributes: attributes(sample),
        start_time_unix_nano: window.start,
        time_unix_nano: window.end,
        count: durations.count(),
        sum: Some(durations.sum),
        bucket_counts: durations.buckets.clone(),
        explicit_bounds: Durations::bounds().collect(),
        ..HistogramDataPoint::default()
    })
}

fn attributes(sample: &Sample) -> Vec<KeyValue> {
    sample.labels.iter().map(|(name, value)| text_attribute(name, value)).collect()
}
