//! Sends spans to a collector.
//!
//! 1. Wait for a span, then for others that come within a second.
//! 2. Send them in one request. If that fails they are lost: a collector that is away must not fill this node's memory.
//! 3. When the node stops, what is left is sent at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use prost::Message;
use tokio::sync::mpsc;

use super::Span;
use super::message::{self, Moment};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::telemetry::Collector;

/// Spans in one request: some 250 KiB.
const BATCH_SPANS: usize = 1_024;

/// For how long spans wait for others.
const BATCH_WAIT: Duration = Duration::from_secs(1);

/// Longest time for one request.
const EXPORT_MAX: Duration = Duration::from_secs(10);

/// Longest time for the last one, while the node stops.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

/// What all spans of a node have in common: names and values.
pub type Resource = Vec<(&'static str, String)>;

/// Spans that wait to be exported.
pub struct SpanQueue {
    spans: mpsc::Receiver<Span>,
    /// Those that found no room.
    dropped: Arc<AtomicU64>,
}

impl SpanQueue {
    pub(super) fn new(spans: mpsc::Receiver<Span>, dropped: Arc<AtomicU64>) -> Self {
        Self { spans, dropped }
    }

    /// The spans that are there now.
    pub fn take(&mut self) -> Vec<Span> {
        let mut taken = Vec::new();
        while taken.len() < BATCH_SPANS
            && let Ok(span) = self.spans.try_recv()
        {
            taken.push(span);
        }
        taken
    }

    /// Sends all spans to `collector` from now on, until the node stops.
    pub fn export(self, env: Env, tasks: &Tasks, (collector, resource): (Collector, Resource)) {
        let exporter = Exporter { env, queue: self, collector, resource, has_failed: false };
        let stopped = tasks.cancelled();
        tasks.spawn("span-exporter", exporter.run(stopped));
    }
}

struct Exporter {
    env: Env,
    queue: SpanQueue,
    collector: Collector,
    resource: Resource,
    /// Whether the last request failed: that is logged once.
    has_failed: bool,
}

impl Exporter {
    async fn run(mut self, stopped: impl Future<Output = ()>) {
        let env = self.env.clone();
        let mut stopped = std::pin::pin!(stopped);
        loop {
            let first = tokio::select! {
                biased;
                () = &mut stopped => break,
                first = self.queue.spans.recv() => first,
            };
            let Some(first) = first else { return };
            tokio::select! {
                biased;
                () = &mut stopped => {}
                () = env.sleep(BATCH_WAIT) => {}
            }
            let mut batch = vec![first];
            batch.append(&mut self.queue.take());
            let deadline = env.mono().after(EXPORT_MAX);
            let given_up = async {
                (&mut stopped).await;
                env.sleep(FAREWELL_MAX).await;
            };
            tokio::select! {
                biased;
                () = self.send(batch, deadline) => {}
                () = given_up => return,
            }
        }
        let batch = self.queue.take();
        if !batch.is_empty() {
            let deadline = self.env.mono().after(FAREWELL_MAX);
            self.send(batch, deadline).await;
        }
    }

    async fn send(&mut self, batch: Vec<Span>, deadline: MonoTime) {
        let now = Moment { mono: self.env.mono(), wall: self.env.wall() };
        let request = message::request(&self.resource, batch, now);
        let sent = self.collector.send("/v1/traces", request.encode_to_vec());
        let sent = self.env.until(deadline, sent).await;
        let sent = sent.unwrap_or_else(|| Err("it did not answer in time".to_owned()));
        let dropped = self.queue.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            tracing::warn!(dropped, "spans were dropped: there were more than the collector took");
        }
        match sent {
            Ok(()) => self.has_failed = false,
            Err(error) if !self.has_failed => {
                self.has_failed = true;
                tracing::warn!(collector = %self.collector, error, "spans were not exported");
            }
            Err(_) => {}
        }
    }
}
