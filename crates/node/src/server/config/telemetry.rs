//! `[telemetry]`: export to an OpenTelemetry collector, the log level, and the slow request log.
//!
//! ```toml
//! [telemetry]
//! otlp = "http://127.0.0.1:4318"  # a collector that takes protobuf over HTTP or HTTPS
//! otlp_headers_file = "headers"   # lines such as `Authorization=Bearer TOKEN`
//! interval = "15s"                # between two pushes of metrics
//! slow_request = "500ms"          # a request that takes longer is logged and traced; "0s" is never
//! log_level = "info"              # the log filter, unless set on the command line; changes need no restart
//! log_keys = false                # whether traces and the log name keys; otherwise they name tokens
//! ```
//!
//! The standard `OTEL_*` variables apply to what the file does not set.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::units::{format_span, parse_span};
use serde::{Deserialize, Serialize};
use tracing_subscriber::EnvFilter;

use crate::telemetry::otlp::resource::variable;
use crate::telemetry::{Collector, KeyNames, TraceSettings};

/// The default interval between metric pushes, which equals the usual Prometheus scrape interval.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(15);

/// Valid push intervals. The minimum leaves a collector time to reply.
const INTERVAL: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(60 * 60);

/// The default slow request threshold: half the default client timeout, and more than the longest round trip on earth.
const SLOW_REQUEST_DEFAULT: Duration = Duration::from_millis(500);

/// The validated `[telemetry]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TelemetryConfig {
    /// The collector for metrics and traces; `None` uses the environment's setting.
    pub collector: Option<Collector>,
    /// The interval between pushes.
    pub interval: Duration,
    /// The log filter, unless the command line sets one.
    pub log_level: Option<String>,
    /// The slow request threshold, and whether keys may appear in logs and traces.
    pub traces: TraceSettings,
}

/// The `[telemetry]` section before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawTelemetry {
    /// The address of a collector.
    pub otlp: Option<String>,
    /// A file with HTTP headers for the collector.
    pub otlp_headers_file: Option<PathBuf>,
    /// The interval between metric pushes, such as `15s`.
    pub interval: Option<String>,
    /// The slow request threshold, such as `500ms`.
    pub slow_request: Option<String>,
    /// A level, or directives such as `info,atoll_quic=debug`.
    pub log_level: Option<String>,
    /// Whether keys may appear in logs and traces.
    pub log_keys: Option<bool>,
}

/// Validates a log filter with the logger's own parser.
///
/// # Errors
/// A message with the problem and the accepted syntax.
pub fn check_log_level(text: &str) -> Result<String, String> {
    let filter = EnvFilter::try_new(text);
    filter.map(|_| text.to_owned()).map_err(|error| {
        format!("{error}; write error, warn, info, debug or trace, or module=level pairs")
    })
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        let slow_request = Some(SLOW_REQUEST_DEFAULT);
        let traces = TraceSettings { slow_request, keys: KeyNames::Token };
        Self { collector: None, interval: INTERVAL_DEFAULT, log_level: None, traces }
    }
}

impl TelemetryConfig {
    /// Gives the collector the headers in the file at `path`.
    pub(super) fn read_headers(&mut self, path: &Path) -> Result<(), String> {
        let read =
            match &mut self.collector {
                Some(collector) => collector.read_headers(path),
                None => Err("it needs telemetry.otlp; set that, or use OTEL_EXPORTER_OTLP_HEADERS"
                    .to_owned()),
            };
        read.map_err(|error| format!("  telemetry.otlp_headers_file: {}: {error}", path.display()))
    }

    /// Converts the section to its file form, for display.
    pub fn to_raw(&self) -> RawTelemetry {
        let slow = self.traces.slow_request.unwrap_or_default();
        RawTelemetry {
            otlp: self.collector.as_ref().map(ToString::to_string),
            otlp_headers_file: self
                .collector
                .as_ref()
                .and_then(Collector::headers_file)
                .map(Path::to_owned),
            interval: Some(format_span(self.interval)),
            slow_request: Some(format_span(slow)),
            log_level: self.log_level.clone(),
            log_keys: Some(self.traces.keys == KeyNames::Key),
        }
    }
}

impl RawTelemetry {
    /// Whether no key is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Validates the section. Invalid values are reported in `problems` and replaced by their defaults.
    pub(super) fn check(&self, problems: &mut Vec<String>) -> TelemetryConfig {
        let collector = self.otlp.as_ref().and_then(|text| {
            let parsed = text.parse::<Collector>();
            parsed
                .map_err(|error| problems.push(format!("  telemetry.otlp: `{text}`: {error}")))
                .ok()
        });
        let millis = variable("OTEL_METRIC_EXPORT_INTERVAL").and_then(|text| text.parse().ok());
        let mut interval = millis
            .map_or(INTERVAL_DEFAULT, Duration::from_millis)
            .clamp(*INTERVAL.start(), *INTERVAL.end());
        if let Some(text) = &self.interval {
            match parse_span(text) {
                Ok(span) if INTERVAL.contains(&span) => interval = span,
                _ => problems.push(format!(
                    "  telemetry.interval: `{text}` is not a time span from 1s to 1h; 15s suits most collectors"
                )),
            }
        }
        let log_level = self.log_level.as_deref().and_then(|text| {
            let checked = check_log_level(text);
            checked.map_err(|error| problems.push(format!("  telemetry.log_level: {error}"))).ok()
        });
        TelemetryConfig { collector, interval, log_level, traces: self.check_traces(problems) }
    }

    fn check_traces(&self, problems: &mut Vec<String>) -> TraceSettings {
        let mut slow_request = Some(SLOW_REQUEST_DEFAULT);
        if let Some(text) = &self.slow_request {
            match parse_span(text) {
                Ok(slow) => slow_request = Some(slow).filter(|slow| !slow.is_zero()),
                Err(_) => problems.push(format!(
                    "  telemetry.slow_request: `{text}` is not a time span; 500ms suits most clusters, and 0s turns it off"
                )),
            }
        }
        let keys = if self.log_keys == Some(true) { KeyNames::Key } else { KeyNames::Token };
        TraceSettings { slow_request, keys }
    }
}
