//! Pushes metrics to an OpenTelemetry collector.

use std::time::Duration;

use opentelemetry_otlp::MetricExporter;
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;

use crate::request::service::Service;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::telemetry::Resource;
use crate::telemetry::otlp::metrics::Instruments;
use crate::telemetry::otlp::resource::resource;

/// Exports the metrics of `service` once per `interval`, until the node stops.
pub(crate) fn push_metrics(
    env: Env,
    tasks: &Tasks,
    service: Service,
    exporter: MetricExporter,
    node: &Resource,
    interval: Duration,
) {
    let mut instruments = Instruments::new(resource(node), exporter.temporality());
    tasks.spawn_until_stopped("otlp", async move {
        let mut due = env.mono().after(interval);
        loop {
            env.sleep_until(due).await;
            due = env.mono().after(interval);
            let snapshot = service.metrics().await;
            let metrics;
            (metrics, instruments) =
                env.blocking(move || (instruments.collect(snapshot), instruments)).await;
            // The exporter logs its failures.
            _ = exporter.export(&metrics).await;
        }
    });
}
