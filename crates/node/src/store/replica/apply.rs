//! Applies records from other nodes, for requests or for background work, and says how long background work rests.

use std::time::Duration;

use atoll_protocol::time::{MonoTime, WallTime};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::stripe::{Admission, Job, Then};
use super::{Applied, Inner, Replica, ReplicaError, StoredKey, overloaded};
use crate::telemetry::counters::Counter;

impl Replica {
    /// [Applies](Replica::apply) a record that came with a put or get, and calls `then` with the outcome. Background work gives
    /// way to it. The task that writes the record calls `then` itself, so that it must not wait for anything. `then` is not
    /// called if the node stops first.
    pub fn apply_then(
        &self,
        key: StoredKey,
        record: Bytes,
        then: impl FnOnce(Result<Applied, ReplicaError>) + Send + 'static,
    ) {
        let inner = self.inner.clone();
        let since = inner.env.mono();
        let then = Box::new(move |applied| {
            let now = inner.env.mono();
            inner.throttle.note(now, now.since(since));
            then(applied);
        });
        self.submit((key, record), Admission::Frontier, then);
    }

    /// [`apply_then`](Replica::apply_then) as a future.
    ///
    /// # Errors
    /// As [`apply`](Replica::apply).
    pub async fn apply_for_request(
        &self,
        key: StoredKey,
        record: Bytes,
    ) -> Result<Applied, ReplicaError> {
        let (then, applied) = awaited();
        self.apply_then(key, record, then);
        applied.await
    }

    /// [Applies](Replica::apply) a record whose values live longer than before, unless this clock is past `before`: then one of them has
    /// expired here, and this replica may have agreed with the others to forget it.
    ///
    /// # Errors
    /// As [`apply`](Replica::apply), and when it comes too late.
    pub async fn extend(
        &self,
        key: StoredKey,
        record: Bytes,
        before: WallTime,
    ) -> Result<Applied, ReplicaError> {
        let (then, applied) = awaited();
        self.submit((key, record), Admission::Before(before), then);
        applied.await
    }

    /// [Applies](Replica::apply) a record in spite of the purge frontier (`healing/repair/divergence.rs`).
    ///
    /// # Errors
    /// As [`apply`](Replica::apply).
    pub async fn restore(&self, key: StoredKey, record: Bytes) -> Result<(), ReplicaError> {
        let (then, applied) = awaited();
        self.submit((key, record), Admission::Unchecked, then);
        applied.await.map(drop)
    }

    /// Hands a record from another node to its stripe; `then` is also called if the stripe's queue is full.
    pub(super) fn submit(
        &self,
        (key, record): (StoredKey, Bytes),
        admission: Admission,
        then: Then,
    ) {
        let refused = self.enqueue(Job::Apply { key, record, admission, then }).err();
        if let Some(Job::Apply { then, .. }) = refused.map(|job| *job) {
            then(Err(overloaded()));
        }
    }

    /// Lets requests go before background work that has worked since `began`: waits for as long as it is to rest.
    pub async fn yield_to_requests(&self, began: MonoTime) {
        let took = self.inner.env.mono().since(began);
        self.inner.env.sleep(self.rest_after(took)).await;
    }

    /// Pauses a bulk transfer that has worked on a piece since `began`. An idle node does not pause.
    pub(crate) async fn pace_transfer(&self, began: MonoTime) {
        if !self.is_busy() {
            return;
        }
        let pause = self.inner.throttle.transfer_pause(began, self.inner.env.mono());
        if !pause.is_zero() {
            self.inner.env.sleep(pause).await;
        }
    }

    /// Whether there are so many requests now that background work rests for them.
    pub fn has_requests(&self) -> bool {
        self.inner.throttle.has_requests(self.inner.env.mono())
    }

    /// Whether the node serves requests. It notices the first ones within a tenth of a second.
    pub(crate) fn is_busy(&self) -> bool {
        let Inner { env, traffic, counters, .. } = &*self.inner;
        traffic.is_present(env.mono(), counters.get(Counter::Gets) + counters.get(Counter::Puts))
            || self.has_requests()
    }

    /// The requests of the last second by which that is decided: puts, and gets that read the disk.
    pub fn timed_requests(&self) -> u32 {
        self.inner.throttle.timed_requests(self.inner.env.mono())
    }

    /// For how long background work that has just worked for `took` is to rest. An idle node does not rest.
    pub fn rest_after(&self, took: Duration) -> Duration {
        let rest = self.inner.throttle.rest(self.inner.env.mono(), took);
        if self.is_busy() { rest } else { Duration::ZERO }
    }

    /// The same for work that is done for several peers at once: they rest one after the other.
    pub fn rest_in_turn_after(&self, began: MonoTime) -> Duration {
        let now = self.inner.env.mono();
        self.inner.throttle.rest_in_turn(now, now.since(began))
    }
}

/// A callback for the outcome of an apply, and a future of what it is called with.
pub(super) fn awaited() -> (Then, impl Future<Output = Result<Applied, ReplicaError>>) {
    let (sender, answer) = oneshot::channel();
    let then = Box::new(move |applied| {
        // The caller may have dropped the future.
        let _ = sender.send(applied);
    });
    (then, async { answer.await.unwrap_or(Err(ReplicaError::Stopping)) })
}
