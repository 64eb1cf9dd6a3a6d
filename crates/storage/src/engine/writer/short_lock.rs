//! A mutex for critical sections of a few microseconds. Sleeping and waking takes longer than that, so one waiter may spin.
//!
//! A thread spins only if it is the sole waiter. Otherwise it could take the lock ahead of sleeping threads, which would be woken
//! for nothing (decision 0020).

use std::hint;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Spin attempts, and pause instructions per attempt: about 10 to 40 µs in total, or several critical sections.
const TRIES: u32 = 128;
const PAUSES_PER_TRY: u32 = 8;

/// Wraps the standard library's mutex. The one in `parking_lot` periodically hands a contended lock to the longest waiter, which
/// causes a context switch per batch when there are many writers.
pub(super) struct ShortLock<T> {
    mutex: Mutex<T>,
    /// Threads that wait in [`lock_spinning`](Self::lock_spinning).
    waiting: AtomicU32,
}

impl<T> ShortLock<T> {
    pub(super) fn new(content: T) -> Self {
        Self { mutex: Mutex::new(content), waiting: AtomicU32::new(0) }
    }

    /// Acquires the lock if it is free.
    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.mutex.try_lock().ok()
    }

    /// Acquires the lock without spinning. Ignores mutex poisoning: a panic also poisons the engine, which every caller checks.
    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Acquires a lock that should be released shortly. Spins first if no other thread is waiting.
    pub(super) fn lock_spinning(&self) -> MutexGuard<'_, T> {
        if let Some(guard) = self.try_lock() {
            return guard;
        }
        let is_alone = self.waiting.fetch_add(1, Ordering::Relaxed) == 0;
        let mut tries = 0..if is_alone { TRIES } else { 0 };
        let acquired = tries.find_map(|_| {
            (0..PAUSES_PER_TRY).for_each(|_| hint::spin_loop());
            self.try_lock()
        });
        let guard = acquired.unwrap_or_else(|| self.lock());
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        guard
    }
}
