//! The open loop: a thread that starts each request at its scheduled time.
//!
//! The runtime's timers have millisecond resolution, so this thread uses `park_timeout`, which wakes within about 60 µs, or less
//! with the timer slack set to 1 ns. It never spins, and sleeps for at least 100 µs.
//!
//! This thread polls each request once, which submits it to the driver. The request then moves to the runtime only to await its
//! reply, so a runtime that is busy with replies does not delay new requests.
//!
//! 1. Start the queued requests, then those that have become due, oldest first.
//! 2. Pass them to the runtime with a single wake-up: a batch becomes one task that spawns a task per request.
//! 3. At the in-flight limit, queue new requests. If the queue reaches the same limit, drop them. Both cases are counted.
//! 4. Sleep until the next request is due or a slot becomes free.
//!
//! Invariants
//! - The schedule does not depend on the outcome of earlier requests.
//! - Every scheduled request is either started or counted as dropped.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::execute::Executor;
use super::inflight::{Inflight, Slot};
use super::precedence::raise_pacer;
use crate::arrivals::Arrivals;
use crate::draws::{Draws, Request};
use crate::interrupt;
use crate::measure::Wait;
use crate::plan::Kind;

/// Maximum requests started before the batch is passed to the runtime. Their replies are not handled until then, and starting
/// this many takes about 0.5 ms.
const BATCH_MAX: usize = 64;

/// Minimum sleep. Each wake-up costs about 30 µs of CPU time here and in the runtime, so above 10 000 requests per second several
/// requests share one.
const PAUSE_LEAST: Duration = Duration::from_micros(100);

/// Maximum sleep, so that an interrupt is noticed while no request is due.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Maximum sleep while requests are queued, which bounds the delay from a missed wake-up.
const ROOM_POLL: Duration = Duration::from_millis(5);

/// The state of the pacer thread.
pub(crate) struct Pacer {
    pub(crate) arrivals: Arrivals,
    pub(crate) draws: Draws,
    pub(crate) executor: Arc<Executor>,
    pub(crate) inflight: Arc<Inflight>,
    pub(crate) runtime: Handle,
    pub(crate) tasks: TaskTracker,
    /// The number of requests to measure, if the run is limited by count.
    pub(crate) ops: Option<u64>,
    /// Maximum requests queued for an in-flight slot.
    pub(crate) waiting_max: usize,
    /// How long queued requests may still wait after the schedule has ended, in nanoseconds.
    pub(crate) drain_timeout: u64,
}

/// A request and when it is due.
type Due = (Request, u64);

/// A request that was polled once and is still pending.
type PendingRequest = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Pacer {
    /// Runs until no more requests are due. Blocks its thread.
    pub(crate) fn run(mut self) {
        // Cannot fail: the pacer's priority is set only here.
        let _ = self.executor.pacer.set(raise_pacer());
        let runtime = self.runtime.clone();
        // A driver needs the runtime's context for its timers and tasks when a request is polled on this thread.
        let _guard = runtime.enter();
        let mut waiting: VecDeque<Due> = VecDeque::new();
        let mut next = self.arrivals.next();
        let mut measured = 0;
        loop {
            let now = self.executor.timeline.now();
            let mut batch = Vec::new();
            let mut taken = self.refill(&mut waiting, &mut batch);
            while next <= now
                && self.is_due(next, measured)
                && taken < BATCH_MAX
                && !self.holds_back(&waiting)
            {
                measured += u64::from(next >= self.executor.timeline.warmup());
                self.admit(next, &mut waiting, &mut batch);
                next = self.arrivals.next();
                taken += 1;
            }
            let is_full = taken >= BATCH_MAX;
            self.hand_over(batch);
            let is_over = !self.is_due(next, measured);
            let is_overdue =
                now > next.saturating_add(self.drain_timeout) && !self.holds_back(&waiting);
            if is_over && (waiting.is_empty() || is_overdue) {
                break;
            }
            if !is_full {
                let until = if is_over || self.holds_back(&waiting) { u64::MAX } else { next };
                self.sleep(until, &waiting);
            }
        }
        self.give_up(&waiting);
        // The traffic may end with a rate of 0.
        let end = self.executor.timeline.end().unwrap_or(0);
        while self.executor.timeline.now() < end && !interrupt::is_requested() {
            self.sleep(end, &VecDeque::new());
        }
    }

    /// Whether a request scheduled at `due` is still part of the run, given `measured` earlier requests in the measured phase.
    fn is_due(&self, due: u64, measured: u64) -> bool {
        let in_time =
            self.executor.timeline.end().is_none_or(|end| due < end) && !interrupt::is_requested();
        in_time
            && !self.executor.retries.has_given_up()
            && self.ops.is_none_or(|ops| measured < ops)
    }

    /// A load must write every key, so it falls behind its schedule instead of dropping requests.
    fn holds_back(&self, waiting: &VecDeque<Due>) -> bool {
        self.executor.plan.kind == Kind::Load && !waiting.is_empty()
    }

    /// Starts queued requests while slots are free, and returns their number.
    fn refill(&self, waiting: &mut VecDeque<Due>, batch: &mut Vec<PendingRequest>) -> usize {
        let mut taken = 0;
        while taken < BATCH_MAX && !waiting.is_empty() {
            let Some(slot) = self.inflight.take() else { break };
            if let Some((request, due)) = waiting.pop_front() {
                batch.extend(self.begin(request, (due, Wait::Queued), slot));
                taken += 1;
            }
        }
        taken
    }

    fn admit(&mut self, due: u64, waiting: &mut VecDeque<Due>, batch: &mut Vec<PendingRequest>) {
        let request = self.draws.next(self.executor.insertions.ended());
        let room = if waiting.is_empty() { self.inflight.take() } else { None };
        if let Some(slot) = room {
            batch.extend(self.begin(request, (due, Wait::NotQueued), slot));
        } else if waiting.len() < self.waiting_max {
            waiting.push_back((request, due));
        } else {
            self.drop_request(&request, due);
        }
    }

    /// Polls a new request once. Returns `None` if it completes immediately.
    fn begin(&self, request: Request, due: (u64, Wait), slot: Slot) -> Option<PendingRequest> {
        let executor = Arc::clone(&self.executor);
        let mut begun: PendingRequest = Box::pin(async move {
            executor.run(request, due, executor.timeline.now()).await;
            drop(slot);
        });
        // A no-op waker is enough: the runtime polls the future again when it is spawned, which registers the real waker.
        let mut unwoken = Context::from_waker(Waker::noop());
        begun.as_mut().poll(&mut unwoken).is_pending().then_some(begun)
    }

    fn hand_over(&self, mut batch: Vec<PendingRequest>) {
        if batch.len() <= 1 {
            batch.pop().map(|begun| self.tasks.spawn_on(begun, &self.runtime));
            return;
        }
        let tasks = self.tasks.clone();
        let start = async move {
            let runtime = Handle::current();
            for begun in batch {
                tasks.spawn_on(begun, &runtime);
            }
        };
        self.tasks.spawn_on(start, &self.runtime);
    }

    fn sleep(&self, until: u64, waiting: &VecDeque<Due>) {
        let left = until.saturating_sub(self.executor.timeline.now());
        let mut left = Duration::from_nanos(left);
        if waiting.is_empty() {
            self.inflight.forget_room();
        } else {
            self.inflight.await_room();
            left = left.min(ROOM_POLL);
        }
        if !left.is_zero() {
            thread::park_timeout(left.clamp(PAUSE_LEAST, PAUSE_MAX));
        }
    }

    /// Counts the requests that are still queued as dropped.
    fn give_up(&self, waiting: &VecDeque<Due>) {
        self.inflight.forget_room();
        for (request, due) in waiting {
            self.drop_request(request, *due);
        }
    }

    fn drop_request(&self, request: &Request, due: u64) {
        self.executor.shards.dropped(self.executor.timeline.phase(due), 1);
        if let Some(insertion) = request.insertion {
            self.executor.insertions.note_end(insertion);
        }
    }
}
