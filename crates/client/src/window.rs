//! Drives the [adaptive window](atoll_protocol::dispatch::Window), for batches and for Atoll's gateways and tools. Not a stable
//! interface.
//!
//! Invariants
//! - A request's timeout starts when it is first sent, and a retry gets only what is left of it.
//! - Only a request that certainly had no effect is sent again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use atoll_protocol::backoff::Backoff;
use atoll_protocol::dispatch::{self, Feedback, WindowEntry};
use atoll_protocol::time::MonoTime;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::Error;
use crate::runtime;

/// The pauses after the refusals of one request.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(640));

/// Limits the requests in flight of one caller. Clones share the limit.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Window(Arc<Shared>);

/// The time of a window. A gateway uses that of its node, which may be simulated.
pub trait Clock: std::fmt::Debug + Send + Sync {
    /// The monotonic time.
    fn now(&self) -> MonoTime;

    /// Waits for `span`.
    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()>;
}

/// The application's clock, since this instant.
#[derive(Debug)]
struct Since(Instant);

#[derive(Debug)]
struct Shared {
    state: Mutex<dispatch::Window>,
    clock: Arc<dyn Clock>,
    /// Held by the first caller that waits for room.
    queue: tokio::sync::Mutex<()>,
    freed: Notify,
}

/// A place in a window, for one request at a time.
#[derive(Debug)]
#[non_exhaustive]
pub struct Slot {
    shared: Arc<Shared>,
    entry: WindowEntry,
}

/// The feedback of a request whose reply has no values.
pub fn feedback_of<T>(result: &Result<T, Error>) -> Feedback {
    result.as_ref().map_or_else(feedback_of_error, |_| Feedback::Served(0))
}

/// The feedback of a request that has failed.
pub fn feedback_of_error(error: &Error) -> Feedback {
    match error {
        Error::Failed { failure, .. } => Feedback::of_failure(failure),
        Error::Backlog { .. } => Feedback::Refused,
        Error::Invalid(invalid) => Feedback::of_failure(&invalid.clone().into()),
        Error::ConditionFailed { .. }
        | Error::OutOfBounds { .. }
        | Error::NotAnInteger
        | Error::PatchFailed(_) => Feedback::Served(0),
        _ => Feedback::Failed,
    }
}

impl Clock for Since {
    fn now(&self) -> MonoTime {
        MonoTime::ZERO.after(runtime::now().saturating_duration_since(self.0))
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(span))
    }
}

impl Default for Window {
    fn default() -> Self {
        Self::new(Arc::new(Since(runtime::now())))
    }
}

impl Window {
    /// A window that reads `clock`.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (state, queue, freed) = Default::default();
        Self(Arc::new(Shared { state, clock, queue, freed }))
    }

    /// The bytes that may be in flight.
    pub fn limit(&self) -> usize {
        self.0.state.lock().limit()
    }

    /// Whether another request may begin.
    pub fn has_room(&self) -> bool {
        self.0.state.lock().has_room()
    }

    /// Takes a slot for `bytes` of values, even if there is no room.
    pub fn enter(&self, bytes: usize) -> Slot {
        Slot { entry: self.0.state.lock().enter(bytes), shared: self.0.clone() }
    }

    /// Waits for room, and takes a slot for `bytes` of values. Callers are served in order.
    pub async fn acquire(&self, bytes: usize) -> Slot {
        let _first = self.0.queue.lock().await;
        while !self.has_room() {
            self.0.freed.notified().await;
        }
        self.enter(bytes)
    }

    /// Calls `run` for each item as room becomes free. `items` has their sizes. Results come in the order of completion.
    pub fn run_all<T, F: Future>(
        &self,
        items: Vec<(usize, T)>,
        mut run: impl FnMut(Slot, T) -> F,
    ) -> impl Stream<Item = F::Output> + Unpin {
        let slots = stream::iter(items)
            .then(move |(bytes, item)| async move { (self.acquire(bytes).await, item) });
        Box::pin(slots)
            .map(move |(slot, item)| run(slot, item))
            .buffer_unordered(dispatch::Window::REQUESTS_MAX)
    }
}

impl Slot {
    /// Whether the window's requests have only failed for longer than `timeout`. A batch then sends no further ones.
    pub fn is_stalled(&self, timeout: Duration) -> bool {
        self.shared.state.lock().is_stalled(timeout)
    }

    /// Runs `request` with the time that is left of `timeout`, and repeats it while `feedback` reports a refusal.
    pub async fn send<F: Future>(
        &mut self,
        timeout: Duration,
        request: impl Fn(Duration) -> F,
        feedback: impl Fn(&F::Output) -> Feedback,
    ) -> F::Output {
        let began: MonoTime = self.now();
        let (mut left, mut pause) = (timeout, Duration::ZERO);
        self.shared.state.lock().try_send(&mut self.entry, began);
        loop {
            let result: F::Output = request(left).await;
            let (feedback, now) = (feedback(&result), self.now());
            if !self.shared.state.lock().on_result(&mut self.entry, feedback, timeout, now) {
                return result;
            }
            pause = PAUSES.after(pause);
            // With less time, a write would probably end with an unknown outcome instead of a refusal.
            if !Box::pin(self.wait_to_resend(pause, began.after(timeout / 4 * 3))).await {
                self.shared.state.lock().give_up(&mut self.entry);
                return result;
            }
            left = timeout.saturating_sub(self.now().since(began));
        }
    }

    /// Waits for `pause`, and then for room. Returns false if that would take beyond `latest`.
    async fn wait_to_resend(&mut self, mut pause: Duration, latest: MonoTime) -> bool {
        while self.now().after(pause) < latest {
            self.shared.clock.sleep(pause).await;
            let now: MonoTime = self.now();
            if now < latest && self.shared.state.lock().try_send(&mut self.entry, now) {
                self.shared.freed.notify_one();
                return true;
            }
            pause = PAUSES.first();
        }
        false
    }

    fn now(&self) -> MonoTime {
        self.shared.clock.now()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.shared.state.lock().leave(&mut self.entry);
        self.shared.freed.notify_one();
    }
}
