//! Pushes telemetry to an OpenTelemetry collector: OTLP as protobuf over HTTP.
//!
//! ```text
//! Snapshot ─▶ metrics.rs ─protobuf─▶ http.rs ─POST─▶ collector, `/v1/metrics`
//! ```
//!
//! It is off unless `[telemetry]` or the environment names a collector. What a collector does not take is dropped: the next push
//! has the sums again.

mod http;
mod metrics;

pub(super) mod common;

pub use http::{Collector, CollectorError};
