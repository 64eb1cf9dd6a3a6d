//! Executes requests without a cluster, to measure the generator itself (`--no-cluster`).
//!
//! A dry run does all the local work of a request: it formats the key, builds the value, caches contexts and records statistics.
//! Instead of calling the SDK it yields once, so that its task is woken as if by a reply.
//!
//! Invariants
//! - It updates the same counters as a real request, except those that need a cluster: values read and siblings.

use std::hint::black_box;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use atoll_client::Context;

use super::execute::{Executor, RequestState};
use super::memory::Known;
use crate::plan::Writes;
use crate::workload::mix::Op;

/// The context in every simulated reply, taken from a key that one node has written once.
static CONTEXT: LazyLock<Context> = LazyLock::new(|| {
    let context = Context::from_base64url("AQ48XItpsyT-VNL8oVxhBgABAPYVDMd-ct2y8QIAAAAAAACcvvv7");
    context.expect("it is a constant, and sound")
});

impl Executor {
    /// Simulates the request in `state` with an immediate reply.
    pub(super) async fn dry_run(&self, state: &mut RequestState) {
        match state.request.op {
            Op::Get | Op::Scan => self.dry_run_get(state).await,
            Op::Put | Op::Insert => {
                let is_blind = self.writes == Writes::Blind || state.request.op == Op::Insert;
                if !is_blind && !matches!(self.memory.known(state.request.key), Known::Context(_)) {
                    state.facts.context_reads = 1;
                    self.dry_run_get(state).await;
                }
                state.begun = self.timeline.now();
                self.dry_run_put(state).await;
            }
            Op::Update => {
                self.dry_run_get(state).await;
                self.dry_run_put(state).await;
            }
            Op::Delete => {
                state.facts.bytes_written = state.key.len() as u64;
                black_box(self.memory.known(state.request.key));
                answer().await;
            }
        }
    }

    async fn dry_run_get(&self, state: &RequestState) {
        let key = state.request.key;
        let writes = self.memory.writes(key);
        let context = answer().await;
        self.remember(|memory| memory.note_seen(key, &context, writes));
    }

    async fn dry_run_put(&self, state: &mut RequestState) {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        let value = black_box(self.value(state.request, sequence));
        state.facts.bytes_written = (state.key.len() + value.len()) as u64;
        let context = answer().await;
        self.remember(|memory| memory.note_written(state.request.key, &context));
    }
}

/// Yields once, then returns the simulated reply.
async fn answer() -> Context {
    tokio::task::yield_now().await;
    CONTEXT.clone()
}
