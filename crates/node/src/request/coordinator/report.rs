//! Turns the [`Timeline`] of a finished operation into trace spans and slow request log lines.
//!
//! 1. A traced operation gets a span, with a child span for each replica call.
//! 2. An operation that was slow or failed on the server side is logged, and gets a trace if it has none.
//!
//! Invariant: keys appear only if the configuration allows it. Otherwise only their tokens do. A keyspace with a residency rule
//! shows neither, because collectors are central, and a token confirms a guessed key.

use std::fmt::Write;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::write_level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::timeline::{CallKind, CallOutcome, End, Step, Timeline};
use super::{Coordinator, Target};
use crate::telemetry::{Arrival, KeyNames, OpenSpan, Span, SpanKind, Tracer};

/// Identifies an operation in logs and traces.
#[derive(Clone, Copy)]
pub(in crate::request) struct Subject<'a> {
    pub(in crate::request) operation: &'static str,
    pub(in crate::request) target: &'a Target,
    pub(in crate::request) level: Level,
    pub(in crate::request) arrival: Arrival,
    /// For a whole request: how long it has waited for locks, or for its group.
    pub(in crate::request) waited: Option<Duration>,
}

impl Subject<'_> {
    /// Whether the operation is one consensus round of a serial request. The request may still succeed if the round fails.
    pub(super) fn is_round(&self) -> bool {
        self.target.keyspace.id.is_serial() && self.level == write_level(self.level)
    }
}

impl Coordinator {
    /// Reports an operation that is over.
    pub(super) fn report(&self, subject: Subject<'_>, timeline: &Timeline) {
        let Some(end) = &timeline.end else { return };
        let slow = self.inner.tracer.settings().slow_request;
        let took = end.at.since(timeline.began);
        let is_notable = slow.is_some_and(|slow| end.failure.is_some() || took >= slow);
        if timeline.span.is_none() && !is_notable {
            return;
        }
        let late = || self.inner.tracer.open_late(timeline.began);
        let span = timeline.span.or_else(late);
        if let Some(span) = &span {
            self.record_spans(span, subject, (timeline, end));
        }
        let take_line =
            if subject.waited.is_some() { Tracer::take_request_line } else { Tracer::take_line };
        // Quick failures all count as just slow, so that they cannot exceed the limit.
        let weight = took.max(slow.unwrap_or_default());
        if is_notable && let Some(skipped) = take_line(&self.inner.tracer, weight) {
            self.log(span, subject, (timeline, end, skipped));
        }
    }

    /// Reports an operation that failed before it began, or a serial request whose rounds have all failed.
    pub(in crate::request) fn report_refused(&self, subject: Subject<'_>, failure: &Failure) {
        let mut timeline = Timeline::new(&self.inner.tracer, subject.arrival);
        timeline.finish(Some(failure));
        self.report(subject, &timeline);
    }

    /// Whether [`report_request`](Self::report_request) may have anything to do for a request that has succeeded after `took`.
    pub(in crate::request) fn is_reported(&self, arrival: Arrival, took: Duration) -> bool {
        let slow = self.inner.tracer.settings().slow_request;
        arrival.trace.is_some() || slow.is_some_and(|slow| took >= slow)
    }

    /// Reports a request of several operations, which ends now.
    pub(in crate::request) fn report_request(
        &self,
        subject: Subject<'_>,
        failure: Option<&Failure>,
    ) {
        let mut timeline = Timeline::new(&self.inner.tracer, subject.arrival);
        timeline.now = self.inner.env.mono();
        timeline.finish(failure);
        self.report(subject, &timeline);
    }

    fn record_spans(
        &self,
        open: &OpenSpan,
        subject: Subject<'_>,
        (timeline, end): (&Timeline, &End),
    ) {
        let Subject { operation, target, level, waited, .. } = subject;
        let keyspace = target.keyspace.name.as_str();
        let describe = |span: Span| {
            let span = span
                .named(format!("{operation} {keyspace}"))
                .of_kind(SpanKind::Server)
                .with("db.system.name", "atoll")
                .with("db.operation.name", operation)
                .with("db.namespace", keyspace)
                .with("atoll.consistency.level", level.to_string())
                .failed(end.failure.clone());
            let names = [
                ("atoll.token", token(target)),
                ("atoll.key", self.key(target)),
                ("atoll.waited", waited.map(millis)),
            ];
            names
                .into_iter()
                .filter_map(|(attribute, name)| Some((attribute, name?)))
                .fold(span, |span, (attribute, name)| span.with(attribute, name))
        };
        self.inner.tracer.record(open.close(end.at).map(describe));
        for (number, step) in (0..).zip(&timeline.steps) {
            let until = timeline.answered(step).map_or(timeline.now, |(at, _)| at);
            let span = open.child(number, timeline.asked(step)).close(until);
            self.inner
                .tracer
                .record(span.map(|span| self.describe_step(span, subject, (timeline, step))));
        }
    }

    fn describe_step(
        &self,
        span: Span,
        Subject { target, .. }: Subject<'_>,
        (timeline, step): (&Timeline, &Step),
    ) -> Span {
        let (name, kind) = match step.what {
            CallKind::Apply if self.is_own(step.node) => ("apply", SpanKind::Internal),
            CallKind::Read if self.is_own(step.node) => ("read", SpanKind::Internal),
            CallKind::Apply => ("replicate", SpanKind::Client),
            CallKind::Read => ("fetch", SpanKind::Client),
            CallKind::Speculate => ("speculative fetch", SpanKind::Client),
            CallKind::Hold => ("hand over", SpanKind::Client),
            CallKind::Repair => ("read repair", SpanKind::Client),
        };
        let error = match timeline.answered(step) {
            Some((_, CallOutcome::Done)) => None,
            Some((_, CallOutcome::Failed)) => Some("it refused, failed, or its connection broke"),
            None => Some("no answer until the operation was over"),
        };
        let span = span.named(name).of_kind(kind).failed(error.map(str::to_owned));
        let span = span.with("atoll.replica", name_of(target, step.node));
        match step.relay {
            Some(relay) => span.with("atoll.relay", name_of(target, relay)),
            None => span,
        }
    }

    fn log(
        &self,
        span: Option<OpenSpan>,
        Subject { operation, target, level, waited, .. }: Subject<'_>,
        (timeline, end, skipped): (&Timeline, &End, u64),
    ) {
        let replicas = timeline.steps.iter().map(|step| self.call_summary(target, timeline, step));
        let trace = span.filter(OpenSpan::is_exported).map(|span| span.context().trace.to_string());
        tracing::warn!(
            operation,
            keyspace = %target.keyspace.name,
            token = token(target).map(tracing::field::display),
            partition = target.partition.0,
            key = self.key(target),
            level = %level,
            took = %millis(end.at.since(timeline.began)),
            waited = waited.map(millis).map(tracing::field::display),
            failure = end.failure.as_deref(),
            replicas = waited.is_none().then(|| replicas.collect::<Vec<_>>().join("; ")),
            trace,
            skipped,
            "{}",
            if end.failure.is_some() { "request failed" } else { "slow request" },
        );
    }

    /// Describes one replica call, with times relative to the start of the operation.
    fn call_summary(&self, target: &Target, timeline: &Timeline, step: &Step) -> String {
        let Step { node, relay, what, .. } = *step;
        let dc = target.view.topology.node(node).and_then(|node| target.view.dc_name(node.dc));
        let dc = dc.map_or("?", |dc| dc.as_str());
        let mut call_summary = format!("{} in {dc}", name_of(target, node));
        let verb = match what {
            CallKind::Apply => "applies",
            CallKind::Hold => "keeps it for another",
            CallKind::Read => "reads",
            CallKind::Speculate => "reads in case another is late",
            CallKind::Repair => "is repaired",
        };
        let since = |at: MonoTime| millis(at.since(timeline.began));
        // Writing to a string does not fail.
        let _ = write!(call_summary, " {verb} from {}", since(timeline.asked(step)));
        if let Some(relay) = relay {
            let _ = write!(call_summary, " through {}", name_of(target, relay));
        }
        let _ = match timeline.answered(step) {
            Some((at, CallOutcome::Done)) => write!(call_summary, ", done at {}", since(at)),
            Some((at, CallOutcome::Failed)) => write!(call_summary, ", failed at {}", since(at)),
            None => write!(call_summary, ", no answer"),
        };
        if let Some(rtt) = self.inner.peers.rtt(node).filter(|_| !self.is_own(node)) {
            let _ = write!(call_summary, " (round trip {})", millis(rtt));
        }
        call_summary
    }

    fn is_own(&self, node: NodeIndex) -> bool {
        node == self.inner.cluster.own()
    }

    /// The key, if `log_keys` is enabled.
    fn key(&self, target: &Target) -> Option<String> {
        let names = self.inner.tracer.settings().keys;
        (names == KeyNames::Key && target.view.may_log_keys(target.keyspace.id))
            .then(|| target.key.escape_ascii().to_string())
    }
}

fn token(target: &Target) -> Option<String> {
    target.view.may_log_keys(target.keyspace.id).then(|| target.stored.token().to_string())
}

fn name_of(target: &Target, node: NodeIndex) -> String {
    target.view.node_name(node).map_or_else(|| "?".to_owned(), ToString::to_string)
}

/// Formats milliseconds with two decimals, because a read from memory takes less than one.
fn millis(span: Duration) -> String {
    format!("{:.2}ms", span.as_secs_f64() * 1_000.0)
}
