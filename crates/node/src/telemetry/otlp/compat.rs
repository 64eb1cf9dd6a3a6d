//! Functions that encode and send one OTLP message, kept for API compatibility with earlier releases. The node does not use them.

use std::time::Duration;

use atoll_protocol::time::WallTime;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Gauge, Sum};
use opentelemetry_sdk::metrics::Temporality;
use prost::Message;

use super::Collector;
use super::client::Client;
use super::metrics::Instruments;
use super::resource::resource;
use crate::telemetry::Snapshot;

impl Snapshot {
    /// The message for `/v1/metrics` of a node with these `attributes` that started `uptime` before `now`.
    pub fn to_otlp(
        &self,
        attributes: &[(String, String)],
        now: WallTime,
        uptime: Duration,
    ) -> Vec<u8> {
        let end = now.as_micros().saturating_mul(1_000);
        let window =
            (end.saturating_sub(u64::try_from(uptime.as_nanos()).unwrap_or(u64::MAX)), end);
        let collected =
            Instruments::new(resource(attributes), Temporality::Cumulative).collect(self.clone());
        let mut request = ExportMetricsServiceRequest::from(&collected);
        let scopes = request.resource_metrics.iter_mut().flat_map(|node| &mut node.scope_metrics);
        for metric in scopes.flat_map(|scope| &mut scope.metrics) {
            match &mut metric.data {
                Some(Data::Sum(Sum { data_points, .. }) | Data::Gauge(Gauge { data_points })) => {
                    for point in data_points {
                        (point.start_time_unix_nano, point.time_unix_nano) = window;
                    }
                }
                Some(Data::Histogram(histogram)) => {
                    for point in &mut histogram.data_points {
                        (point.start_time_unix_nano, point.time_unix_nano) = window;
                    }
                }
                _ => {}
            }
        }
        request.encode_to_vec()
    }
}

impl Collector {
    /// Sends `body`, a protobuf message, to `path`, such as `/v1/metrics`.
    ///
    /// # Errors
    /// Why it was not accepted.
    pub async fn send(&self, path: &str, body: Vec<u8>) -> Result<(), String> {
        let (url, signal) =
            (format!("{self}{path}"), path.trim_start_matches("/v1/").to_uppercase());
        let request = Client::new(&signal, &url, self.headers.clone())?.http.post(url);
        let response =
            request.header("content-type", "application/x-protobuf").body(body).send().await;
        response
            .and_then(reqwest::Response::error_for_status)
            .map(drop)
            .map_err(|error| error.to_string())
    }
}
