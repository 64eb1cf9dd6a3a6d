//! Sends spans to a collector.
//!
//! 1. Wait for a span, then until the batch is full or a second has passed.
//! 2. Export the batch. While the exporter retries, new spans wait in the bounded queue.
//! 3. When the node stops, what is left is sent at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::SpanExporter as _;
use tokio::sync::mpsc;

use super::Span;
use super::message::{self, Moment};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::telemetry::otlp;

/// The maximum number of spans in one export request, which then has about 250 KiB.
const BATCH_SPANS: usize = 1_024;

/// The longest wait for a batch to fill.
const BATCH_WAIT: Duration = Duration::from_secs(1);

/// The timeout for exporting the remaining spans at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The attributes shared by all spans of a node.
pub type Resource = Vec<(&'static str, String)>;

/// Spans that wait to be exported.
pub struct SpanQueue {
    spans: mpsc::Receiver<Span>,
    /// The number of spans dropped because the queue was full.
    dropped: Arc<AtomicU64>,
}

impl SpanQueue {
    pub(super) fn new(spans: mpsc::Receiver<Span>, dropped: Arc<AtomicU64>) -> Self {
        Self { spans, dropped }
    }

    /// Takes up to one batch of queued spans without waiting.
    pub fn take(&mut self) -> Vec<Span> {
        let mut taken = Vec::new();
        while taken.len() < BATCH_SPANS
            && let Ok(span) = self.spans.try_recv()
        {
            taken.push(span);
        }
        taken
    }

    /// Sends all spans to `exporter` from now on, until the node stops.
    pub(crate) fn export(
        mut self,
        env: Env,
        tasks: &Tasks,
        mut exporter: SpanExporter,
        resource: &Resource,
    ) {
        exporter.set_resource(&otlp::resource::resource(resource));
        let node = tasks.clone();
        tasks.spawn("span-exporter", async move {
            let given_up = async {
                node.cancelled().await;
                env.sleep(SHUTDOWN_TIMEOUT).await;
            };
            tokio::select! {
                biased;
                () = self.run(&env, &node, &exporter) => {}
                () = given_up => {}
            }
        });
    }

    async fn run(&mut self, env: &Env, tasks: &Tasks, exporter: &SpanExporter) {
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                biased;
                () = self.fill(env, &mut batch) => {}
                () = tasks.cancelled() => {}
            }
            if batch.is_empty() {
                return;
            }
            let now = Moment { mono: env.mono(), wall: env.wall() };
            let batch = batch.into_iter().map(|span| message::span_data(span, now));
            // The exporter logs its failures.
            _ = exporter.export(batch.collect()).await;
            let dropped = self.dropped.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                tracing::warn!(dropped, "spans were dropped because the export queue was full");
            }
        }
    }

    async fn fill(&mut self, env: &Env, batch: &mut Vec<Span>) {
        self.spans.recv_many(batch, BATCH_SPANS).await;
        let more =
            async { while self.spans.recv_many(batch, BATCH_SPANS - batch.len()).await > 0 {} };
        env.until(env.mono().after(BATCH_WAIT), more).await;
    }
}
