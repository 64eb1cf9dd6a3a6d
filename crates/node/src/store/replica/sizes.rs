//! Keeps a [`Census`] of each keyspace's records in memory, to estimate its size without a scan.
//!
//! Writes update the samples, and the startup pass of the key index adds the stored records. A record written without a read (a
//! merge operand) is its sender's whole record, and so usually the result of the merge. Where it replaces a sampled record, a
//! later measurement looks the record up. The startup pass reads no values, so it ends by looking up which sampled records are live.
//!
//! Invariants
//! - A write is noted after it can be read.
//! - The hidden keys of transactions are in no sample. They are no user's data, and stay until their deadlines whatever a user does.
//! - Each stripe has its own samples and lock, so stripes never wait for each other.
//! - No lock is held while the disk is read.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quota::{Census, Estimate, Measurement, SampleKey};
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partitions, Token};
use atoll_protocol::transaction::transaction_of;
use atoll_storage::ScanLimit;
use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Replica, ReplicaError, StoredKey};
use crate::mutants::{Mutant, seeded_bug};

/// The total number of sample entries, which is divided among the keyspaces that have data. They take about 30 MiB.
const ENTRIES_TOTAL: usize = 1 << 18;

/// The minimum capacity of a sample, in entries. With 16 stripes, samples shrink to this size once 256 keyspaces have data.
const ENTRIES_MIN: usize = 64;

/// The maximum capacity of a sample, in entries. At this size an estimate has a standard error of about 2%.
const ENTRIES_MAX: usize = 4_096;

/// Reading a record is charged as one extra lookup per this many bytes.
const LOOKUP_BYTES: usize = 16 << 10;

pub(super) struct Samples {
    /// The seed of the hash that selects the sampled keys. It differs between nodes, so that their sampling errors average out.
    seed: u64,
    partitions: Partitions,
    shards: Box<[Mutex<Shard>]>,
    /// Whether the stored records have been sampled and looked up after startup.
    is_complete: AtomicBool,
}

/// The samples of one stripe. Aligned so that stripes share no cache line.
#[derive(Default)]
#[repr(align(128))]
struct Shard {
    by_keyspace: VecMap<KeyspaceId, Census>,
    /// The number of entries that is divided among this stripe's samples.
    entries_total: usize,
    /// The number of samples with entries.
    occupied: usize,
}

/// What a write has stored, with its length and the time from which it has no live value.
#[derive(Clone, Copy)]
pub(super) enum Stored {
    Record(usize, WallTime),
    Operand(usize, WallTime),
    Nothing,
}

/// The size of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordSize {
    keyspace: KeyspaceId,
    key: SampleKey,
    record: Measurement,
}

impl Shard {
    /// Calls `update` with the sample of `keyspace` and its capacity.
    fn update(&mut self, keyspace: KeyspaceId, update: impl FnOnce(&mut Census, usize)) {
        let share = self.entries_total / self.occupied.max(1);
        let sample: &mut Census = self.by_keyspace.entry(keyspace).or_default();
        self.occupied -= usize::from(!sample.is_empty());
        update(sample, share.clamp(ENTRIES_MIN, ENTRIES_MAX));
        self.occupied += usize::from(!sample.is_empty());
    }
}

impl Samples {
    pub(super) fn new(seed: u64, partitions: Partitions, stripes: usize) -> Self {
        let shard = || Shard { entries_total: ENTRIES_TOTAL / stripes, ..Shard::default() };
        let shards = (0..stripes).map(|_| Mutex::new(shard())).collect();
        Self { seed, partitions, shards, is_complete: AtomicBool::new(false) }
    }

    /// Describes a record of `length` bytes under a `stored` key; `None` if it does not count.
    pub(super) fn describe(
        &self,
        stored: &[u8],
        length: u64,
        live_until: Option<WallTime>,
    ) -> Option<RecordSize> {
        let keyspace = StoredKey::keyspace_in(stored)?;
        let is_hidden =
            keyspace.is_serial() && transaction_of(StoredKey::key_in(stored)?).is_some();
        if is_hidden && !seeded_bug(Mutant::HiddenKeysAreMeasured) {
            return None;
        }
        let bytes = u32::try_from(stored.len() as u64 + length).unwrap_or(u32::MAX);
        Some(RecordSize {
            keyspace,
            key: (StoredKey::head(stored)?, xxh3_64_with_seed(stored, self.seed)),
            record: Measurement::new(bytes, live_until),
        })
    }

    /// Notes the writes of a successful batch.
    pub(super) fn note<K: AsRef<[u8]>>(&self, writes: impl IntoIterator<Item = (K, Stored)>) {
        for (key, stored) in writes {
            let (length, end): (usize, Option<WallTime>) = match stored {
                Stored::Record(length, end) | Stored::Operand(length, end) => (length, Some(end)),
                Stored::Nothing => (0, None),
            };
            let Some(size) = self.describe(key.as_ref(), length as u64, end) else { continue };
            self.update(size, |sample, capacity| match stored {
                Stored::Nothing => sample.remove(size.key),
                Stored::Operand(..) if sample.contains(size.key) => {
                    sample.set(size.key, size.record, Some(key.as_ref()), capacity)
                }
                Stored::Record(..) | Stored::Operand(..) => {
                    sample.set(size.key, size.record, None, capacity)
                }
            });
        }
    }

    /// Samples an ingested record. If its key is already sampled, that entry is kept, because it is usually from a newer write.
    pub(super) fn note_ingested(&self, size: RecordSize) {
        self.update(size, |sample, capacity| {
            if !sample.contains(size.key) {
                sample.set(size.key, size.record, None, capacity);
            }
        });
    }

    /// Removes the sampled records in the dropped key `ranges`, which must begin and end at token boundaries.
    pub(super) fn note_dropped(&self, ranges: &[Range<&[u8]>]) {
        let mut sorted: Vec<Range<&[u8]>> = ranges.to_vec();
        sort::by_key(&mut sorted, |range| range.start);
        let is_dropped = |token: Token| {
            let head: [u8; 8] = token.0.to_be_bytes();
            let next = sorted.partition_point(|range| range.end <= head.as_slice());
            sorted.get(next).is_some_and(|range| range.start <= head.as_slice())
        };
        for shard in &self.shards {
            let keyspaces: Vec<KeyspaceId> = shard.lock().by_keyspace.keys().copied().collect();
            for keyspace in keyspaces {
                shard.lock().update(keyspace, |sample, _| sample.remove_tokens(is_dropped));
            }
        }
    }

    /// The keyspaces that have had records.
    pub(super) fn keyspaces(&self) -> BTreeSet<KeyspaceId> {
        let of_shard =
            |shard: &Mutex<Shard>| shard.lock().by_keyspace.keys().copied().collect::<Vec<_>>();
        self.shards.iter().flat_map(of_shard).collect()
    }

    /// Records that the stored records have been sampled and looked up.
    pub(super) fn complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }

    fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Updates the sample that `record` belongs to.
    fn update(&self, record: RecordSize, update: impl FnOnce(&mut Census, usize)) {
        let stripe = self.partitions.partition_of(record.key.0).0 as usize % self.shards.len();
        if let Some(shard) = self.shards.get(stripe) {
            shard.lock().update(record.keyspace, update);
        }
    }

    fn estimate(
        &self,
        keyspace: KeyspaceId,
        now: WallTime,
        counts: impl Fn(Token) -> bool,
    ) -> Estimate {
        let mut estimate = Estimate::default();
        for shard in &self.shards {
            if let Some(census) = shard.lock().by_keyspace.get(&keyspace) {
                estimate.add(census, now, &counts);
            }
        }
        estimate
    }
}

impl Replica {
    /// Applies expiries, and returns the summed [revisions](Census::revision) of each keyspace that has had records; `None` during
    /// the startup pass.
    pub(crate) fn size_revisions(&self) -> Option<VecMap<KeyspaceId, u64>> {
        let sizes: &Samples = &self.inner.sizes;
        if !sizes.is_complete() {
            return None;
        }
        let mut sums: VecMap<KeyspaceId, u64> = VecMap::new();
        let now: WallTime = self.inner.env.wall();
        for shard in &sizes.shards {
            let keyspaces: Vec<KeyspaceId> = shard.lock().by_keyspace.keys().copied().collect();
            for keyspace in keyspaces {
                shard.lock().update(keyspace, |sample, capacity| {
                    sample.advance(now, capacity);
                    *sums.entry(keyspace).or_default() += sample.revision();
                });
            }
        }
        Some(sums)
    }

    /// Estimates the total bytes and the number of the records in `keyspace` whose tokens satisfy `counts`.
    pub(crate) fn estimate_size(
        &self,
        keyspace: KeyspaceId,
        counts: impl Fn(Token) -> bool,
    ) -> Estimate {
        self.inner.sizes.estimate(keyspace, self.inner.env.wall(), counts)
    }

    /// Replaces up to `lookups` unverified sizes in the samples with the stored sizes. `round` rotates the stripe that goes
    /// first. Returns whether it was unknown of any of them if it is live. Blocks on disk.
    pub(crate) fn verify_sizes(
        &self,
        keyspace: KeyspaceId,
        mut lookups: usize,
        round: usize,
    ) -> bool {
        let mut had_unknown = false;
        let sizes: &Samples = &self.inner.sizes;
        let count = sizes.shards.len();
        let has_data = |shard: &&Mutex<Shard>| shard.lock().by_keyspace.contains_key(&keyspace);
        let each = lookups.div_ceil(sizes.shards.iter().filter(has_data).count().max(1));
        for shard in sizes.shards.iter().cycle().skip(round % count).take(count) {
            let pending =
                shard.lock().by_keyspace.get(&keyspace).map(|census| census.unverified(each));
            for (revision, key, stored) in pending.unwrap_or_default() {
                // A damaged record keeps its presumed size, and the scrub reports it.
                let Ok(encoded) = self.inner.engine.get(&stored) else { continue };
                let length: usize = encoded.as_ref().map_or(0, Bytes::len);
                let found: Option<Measurement> = encoded.and_then(|bytes| {
                    let end =
                        Record::decode(bytes).map_or(WallTime::MAX, |record| record.live_until());
                    Some(sizes.describe(&stored, length as u64, Some(end))?.record)
                });
                shard.lock().update(keyspace, |sample, _| {
                    had_unknown |= sample.verify(key, revision, found);
                });
                lookups = lookups.saturating_sub(1 + length / LOOKUP_BYTES);
                if lookups == 0 {
                    return had_unknown;
                }
            }
        }
        had_unknown
    }

    /// Samples about `bytes_max` of stored keys from the token `start`, after the key `after`. Returns them, and whether more
    /// follow. Blocks on disk.
    pub(super) fn sample_page(
        &self,
        start: Token,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<(Vec<Bytes>, bool), ReplicaError> {
        let mut range: Range<Vec<u8>> = StoredKey::range((start, Token(u64::MAX)));
        if let Some(after) = after {
            range.start = [after, &[0]].concat();
        }
        let sizes: &Samples = &self.inner.sizes;
        let limit = ScanLimit { entries_max: bytes_max, bytes_max };
        let (entries, has_more) = loop {
            let page =
                self.inner.engine.scan_lengths(range.start.as_slice()..range.end.as_slice(), limit);
            let page = page.map_err(|error| self.inner.read_error(&error))?;
            match page.next {
                Some(next) if page.entries.is_empty() => range.start = next,
                next => break (page.entries, next.is_some()),
            }
        };
        for (stored, length) in &entries {
            let Some(size) = sizes.describe(stored, *length, None) else { continue };
            sizes.update(size, |sample, capacity| {
                sample.set(size.key, size.record, Some(stored), capacity)
            });
        }
        Ok((entries.into_iter().map(|(key, _)| key).collect(), has_more))
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::transaction::decision_key;
    use atoll_protocol::types::RequestId;

    use super::*;

    const KEYSPACE: KeyspaceId = KeyspaceId(7);

    /// A record of 100 bytes in one of 16 partitions.
    fn write(partition: u64) -> (Bytes, Stored) {
        (
            StoredKey::before(Token(partition << 60), KEYSPACE).bytes().clone(),
            Stored::Record(84, WallTime::MAX),
        )
    }

    #[test]
    fn stripes_have_separate_samples_that_add_up() {
        let samples = Samples::new(1, Partitions::new(16).unwrap(), 4);
        let occupied =
            || samples.shards.iter().map(|shard| shard.lock().occupied).collect::<Vec<_>>();
        let estimate = || {
            let share = samples.estimate(KEYSPACE, WallTime::default(), |_| true).to_share(1);
            (share.bytes, share.keys)
        };
        samples.note([1, 5, 14].map(write));
        assert_eq!(occupied(), [0, 1, 1, 0]);
        assert_eq!(estimate(), (300, 3));
        let Range { start, end } = StoredKey::range((Token(5 << 60), Token(u64::MAX)));
        samples.note_dropped(std::slice::from_ref(&(start.as_slice()..end.as_slice())));
        assert_eq!(occupied(), [0, 1, 0, 0]);
        assert_eq!(estimate(), (100, 1));
    }

    #[test]
    fn hidden_keys_are_neither_live_nor_dead() {
        let samples = Samples::new(1, Partitions::new(16).unwrap(), 4);
        // In other kinds, such names are ordinary keys.
        for (keyspace, expected) in [(KEYSPACE.to_serial(), (0, 0)), (KEYSPACE, (1, 1))] {
            for (random, end) in [(1, WallTime::MAX), (2, WallTime::default())] {
                let key = decision_key(RequestId::from_parts(WallTime::default(), random));
                samples
                    .note([(StoredKey::new(keyspace, &key).as_bytes(), Stored::Record(84, end))]);
            }
            let share = samples.estimate(keyspace, WallTime::from_micros(1), |_| true).to_share(1);
            assert_eq!((share.keys, share.dead_keys), expected);
        }
    }
}
