//! Keeps a [`Sample`] of each keyspace's records in memory, to estimate its size without a scan.
//!
//! Writes update the samples, and the startup pass of the key index adds the stored records. A merge operand is its sender's whole
//! record, and so usually the result of the merge. Where it replaces a sampled record, a later measurement looks the size up.
//!
//! Invariants
//! - A write is noted after it can be read.
//! - The lock is never held while the disk is read.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quota::{Sample, SampleKey};
use atoll_protocol::token::Token;
use atoll_storage::ScanLimit;
use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Replica, ReplicaError, StoredKey};

/// The entries that the keyspaces with data share: about 20 MiB.
const ENTRIES_TOTAL: usize = 1 << 18;

/// The least capacity of a sample: a standard error of about 6%.
const ENTRIES_MIN: usize = 512;

/// The greatest capacity of a sample: a standard error of about 1.5%.
const ENTRIES_MAX: usize = 8_192;

pub(super) struct Samples {
    /// Differs between nodes, so that their errors average out.
    seed: u64,
    by_keyspace: Mutex<BTreeMap<KeyspaceId, Sample>>,
    /// Whether the startup pass has ended.
    is_complete: AtomicBool,
}

/// What a write has stored, with its length.
#[derive(Clone, Copy)]
pub(super) enum Stored {
    Record(usize),
    Operand(usize),
    Nothing,
}

/// The size of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordSize {
    keyspace: KeyspaceId,
    key: SampleKey,
    bytes: u32,
}

impl Samples {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, by_keyspace: Mutex::default(), is_complete: AtomicBool::new(false) }
    }

    /// Describes a record of `length` bytes under a `stored` key.
    pub(super) fn describe(&self, stored: &[u8], length: u64) -> Option<RecordSize> {
        Some(RecordSize {
            keyspace: StoredKey::keyspace_in(stored)?,
            key: (StoredKey::head(stored)?, xxh3_64_with_seed(stored, self.seed)),
            bytes: u32::try_from(stored.len() as u64 + length).unwrap_or(u32::MAX),
        })
    }

    /// Notes the writes of a successful batch.
    pub(super) fn note(&self, writes: impl IntoIterator<Item = (Bytes, Stored)>) {
        let mut samples = self.by_keyspace.lock();
        for (key, stored) in writes {
            let length: usize = match stored {
                Stored::Record(length) | Stored::Operand(length) => length,
                Stored::Nothing => 0,
            };
            let Some(size) = self.describe(&key, length as u64) else { continue };
            let capacity: usize = capacity(samples.len());
            let sample: &mut Sample = samples.entry(size.keyspace).or_default();
            match stored {
                Stored::Nothing => sample.remove(size.key),
                Stored::Operand(_) if sample.contains(size.key) => {
                    sample.set(size.key, size.bytes, Some(&*key), capacity)
                }
                Stored::Record(_) | Stored::Operand(_) => {
                    sample.set(size.key, size.bytes, None, capacity)
                }
            }
        }
    }

    /// Notes an ingested record, unless a write, which is usually newer, has been sampled.
    pub(super) fn note_ingested(&self, size: RecordSize) {
        self.update(size.keyspace, |sample, capacity| {
            if !sample.contains(size.key) {
                sample.set(size.key, size.bytes, None, capacity);
            }
        });
    }

    /// Notes that `ranges` of whole tokens were dropped.
    pub(super) fn note_dropped(&self, ranges: &[Range<&[u8]>]) {
        let mut sorted: Vec<Range<&[u8]>> = ranges.to_vec();
        sorted.sort_unstable_by_key(|range| range.start);
        let is_dropped = |token: Token| {
            let head: [u8; 8] = token.0.to_be_bytes();
            let next: usize = sorted.partition_point(|range| range.end <= head.as_slice());
            sorted.get(next).is_some_and(|range| range.start <= head.as_slice())
        };
        let keyspaces: Vec<KeyspaceId> = self.by_keyspace.lock().keys().copied().collect();
        for keyspace in keyspaces {
            self.update(keyspace, |sample, _| sample.remove_tokens(is_dropped));
        }
    }

    /// Notes the end of the startup pass.
    pub(super) fn complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }

    fn update<T>(&self, keyspace: KeyspaceId, update: impl FnOnce(&mut Sample, usize) -> T) -> T {
        let mut samples = self.by_keyspace.lock();
        let capacity: usize = capacity(samples.len());
        update(samples.entry(keyspace).or_default(), capacity)
    }
}

impl Replica {
    /// The [revision](Sample::revision) of each keyspace that has had records; `None` during the startup pass.
    pub(crate) fn size_revisions(&self) -> Option<BTreeMap<KeyspaceId, u64>> {
        let sizes: &Samples = &self.inner.sizes;
        sizes.is_complete.load(Ordering::Acquire).then(|| {
            sizes.by_keyspace.lock().iter().map(|(id, sample)| (*id, sample.revision())).collect()
        })
    }

    /// The bytes and the number of the records with a token that `counts`. Blocks on disk for at most `lookups` keys.
    pub(crate) fn estimate_size(
        &self,
        keyspace: KeyspaceId,
        lookups: usize,
        counts: impl Fn(Token) -> bool,
    ) -> (u64, u64) {
        let sizes: &Samples = &self.inner.sizes;
        let pending = sizes.by_keyspace.lock().get(&keyspace).map(|of| of.unverified(lookups));
        let Some(pending) = pending else { return (0, 0) };
        for (revision, key, stored) in pending {
            // A damaged record keeps its presumed size, and the scrub reports it.
            if let Ok(length) = self.inner.engine.length(&stored) {
                let size = length.and_then(|length| sizes.describe(&stored, length));
                sizes.update(keyspace, |sample, _| {
                    sample.verify(key, revision, size.map(|of| of.bytes))
                });
            }
        }
        sizes.update(keyspace, |sample, _| sample.estimate(counts))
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
        let (sizes, sequence): (&Samples, u64) = (&self.inner.sizes, self.sequence());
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
            let Some(size) = sizes.describe(stored, *length) else { continue };
            sizes.update(size.keyspace, |sample, capacity| {
                let unverified: Option<&[u8]> = (self.sequence() != sequence).then_some(&**stored);
                sample.set(size.key, size.bytes, unverified, capacity);
            });
        }
        Ok((entries.into_iter().map(|(key, _)| key).collect(), has_more))
    }
}

/// The capacity of each sample, if there are that many `samples`.
fn capacity(samples: usize) -> usize {
    (ENTRIES_TOTAL / samples.max(1)).clamp(ENTRIES_MIN, ENTRIES_MAX)
}
