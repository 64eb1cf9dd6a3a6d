//! State that every request changes, split over several locks so that cores rarely contend.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::runtime::env::Sizing;

/// Several instances of `T`, chosen by a number.
#[derive(Debug)]
pub(crate) struct Sharded<T>(Box<[Shard<T>]>);

/// One instance with its lock, aligned so that no two shards share a cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard<T>(Mutex<T>);

impl<T: Default> Default for Sharded<T> {
    /// Creates the minimum number of shards, as for a node with one request thread.
    fn default() -> Self {
        Self::new(Sizing::new(1, None))
    }
}

impl<T: Default> Sharded<T> {
    pub(crate) fn new(sizing: Sizing) -> Self {
        Self((0..sizing.shards()).map(|_| Shard::default()).collect())
    }
}

impl<T> Sharded<T> {
    /// Locks the instance that `number` belongs to.
    pub(crate) fn lock(&self, number: u64) -> MutexGuard<'_, T> {
        self.0.get(shard_index(number, self.0.len())).expect("the remainder is in range").0.lock()
    }

    /// Locks the instance of the calling thread. Threads beyond the number of instances share them.
    pub(crate) fn lock_own(&self) -> MutexGuard<'_, T> {
        self.lock(thread_number())
    }

    /// Locks each instance in turn.
    pub(crate) fn each(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        self.0.iter().map(|shard| shard.0.lock())
    }
}

/// The remainder of `number` divided by `count`, which is a power of two.
#[inline]
pub(crate) fn shard_index(number: u64, count: usize) -> usize {
    debug_assert!(count.is_power_of_two());
    usize::try_from(number & (count as u64 - 1)).unwrap_or(0)
}

/// A number that identifies the calling thread. It must not affect the order of events: a simulation can run on any thread.
pub(crate) fn thread_number() -> u64 {
    static THREADS: AtomicU64 = AtomicU64::new(0);
    thread_local! {
        static NUMBER: u64 = THREADS.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| *number)
}
