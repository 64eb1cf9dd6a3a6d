//! Offers (Paxos prepares and accepts) and votes for serial keys, as jobs of a stripe.
//!
//! Invariants
//! - An offer or a vote is decided on the record as this batch leaves it, and counts only once the batch is synced.
//! - A record is stored without its value ([`Operand`]) only on top of the round that the engine holds.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::put::Members;
use atoll_protocol::record::{Operand, Record, RecordError};
use atoll_protocol::serial::{Acceptor, Proposer, Vote, may_use_reserve};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::version::Dot;
use atoll_storage::Purpose;
use bytes::Bytes;
use smallvec::SmallVec;

use super::super::answers::Then;
use super::super::{MintError, OfferResults, Offered, Offers, Proposing, ReplicaError, StoredKey};
use super::space::DISK_FULL;
use super::{
    Applied, BATCH_BYTES_MAX, Draft, Image, Job, NotMinted, Stripe, Waiter, Write, delta_base,
};
use crate::mutants::{Mutant, seeded_bug};

/// A job that creates and stores the next Paxos offers (prepares or accepts) of some of this node's proposals.
pub(in crate::store::replica) struct OfferJob {
    pub(in crate::store::replica) batch: Arc<dyn Offers>,
    /// The proposals that are left over from an earlier attempt; empty until the batch is closed.
    pub(in crate::store::replica) waiting: SmallVec<Proposing, 1>,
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
    /// Adds the offers of `job` to the batch. Returns those that need a disk read, do not fit, or whose key is not free.
    pub(super) fn begin_offers(
        &self,
        draft: &mut Draft,
        OfferJob { batch, waiting, since }: OfferJob,
        is_free: &dyn Fn(&StoredKey) -> bool,
    ) -> Option<OfferJob> {
        let proposals = if waiting.is_empty() { batch.close() } else { waiting };
        let (version, mut results) =
            (batch.cluster_version(), OfferResults::with_capacity(proposals.len()));
        let (mut written, mut waiting) = (Members::default(), SmallVec::new());
        for next in proposals {
            if draft.bytes > BATCH_BYTES_MAX || !is_free(&next.key) {
                waiting.push(next);
                continue;
            }
            match self.offer(draft, &next, version) {
                Err(NotMinted::Cold) => waiting.push(next),
                Err(NotMinted::Refused(error)) => results.push((next.member, Err(error))),
                Ok((offered, write)) => {
                    draft.add_minted(next.key, write);
                    written = written | Members::one(next.member);
                    results.push((next.member, Ok(offered)));
                }
            }
        }
        if !written.is_empty() {
            draft.waiters.push(Waiter::Offers(batch.clone(), written, since));
        }
        if !results.is_empty() {
            batch.clone().minted(results);
        }
        (!waiting.is_empty()).then_some(OfferJob { batch, waiting, since })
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
        Proposing { key, proposal, deadline, .. }: &Proposing,
        version: ClusterVersion,
    ) -> Result<(Offered, Write), NotMinted> {
        if self.inner.standing() != ServingState::Serving {
            return Err(ReplicaError::Filling.into());
        }
        let mut proposal = proposal.lock();
        let purpose = if proposal.needs_no_space() { Purpose::Tombstone } else { Purpose::Store };
        self.may_mint(key, purpose, *deadline)?;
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
        let operand = (version >= ClusterVersion::V8)
            .then(|| Operand::of(&record, &stored, self.inner.operand_bytes_min))
            .flatten();
        let bytes = operand.as_ref().map_or_else(|| record.encode(), Operand::encode);
        let mut offered = Offered { bytes, promise: record.promise(), whole: None, previous: None };
        let image = match operand {
            None => {
                offered.previous = delta_base(&stored);
                Image::encoded(&record, offered.bytes.clone())
            }
            Some(_) if record.accepted().is_none() => {
                // Replicas with this round will not return it, and a purge may remove it here before the accept phase.
                proposal.on_vote(Vote::Granted, Some(&stored));
                Image::of(record.clone())
            }
            Some(_) => {
                let write = self.write_keeping(draft, key, &stored, record.clone(), purpose);
                return Ok((Offered { whole: Some(Box::new(record)), ..offered }, write));
            }
        };
        Ok((offered, self.write_of_offer(draft, key, &stored, &record, image, purpose)))
    }

    /// Returns the vote, the stored record if the proposer needs it, and the write that must precede the answer.
    fn vote(
        &self,
        draft: &mut Draft,
        key: &StoredKey,
        job: &VoteJob,
    ) -> Result<(Vote, Bytes, Option<Write>), ReplicaError> {
        let (mut offer, operand) =
            job.decode().map_err(|error| ReplicaError::Storage(error.to_string()))?;
        let cached = self
            .superseded_by_offer(draft, key, &offer)
            .filter(|_| job.sender == Sender::Proposer && operand.is_none());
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
        let image = match &operand {
            None => Image::encoded(&offer, job.record.clone()),
            Some(_) if offer.accepted().is_none() => Image::of(offer.clone()),
            Some(_)
                if stored.accepted() >= offer.accepted() && !self.unwritten.contains_key(key) =>
            {
                return Ok((vote, Bytes::new(), None));
            }
            Some(operand) => {
                let whole = operand.onto(&stored).ok_or(ReplicaError::BaseMissing)?;
                let write = self.write_keeping(draft, key, &stored, whole, purpose);
                return Ok((vote, Bytes::new(), Some(write)));
            }
        };
        let known = operand.as_ref().map(Operand::base);
        let is_news = stored.accepted() > known
            && (known.is_none() || !seeded_bug(Mutant::PromiseHidesLaterRound));
        let is_wanted = vote == Vote::Granted && offer.accepted().is_none() && is_news;
        let write = self.write_of_offer(draft, key, &stored, &offer, image, purpose);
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
        image: Image,
        purpose: Purpose,
    ) -> Write {
        match offer.accepted() {
            Some(_) => draft.note(key, purpose),
            None => draft.limit_purpose(purpose),
        }
        if offer.absorbs(stored) { Write::Whole(image) } else { self.operand(key, image) }
    }

    /// Like `write_of_offer`, for an accept that keeps the value of `stored`. The value is written only if the engine lacks it.
    fn write_keeping(
        &self,
        draft: &mut Draft,
        key: &StoredKey,
        stored: &Record,
        mut offer: Record,
        purpose: Purpose,
    ) -> Write {
        let base = match draft.get(key) {
            _ if seeded_bug(Mutant::OperandOnUnstoredBase) => stored.accepted(),
            _ if self.unwritten.contains_key(key) => None,
            // This write replaces the pending one.
            Some(Write::Whole(pending)) => pending.base,
            Some(Write::Operand(pending)) if pending.to_record().accepted().is_some() => None,
            _ => stored.accepted(),
        };
        draft.note(key, purpose);
        offer.join(&stored.promise_alone());
        Write::Whole(Image::keeping(offer, base))
    }
}

impl VoteJob {
    /// The offer, and its operand if it came without a value.
    fn decode(&self) -> Result<(Record, Option<Operand>), RecordError> {
        if self.sender == Sender::Proposer && Operand::is_encoded(&self.record) {
            let operand = Operand::decode(self.record.clone())?;
            return Ok((operand.head().clone(), Some(operand)));
        }
        Ok((Record::decode(self.record.clone())?, None))
    }
}
