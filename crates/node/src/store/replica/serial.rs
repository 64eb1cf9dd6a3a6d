//! The replica as proposer and acceptor of serial keys (`protocol::serial`). Its stripes do the work.

use std::sync::Arc;

use atoll_protocol::limits::Limit;
use atoll_protocol::serial::{Proposal, Vote};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::answers::Then;
use super::stripe::{Job, OfferJob, Sender, VoteJob};
use super::{Minter, Replica, ReplicaError, StoredKey, overloaded};

/// A vote, and the replica's record if the proposer needs it.
pub type Ballot = Result<(Vote, Bytes), ReplicaError>;

impl Replica {
    /// Creates and stores the next Paxos offer (prepare or accept) of `proposal`. `minter` is called as for [`mint`](Self::mint).
    ///
    /// # Errors
    /// [`Limit::StripeQueue`] when the queue is full, or too long for [`Proposal::offer_deadline`].
    pub fn offer(
        &self,
        key: StoredKey,
        proposal: Arc<Mutex<Proposal>>,
        deadline: MonoTime,
        minter: Arc<dyn Minter>,
    ) -> Result<(), Limit> {
        let job = OfferJob { proposal, deadline, minter, since: self.inner.env.mono() };
        if let Some(deadline) = job.proposal.lock().offer_deadline(job.since, deadline) {
            self.check_backlog(&key, job.since, deadline)?;
        }
        self.enqueue(Job::Offer { key, job }).map_err(|_| Limit::StripeQueue)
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
