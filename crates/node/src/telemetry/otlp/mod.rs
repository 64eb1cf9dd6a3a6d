//! Exports telemetry with the OpenTelemetry SDK: OTLP as protobuf over HTTP or HTTPS.
//!
//! ```text
//! Snapshot ─▶ metrics.rs ─▶ SDK instruments ─┬▶ exporters.rs ─▶ client.rs ─▶ collector
//! span queue ─▶ traces/export.rs ────────────┘
//! ```
//!
//! It is off unless `[telemetry]` or the environment names a collector. Source: `docs/internals/decisions/0042`.

pub(crate) mod metrics;
pub(crate) mod exporters;
mod client;
mod collector;
pub(crate) mod resource;
#[cfg(test)]
mod tests;

pub use collector::{Collector, CollectorError};
