//! Spans as OTLP wants them.

use std::time::Duration;

use atoll_protocol::time::{MonoTime, WallTime};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as AnyValueKind;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind as WireKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as WireSpan, Status};

use super::{Resource, Span, SpanKind, Value};
use crate::telemetry::otlp::common;

/// The same moment on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) mono: MonoTime,
    pub(super) wall: WallTime,
}

/// The request that brings `spans` of this node to a collector.
pub(super) fn request(
    resource: &Resource,
    spans: Vec<Span>,
    now: Moment,
) -> ExportTraceServiceRequest {
    let spans = spans.into_iter().map(|span| wire_span(span, now)).collect();
    let scope_spans =
        vec![ScopeSpans { scope: Some(common::scope()), spans, ..ScopeSpans::default() }];
    let resource_spans = ResourceSpans {
        resource: Some(common::resource(resource)),
        scope_spans,
        ..ResourceSpans::default()
    };
    ExportTraceServiceRequest { resource_spans: vec![resource_spans] }
}

fn wire_span(span: Span, now: Moment) -> WireSpan {
    let kind = match span.kind {
        SpanKind::Internal => WireKind::Internal,
        SpanKind::Client => WireKind::Client,
        SpanKind::Server => WireKind::Server,
    };
    let status = span.error.map(|message| Status { message, code: StatusCode::Error.into() });
    let attributes = span.attributes.into_iter().map(|(name, value)| attribute(name, value));
    let parent = span.parent.map(|parent| parent.0.to_be_bytes().to_vec());
    WireSpan {
        trace_id: span.trace.0.to_be_bytes().to_vec(),
        span_id: span.id.0.to_be_bytes().to_vec(),
        parent_span_id: parent.unwrap_or_default(),
        name: span.name,
        kind: kind.into(),
        start_time_unix_nano: unix_nanos(span.began, now),
        end_time_unix_nano: unix_nanos(span.ended, now),
        attributes: attributes.collect(),
        status,
        ..WireSpan::default()
    }
}

/// What the wall clock would have said at `at`.
fn unix_nanos(at: MonoTime, now: Moment) -> u64 {
    let wall = Duration::from_micros(now.wall.as_micros()).saturating_sub(now.mono.since(at));
    u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX)
}

fn attribute(name: &str, value: Value) -> KeyValue {
    let value = match value {
        Value::Text(text) => AnyValueKind::StringValue(text),
        Value::Number(number) => AnyValueKind::IntValue(number),
    };
    common::attribute(name, value)
}
