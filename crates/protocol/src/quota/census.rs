//! Estimates the live and the dead records of a keyspace apart. A record is dead once it is deleted or expired.
//!
//! 1. Writes enter the live sample. Each measurement moves the dead entries to a second sample, so that a long wait for a purge
//!    does not make the live estimate coarser.
//! 2. After a start, only sizes are known. A record counts as live until it is looked up.
//!
//! Invariant: a key is in at most one of the samples.

use std::ops::Range;

use super::{Measurement, Sample, SampleKey, Share};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::token::Token;

/// The dead sample has one part in this many of the live sample's capacity. No write depends on its precision.
const DEAD_DIVISOR: usize = 4;

/// The samples of one keyspace.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Census {
    /// The live records, and those that have died since the last measurement or are not verified.
    live: Sample,
    dead: Sample,
    /// The times at which no entry has to change its sample.
    valid: Range<WallTime>,
}

/// The sum of several [`Census`] estimates.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Estimate {
    /// Bytes and keys.
    live: (u64, u64),
    dead: (u64, u64),
}

impl Census {
    /// A number that changes whenever the estimate may have changed.
    pub fn revision(&self) -> u64 {
        self.live.revision() + self.dead.revision()
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.live.is_empty() && self.dead.is_empty()
    }

    /// Whether `key` has an entry.
    pub fn contains(&self, key: SampleKey) -> bool {
        self.live.contains(key) || self.dead.contains(key)
    }

    /// Records a write. If `record` is only assumed, `unverified` is the stored key with which to check it later.
    pub fn set(
        &mut self,
        key: SampleKey,
        record: Measurement,
        unverified: Option<&[u8]>,
        capacity: usize,
    ) {
        self.dead.remove(key);
        self.live.set_measured(key, record, unverified, capacity);
        self.valid.end = self.valid.end.min(record.live_until.unwrap_or(WallTime::MAX));
    }

    /// Notes that `key` is no longer stored.
    pub fn remove(&mut self, key: SampleKey) {
        self.live.remove(key);
        self.dead.remove(key);
    }

    /// Notes that the records with a token that `is_dropped` are no longer stored.
    pub fn remove_tokens(&mut self, is_dropped: impl Fn(Token) -> bool) {
        self.live.remove_tokens(&is_dropped);
        self.dead.remove_tokens(&is_dropped);
    }

    /// See [`Sample::unverified`].
    pub fn unverified(&self, count: usize) -> Vec<(u64, SampleKey, Vec<u8>)> {
        self.live.unverified(count)
    }

    /// Sets what a lookup has found, unless `key` was written after `revision`. Returns whether the end of its life was unknown.
    pub fn verify(&mut self, key: SampleKey, revision: u64, found: Option<Measurement>) -> bool {
        let end: Option<WallTime> = found.and_then(|found| found.live_until);
        self.valid.end = self.valid.end.min(end.unwrap_or(WallTime::MAX));
        self.live.verify_measured(key, revision, found)
    }

    /// Moves the entries that are dead at `now`. If a clock was set back, entries return.
    pub fn advance(&mut self, now: WallTime, capacity: usize) {
        if self.valid.contains(&now) {
            return;
        }
        self.dead.move_to(&mut self.live, capacity, |end| end > now);
        self.live.move_to(&mut self.dead, capacity / DEAD_DIVISOR, |end| end <= now);
        let start: WallTime = self.dead.ends().max().unwrap_or_default();
        self.valid = start..self.live.ends().min().unwrap_or(WallTime::MAX);
    }
}

impl Estimate {
    /// Adds the records of `census` whose token satisfies `counts`, as they are at `now`.
    pub fn add(&mut self, census: &Census, now: WallTime, counts: impl Fn(Token) -> bool) {
        for (sum, is_live) in [(&mut self.live, true), (&mut self.dead, false)] {
            let is_meant = |end: Option<WallTime>| {
                end.is_none_or(|end| end > now || seeded_bug(Mutant::DeadRecordsFillQuota))
                    == is_live
            };
            for sample in [&census.live, &census.dead] {
                let (bytes, keys) =
                    sample.estimate_where(|token, end| is_meant(end) && counts(token));
                *sum = (sum.0 + bytes, sum.1 + keys);
            }
        }
    }

    /// The result, for records in this many `partitions`.
    pub fn to_share(&self, partitions: u64) -> Share {
        let ((bytes, keys), (dead_bytes, dead_keys)) = (self.live, self.dead);
        Share { bytes, keys, dead_bytes, dead_keys, partitions }
    }
}
