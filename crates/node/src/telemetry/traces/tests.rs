//! Tests of recording, dropping and exporting spans.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::trace::TraceContext;
use opentelemetry_proto::tonic::trace::v1::Span as WireSpan;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;

use super::message::{self, Moment};
use super::{PerSecond, SPANS_MAX, SpanKind, TraceSettings, Tracer};
use crate::runtime::env::RealEnv;

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn context() -> TraceContext {
    TRACEPARENT.parse().unwrap()
}

fn at(millis: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_millis(millis))
}

#[tokio::test]
async fn a_node_that_exports_nothing_passes_the_trace_on_as_it_came() {
    let tracer = Tracer::new(RealEnv::create(), TraceSettings::default(), Arc::default());
    let span = tracer.open(context(), at(1));
    assert_eq!((span.context(), span.child(3, at(2)).context()), (context(), context()));
    assert!(span.close(at(3)).is_none() && tracer.open_late(at(1)).is_none());
}

#[tokio::test]
async fn spans_beyond_the_queue_are_dropped_and_the_others_are_kept() {
    let env = RealEnv::create();
    let (tracer, mut queue) = Tracer::exporting(env, TraceSettings::default(), Arc::default());
    let span = tracer.open(context(), at(1));
    for _ in 0..SPANS_MAX + 5 {
        tracer.close(&span, |span| span.named("apply"));
    }
    let mut kept = 0;
    loop {
        match queue.take().len() {
            0 => break,
            taken => kept += taken,
        }
    }
    assert_eq!(kept, SPANS_MAX);
}

#[tokio::test]
async fn a_collector_gets_ids_times_and_errors() {
    let env = RealEnv::create();
    let (tracer, _queue) = Tracer::exporting(env, TraceSettings::default(), Arc::default());
    let open = tracer.open(context(), at(1_000));
    let span = open.close(at(1_250)).unwrap();
    let span = span.named("put default").of_kind(SpanKind::Server).failed(Some("why".to_owned()));
    let child = open.child(0, at(1_100)).close(at(1_200)).unwrap().with("atoll.copies", 2);
    let now = Moment { mono: at(2_000), wall: WallTime::from_micros(60_000_000) };
    let [put, child] = [span, child].map(|span| WireSpan::from(message::span_data(span, now)));
    assert_eq!(put.trace_id[..2], [0x4b, 0xf9]);
    assert_eq!(put.parent_span_id, [0x00, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7]);
    assert_eq!(
        (put.start_time_unix_nano, put.end_time_unix_nano),
        (59_000_000_000, 59_250_000_000)
    );
    assert_eq!(put.status.as_ref().unwrap().code, i32::from(StatusCode::Error));
    assert_eq!((&child.parent_span_id, &child.trace_id), (&put.span_id, &put.trace_id));
    assert_ne!(child.span_id, put.span_id);
}

#[test]
fn a_second_has_room_for_a_few() {
    let lines = PerSecond::new(2);
    assert_eq!(
        [10, 20, 30, 40].map(|millis| lines.take(at(millis), Duration::ZERO)),
        [Some(0), Some(0), None, None]
    );
    assert_eq!(
        [1_010, 1_020].map(|millis| lines.take(at(millis), Duration::ZERO)),
        [Some(2), Some(0)]
    );
}

#[test]
fn a_slower_request_is_admitted_beyond_the_limit() {
    let lines = PerSecond::new(1);
    let take = |(millis, took)| lines.take(at(millis), Duration::from_millis(took));
    assert_eq!(
        [(10, 600), (20, 620), (30, 1_280), (40, 1_670), (50, 1_680), (1_010, 500)].map(take),
        [Some(0), None, Some(1), Some(0), None, Some(1)]
    );
}

#[test]
fn ever_slower_requests_do_not_flood_the_log() {
    let lines = PerSecond::new(1);
    let is_admitted = |took: &u64| lines.take(at(10), Duration::from_millis(*took)).is_some();
    let admitted: Vec<u64> = (500..=5_000).filter(is_admitted).collect();
    assert!(admitted.len() <= 48 && admitted.last() > Some(&4_760), "{admitted:?}");
}
