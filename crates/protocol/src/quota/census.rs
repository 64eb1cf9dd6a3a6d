//! Estimates the live and the dead records of a keyspace apart. A record is dead once it is deleted or expired.
//!
//! 1. Writes enter the live sample. Each measurement moves the dead entries to a second sample, so that a long wait for a purge
//!    does not make the live estimate coarser.
//! 2. After a start, only sizes are known. Records that were not looked up yet are divided like those that were.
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
    /// In bytes and in keys.
    looked_up: [LookedUp; 2],
}

/// The weight of the records of unknown life that were looked up recently.
#[derive(Clone, Copy, Debug, Default)]
struct LookedUp {
    all: u64,
    live: u64,
}

/// The sum of several [`Census`] estimates.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Estimate {
    /// Bytes and keys.
    live: (u64, u64),
    dead: (u64, u64),
    unknown: (u64, u64),
    looked_up: [LookedUp; 2],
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

    /// Sets what a lookup has found at `now`, unless `key` was written after `revision`.
    pub fn verify(
        &mut self,
        key: SampleKey,
        revision: u64,
        found: Option<Measurement>,
        now: WallTime,
    ) {
        let weights: Option<[u64; 2]> = self.live.verify_measured(key, revision, found);
        let Some(end) = found.and_then(|of| of.live_until) else { return };
        self.valid.end = self.valid.end.min(end);
        for (sum, weight) in self.looked_up.iter_mut().zip(weights.unwrap_or_default()) {
            sum.all += weight;
            sum.live += weight * u64::from(end > now);
        }
    }

    /// Moves the entries that are dead at `now`. If a clock was set back, entries return.
    pub fn advance(&mut self, now: WallTime, capacity: usize) {
        // Purges and expiries change the proportion, so earlier lookups fade.
        self.looked_up =
            self.looked_up.map(|of| LookedUp { all: of.all * 3 / 4, live: of.live * 3 / 4 });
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
        let sums = [
            (&mut self.live, Some(true)),
            (&mut self.dead, Some(false)),
            (&mut self.unknown, None),
        ];
        for (sum, is_live) in sums {
            let is_meant = |end: Option<WallTime>| {
                end.map(|end| end > now || seeded_bug(Mutant::DeadRecordsFillQuota)) == is_live
            };
            for sample in [&census.live, &census.dead] {
                let (bytes, keys) =
                    sample.estimate_where(|token, end| is_meant(end) && counts(token));
                *sum = (sum.0 + bytes, sum.1 + keys);
            }
        }
        for (sum, own) in self.looked_up.iter_mut().zip(census.looked_up) {
            *sum = LookedUp { all: sum.all + own.all, live: sum.live + own.live };
        }
    }

    /// The result, for records in this many `partitions`.
    pub fn to_share(&self, partitions: u64) -> Share {
        let live_part = |unknown: u64, LookedUp { all, live }| {
            let part = (u128::from(unknown) * u128::from(live)).checked_div(all.into());
            part.and_then(|part| u64::try_from(part).ok()).unwrap_or(unknown)
        };
        let (bytes, keys) = (
            live_part(self.unknown.0, self.looked_up[0]),
            live_part(self.unknown.1, self.looked_up[1]),
        );
        Share {
            bytes: self.live.0 + bytes,
            keys: self.live.1 + keys,
            dead_bytes: self.dead.0 + self.unknown.0 - bytes,
            dead_keys: self.dead.1 + self.unknown.1 - keys,
            partitions,
        }
    }
}
