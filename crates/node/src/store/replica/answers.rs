//! Reports the outcome of applies and votes. Writes of peers that share a batch are reported in one call, so that they can share an
//! acknowledgement.

use std::sync::Arc;

use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex, OperationId};
use atoll_protocol::serial::Vote;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wan::Class;
use bytes::Bytes;

use super::{Applied, Inner, ReplicaError};
use crate::telemetry::OpenSpan;

/// Acknowledges the writes of peers. A node has only one. It runs on a stripe's task and must not block.
pub(crate) trait Acknowledger: Send + Sync {
    /// Receives the outcomes of the writes of one batch.
    fn acknowledge(&self, outcomes: Vec<PeerOutcome>);
}

/// What the [`Acknowledger`] needs to know about a peer's write.
pub(crate) struct Ticket {
    pub(crate) operation: OperationId,
    pub(crate) coordinator: NodeIndex,
    pub(crate) keyspace: KeyspaceId,
    /// The epoch in which the write was planned.
    pub(crate) planned: Epoch,
    pub(crate) class: Class,
    pub(crate) span: Option<Box<OpenSpan>>,
    /// Whether the coordinator wants to know if its record is [covering](Applied::Covering).
    pub(crate) is_checked: bool,
}

/// The outcome of a peer's write.
pub(crate) struct PeerOutcome {
    pub(crate) ticket: Ticket,
    pub(crate) partition: Partition,
    pub(crate) result: Result<PeerAnswer, ReplicaError>,
}

/// The replica's answer to a peer's write.
pub(crate) enum PeerAnswer {
    Stored,
    /// It is stored, and [covering](Applied::Covering).
    Covering,
    /// The vote on a serial key, and the replica's record if the proposer needs it.
    Voted(Vote, Bytes),
}

/// Called by the stripe with the outcome of a job. It must not block.
pub(super) type Callback<T> = Box<dyn FnOnce(Result<T, ReplicaError>) + Send>;

/// The receiver of a job's outcome.
pub(super) enum Then<T> {
    Call(Callback<T>),
    /// The outcome is acknowledged to a peer. Its write was queued at `since`.
    Peer {
        to: Arc<dyn Acknowledger>,
        ticket: Ticket,
        partition: Partition,
        since: MonoTime,
    },
}

/// The outcomes of one batch.
pub(super) struct Answers<'a> {
    inner: &'a Inner,
    now: MonoTime,
    to: Option<Arc<dyn Acknowledger>>,
    outcomes: Vec<PeerOutcome>,
    /// The number of jobs in the batch.
    jobs: usize,
}

impl<T: Into<PeerAnswer>> Then<T> {
    /// Reports that the job has failed before it joined a batch.
    pub(super) fn fail(self, inner: &Inner, error: ReplicaError) {
        let mut answers = Answers::new(inner, inner.env.mono(), 1);
        answers.add(self, Err(error));
        answers.send();
    }
}

impl<'a> Answers<'a> {
    pub(super) fn new(inner: &'a Inner, now: MonoTime, jobs: usize) -> Self {
        Self { inner, now, to: None, outcomes: Vec::new(), jobs }
    }

    /// Runs a callback immediately, or keeps the result for [`send`](Self::send).
    pub(super) fn add<T: Into<PeerAnswer>>(
        &mut self,
        then: Then<T>,
        result: Result<T, ReplicaError>,
    ) {
        match then {
            Then::Call(call) => call(result),
            Then::Peer { to, ticket, partition, since } => {
                self.inner.pacer.note_latency(self.now, self.now.since(since));
                if self.to.replace(to).is_none() {
                    self.outcomes.reserve_exact(self.jobs);
                }
                self.outcomes.push(PeerOutcome { ticket, partition, result: result.map(T::into) });
            }
        }
    }

    pub(super) fn send(self) {
        if let Some(to) = self.to {
            to.acknowledge(self.outcomes);
        }
    }
}

impl From<Applied> for PeerAnswer {
    fn from(applied: Applied) -> Self {
        if applied == Applied::Covering { Self::Covering } else { Self::Stored }
    }
}

impl From<(Vote, Bytes)> for PeerAnswer {
    fn from((vote, record): (Vote, Bytes)) -> Self {
        Self::Voted(vote, record)
    }
}
