//! A bounded sample of one keyspace's records on one node, from which its size is estimated.
//!
//! At level `n`, a record is in the sample with probability `size / 2^n`, and counts with the inverse of that. Its hash decides, so
//! a write finds the entry that it replaces without reading the old record. Each entry keeps its own level, so the level of new
//! writes can fall without a scan.
//!
//! Invariant: until the sample first overflows, it holds every record, and the estimate is exact.

use std::collections::BTreeMap;

use crate::collections::sort;
use crate::time::WallTime;
use crate::token::Token;

/// Added to a record's size when its sampling probability is computed, so that small records are sampled often enough.
const BIAS_BYTES: u64 = 256;

/// The highest sampling level. At this level the sample keeps about one entry per 2^36 bytes (64 GiB) of data.
const LEVEL_MAX: u8 = 36;

/// The fixed-point scale of an entry's weight, which is the number of records that the entry represents.
const UNIT: u64 = 1_024;

/// A record's token, and a hash of its whole key that clients cannot predict.
pub type SampleKey = (Token, u64);

/// A random sample of a keyspace's records on one node, in which larger records are more likely to appear.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Sample {
    entries: BTreeMap<SampleKey, Entry>,
    /// New records are sampled with a probability of about their size divided by 2^level. No entry has a lower level.
    level: u8,
    /// The greatest size that an entry has had.
    bytes_max: u32,
    /// Counts the changes of `entries`.
    revision: u64,
}

/// What is known about a record.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Measurement {
    pub(super) bytes: u32,
    pub(super) live_until: Option<WallTime>,
}

impl Measurement {
    /// A record of `bytes`, with its [`live_until`](crate::record::Record::live_until) if that is known.
    pub fn new(bytes: u32, live_until: Option<WallTime>) -> Self {
        Self { bytes, live_until }
    }
}

#[derive(Debug)]
struct Entry {
    bytes: u32,
    live_until: Option<WallTime>,
    level: u8,
    revision: u64,
    /// The stored key to look up, as long as `bytes` has not been verified against the stored record.
    unverified: Option<Box<[u8]>>,
}

impl Sample {
    /// A number that changes whenever the estimate may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether `key` has an entry.
    pub fn contains(&self, key: SampleKey) -> bool {
        self.may_contain(key) && self.entries.contains_key(&key)
    }

    /// Records that the size of `key` is now `bytes`. If that size is only assumed, `unverified` is the stored key with which to
    /// check it later.
    pub fn set(&mut self, key: SampleKey, bytes: u32, unverified: Option<&[u8]>, capacity: usize) {
        self.set_measured(key, Measurement::new(bytes, Some(WallTime::MAX)), unverified, capacity);
    }

    pub(super) fn set_measured(
        &mut self,
        key: SampleKey,
        Measurement { bytes, live_until }: Measurement,
        unverified: Option<&[u8]>,
        capacity: usize,
    ) {
        if self.entries.len() < capacity / 4 {
            self.level = 0;
        }
        let (level, revision) = (self.level, self.revision + 1);
        let mut entry = Entry { bytes, live_until, level, revision, unverified: None };
        let is_kept = entry.is_selected(key) || (unverified.is_some() && self.contains(key));
        if !is_kept {
            return self.remove(key);
        }
        entry.unverified = unverified.map(Box::from);
        self.revision = entry.revision;
        self.bytes_max = self.bytes_max.max(bytes);
        self.entries.insert(key, entry);
        if self.entries.len() > capacity {
            self.thin(capacity * 3 / 4);
        }
    }

    /// Notes that `key` is no longer stored.
    pub fn remove(&mut self, key: SampleKey) {
        self.revision += u64::from(self.may_contain(key) && self.entries.remove(&key).is_some());
    }

    /// Notes that the records with a token that `is_dropped` are no longer stored.
    pub fn remove_tokens(&mut self, is_dropped: impl Fn(Token) -> bool) {
        self.entries.retain(|(token, _), _| !is_dropped(*token));
        self.revision += 1;
    }

    /// The next `count` entries for [`verify`](Self::verify), with their revisions and stored keys. Those of unknown life come first,
    /// in token order, and then those that have waited longest.
    pub fn unverified(&self, count: usize) -> Vec<(u64, SampleKey, Vec<u8>)> {
        let mut all: Vec<_> =
            self.entries.iter().filter(|(_, entry)| entry.unverified.is_some()).collect();
        let rank =
            |(key, entry): &(&SampleKey, &Entry)| (entry.live_until.map(|_| entry.revision), **key);
        if all.len() > count {
            all.select_nth_unstable_by_key(count, rank);
            all.truncate(count);
        }
        sort::by_key(&mut all, rank);
        all.into_iter()
            .filter_map(|(key, entry)| {
                Some((entry.revision, *key, entry.unverified.as_deref()?.to_vec()))
            })
            .collect()
    }

    /// Sets the size that a lookup has found, unless `key` was written after `revision`.
    pub fn verify(&mut self, key: SampleKey, revision: u64, bytes: Option<u32>) {
        self.verify_measured(
            key,
            revision,
            bytes.map(|bytes| Measurement::new(bytes, Some(WallTime::MAX))),
        );
    }

    /// Returns whether it has changed an entry whose life was unknown.
    pub(super) fn verify_measured(
        &mut self,
        key: SampleKey,
        revision: u64,
        found: Option<Measurement>,
    ) -> bool {
        let Some(entry) = self.entries.get_mut(&key).filter(|entry| entry.revision == revision)
        else {
            return false;
        };
        let before = Measurement::new(entry.bytes, entry.live_until);
        Measurement { bytes: entry.bytes, live_until: entry.live_until } = found.unwrap_or(before);
        entry.unverified = None;
        self.bytes_max = self.bytes_max.max(entry.bytes);
        if found.is_none() || !entry.is_selected(key) {
            self.entries.remove(&key);
        }
        self.revision += 1;
        before.live_until.is_none()
    }

    /// Estimates the total bytes and the number of the records whose token satisfies `counts`.
    pub fn estimate(&self, counts: impl Fn(Token) -> bool) -> (u64, u64) {
        self.estimate_where(|token, _| counts(token))
    }

    /// The same, by token and by the end of the record's life.
    pub(super) fn estimate_where(
        &self,
        counts: impl Fn(Token, Option<WallTime>) -> bool,
    ) -> (u64, u64) {
        let (mut bytes, mut keys): (u64, u64) = (0, 0);
        for (key, entry) in &self.entries {
            if entry.is_selected(*key) && counts(key.0, entry.live_until) {
                let weight = entry.weight();
                bytes = bytes.saturating_add(weight * u64::from(entry.bytes));
                keys += weight;
            }
        }
        (bytes / UNIT, keys / UNIT)
    }

    /// The known ends of the entries' lives.
    pub(super) fn ends(&self) -> impl Iterator<Item = WallTime> {
        self.entries.values().filter_map(|entry| entry.live_until)
    }

    /// Moves the verified entries whose end `moves` to `other`, which has room for `capacity`.
    pub(super) fn move_to(
        &mut self,
        other: &mut Self,
        capacity: usize,
        moves: impl Fn(WallTime) -> bool,
    ) {
        if other.entries.len() < capacity / 4 {
            other.level = 0;
        }
        self.entries.retain(|key, entry| {
            if entry.unverified.is_some() || !entry.live_until.is_some_and(&moves) {
                return true;
            }
            let moved = Entry { level: entry.level.max(other.level), unverified: None, ..*entry };
            if moved.is_selected(*key) {
                other.bytes_max = other.bytes_max.max(moved.bytes);
                other.entries.insert(*key, moved);
            }
            false
        });
        if other.entries.len() > capacity {
            other.thin(capacity * 3 / 4);
        }
        self.revision += 1;
    }

    /// A fast filter that saves most writes to a large keyspace a map lookup. It returns false if a key with this hash would not
    /// be sampled even with the largest record seen so far.
    fn may_contain(&self, (_, hash): SampleKey) -> bool {
        hash % (1_u64 << self.level) < u64::from(self.bytes_max) + BIAS_BYTES
    }

    /// Halves the sampling probability repeatedly, until at most `count` entries are left.
    fn thin(&mut self, count: usize) {
        while self.entries.len() > count && self.level < LEVEL_MAX {
            self.level += 1;
            let level = self.level;
            self.entries.retain(|key, entry| {
                entry.level = entry.level.max(level);
                entry.is_selected(*key)
            });
        }
    }
}

impl Entry {
    fn weight(&self) -> u64 {
        UNIT.max((UNIT << self.level) / self.biased_bytes())
    }

    fn biased_bytes(&self) -> u64 {
        u64::from(self.bytes) + BIAS_BYTES
    }

    /// Whether a record with this hash is sampled at the entry's level. If it is, it is also sampled at all lower levels.
    fn is_selected(&self, (_, hash): SampleKey) -> bool {
        hash % (1_u64 << self.level) < self.biased_bytes()
    }
}
