//! The records that a coordinator and a relay keep as the bases of deltas.
//!
//! While several datacenters write a key, no two of them store the same record. But both ends of a connection know the last record
//! that crossed it, so each keeps that one.
//!
//! Invariants
//! - Each cache has at most one record per key and peer, [`RECORDS_MAX`] records, and [`BYTES_MAX`] bytes of records.
//! - A missing or outdated entry costs only bandwidth, because a delta names its base by digest.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

/// The maximum number of records in each cache of delta bases.
pub(super) const RECORDS_MAX: usize = 512;
/// The maximum total size of the records in each cache. It allows `RECORDS_MAX` records of 32 KiB.
pub(super) const BYTES_MAX: usize = 16 * 1_024 * 1_024;

/// How long a sent record serves as a base. After that, the relay is more likely to have the stored record than this one.
pub(super) const SENT_AGE_MAX: Duration = Duration::from_secs(10);

/// The last large record of each key that each coordinator in another datacenter has sent to this node.
#[derive(Default)]
pub(in crate::request) struct ReceivedRecords(Mutex<RecentRecords<()>>);

/// The last large record of each key that this node has sent to each relay.
#[derive(Default)]
pub(in crate::request) struct SentRecords {
    records: RecentRecords<(Chain, MonoTime)>,
    chains: u64,
}

/// Identifies a series of records that were sent to a relay, each as a delta to the one before. If the relay rejects one, it
/// also rejects the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::request) struct Chain(u64);

/// A record that was sent to a relay.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::request) struct SentRecord {
    pub(in crate::request) chain: Chain,
    pub(in crate::request) record: Bytes,
}

/// Records by key and peer. The oldest are evicted first.
struct RecentRecords<T> {
    entries: BTreeMap<Address, Entry<T>>,
    /// The key and peer of each entry, in insertion order. Used to evict the oldest entry.
    by_age: BTreeMap<u64, Address>,
    bytes: usize,
}

type Address = (StoredKey, NodeIndex);

struct Entry<T> {
    /// The entry's insertion number, which is its key in `by_age`.
    number: u64,
    record: Bytes,
    details: T,
}

impl ReceivedRecords {
    pub(in crate::request) fn insert(&self, key: StoredKey, from: NodeIndex, record: &[u8]) {
        let peer = if seeded_bug(Mutant::SendersShareDeltaBase) { NodeIndex(0) } else { from };
        // Copy the record, because a slice would keep the whole received network buffer in memory.
        let record = Bytes::copy_from_slice(record);
        self.0.lock().insert((key, peer), record, ());
    }

    pub(in crate::request) fn clear(&self) {
        *self.0.lock() = RecentRecords::default();
    }

    /// Rebuilds a record from `delta`; `None` if its base is not cached. The records from all peers are tried, because a
    /// coordinator's first delta may be based on a record that another coordinator sent.
    pub(in crate::request) fn rebuild(&self, key: &StoredKey, delta: &[u8]) -> Option<Bytes> {
        let bases = self.0.lock().of_key(key);
        bases.iter().find_map(|base| super::apply(base, delta))
    }
}

impl SentRecords {
    pub(in crate::request) fn clear(&mut self) {
        self.records = RecentRecords::default();
    }

    /// The base for the next delta of `key` to the relay `to`.
    pub(in crate::request) fn last(
        &self,
        key: &StoredKey,
        to: NodeIndex,
        now: MonoTime,
    ) -> Option<SentRecord> {
        let entry = self.records.entries.get(&(key.clone(), to))?;
        let (chain, sent_at) = entry.details;
        (now.since(sent_at) < SENT_AGE_MAX)
            .then(|| SentRecord { chain, record: entry.record.clone() })
    }

    /// Records that `record` was sent. Returns the series of deltas that it belongs to: `continues` if given, or else a new one.
    pub(in crate::request) fn insert(
        &mut self,
        key: StoredKey,
        to: NodeIndex,
        record: Bytes,
        continues: Option<Chain>,
        now: MonoTime,
    ) -> Chain {
        let chain = continues.unwrap_or_else(|| {
            self.chains += 1;
            Chain(self.chains)
        });
        self.records.insert((key, to), record, (chain, now));
        chain
    }
}

impl<T> Default for RecentRecords<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), by_age: BTreeMap::new(), bytes: 0 }
    }
}

impl<T> RecentRecords<T> {
    /// The records of `key`, the newest first.
    fn of_key(&self, key: &StoredKey) -> Vec<Bytes> {
        let peers = (key.clone(), NodeIndex(0))..=(key.clone(), NodeIndex(u16::MAX));
        let mut entries: Vec<_> = self.entries.range(peers).map(|(_, entry)| entry).collect();
        sort::by_key(&mut entries, |entry| Reverse(entry.number));
        entries.iter().map(|entry| entry.record.clone()).collect()
    }

    fn insert(&mut self, address: Address, record: Bytes, details: T) {
        let number = self.by_age.last_key_value().map_or(0, |(newest, _)| newest + 1);
        self.bytes += record.len();
        self.by_age.insert(number, address.clone());
        if let Some(replaced) = self.entries.insert(address, Entry { number, record, details }) {
            self.by_age.remove(&replaced.number);
            self.bytes -= replaced.record.len();
        }
        while (self.entries.len() > RECORDS_MAX || self.bytes > BYTES_MAX)
            && let Some((_, address)) = self.by_age.pop_first()
            && let Some(oldest) = self.entries.remove(&address)
        {
            self.bytes -= oldest.record.len();
        }
        debug_assert!(self.bytes <= BYTES_MAX, "every record is counted once");
    }
}
