//! Bounds the memory of reads and their unsent replies (decision 0091).
//!
//! 1. A read reserves the size of its reader's recent replies from that keyspace. It waits if the reader has used its share.
//! 2. Once the real size is known, the reservation takes that size. A result that is much larger and has no room is dropped, and
//!    the read waits again.
//! 3. The reservation travels with the reply until the receiver has acknowledged it.
//!
//! Invariants
//! - Shares are multiples of what remains free, so readers that stall leave memory for the others.
//! - A reader has separate shares and queues for keys and pages, and for local and remote reads. Slow reads do not delay fast ones.
//! - A reader with room may reserve any size, so the largest record always fits.
//! - Peers have their own pool, and their reads wait for no other node. Coordinators therefore cannot block each other.
//! - Small reads reserve nothing and never wait, unless their keyspace allows records that are large for this node's memory.

mod pool;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::NodeIndex;
use parking_lot::RwLock;

use pool::Pool;
pub(crate) use pool::RecordCharge;
pub use reader::ReadQueue;
pub(crate) use reader::{ReadKind, Reader, Reservation};

/// The largest reply that is not counted.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// The smallest pool, which a memory limit of 256 MiB gets.
const POOL_BYTES_MIN: u64 = 16 << 20;

/// From 1 GiB to 32 GiB of memory, a pool has this size. It sustains 6 GB/s if a reply takes 10 ms.
const POOL_BYTES: u64 = 64 << 20;

/// Unused readers are forgotten each time this many more client names have read.
const NAMES_PER_SWEEP: usize = 1_024;

/// The pools of one node.
pub(crate) struct ReadMemory {
    clients: Arc<Pool>,
    peers: Arc<Pool>,
    /// The records that gets hold while they wait for other replicas. It fills only if reservations were far too small.
    records: Arc<Pool>,
    transactions: Arc<Reader>,
    by_name: RwLock<BTreeMap<Role, Arc<Reader>>>,
    by_peer: RwLock<VecMap<NodeIndex, Arc<Reader>>>,
}

impl ReadMemory {
    /// The pools of a process that may use `memory` bytes.
    pub(crate) fn new(memory: Option<u64>) -> Self {
        let bytes = memory.map_or(POOL_BYTES, |memory| {
            (memory / 16).clamp(POOL_BYTES_MIN, POOL_BYTES).max(memory / 512)
        });
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let pool = |bytes| Arc::new(Pool::new(size(bytes)));
        let (by_name, by_peer) = Default::default();
        let clients = Arc::new(Pool::new(size(bytes)).within(memory.map_or(0, size)));
        Self {
            transactions: Reader::new(&clients),
            clients,
            peers: pool(bytes),
            records: pool(2 * bytes),
            by_name,
            by_peer,
        }
    }

    /// The reader for the gateway connections of a client. [`Reader::sibling`] gives one for a QUIC connection.
    pub(crate) fn client(&self, role: &Role) -> Arc<Reader> {
        if let Some(reader) = self.by_name.read().get(role) {
            return reader.clone();
        }
        let mut by_name = self.by_name.write();
        if by_name.len().is_multiple_of(NAMES_PER_SWEEP) {
            by_name.retain(|_, reader| reader.is_in_use());
        }
        by_name.entry(role.clone()).or_insert_with(|| Reader::new(&self.clients)).clone()
    }

    /// The reader for the gets of atomic reads, from any interface.
    pub(crate) fn transactions(&self) -> &Arc<Reader> {
        &self.transactions
    }

    pub(crate) fn peer(&self, node: NodeIndex) -> Arc<Reader> {
        if let Some(reader) = self.by_peer.read().get(&node) {
            return reader.clone();
        }
        self.by_peer.write().entry(node).or_insert_with(|| Reader::new(&self.peers)).clone()
    }

    /// Counts a record that a get keeps; `None` if the get must drop it.
    pub(crate) fn hold_record(&self, bytes: usize) -> Option<RecordCharge> {
        self.records.try_charge(bytes)
    }

    /// The number of records that gets have had to drop.
    pub(crate) fn dropped_records(&self) -> usize {
        self.records.refusals()
    }

    /// The reserved bytes of clients and peers.
    pub(crate) fn used(&self) -> usize {
        self.clients.used() + self.peers.used()
    }

    /// The reads that wait for memory.
    pub(crate) fn waiting(&self) -> usize {
        self.clients.waiting() + self.peers.waiting()
    }
}
