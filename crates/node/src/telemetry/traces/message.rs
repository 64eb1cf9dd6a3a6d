//! Converts spans to the data model of the OpenTelemetry SDK.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_protocol::time::{MonoTime, WallTime};
use opentelemetry::KeyValue;
use opentelemetry::trace::{self, SpanContext, SpanId, Status, TraceFlags, TraceState};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};

use super::{Span, SpanKind, Value};
use crate::telemetry::otlp::resource::scope;

/// Simultaneous readings of the monotonic clock and the wall clock, for converting between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) mono: MonoTime,
    pub(super) wall: WallTime,
}

pub(super) fn span_data(span: Span, now: Moment) -> SpanData {
    let attribute = |(name, value)| match value {
        Value::Text(text) => KeyValue::new(name, text),
        Value::Number(number) => KeyValue::new(name, number),
    };
    SpanData {
        span_context: SpanContext::new(
            span.trace.0.into(),
            span.id.0.into(),
            TraceFlags::SAMPLED,
            false,
            TraceState::NONE,
        ),
        parent_span_id: span.parent.map_or(SpanId::INVALID, |parent| parent.0.into()),
        parent_span_is_remote: span.parent.is_some() && span.kind == SpanKind::Server,
        span_kind: match span.kind {
            SpanKind::Internal => trace::SpanKind::Internal,
            SpanKind::Client => trace::SpanKind::Client,
            SpanKind::Server => trace::SpanKind::Server,
        },
        name: span.name.into(),
        start_time: system_time(span.began, now),
        end_time: system_time(span.ended, now),
        attributes: span.attributes.into_iter().map(attribute).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: span.error.map_or(Status::Unset, Status::error),
        instrumentation_scope: scope(),
    }
}

/// The wall clock time at `at`.
fn system_time(at: MonoTime, now: Moment) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(now.wall.as_micros()).saturating_sub(now.mono.since(at))
}
