//! Applies records from other nodes, for requests or for background work.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::directory::ServingState;
use atoll_protocol::time::WallTime;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::answers::{Acknowledger, Callback, Then, Ticket};
use super::stripe::{Admission, Job, Sender, VoteJob};
use super::{Applied, Replica, ReplicaError, StoredKey, overloaded};

/// The most records that are queued together. They take a few milliseconds of CPU time.
const GROUP_RECORDS_MAX: usize = 2_048;

impl Replica {
    /// Applies a peer's write, or votes on it if its key is serial. `to` gets the outcome, unless the node stops first. Background
    /// work yields to the write.
    pub(crate) fn write_for_peer(
        &self,
        key: StoredKey,
        record: Bytes,
        ticket: Ticket,
        to: Arc<dyn Acknowledger>,
    ) {
        let (partition, since) = (key.partition(self.inner.partitions), self.inner.env.mono());
        if ticket.keyspace.is_serial() {
            let then = Then::Peer { to, ticket, partition, since };
            self.submit_vote(key, VoteJob { record, sender: Sender::Proposer, then });
        } else {
            // A replica that answers no reads may lack writes that it has acknowledged.
            let is_checked = ticket.is_checked && self.standing() == ServingState::Serving;
            let admission = if is_checked { Admission::Checked } else { Admission::Frontier };
            self.submit((key, record), admission, Then::Peer { to, ticket, partition, since });
        }
    }

    /// [Applies](Replica::apply) a record from a put or get, and calls `then` with the outcome. Background work yields to it.
    /// `then` runs on the stripe's task and must not block. It is not called if the node stops first.
    pub fn apply_then(
        &self,
        key: StoredKey,
        record: Bytes,
        then: impl FnOnce(Result<Applied, ReplicaError>) + Send + 'static,
    ) {
        self.submit((key, record), Admission::Frontier, self.timed(then));
    }

    /// [Applies](Replica::apply) `records` within the batches of requests, and returns their outcomes in order. A full queue
    /// delays them, but does not refuse them.
    pub(crate) async fn apply_together(
        &self,
        records: &[(StoredKey, Bytes)],
    ) -> Vec<Result<Applied, ReplicaError>> {
        let mut outcomes = Vec::with_capacity(records.len());
        for some in records.chunks(GROUP_RECORDS_MAX) {
            let (mut groups, mut answers) = (VecMap::<usize, Vec<Job>>::new(), Vec::new());
            for (key, record) in some.iter().cloned() {
                let stripe = self.stripe_of(key.partition(self.inner.partitions));
                let ((then, answer), admission) = (awaited(), Admission::Frontier);
                let job = Job::Apply { key, record, admission, then: Then::Call(then) };
                groups.entry(stripe).or_default().push(job);
                answers.push(answer);
            }
            for (index, stripe) in self.stripes.iter().enumerate() {
                if let Some(group) = groups.remove(&index) {
                    // If the stripe has stopped, the dropped callbacks report that.
                    drop(stripe.send(Job::Group(group)).await);
                }
            }
            for answer in answers {
                outcomes.push(answer.await);
            }
        }
        outcomes
    }

    /// Wraps the callback of a request, so that its latency is reported to the pacer.
    pub(super) fn timed<T>(
        &self,
        then: impl FnOnce(Result<T, ReplicaError>) + Send + 'static,
    ) -> Then<T> {
        let (inner, since) = (self.inner.clone(), self.inner.env.mono());
        Then::Call(Box::new(move |result| {
            let now = inner.env.mono();
            inner.pacer.note_latency(now, now.since(since));
            then(result);
        }))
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
        self.submit((key, record), Admission::Before(before), Then::Call(then));
        applied.await
    }

    /// [Applies](Replica::apply) a record, including writes that the purge frontier would reject
    /// (`healing/repair/divergence.rs`).
    ///
    /// # Errors
    /// As [`apply`](Replica::apply).
    pub async fn restore(&self, key: StoredKey, record: Bytes) -> Result<(), ReplicaError> {
        let (then, applied) = awaited();
        self.submit((key, record), Admission::Unchecked, Then::Call(then));
        applied.await.map(drop)
    }

    /// Hands a record from another node to its stripe; `then` is also called if the stripe's queue is full.
    pub(super) fn submit(
        &self,
        (key, record): (StoredKey, Bytes),
        admission: Admission,
        then: Then<Applied>,
    ) {
        let refused = self.enqueue(Job::Apply { key, record, admission, then }).err();
        if let Some(Job::Apply { then, .. }) = refused.map(|job| *job) {
            then.fail(&self.inner, overloaded());
        }
    }
}

/// Returns a callback for the outcome of an apply, and a future that resolves to that outcome.
pub(super) fn awaited() -> (Callback<Applied>, impl Future<Output = Result<Applied, ReplicaError>>)
{
    let (sender, answer) = oneshot::channel();
    let then = Box::new(move |applied| {
        // The caller may have dropped the future.
        let _ = sender.send(applied);
    });
    (then, async { answer.await.unwrap_or(Err(ReplicaError::Stopping)) })
}
