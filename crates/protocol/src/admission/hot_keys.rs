//! The requests in flight by key, counted in hash buckets while admission control is shedding load.

use xxhash_rust::xxh3::xxh3_64;

/// A key counts as hot if it accounts for at least one in this many of the requests in flight.
const HOT_ONE_IN: u32 = 8;

/// The minimum number of requests in flight for a key to count as hot. Fewer could reach the `HOT_ONE_IN` fraction by chance.
const HOT_MIN: u32 = 6;

/// The number of hash buckets. One in this many other keys shares the bucket of a hot key, and is treated as hot too.
const BUCKETS: u16 = 4_096;

#[derive(Clone, Debug)]
pub(super) struct HotKeys {
    buckets: Vec<u32>,
    total: u32,
}

impl HotKeys {
    pub(super) fn new() -> Self {
        Self { buckets: vec![0; usize::from(BUCKETS)], total: 0 }
    }

    /// The hash bucket of `key`; `None` if the key is empty.
    pub(super) fn bucket(key: &[u8]) -> Option<u16> {
        u16::try_from(xxh3_64(key) % u64::from(BUCKETS)).ok().filter(|_| !key.is_empty())
    }

    pub(super) fn is_hot(&self, bucket: u16) -> bool {
        let count: Option<&u32> = self.buckets.get(usize::from(bucket));
        count.is_some_and(|count| *count >= HOT_MIN.max(self.total / HOT_ONE_IN))
    }

    pub(super) fn add(&mut self, bucket: u16) {
        if let Some(count) = self.buckets.get_mut(usize::from(bucket)) {
            *count += 1;
            self.total += 1;
        }
    }

    /// Stops counting a finished request. The count can already be zero if the request was admitted during an earlier overload.
    pub(super) fn remove(&mut self, bucket: u16) {
        if let Some(count @ 1..) = self.buckets.get_mut(usize::from(bucket)) {
            *count -= 1;
            self.total -= 1;
        }
    }
}
