//! The table of puts in flight, which routes acknowledgements to them.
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
use atoll_protocol::put::PutInput;
use atoll_protocol::record::Record;
use atoll_protocol::serial::Vote;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::ApplyOutcome;
use bytes::Bytes;
use parking_lot::Mutex;

use super::running_put::RunningPut;
use super::slots::Slots;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;

/// The operations of one coordinator.
pub struct Operations {
    next: AtomicU64,
    pub(super) slots: Slots,
    puts: Sharded<BTreeMap<OperationId, Arc<RunningPut>>>,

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
            put.take(input);
        }
    }

    /// Replica `from` has voted on a Paxos prepare or accept. `record` is its own, or empty.
    pub fn on_voted(&self, from: NodeIndex, operation: OperationId, vote: Vote, record: Bytes) {
        let put = self.puts.lock(operation.0).get(&operation).cloned();
        match (put, (!record.is_empty()).then(|| Record::decode(record)).transpose()) {
            (Some(put), Ok(record)) => put.take_vote(from, vote, record.as_ref()),
            (Some(put), Err(_)) => put.take_vote(from, Vote::Abstained, None),

            (None, _) => {}
        }
    }

    /// Handles a lost connection: outstanding acknowledgements from `peer` may never arrive.
    pub fn on_peer_lost(&self, peer: NodeIndex) {
        for put in self.puts() {
            put.take(PutInput::Failed { from: peer });
        }
    }

    /// Handles the replacement of `peer`'s data directory: writes that it acknowledged may be lost.
    pub fn on_directory_replaced(&self, peer: NodeIndex) {
        let mut replaced = self.replaced.lock();
        replaced.insert(peer, self.replacements.fetch_add(1, Ordering::AcqRel) + 1);
        drop(replaced);
        for put in self.puts() {
            put.take(PutInput::Replaced { from: peer });
        }
    }

    /// How often a peer's data directory was replaced.
    pub(crate) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// The peers whose data directories were replaced since [`Self::replacements`] was `count`.
    pub(crate) fn replaced_since(&self, count: u64) -> Vec<NodeIndex> {
        self.replaced.lock().iter().filter(|(_, at)| **at > count).map(|(peer, _)| *peer).collect()
    }

    /// Tells a put that the relay `from` could not apply its delta, so that it sends the record again.
    pub(crate) fn on_base_missing(&self, from: NodeIndex, operation: OperationId) {
        let put = self.puts.lock(operation.0).get(&operation).cloned();
        if let Some(put) = put {
            put.on_base_missing(from);
        }
    }

    /// The replicas that have not acknowledged a put, each with the write time of that put.
    pub(super) fn unacknowledged(&self) -> Vec<(NodeIndex, WallTime)> {
        self.puts().iter().flat_map(|put| put.unacknowledged()).collect()
    }

    /// The write time of each put, and the datacenters that are not known to store it.
    pub(super) fn unstored(&self) -> Vec<(WallTime, Vec<DcIndex>)> {
        self.puts().iter().map(|put| put.unstored()).collect()
    }

    /// An id that no other operation has.
    pub(super) fn next_id(&self) -> OperationId {
        OperationId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Routes replies for operation `id` to `put`.
    pub(super) fn register(&self, id: OperationId, put: Arc<RunningPut>) {
        self.puts.lock(id.0).insert(id, put);
    }

    pub(super) fn unregister(&self, id: OperationId) {
        self.puts.lock(id.0).remove(&id);
    }

    /// A snapshot of all puts. A put locks this map while holding its own lock, so the map must be released before locking a put.
    fn puts(&self) -> Vec<Arc<RunningPut>> {
        self.puts.each().flat_map(|puts| puts.values().cloned().collect::<Vec<_>>()).collect()
    }
}
