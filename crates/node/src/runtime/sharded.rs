//! State that every request changes, split over several locks so that cores rarely contend.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

/// The number of shards: one for each stripe of the largest node.
const SHARDS: u8 = 16;

/// Several instances of `T`, chosen by a number.
#[derive(Debug, Default)]
pub(crate) struct Sharded<T>(Box<[Shard<T>; SHARDS as usize]>);

/// Aligned so that no two share a cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard<T>(Mutex<T>);

impl<T> Sharded<T> {
    /// Locks the instance that `number` belongs to.
    pub(crate) fn lock(&self, number: u64) -> MutexGuard<'_, T> {
        let [low, ..] = number.to_le_bytes();
        self.0.get(usize::from(low % SHARDS)).expect("the remainder is in range").0.lock()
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

/// A number that identifies the calling thread. It must not affect the order of events: a simulation can run on any thread.
pub(crate) fn thread_number() -> u64 {
    static THREADS: AtomicU64 = AtomicU64::new(0);
    thread_local! {
        static NUMBER: u64 = THREADS.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| *number)
}
