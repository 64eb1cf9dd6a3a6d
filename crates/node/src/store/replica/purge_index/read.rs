//! Reads the records that may have tombstones or expired values, and updates the purge index from them.
//!
//! Invariant: each record is visited at most once.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Partitions};
use atoll_storage::ScanLimit;
use bytes::Bytes;

use super::super::{Inner, Replica, ReplicaError, StoredKey, deletions};
use super::{Candidates, PurgeIndex, leaves_of};
use crate::runtime::pacer::WorkClass;

/// How much is read between two pauses. A page of this size takes a few milliseconds.
const PAGE: ScanLimit = ScanLimit { entries_max: 1_024, bytes_max: 256 * 1_024 };

/// The range scans and key lookups that a call of `visit_dead` has yet to perform.
struct Reader {
    inner: Arc<Inner>,
    keyspaces: Arc<BTreeSet<KeyspaceId>>,
    candidates: Candidates,
    scans: Vec<Range<Vec<u8>>>,
}

impl Replica {
    /// The keys with tombstones or TTLs.
    pub(crate) fn purge_index(&self) -> &PurgeIndex {
        &self.inner.purge_index
    }

    /// Visits every record of `keyspaces` in the leaves `run` that has a tombstone or an expired value at `now`, and possibly
    /// others, in no particular order. For records that expire later and are not visited, it schedules their leaves to be checked
    /// again. It must not be cancelled while the node runs.
    pub(crate) async fn visit_dead(
        &self,
        partition: Partition,
        run: RangeInclusive<Leaf>,
        keyspaces: &Arc<BTreeSet<KeyspaceId>>,
        now: WallTime,
        mut visit: impl FnMut(Bytes, &Record),
    ) -> Result<(), ReplicaError> {
        let (env, index) = (&self.inner.env, self.purge_index());
        let candidates: Candidates = index.take(partition, &run, keyspaces, now);
        for (leaf, at) in &candidates.later {
            self.deletions().note_leaf(partition, *leaf, *at);
        }
        let scans = candidates.scans(self.partitions(), partition, &run);
        let mut reader =
            Reader { inner: self.inner.clone(), keyspaces: keyspaces.clone(), candidates, scans };
        while !reader.scans.is_empty() || !reader.candidates.keys.is_empty() {
            let began = env.mono();
            let (page, rest) = env.background(move || (reader.next_page(), reader)).await;
            reader = rest;
            for (key, record) in page.inspect_err(|_| index.forget(partition, &run))? {
                visit(key, &record);
            }
            self.pace(WorkClass::Cleanup, began).await;
        }
        Ok(())
    }
}

impl Candidates {
    /// The key ranges of the leaves that need a scan. Adjacent leaves share a range.
    fn scans(
        &self,
        partitions: Partitions,
        partition: Partition,
        run: &RangeInclusive<Leaf>,
    ) -> Vec<Range<Vec<u8>>> {
        let leaves = leaves_of(run).filter(|leaf| {
            self.unknown.contains(*leaf) || self.unlisted.values().any(|set| set.contains(*leaf))
        });
        let mut scans: Vec<Range<Vec<u8>>> = Vec::new();
        for tokens in leaves.filter_map(|leaf| leaf.token_range(partitions, partition)) {
            let range: Range<Vec<u8>> = StoredKey::range(tokens);
            match scans.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => scans.push(range),
            }
        }
        scans
    }
}

impl Reader {
    /// Reads and indexes some records. Blocks on disk.
    fn next_page(&mut self) -> Result<Vec<(Bytes, Record)>, ReplicaError> {
        let entries = match self.scans.pop() {
            Some(range) => self.scan(range),
            None => self.look_up(),
        };
        let mut records: Vec<(Bytes, Record)> = Vec::new();
        for (key, bytes) in entries.map_err(|error| self.inner.read_error(&error))? {
            let bytes = super::super::read::whole(bytes)?;
            let record: Record =
                Record::decode(bytes).map_err(|error| ReplicaError::Storage(error.to_string()))?;
            if let Some(at) = deletions::dead_from(&record) {
                self.inner.purge_index.note(&key, at, || self.inner.env.wall());
            }
            records.push((key, record));
        }
        Ok(records)
    }

    fn scan(&mut self, range: Range<Vec<u8>>) -> Result<Vec<(Bytes, Bytes)>, atoll_storage::Error> {
        let index: &PurgeIndex = &self.inner.purge_index;
        let takes = |key: &[u8]| {
            let Some((keyspace, partition, leaf)) = index.locate(key) else { return false };
            let is_selected = self.keyspaces.contains(&keyspace);
            if !is_selected && self.candidates.unknown.contains(leaf) {
                // This record is skipped, so mark its keyspace as still needing a scan of this leaf.
                index.unlist(keyspace, partition, leaf);
            }
            is_selected && self.candidates.needs_scan(keyspace, leaf)
        };
        let keys: Range<&[u8]> = range.start.as_slice()..range.end.as_slice();
        let wants = |tag| self.keyspaces.contains(&KeyspaceId(tag));
        let page = self.inner.engine.for_tags(&wants).scan(keys, PAGE, &takes, None)?;
        self.scans.extend(page.next.map(|next| next..range.end));
        Ok(page.entries)
    }

    fn look_up(&mut self) -> Result<Vec<(Bytes, Bytes)>, atoll_storage::Error> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for _ in 0..PAGE.entries_max {
            let Some(key) = self.candidates.keys.pop_if(|_| bytes < PAGE.bytes_max) else { break };
            if let Some(record) = self.inner.engine.get(&key)? {
                bytes += key.len() + record.len();
                entries.push((key, record));
            }
        }
        Ok(entries)
    }
}
