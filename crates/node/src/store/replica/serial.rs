//! The replica as proposer and acceptor of serial keys (`protocol::serial`). Its stripes do the work.

use std::sync::Arc;

use atoll_protocol::limits::Limit;
use atoll_protocol::put::Members;
use atoll_protocol::record::{Record, Term};
use atoll_protocol::serial::{Proposal, Vote};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::ClusterVersion;
use bytes::Bytes;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use super::answers::Then;
use super::stripe::{Job, OfferJob, Sender, VoteJob};
use super::{MintError, Replica, ReplicaError, StoredKey, WriteOutcome, overloaded};

/// A vote, and the replica's record if the proposer needs it.
pub type Ballot = Result<(Vote, Bytes), ReplicaError>;

/// For some members of a batch, the offer that was made, or the reason why nothing was written.
pub(crate) type OfferResults = SmallVec<(usize, Result<Offered, MintError>), 1>;

/// A batch of proposals whose keys belong to one stripe. The methods run on the stripe's task and must not block.
pub(crate) trait Offers: Send + Sync {
    /// Returns the proposals that still wait. No further one may join the batch.
    fn close(&self) -> SmallVec<Proposing, 1>;

    /// The cluster version, which decides whether an offer may be an operand.
    fn cluster_version(&self) -> ClusterVersion;

    /// Receives offers to send. Those of keys that need a disk read come in a later call.
    fn minted(self: Arc<Self>, offers: OfferResults);

    /// Receives the outcome of the local write of the offers of one call.
    fn settled(self: Arc<Self>, members: Members, outcome: WriteOutcome);
}

/// A proposal that waits for its next Paxos offer (prepare or accept).
pub(crate) struct Proposing {
    /// Its number in the batch.
    pub(crate) member: usize,
    pub(crate) key: StoredKey,
    pub(crate) proposal: Arc<Mutex<Proposal>>,
    pub(crate) deadline: MonoTime,
}

/// An offer that the local replica has made.
pub(crate) struct Offered {
    /// The record or operand to send.
    pub(crate) bytes: Bytes,
    /// The term, if it is a prepare request.
    pub(crate) promise: Option<Term>,
    /// The record for replicas that lack the base, if `bytes` omit its value.
    pub(crate) whole: Option<Box<Record>>,
    /// The record that it replaces, if that is large enough to be the base of a delta.
    pub(crate) previous: Option<Box<Record>>,
}

impl Replica {
    /// Checks that the stripe of `key` has time for the next offer of `proposal`.
    ///
    /// # Errors
    /// [`Limit::StripeQueue`] when the queue is too long for [`Proposal::offer_deadline`].
    pub(crate) fn admit_offer(
        &self,
        key: &StoredKey,
        proposal: &Proposal,
        now: MonoTime,
        deadline: MonoTime,
    ) -> Result<(), Limit> {
        let deadline = proposal.offer_deadline(now, deadline);
        deadline.map_or(Ok(()), |deadline| self.check_backlog(key, now, deadline))
    }

    /// Creates and stores the next Paxos offers of `batch`, as one job of the stripe of `partition`.
    ///
    /// # Errors
    /// [`Limit::StripeQueue`] when the queue is full.
    pub(crate) fn offer(
        &self,
        partition: Partition,
        batch: Arc<dyn Offers>,
        since: MonoTime,
    ) -> Result<(), Limit> {
        let job = OfferJob { batch, waiting: SmallVec::new(), since };
        self.enqueue(Job::Offers { partition, job }).map_err(|_| Limit::StripeQueue)
    }

    /// Votes on a proposer's Paxos prepare or accept. `then` is called as for [`apply_then`](Self::apply_then).
    pub fn vote_then(
        &self,
        key: StoredKey,
        record: Bytes,
        then: impl FnOnce(Ballot) + Send + 'static,
    ) {
        let then = self.timed(then);
        self.submit_vote(key, VoteJob { record, sender: Sender::Proposer, then });
    }

    /// Joins a serial record that a get writes back.
    ///
    /// # Errors
    /// As [`apply`](Self::apply), and if this replica does not vote for it.
    pub async fn confirm(&self, key: StoredKey, record: Bytes) -> Result<(), ReplicaError> {
        let (voted, ballot) = oneshot::channel();
        let then = Then::Call(Box::new(move |ballot: Ballot| drop(voted.send(ballot))));
        self.submit_vote(key, VoteJob { record, sender: Sender::Get, then });
        match ballot.await.map_err(|_| ReplicaError::Stopping)?? {
            (Vote::Granted, _) => Ok(()),
            _ => Err(ReplicaError::Storage("the write-back is outvoted".to_owned())),
        }
    }

    pub(super) fn submit_vote(&self, key: StoredKey, job: VoteJob) {
        if let Some(Job::Vote { job, .. }) =
            self.enqueue(Job::Vote { key, job }).err().map(|job| *job)
        {
            job.then.fail(&self.inner, overloaded());
        }
    }
}
