//! The table of puts and offers in flight, which routes acknowledgements and votes to them.
//!
//! A put is registered from the minting of its record until its hints have been handed off. Acknowledgements for unregistered
//! puts are dropped.
//!
//! Invariant: no two operations of a node have the same id, not even before and after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex, OperationId};
use atoll_protocol::put::{Members, PutInput};
use atoll_protocol::record::Record;
use atoll_protocol::serial::Vote;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::ApplyOutcome;
use bytes::Bytes;
use parking_lot::Mutex;

use super::running_offers::RunningOffers;
use super::running_put::RunningPut;
use super::slots::Slots;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;

/// The number of consecutive IDs of a batch of offers.
const BATCH_IDS: u64 = Members::MAX as u64;

/// The operations of one coordinator.
pub struct Operations {
    next: AtomicU64,
    pub(super) slots: Slots,
    puts: Sharded<BTreeMap<OperationId, Arc<RunningPut>>>,
    /// The batches of offers, by their IDs divided by [`BATCH_IDS`].
    offers: Sharded<BTreeMap<u64, Arc<RunningOffers>>>,
    /// Counts the replacements of peers' data directories. Gets are not registered here and get no notification, so they compare
    /// this count before they trust a reply.
    replacements: AtomicU64,
    /// The value of `replacements` after the last replacement of each peer.
    replaced: Mutex<VecMap<NodeIndex, u64>>,
}

impl Operations {
    /// Creates an empty table whose IDs start at `first`.
    ///
    /// `first` must be random, so that a late acknowledgement from before a restart cannot match a new operation.
    pub(super) fn new(first: u64, sizing: Sizing) -> Self {
        Self {
            next: AtomicU64::new(first),
            slots: Slots::default(),
            puts: Sharded::new(sizing),
            offers: Sharded::new(sizing),
            replacements: AtomicU64::default(),
            replaced: Mutex::default(),
        }
    }

    /// The number of operations in flight.
    pub fn running(&self) -> usize {
        self.slots.taken()
    }

    /// Handles the acknowledgement or refusal of a put by replica `from`.
    pub fn on_applied(&self, from: NodeIndex, operation: OperationId, outcome: ApplyOutcome) {
        let input = match outcome {
            ApplyOutcome::Durable => PutInput::Acked { from },
            ApplyOutcome::Refused if seeded_bug(Mutant::RefusedCountsAsAck) => {
                PutInput::Acked { from }
            }
            ApplyOutcome::Refused => PutInput::Refused { from },
        };
        let put = self.puts.lock(operation.0).get(&operation).cloned();
        if let Some(put) = put {
            put.take_unchecked(input);
        }
    }

    /// Handles the acknowledgement of a [checked](super::Put::is_checked) put that has seen all writes of `from`.
    pub(crate) fn on_covered(&self, from: NodeIndex, operation: OperationId) {
        let put = self.puts.lock(operation.0).get(&operation).cloned();
        if let Some(put) = put {
            put.take(PutInput::Acked { from });
        }
    }

    /// Replica `from` has voted alike on the Paxos prepares or accepts `offers`. `record` is its own, or empty. `named` are
    /// the holders that it names.
    pub fn on_voted(
        &self,
        from: NodeIndex,
        offers: impl Iterator<Item = OperationId>,
        vote: Vote,
        record: Bytes,
        named: &[NodeIndex],
    ) {
        let (vote, record) = match (!record.is_empty()).then(|| Record::decode(record)).transpose()
        {
            Ok(record) => (vote, record),
            Err(_) => (Vote::Abstained, None),
        };
        let mut offers = offers.map(place_of).peekable();
        while let Some((number, first)) = offers.next() {
            let others = std::iter::from_fn(|| offers.next_if(|(next, _)| *next == number));
            let members = others.map(|(_, member)| member).chain([first]).collect();
            if let Some(batch) = self.batch(number) {
                batch.take_votes(from, members, vote, record.as_ref(), named);
            }
        }
    }

    /// Handles a lost connection: outstanding acknowledgements from `peer` may never arrive.
    pub fn on_peer_lost(&self, peer: NodeIndex) {
        self.tell_all(PutInput::Failed { from: peer });
    }

    /// Handles the replacement of `peer`'s data directory: writes that it acknowledged may be lost.
    pub fn on_directory_replaced(&self, peer: NodeIndex) {
        let mut replaced = self.replaced.lock();
        replaced.insert(peer, self.replacements.fetch_add(1, Ordering::AcqRel) + 1);
        drop(replaced);
        self.tell_all(PutInput::Replaced { from: peer });
    }

    /// How often a peer's data directory was replaced.
    pub(crate) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// The peers whose data directories were replaced since [`Self::replacements`] was `count`.
    pub(crate) fn replaced_since(&self, count: u64) -> Vec<NodeIndex> {
        self.replaced.lock().iter().filter(|(_, at)| **at > count).map(|(peer, _)| *peer).collect()
    }

    /// Tells a put or offer that `from` could not apply its delta or operand, so that it sends the record again.
    pub(crate) fn on_base_missing(&self, from: NodeIndex, operation: OperationId) {
        let put = self.puts.lock(operation.0).get(&operation).cloned();
        if let Some(put) = put {
            return put.on_base_missing(from);
        }
        let (number, member) = place_of(operation);
        if let Some(batch) = self.batch(number) {
            batch.on_base_missing(from, member);
        }
    }

    /// The replicas that have not acknowledged a put, each with the write time of that put.
    pub(super) fn unacknowledged(&self) -> Vec<(NodeIndex, WallTime)> {
        let offers = snapshot(&self.offers).into_iter().flat_map(|batch| batch.unacknowledged());
        snapshot(&self.puts).iter().flat_map(|put| put.unacknowledged()).chain(offers).collect()
    }

    /// The write time of each put, and the datacenters that are not known to store it.
    pub(super) fn unstored(&self) -> Vec<(WallTime, Vec<DcIndex>)> {
        let offers = snapshot(&self.offers).into_iter().flat_map(|batch| batch.unstored());
        snapshot(&self.puts).iter().map(|put| put.unstored()).chain(offers).collect()
    }

    /// An id that no other operation has.
    pub(super) fn next_id(&self) -> OperationId {
        OperationId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// The first of [`BATCH_IDS`] unused ids, which is a multiple of that number.
    pub(super) fn next_batch_id(&self) -> OperationId {
        let unused = self.next.fetch_add(2 * BATCH_IDS, Ordering::Relaxed);
        OperationId(unused.wrapping_add(BATCH_IDS) / BATCH_IDS * BATCH_IDS)
    }

    /// Routes replies for operation `id` to `put`.
    pub(super) fn register(&self, id: OperationId, put: Arc<RunningPut>) {
        self.puts.lock(id.0).insert(id, put);
    }

    pub(super) fn unregister(&self, id: OperationId) {
        self.puts.lock(id.0).remove(&id);
    }

    /// Routes votes to `batch`.
    pub(super) fn register_offers(&self, batch: Arc<RunningOffers>) {
        let (number, _) = place_of(batch.operation.id);
        self.offers.lock(number / 2).insert(number, batch);
    }

    pub(super) fn unregister_offers(&self, id: OperationId) {
        let (number, _) = place_of(id);
        self.offers.lock(number / 2).remove(&number);
    }

    /// Consecutive batches differ by two in their numbers, so half of the number selects the shard.
    fn batch(&self, number: u64) -> Option<Arc<RunningOffers>> {
        self.offers.lock(number / 2).get(&number).cloned()
    }

    fn tell_all(&self, input: PutInput) {
        snapshot(&self.puts).iter().for_each(|put| put.take(input));
        snapshot(&self.offers).iter().for_each(|batch| batch.take((Members::ALL, input)));
    }
}

/// The number of an offer's batch, and its number in that batch.
fn place_of(offer: OperationId) -> (u64, usize) {
    (offer.0 / BATCH_IDS, usize::try_from(offer.0 % BATCH_IDS).unwrap_or_default())
}

/// All operations of a table. An operation locks the table while holding its own lock, so the table must be released first.
fn snapshot<K, T: Clone>(table: &Sharded<BTreeMap<K, T>>) -> Vec<T> {
    table.each().flat_map(|shard| shard.values().cloned().collect::<Vec<_>>()).collect()
}
