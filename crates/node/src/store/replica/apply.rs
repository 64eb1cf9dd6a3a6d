//! Applies records from other nodes, for requests or for background work.

use atoll_protocol::time::WallTime;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::stripe::{Admission, Job, Then};
use super::{Applied, Replica, ReplicaError, StoredKey, overloaded};

impl Replica {
    /// [Applies](Replica::apply) a record from a put or get, and calls `then` with the outcome. Background work yields to it.
    /// `then` runs on the stripe's task and must not block. It is not called if the node stops first.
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
            inner.pacer.note_latency(now, now.since(since));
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

    /// [Applies](Replica::apply) a record with extended TTLs, unless the local clock has reached `before`. By then one of the
    /// values has expired here, and this replica may have agreed to purge it.
    ///
    /// # Errors
    /// As [`apply`](Replica::apply), and if `before` has passed.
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
}

/// Returns a callback for the outcome of an apply, and a future that resolves to that outcome.
pub(super) fn awaited() -> (Then, impl Future<Output = Result<Applied, ReplicaError>>) {
    let (sender, answer) = oneshot::channel();
    let then = Box::new(move |applied| {
        // The caller may have dropped the future.
        let _ = sender.send(applied);
    });
    (then, async { answer.await.unwrap_or(Err(ReplicaError::Stopping)) })
}
