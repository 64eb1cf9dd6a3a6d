//! The types and exporters of metrics, traces and audit records. Other modules take the measurements.
//!
//! ```text
//! counters.rs, service/metrics ─▶ Snapshot ─┬▶ prometheus.rs ─▶ admin port, `/metrics`
//!                                            └▶ otlp ─▶ collector, if one is configured
//! coordinator, service ─▶ Tracer ─▶ bounded queue ─▶ traces/export.rs ─▶ the same collector
//! ```
//!
//! Names and units follow the OpenTelemetry conventions. The Prometheus names are derived from them.
//!
//! Invariant: no label contains a key, a value or a client address, because each distinct label permanently costs memory in the
//! monitoring system.

pub mod audit;
pub mod conditions;
pub mod protocols;
pub mod request_latency;
pub mod counters;
mod traces;
pub(crate) mod otlp;
mod prometheus;
mod metric;
mod histogram;

pub use histogram::{DurationHistogram, Durations};
pub use metric::{Family, Metric, MetricKind, Sample, Snapshot, Value};
pub use otlp::{Collector, CollectorError};
pub use prometheus::CONTENT_TYPE as PROMETHEUS_CONTENT_TYPE;
pub use traces::{
    Arrival, KeyNames, OpenSpan, Resource, Span, SpanKind, SpanQueue, TraceSettings, Tracer,
};
