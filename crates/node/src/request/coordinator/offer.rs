//! Admits the offers (Paxos prepares and accepts) of proposals, and groups them into batches (`running_offers.rs`).
//!
//! The first offer opens a batch and queues it at its stripe. Offers with the same stripe, replicas and level join it until the stripe
//! takes it, so a batch never waits to fill.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use atoll_protocol::ids::OperationId;
use atoll_protocol::put::{BatchMachine, Members, PutInput};
use atoll_protocol::record::Term;
use atoll_protocol::serial::Proposal;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::types::RequestId;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Acknowledged, Failure, Invalid, QuorumKind};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::failure::overloaded;
use super::request::PutParams;
use super::running_offers::{Member, OfferBatch, RunningOffers};
use super::{Answered, Coordinator, Target};
use crate::runtime::sharded::Sharded;
use crate::store::replica::Offers;

/// The number of open batches for its replicas that an offer tries to join. They differ in their levels or timeouts.
const CANDIDATES_MAX: usize = 4;

/// The batches that their stripes have not taken yet, by a hash of their stripe, keyspace and replicas. The stripes' queues bound them.
pub(super) type OpenBatches = Sharded<BTreeMap<(u64, OperationId), Weak<RunningOffers>>>;

/// The refused promises that are remembered. A node with a full disk drives no further transactions, so few writes fail this way.
const UNSTORED_MAX: usize = 1 << 16;

/// The last term of each transaction whose promise a full disk has refused after its locks were sent.
#[derive(Default)]
pub(super) struct UnstoredPromises(Mutex<BTreeMap<RequestId, Timestamp>>);

impl UnstoredPromises {
    /// Keeps later attempts above `term`, if `key` is a decision key: its record lacks that promise.
    pub(super) fn note(&self, key: &[u8], term: Term) {
        let Some(id) = transaction_of(key) else { return };
        let mut unstored = self.0.lock();
        unstored.insert(id, term.time);
        if unstored.len() > UNSTORED_MAX {
            unstored.pop_first();
        }
    }
}

impl Coordinator {
    /// Begins the next Paxos prepare or accept. The receiver gets the result of the vote, and `on_offer` is told when the
    /// local replica has taken the request.
    pub(in crate::request) fn begin_offer(
        &self,
        proposal: &Arc<Mutex<Proposal>>,
        first: &Target,
        params: PutParams,
        on_offer: Option<oneshot::Sender<()>>,
    ) -> Result<Answered<Acknowledged>, Failure> {
        let (target, now) = (self.current_target(first)?, self.inner.env.mono());
        let deadline = proposal.lock().offer_deadline(params.arrival.at, params.deadline);
        match deadline {
            Some(deadline) => self.has_room_until(&target, params.level, params.local, deadline)?,
            None => self.has_room(&target, params.level, params.local)?,
        }
        let slot = if deadline.is_some() { self.enter() } else { self.enter_reserved() };
        let (slot, (answer, answered)) = (Some(slot?), oneshot::channel());
        let replica = &self.inner.replica;
        replica
            .admit_offer(&target.stored, &proposal.lock(), now, params.deadline)
            .map_err(overloaded)?;
        let member = Member {
            key: target.key.clone(),
            stored: target.stored.clone(),
            partition: target.partition,
            proposal: proposal.clone(),
            deadline: params.deadline,
            answer: Some(answer),
            on_offer,
            sent: None,
            delta: OnceCell::new(),
            own: None,
            slot,
        };
        if let Some(member) = self.join_batch(member, &target, &params, now) {
            self.open_batch(member, target.into_owned(), params, now)?;
        }
        Ok(answered)
    }

    /// Adds `member` to an open batch, or returns it if none fits.
    fn join_batch(
        &self,
        member: Member,
        target: &Target,
        params: &PutParams,
        now: MonoTime,
    ) -> Option<Member> {
        let hash = self.batch_hash(target);
        let open = self.inner.open_batches.lock(hash);
        let candidates = open.range((hash, OperationId(0))..=(hash, OperationId(u64::MAX))).rev();
        for batch in candidates.take(CANDIDATES_MAX).filter_map(|(_, batch)| batch.upgrade()) {
            if !self.has_same_plan(&batch.operation, target, params) {
                continue;
            }
            let mut run = batch.lock();
            let before = run.machine.unminted().map(|(_, deadline)| deadline);
            if !run.state.is_taken && run.machine.add(now, params.deadline) {
                run.state.members.push(member);
                if Some(params.deadline) < before {
                    run.wake_at(params.deadline);
                    batch.set_timer(&mut run);
                }
                return None;
            }
        }
        Some(member)
    }

    /// Starts a batch with `member`, and queues it at its stripe.
    fn open_batch(
        &self,
        mut member: Member,
        target: Target,
        params: PutParams,
        now: MonoTime,
    ) -> Result<(), Failure> {
        let params = PutParams { quorum: QuorumKind::Strict, ..params };
        let machine = BatchMachine::new(self.admit_put(&target, &params)?);
        let (hash, partition) = (self.batch_hash(&target), target.partition);
        let (id, slot) = (self.inner.operations.next_batch_id(), member.slot.take());
        let (slot, operation) = (slot.expect("it was admitted"), OfferBatch { id, target, params });
        let batch = RunningOffers::new(self.clone(), slot, operation, machine, Box::new(drop));
        let mut run = batch.lock();
        run.state.members.push(member);
        run.wake_at(params.deadline);
        batch.set_timer(&mut run);
        drop(run);
        self.inner.open_batches.lock(hash).insert((hash, id), Arc::downgrade(&batch));
        if let Err(limit) = self.inner.replica.offer(partition, batch.clone(), now) {
            let members = batch.close().iter().map(|next| next.member).collect();
            batch.fail_unminted(&mut batch.lock(), members, overloaded(limit));
            batch.take((Members::ALL, PutInput::Tick));
        }
        Ok(())
    }

    /// Lets no further offer find `batch`.
    pub(super) fn close_batch(&self, batch: &OfferBatch) {
        let hash = self.batch_hash(&batch.target);
        self.inner.open_batches.lock(hash).remove(&(hash, batch.id));
    }

    /// A hash of the stripe, the keyspace and the replicas of `target`, in any order.
    fn batch_hash(&self, target: &Target) -> u64 {
        let stripe = self.inner.replica.stripe_of(target.partition) as u64;
        let seed = target.keyspace.id.0.wrapping_add(stripe);
        let nodes = target.replicas.nodes.iter();
        nodes.fold(0, |hash, (node, _)| hash ^ xxh3_64_with_seed(&node.0.to_le_bytes(), seed))
    }

    /// Whether an offer for `target` can share the stripe job and the quorum of `batch`. A traced offer runs alone.
    fn has_same_plan(&self, batch: &OfferBatch, target: &Target, params: &PutParams) -> bool {
        let (first, stripe_of) =
            (&batch.target, |of: &Target| self.inner.replica.stripe_of(of.partition));
        let (ours, theirs) = (&target.replicas, &first.replicas);
        // During a move, the same nodes can have different roles in two partitions.
        let has_same_replicas = target.partition == first.partition
            || [ours, theirs].iter().all(|set| set.handovers.is_empty() && set.next.is_none())
                && ours.nodes.len() == theirs.nodes.len()
                && ours.nodes.iter().all(|node| theirs.nodes.contains(node));
        Arc::ptr_eq(&first.view, &target.view)
            && (first.keyspace.id, stripe_of(first)) == (target.keyspace.id, stripe_of(target))
            && (batch.params.level, batch.params.local) == (params.level, params.local)
            && batch.params.arrival.trace.or(params.arrival.trace).is_none()
            && has_same_replicas
    }

    /// Locates the key of `first` in the latest topology, if this node still replicates it.
    pub(crate) fn retarget(&self, first: &Target) -> Result<Target, Failure> {
        self.current_target(first).map(Cow::into_owned)
    }

    fn current_target<'a>(&self, first: &'a Target) -> Result<Cow<'a, Target>, Failure> {
        let view = self.inner.cluster.view();
        if view.topology.is_dropped_since(first.keyspace.id, first.planned()) {
            return Err(Invalid::UnknownKeyspace { name: first.keyspace.name.clone() }.into());
        }
        let target = if Arc::ptr_eq(&view, &first.view) {
            Cow::Borrowed(first)
        } else {
            let place = (view, first.keyspace.clone());
            Cow::Owned(Target::at(place, first.key.clone(), first.stored.clone()))
        };
        if !target.replicas.is_complete(self.inner.cluster.own()) {
            return Err(self.not_serving("the key has moved to other nodes"));
        }
        self.check_doubts(&target.keyspace, Some(target.partition))?;
        Ok(target)
    }

    /// The time that the next attempt of the transaction `id` must exceed, although its decision key does not show it.
    pub(in crate::request) fn unstored_promise(&self, id: RequestId) -> Option<Timestamp> {
        self.inner.unstored.0.lock().get(&id).copied()
    }

    /// The number of operations in flight.
    pub(in crate::request) fn operations_in_flight(&self) -> usize {
        self.inner.operations.slots.taken()
    }
}
