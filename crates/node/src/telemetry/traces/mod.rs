//! Traces: the spans that this node records, for requests that are sampled, and for slow and failed ones.
//!
//! 1. A request with a trace context gets a span ([`Tracer::open`]), which is propagated in its calls to other nodes.
//! 2. A finished span goes into a queue ([`Tracer::record`]), from which `export.rs` sends it to a collector.
//! 3. A slow or failed request that was not sampled gets a trace when it is over ([`Tracer::open_late`]), made from the times
//!    that its coordinator knows.
//!
//! Invariants
//! - Recording never waits and never fails a request: spans that find no room are dropped and counted.
//! - A node that exports nothing passes a trace on as it came, so that no span refers to one that is missing.
//! - Random numbers are drawn only for spans that are exported.

mod export;
mod message;
mod span;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::trace::{SpanId, TraceContext, TraceId};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::runtime::disk::SyncMeter;
use crate::runtime::env::Env;

pub use export::{Resource, SpanQueue};
use span::Value;
pub use span::{Arrival, OpenSpan, Span, SpanKind};

/// The capacity of the export queue: about 2.5 MiB at 300 bytes per span.
const SPANS_MAX: usize = 8_192;

/// Rate limits for the traces and log lines of unsampled slow or failed requests. In an outage every request is slow, and a few
/// examples suffice.
const LATE_TRACES_PER_SECOND: u32 = 20;
const LINES_PER_SECOND: u32 = 1;

/// Settings for tracing and logging slow requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TraceSettings {
    /// The slow request threshold; `None` disables the reporting of slow and failed requests.
    pub slow_request: Option<Duration>,
    /// How keys appear in traces and logs.
    pub keys: KeyNames,
}

/// How keys appear in traces and logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyNames {
    /// Only the key's token appears.
    #[default]
    Token,
    /// Both the key and its token appear.
    Key,
}

/// Records the spans of this node. Cheap to clone.
#[derive(Clone)]
pub struct Tracer {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    settings: TraceSettings,
    /// The queue of finished spans for the exporter; `None` if spans are not exported.
    spans: Option<mpsc::Sender<Span>>,
    dropped: Arc<AtomicU64>,
    syncs: Arc<SyncMeter>,
    late_traces: PerSecond,
    lines: PerSecond,
    request_lines: PerSecond,
}

impl Tracer {
    /// A tracer that exports nothing.
    pub fn new(env: Env, settings: TraceSettings, syncs: Arc<SyncMeter>) -> Self {
        Self::with_queue((env, settings, syncs), None, Arc::default())
    }

    /// A tracer, and the queue that its spans go to.
    pub fn exporting(
        env: Env,
        settings: TraceSettings,
        syncs: Arc<SyncMeter>,
    ) -> (Self, SpanQueue) {
        let (sender, spans) = mpsc::channel(SPANS_MAX);
        let dropped = Arc::<AtomicU64>::default();
        let tracer = Self::with_queue((env, settings, syncs), Some(sender), dropped.clone());
        (tracer, SpanQueue::new(spans, dropped))
    }

    fn with_queue(
        (env, settings, syncs): (Env, TraceSettings, Arc<SyncMeter>),
        spans: Option<mpsc::Sender<Span>>,
        dropped: Arc<AtomicU64>,
    ) -> Self {
        let late_traces = PerSecond::new(LATE_TRACES_PER_SECOND);
        let lines = PerSecond::new(LINES_PER_SECOND);
        let request_lines = PerSecond::new(LINES_PER_SECOND);
        let inner =
            Inner { env, settings, spans, dropped, syncs, late_traces, lines, request_lines };
        Self { inner: Arc::new(inner) }
    }

    /// The settings for slow requests and keys.
    pub fn settings(&self) -> TraceSettings {
        self.inner.settings
    }

    /// Starts a span at `began` in the trace propagated by a request.
    pub fn open(&self, within: TraceContext, began: MonoTime) -> OpenSpan {
        let id = self.inner.spans.is_some().then(|| self.random_id());
        OpenSpan { within, id, began }
    }

    /// Begins a span now.
    pub fn open_now(&self, within: TraceContext) -> OpenSpan {
        self.open(within, self.inner.env.mono())
    }

    /// Opens a root span retroactively for an unsampled request. Returns `None` if export is off or the rate limit is reached.
    pub fn open_late(&self, began: MonoTime) -> Option<OpenSpan> {
        let now = self.inner.env.mono();
        if self.inner.spans.is_none() || self.inner.late_traces.take(now, Duration::ZERO).is_none()
        {
            return None;
        }
        let trace = u128::from(self.random_id().0) << 64 | u128::from(self.random_id().0);
        Some(self.open(TraceContext::begin(TraceId(trace)), began))
    }

    /// Applies the rate limit of the slow request log. Returns the number of lines suppressed since the last one, or `None` to
    /// suppress this line.
    pub fn take_line(&self, took: Duration) -> Option<u64> {
        self.inner.lines.take(self.inner.env.mono(), took)
    }

    /// As [`take_line`](Self::take_line), for a whole request. Its own rounds end before it, and would use up a shared limit.
    pub fn take_request_line(&self, took: Duration) -> Option<u64> {
        self.inner.request_lines.take(self.inner.env.mono(), took)
    }

    /// Hands a span to the exporter; drops it if the queue is full or nothing is exported.
    pub fn record(&self, span: Option<Span>) {
        let (Some(span), Some(spans)) = (span, &self.inner.spans) else { return };
        if spans.try_send(span).is_err() {
            self.inner.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Ends a span now.
    pub fn close(&self, open: &OpenSpan, describe: impl FnOnce(Span) -> Span) {
        let now = self.inner.env.mono();
        self.record(open.close(now).map(describe));
    }

    /// Ends the span of a write to this node's disk now, and adds the sync of the log that made it durable.
    pub fn close_write(&self, open: &OpenSpan, describe: impl FnOnce(Span) -> Span) {
        self.record_sync(open);
        self.close(open, describe);
    }

    /// Adds the last sync of the log since the beginning of `open`, if there was one.
    pub fn record_sync(&self, open: &OpenSpan) {
        if let Some((began, ended)) = self.inner.syncs.last_log_sync_since(open.began) {
            let sync = open.child(0, began).close(ended);
            self.record(sync.map(|sync| sync.named("log sync")));
        }
    }

    /// A random span ID. It is never zero, which means "no span".
    fn random_id(&self) -> SpanId {
        SpanId(self.inner.env.random_u64().max(1))
    }
}

/// A rate limiter with one-second windows, which counts the events that it rejects. Beyond its limit, it admits an event that took
/// over 5% longer than the longest of its window, so that the log shows how slow requests were. A tenfold rise in one second adds
/// at most 47 events.
struct PerSecond {
    limit: u32,
    state: Mutex<Second>,
}

#[derive(Default)]
struct Second {
    number: u64,
    taken: u32,
    longest: Duration,
    refused: u64,
}

impl PerSecond {
    fn new(limit: u32) -> Self {
        Self { limit, state: Mutex::default() }
    }

    /// Returns the number of events rejected since the last admitted one, or `None` if this one is rejected.
    fn take(&self, now: MonoTime, took: Duration) -> Option<u64> {
        let number = now.as_nanos() / 1_000_000_000;
        let mut second = self.state.lock();
        if second.number != number {
            (second.number, second.taken, second.longest) = (number, 0, Duration::ZERO);
        }
        if second.taken >= self.limit && took <= second.longest + second.longest / 20 {
            second.refused += 1;
            return None;
        }
        second.taken += 1;
        second.longest = second.longest.max(took);
        Some(std::mem::take(&mut second.refused))
    }
}
