//! A bounded per-key cache of the context for the next write, and of the acknowledged puts that a get must see.
//!
//! 1. Each reply's context is cached. The key's next put carries it, and so supersedes the values in that reply. If a put
//!    completes during a get, the get's older context is discarded.
//! 2. If a put reports siblings, the key is flagged. The next put reads first, and then supersedes all of them.
//! 3. With `--validate`, the level, client and floor of acknowledged puts are recorded (`workload/staleness`).
//!
//! Invariants
//! - At most [`KEYS_MAX`] keys are cached; a new key then evicts another from its shard. An evicted key needs a read before its
//!   next put, and stale reads of it go undetected.

use std::collections::BTreeMap;

use atoll_client::Context;
use parking_lot::Mutex;

use crate::workload::staleness::{At, overlap};

#[cfg(test)]
mod tests;

/// Maximum cached keys: 100 MB at about 200 bytes each.
const KEYS_MAX: usize = 500_000;

/// Number of lock shards: enough to make contention rare on a busy machine.
const SHARDS: usize = 64;

/// Maximum acknowledged puts remembered per key, one for each pair of consistency level and client. The oldest is evicted first.
const ACKNOWLEDGED_MAX: usize = 8;

/// The result of looking up the context for a put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    /// No context is cached: read first.
    Nothing,
    /// A context that covers all known versions.
    Context(Context),
    /// There are siblings that this process has not seen: read first.
    Siblings,
}

/// The last acknowledged put of a key for one combination of consistency level and client.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Acknowledged {
    at: At,
    floor: u64,
}

#[derive(Debug, Default)]
struct Entry {
    /// The number of recorded writes.
    writes: u64,
    context: Option<Context>,
    siblings: Siblings,
    acknowledged: Vec<Acknowledged>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Siblings {
    #[default]
    Unknown,
    Seen,
}

/// A sharded cache of each key's last context and acknowledged puts.
#[derive(Debug)]
pub(crate) struct Memory {
    shards: Vec<Mutex<BTreeMap<u64, Entry>>>,
    per_shard: usize,
}

impl Default for Memory {
    fn default() -> Self {
        Self::with_capacity(KEYS_MAX)
    }
}

impl Memory {
    fn with_capacity(keys: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { shards, per_shard: keys.div_ceil(SHARDS) }
    }

    /// Looks up the context for a put of `key`.
    pub(crate) fn known(&self, key: u64) -> Known {
        self.with(key, |shard| match shard.get(&key) {
            Some(Entry { siblings: Siblings::Seen, .. }) => Known::Siblings,
            Some(Entry { context: Some(context), .. }) => Known::Context(context.clone()),
            Some(_) | None => Known::Nothing,
        })
    }

    /// The number of recorded writes of `key`. A get reads it before starting, to detect concurrent writes.
    pub(crate) fn writes(&self, key: u64) -> u64 {
        self.with(key, |shard| shard.get(&key).map_or(0, |entry| entry.writes))
    }

    /// Caches the context from a get, unless the key's write count has changed from `writes` since the get started.
    pub(crate) fn note_seen(&self, key: u64, context: &Context, writes: u64) {
        self.change(key, |entry| {
            if entry.writes == writes {
                entry.context = Some(context.clone());
                entry.siblings = Siblings::Unknown;
            }
        });
    }

    /// Caches the context returned by a write.
    pub(crate) fn note_written(&self, key: u64, context: &Context) {
        self.change(key, |entry| {
            entry.writes += 1;
            entry.context = Some(context.clone());
        });
    }

    /// Flags `key` as having siblings.
    pub(crate) fn note_siblings(&self, key: u64) {
        self.change(key, |entry| entry.siblings = Siblings::Seen);
    }

    /// Records an acknowledged put, which supersedes the sequence numbers below `floor`.
    pub(crate) fn note_acknowledged(&self, key: u64, at: At, floor: u64) {
        self.change(key, |entry| {
            let known = entry.acknowledged.iter_mut().find(|known| known.at == at);
            match known {
                Some(known) => known.floor = known.floor.max(floor),
                None => {
                    if entry.acknowledged.len() >= ACKNOWLEDGED_MAX {
                        entry.acknowledged.remove(0);
                    }
                    entry.acknowledged.push(Acknowledged { at, floor });
                }
            }
        });
    }

    /// Returns two floors (sequence numbers below which values of `key` are superseded): the highest among the acknowledged puts
    /// that a get at the level and datacenter `at` must see, and the highest among all acknowledged puts.
    pub(crate) fn to_see(&self, key: u64, at: At) -> (Option<u64>, Option<u64>) {
        self.with(key, |shard| {
            let puts = shard.get(&key).map_or(&[][..], |entry| &entry.acknowledged);
            let bound = puts.iter().filter(|put| overlap(put.at, at)).map(|put| put.floor).max();
            (bound, puts.iter().map(|put| put.floor).max())
        })
    }

    fn change(&self, key: u64, change: impl FnOnce(&mut Entry)) {
        self.with(key, |shard| {
            if !shard.contains_key(&key) && shard.len() >= self.per_shard {
                // Evict the next key in numeric order, regardless of how recently it was used.
                let next = shard.range(key..).next().or_else(|| shard.iter().next());
                let victim = next.map(|(key, _)| *key);
                victim.and_then(|victim| shard.remove(&victim));
            }
            change(shard.entry(key).or_default());
        });
    }

    fn with<T>(&self, key: u64, act: impl FnOnce(&mut BTreeMap<u64, Entry>) -> T) -> T {
        let index = usize::try_from(atoll_prng::mix(key) % self.shards.len() as u64);
        let shard = index.ok().and_then(|index| self.shards.get(index));
        let shard = shard.expect("the remainder is below the number of shards");
        act(&mut shard.lock())
    }
}
