//! Offers (Paxos prepares and accepts) and votes for serial keys, as jobs of a stripe.
//!
//! Invariant: an offer or a vote is decided on the record as this batch leaves it, and counts only once the batch is synced.

use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Acceptor, Proposal, Proposer, Vote, may_use_reserve};
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Dot;
use atoll_storage::Purpose;
use bytes::Bytes;
use parking_lot::Mutex;

use super::super::answers::Then;
use super::super::{MintError, Minted, Minter, ReplicaError, StoredKey};
use super::space::DISK_FULL;
use super::{Applied, Draft, Image, Job, NotMinted, Stripe, Waiter, Write, delta_base};

/// A job that creates and stores the next Paxos offer (prepare or accept) of one of this node's proposals.
pub(in crate::store::replica) struct OfferJob {
    pub(in crate::store::replica) proposal: Arc<Mutex<Proposal>>,
    pub(in crate::store::replica) deadline: MonoTime,
    pub(in crate::store::replica) minter: Arc<dyn Minter>,
    /// When it was queued.
    pub(in crate::store::replica) since: MonoTime,
}

/// A record to vote on.
pub(in crate::store::replica) struct VoteJob {
    pub(in crate::store::replica) record: Bytes,
    pub(in crate::store::replica) sender: Sender,
    pub(in crate::store::replica) then: Then<(Vote, Bytes)>,
}

/// The origin of a vote request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::store::replica) enum Sender {
    Proposer,
    Get,
}

impl Stripe {
    /// Adds a Paxos prepare or accept to the batch, or returns the job if it needs a disk read.
    pub(super) fn begin_offer(
        &self,
        draft: &mut Draft,
        key: StoredKey,
        job: OfferJob,
    ) -> Option<Job> {
        match self.offer(draft, &key, &job) {
            Err(NotMinted::Cold) => return Some(Job::Offer { key, job }),
            Err(NotMinted::Refused(error)) => job.minter.minted(Err(error)),
            Ok((minted, write)) => {
                draft.add_minted(key, write);
                draft.waiters.push(Waiter::Mint(job.minter.clone(), job.since));
                job.minter.minted(Ok(minted));
            }
        }
        None
    }

    /// Adds a vote to the batch, or returns the job if it needs a disk read.
    pub(super) fn begin_vote(
        &self,
        draft: &mut Draft,
        key: StoredKey,
        job: VoteJob,
    ) -> Option<Job> {
        match self.vote(draft, &key, &job) {
            Err(ReplicaError::NotInMemory) => return Some(Job::Vote { key, job }),
            Err(error) => job.then.fail(&self.inner, error),
            Ok((vote, record, write)) => {
                if let Some(write) = write {
                    draft.add(key, write);
                }
                draft.waiters.push(Waiter::Vote((vote, record), job.then));
            }
        }
        None
    }

    fn offer(
        &self,
        draft: &mut Draft,
        key: &StoredKey,
        job: &OfferJob,
    ) -> Result<(Minted, Write), NotMinted> {
        if self.inner.standing() != ServingState::Serving {
            return Err(ReplicaError::Filling.into());
        }
        let mut proposal = job.proposal.lock();
        let purpose = if proposal.needs_no_space() { Purpose::Tombstone } else { Purpose::Store };
        self.may_mint(key, purpose, job.deadline)?;
        let stored = self.current(draft, key, Conflict::Lww)?;
        let dot = {
            let life = self.inner.current.read();
            let incarnation = life.incarnation;
            let mut counter = life.counter(key.partition(self.inner.partitions));
            let counter = counter.get_or_insert(0);
            *counter = stored.counter_max(incarnation).max(*counter) + 1;
            Dot { incarnation, counter: *counter }
        };
        let (floor, purged) = self.inner.frontiers.term_floor(key, self.inner.partitions);
        let own = Proposer { stored: &stored, now: self.inner.env.wall(), dot, floor, purged };
        // `Expired` is only a placeholder: the coordinator learns from the proposal itself why there is nothing to send.
        let record = proposal.offer(own).ok_or(MintError::Expired)?;
        let bytes = record.encode();
        let write: Write = self.write_of_offer(draft, key, &stored, &record, &bytes, purpose);
        Ok((Minted { record, bytes, previous: delta_base(&stored) }, write))
    }

    /// Returns the vote, the stored record if the proposer needs it, and the write that must precede the answer.
    fn vote(
        &self,
        draft: &mut Draft,
        key: &StoredKey,
        job: &VoteJob,
    ) -> Result<(Vote, Bytes, Option<Write>), ReplicaError> {
        let mut offer = Record::decode(job.record.clone())
            .map_err(|error| ReplicaError::Storage(error.to_string()))?;
        let cached =
            self.superseded_by_offer(draft, key, &offer).filter(|_| job.sender == Sender::Proposer);
        let stored = match cached.map_or_else(|| self.current(draft, key, Conflict::Lww), Ok) {
            Err(ReplicaError::Damaged(_)) => None,
            stored => Some(stored?),
        };
        let (floor, _) = self.inner.frontiers.term_floor(key, self.inner.partitions);
        let acceptor = Acceptor { stored: stored.as_ref(), standing: self.inner.standing(), floor };
        let vote = match job.sender {
            Sender::Proposer => acceptor.vote(&offer),
            Sender::Get if self.strip(draft, key, &mut offer)? == Applied::Joined => {
                acceptor.confirm(&offer)
            }
            Sender::Get => Vote::Ended(floor),
        };
        let (Vote::Granted | Vote::Outvoted(_), Some(stored)) = (vote, stored) else {
            return Ok((vote, Bytes::new(), None));
        };
        let purpose = match may_use_reserve(&offer, &stored) {
            Some(true) => Purpose::Tombstone,
            Some(false) => Purpose::Store,
            None => self.purpose_of(key, &offer),
        };
        if !self.admits(purpose) {
            return Err(ReplicaError::Storage(DISK_FULL.to_owned()));
        }
        let is_wanted =
            vote == Vote::Granted && offer.accepted().is_none() && stored.accepted().is_some();
        let write: Write = self.write_of_offer(draft, key, &stored, &offer, &job.record, purpose);
        Ok((vote, if is_wanted { stored.encode() } else { Bytes::new() }, Some(write)))
    }

    /// Returns the write for a Paxos prepare or accept, and records its priority for disk space in the batch. A promise is
    /// written alone and merged by the engine, so that the value is not written again.
    fn write_of_offer(
        &self,
        draft: &mut Draft,
        key: &StoredKey,
        stored: &Record,
        offer: &Record,
        bytes: &Bytes,
        purpose: Purpose,
    ) -> Write {
        match offer.accepted() {
            Some(_) => draft.note(key, purpose),
            None => draft.limit_purpose(purpose),
        }
        let image = Image::encoded(offer, bytes.clone());
        if offer.absorbs(stored) { Write::Whole(image) } else { self.operand(key, image) }
    }
}
