//! Keeps the earliest expiries in a full purge index.
//!
//! A key displaces only keys with more than twice its remaining time, all of one partition at once. Keys with one TTL therefore
//! never displace each other.
//!
//! Invariant: the latest due times are hints. A wrong one costs a scan, and loses no key.

use std::sync::atomic::Ordering::Relaxed;

use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;

use super::{PurgeIndex, weight};
use crate::mutants::{Mutant, seeded_bug};

impl PurgeIndex {
    /// Notes a new entry of `partition`, whose lock the caller holds.
    pub(super) fn raise_latest(&self, partition: Partition, due: WallTime) {
        for latest in self.latest.get(partition.0 as usize).into_iter().chain([&self.latest_of_all])
        {
            latest.fetch_max(due.as_micros(), Relaxed);
        }
    }

    /// Omits the most distant keys of one partition, for a key that is due `at`. Returns false if no key is distant enough.
    pub(super) fn evict_for(&self, at: WallTime, now: WallTime) -> bool {
        let cutoff_below = |latest: u64| {
            Some(WallTime::from_micros(latest.midpoint(now.as_micros())))
                .filter(|midpoint| *midpoint > at.max(now))
        };
        if cutoff_below(self.latest_of_all.load(Relaxed)).is_none() {
            return false;
        }
        let all = self.partitions.iter().zip(&self.latest);
        let Some((partition, latest)) = all.max_by_key(|(_, latest)| latest.load(Relaxed)) else {
            return false;
        };
        let Some(mut part) = self.part(partition) else { return false };
        self.latest_of_all.store(latest.load(Relaxed), Relaxed);
        let Some(cutoff) = cutoff_below(latest.load(Relaxed)) else { return false };
        let mut kept_until = WallTime::default();
        for listing in part.keyspaces.values_mut() {
            let mut keys = std::mem::take(&mut listing.keys);
            keys.retain(|(leaf, key), due| {
                if *due <= cutoff {
                    kept_until = kept_until.max(*due);
                    return true;
                }
                if !seeded_bug(Mutant::EvictedExpiryForgotten) {
                    listing.omit(*leaf, *due);
                }
                self.bytes.fetch_sub(weight(key), Relaxed);
                false
            });
            listing.keys = keys;
        }
        latest.store(kept_until.as_micros(), Relaxed);
        true
    }
}
