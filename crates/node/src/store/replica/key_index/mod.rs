//! An in-memory index of the keys of small keyspaces. Stored keys are in token order, so without it a scan or feed of one keyspace
//! passes over the keys of all others.
//!
//! Writes add their keys, and one pass after startup adds the stored ones. A keyspace that outgrows its share of a partition is no
//! longer indexed there until the next start. A damaged partition is read again until it is repaired.
//!
//! Invariant: the index lists a superset of the stored keys. A key is added before it is written, and is never removed alone.

mod key_list;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::collections::{VecMap, tree_of};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::{Partition, Partitions};
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Replica, ReplicaError, StoredKey};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::WorkClass;
use crate::runtime::workers::{Next, Report, Worker};

use key_list::KeyList;

/// The index's memory limit for all keyspaces together, as a multiple of the limit for one.
const FULL_KEYSPACES_MAX: usize = 4;

/// The memory overhead of an entry, excluding its key. Most of it is spare capacity.
const ENTRY_BYTES: usize = 80;

/// The bytes of keys that one step of the startup scan reads. A step of this size takes a few milliseconds.
const PAGE_BYTES: usize = 256 << 10;

/// The sampled records that one step looks up. This also takes a few milliseconds.
const STEP_LOOKUPS: usize = 256;

/// The delay before unreadable partitions are tried again. Each attempt reads at most a page per partition.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct KeyIndex {
    partitions: Partitions,
    parts: Box<[Mutex<PartitionKeys>]>,
    /// The memory limit for one keyspace.
    bytes_max: usize,
    has_ended_pass: AtomicBool,
}

#[derive(Default)]
struct PartitionKeys {
    /// Whether the startup pass has read all of the partition.
    is_complete: bool,
    /// Each keyspace's keys and the bytes of memory that they use; `None` for a keyspace that is too large to index.
    keyspaces: VecMap<KeyspaceId, Option<(KeyList, usize)>>,
    bytes: usize,
}

/// The worker that indexes the stored keys after startup. It also samples the sizes of the records (`sizes.rs`).
pub(crate) struct KeyIndexer {
    replica: Replica,
    /// The partitions that are not finished, each with the last key that was read.
    unfinished: BTreeMap<Partition, Option<Bytes>>,
    /// Where the current pass continues. Unfinished partitions before it could not be read, and wait for the next pass.
    next: Partition,
    /// After a pass, the keyspaces whose samples are still to be looked up.
    unverified: BTreeSet<KeyspaceId>,
    /// The number of steps with lookups so far. It rotates the stripe that goes first.
    round: usize,
}

impl KeyIndex {
    pub(super) fn new(partitions: Partitions, bytes_max: usize) -> Self {
        let parts = partitions.iter().map(|_| Mutex::default()).collect();
        Self { partitions, parts, bytes_max, has_ended_pass: AtomicBool::new(false) }
    }

    /// Adds a stored key.
    pub(super) fn note(&self, key: &[u8]) {
        let Some(part) = self.part_of(key) else { return };
        let Some((token, keyspace)) = StoredKey::head(key).zip(StoredKey::keyspace_in(key)) else {
            return;
        };
        let PartitionKeys { keyspaces, bytes: total, .. } = &mut *part.lock();
        let indexed = keyspaces.entry(keyspace).or_insert_with(|| Some(Default::default()));
        let Some((keys, bytes)) = indexed.as_mut() else { return };
        if !keys.insert(token, key) {
            return;
        }
        *bytes += ENTRY_BYTES + key.len();
        *total += ENTRY_BYTES + key.len();
        let share = self.bytes_max / self.parts.len();
        if *bytes > share || *total > FULL_KEYSPACES_MAX * share {
            let largest = keyspaces
                .values_mut()
                .max_by_key(|listed| listed.as_ref().map(|(_, bytes)| *bytes));
            *total -= largest.and_then(Option::take).map_or(0, |(_, bytes)| bytes);
        }
    }

    /// The first `limit` keys of `keyspace` that may exist in `range`, which lies in one partition. `None` if they are not indexed,
    /// or if there is no other keyspace to skip.
    pub(super) fn keys(
        &self,
        keyspace: KeyspaceId,
        range: &Range<&[u8]>,
        limit: usize,
    ) -> Option<Vec<Bytes>> {
        let part = self.part_of(range.start)?.lock();
        if range.is_empty() || !part.skips_others(keyspace) {
            return None;
        }
        let Some(indexed) = part.keyspaces.get(&keyspace) else { return Some(Vec::new()) };
        let keys = indexed.as_ref()?.0.range(range.start, range.end);
        Some(keys.take(limit).map(Bytes::copy_from_slice).collect())
    }

    /// The first `limit` keys of `keyspace` that may exist in `range` and that `takes` selects, and where to continue. The list ends
    /// before a partition in which the keyspace is not indexed.
    pub(super) fn select(
        &self,
        keyspace: KeyspaceId,
        range: Range<Bytes>,
        limit: usize,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> (Vec<Bytes>, Option<Bytes>) {
        let mut found = Vec::new();
        let Some(head) = StoredKey::head(&range.start) else { return (found, Some(range.start)) };
        let first = self.partitions.partition_of(head);
        for (number, part) in (first.0..).zip(self.parts.iter().skip(first.0 as usize)) {
            let Some((token, _)) = self.partitions.token_range(Partition(number)) else { break };
            let token = token.0.to_be_bytes();
            let start = std::cmp::max(&token[..], &range.start[..]);
            if range.end <= start {
                break;
            }
            let part = part.lock();
            let keys = match part.keyspaces.get(&keyspace) {
                Some(Some((keys, _))) if part.is_usable() => keys,
                None if part.is_usable() => continue,
                _ => return (found, Some(Bytes::copy_from_slice(start))),
            };
            for key in keys.range(start, &range.end).filter(|key| takes(key)) {
                if found.len() == limit {
                    return (found, Some(Bytes::copy_from_slice(key)));
                }
                found.push(Bytes::copy_from_slice(key));
            }
        }
        (found, None)
    }

    /// Plans the next read of `keyspace` in `from..=to`, and returns its first and last partition. A read covers either one
    /// partition whose [keys](Self::keys) are indexed, or adjacent partitions that must be scanned. Returns `None` if no
    /// partition in the range has a key of `keyspace`.
    pub(super) fn next_read(
        &self,
        keyspace: KeyspaceId,
        from: Partition,
        to: Partition,
    ) -> Option<(Partition, Partition)> {
        let mut parts =
            (from.0..).map(Partition).zip(self.parts.get(from.0 as usize..=to.0 as usize)?);
        let (first, part) = parts.find(|(_, part)| part.lock().may_have(keyspace))?;
        if part.lock().skips_others(keyspace) {
            return Some((first, first));
        }
        let scanned = parts.take_while(|(_, part)| !part.lock().skips_others(keyspace));
        Some((first, scanned.last().map_or(first, |(last, _)| last)))
    }

    fn part_of(&self, key: &[u8]) -> Option<&Mutex<PartitionKeys>> {
        self.parts.get(self.partitions.partition_of(StoredKey::head(key)?).0 as usize)
    }
}

impl PartitionKeys {
    fn is_usable(&self) -> bool {
        self.is_complete || seeded_bug(Mutant::KeyIndexUsedEarly)
    }

    fn may_have(&self, keyspace: KeyspaceId) -> bool {
        !self.is_usable() || self.keyspaces.contains_key(&keyspace)
    }

    /// Whether the index is better than a scan: it has all keys of `keyspace`, and the partition also holds other keyspaces.
    fn skips_others(&self, keyspace: KeyspaceId) -> bool {
        self.is_usable()
            && self.keyspaces.keys().any(|other| *other != keyspace)
            && self.keyspaces.get(&keyspace).is_none_or(Option::is_some)
    }
}

impl KeyIndexer {
    pub(crate) fn new(replica: Replica) -> Self {
        let unfinished = tree_of(replica.partitions().iter().map(|partition| (partition, None)));
        Self { replica, unfinished, next: Partition(0), unverified: BTreeSet::new(), round: 0 }
    }

    /// Does one step. Returns false at the end of a pass and its lookups.
    pub(super) async fn advance(&mut self) -> bool {
        if let Some(&keyspace) = self.unverified.first() {
            self.verify(keyspace).await;
        } else if self.index().await {
            return true;
        }
        if self.unverified.is_empty() {
            self.replica.inner.sizes.complete();
        }
        !self.unverified.is_empty()
    }

    /// Indexes one page. Returns false at the end of a pass.
    async fn index(&mut self) -> bool {
        let Some((&first, after)) = self.unfinished.range(self.next..).next() else { return false };
        let (replica, after) = (self.replica.clone(), after.clone());
        // This runs at normal priority, because it locks the size samples, and writes wait for that lock.
        let index = move || replica.index_page(first, after.as_deref());
        self.next = match self.replica.inner.env.blocking(index).await {
            Ok((reached, last)) => {
                for finished in first.0..reached.0 {
                    self.unfinished.remove(&Partition(finished));
                }
                self.unfinished.entry(reached).and_modify(|after| *after = last);
                reached
            }
            // The scrub reports the damage.
            Err(_) => Partition(first.0 + 1),
        };
        let has_more = self.unfinished.range(self.next..).next().is_some();
        if !has_more {
            self.next = Partition(0);
            self.replica.inner.key_index.has_ended_pass.store(true, Ordering::Release);
            self.unverified = self.replica.inner.sizes.keyspaces();
        }
        has_more
    }

    /// Looks up whether the next sampled records of `keyspace` are live.
    async fn verify(&mut self, keyspace: KeyspaceId) {
        self.round += 1;
        let (replica, round) = (self.replica.clone(), self.round);
        let verify = move || replica.verify_sizes(keyspace, STEP_LOOKUPS, round);
        if !self.replica.inner.env.blocking(verify).await {
            self.unverified.remove(&keyspace);
        }
    }
}

impl Replica {
    /// The partitions whose stored keys are not all indexed and sampled yet.
    pub(crate) fn unmeasured_partitions(&self) -> BTreeSet<Partition> {
        let parts = self.inner.partitions.iter().zip(&self.inner.key_index.parts);
        parts.filter(|(_, part)| !part.lock().is_complete).map(|(partition, _)| partition).collect()
    }

    /// Whether the first pass over the stored keys has ended.
    pub(crate) fn has_indexed_keys(&self) -> bool {
        self.inner.key_index.has_ended_pass.load(Ordering::Acquire)
    }

    /// The keys that `keyspaces` may have in `partition`, in order; `None` unless all of them are indexed.
    pub(crate) fn indexed_keys(
        &self,
        keyspaces: &BTreeSet<KeyspaceId>,
        partition: Partition,
    ) -> Option<Vec<Bytes>> {
        let range: Range<Vec<u8>> = self.stored_range(partition, partition)?;
        let part = self.inner.key_index.parts.get(partition.0 as usize)?.lock();
        let mut keys: Vec<Bytes> = part.is_usable().then(Vec::new)?;
        for (_, indexed) in part.keyspaces.iter().filter(|(id, _)| keyspaces.contains(*id)) {
            keys.extend(
                indexed.as_ref()?.0.range(&range.start, &range.end).map(Bytes::copy_from_slice),
            );
        }
        drop(part);
        keys.sort_unstable();
        Some(keys)
    }

    /// Frees the index of erased keyspaces in `partition`, after their records were dropped. Keyspaces that may return must keep
    /// theirs, because a stripe does not add a key that it has written recently.
    pub(crate) fn forget_erased(
        &self,
        partition: Partition,
        is_erased: impl Fn(KeyspaceId) -> bool,
    ) {
        let Some(part) = self.inner.key_index.parts.get(partition.0 as usize) else { return };
        let PartitionKeys { keyspaces, bytes, .. } = &mut *part.lock();
        keyspaces.retain(|id, _| !is_erased(*id));
        *bytes = keyspaces.values().flatten().map(|(_, bytes)| bytes).sum();
    }

    /// Frees the keys of `keyspaces` in `partition` from all indexes. If such a keyspace returns, it is scanned until the next start.
    pub(crate) fn forget_keys(&self, partition: Partition, keyspaces: &BTreeSet<KeyspaceId>) {
        self.purge_index().retain(partition, |id| !keyspaces.contains(&id));
        let Some(part) = self.inner.key_index.parts.get(partition.0 as usize) else { return };
        let PartitionKeys { keyspaces: indexed, bytes, .. } = &mut *part.lock();
        indexed
            .iter_mut()
            .filter(|(id, _)| keyspaces.contains(*id))
            .for_each(|(_, keys)| *keys = None);
        *bytes = indexed.values().flatten().map(|(_, bytes)| bytes).sum();
    }

    /// Indexes the next page of keys, and returns the position after it. Blocks on disk.
    pub(crate) fn index_page(
        &self,
        first: Partition,
        after: Option<&[u8]>,
    ) -> Result<(Partition, Option<Bytes>), ReplicaError> {
        let index = &self.inner.key_index;
        let end = Partition(index.partitions.count());
        let Some((start, _)) = index.partitions.token_range(first) else { return Ok((end, None)) };
        let (mut page, has_more) = self.sample_page(start, after, PAGE_BYTES)?;
        page.iter().for_each(|key| index.note(key));
        let last = page.pop().filter(|_| has_more);
        let reached = last
            .as_deref()
            .and_then(StoredKey::head)
            .map_or(end, |token| index.partitions.partition_of(token));
        for part in index.parts.iter().take(reached.0 as usize).skip(first.0 as usize) {
            part.lock().is_complete = true;
        }
        Ok((reached, last))
    }
}

impl Worker for KeyIndexer {
    async fn step(&mut self, report: &Report) -> Next {
        let began = self.replica.inner.env.mono();
        let has_more = self.advance().await;
        report.pending((self.unfinished.len() + self.unverified.len()) as u64);
        if has_more {
            return Next::Rest(self.replica.pause(WorkClass::Cleanup, began));
        }
        if self.unfinished.is_empty() { Next::End } else { Next::Wait(RETRY_INTERVAL) }
    }
}
