//! [`Counted`]: a redb storage backend that counts the syncs of the file header.
//!
//! redb does not report how far a failed commit got. With two-phase commits, the number of syncs shows it:
//!
//! ```text
//! write the pages and the header's secondary commit slot ─▶ sync ─▶ make that slot the primary ─▶ sync
//!                                        nothing has changed │ the change may be found when the file is opened again
//! ```
//!
//! Invariant: a sync is counted only if it succeeded and followed a write of the header. redb also syncs when it grows the file.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use redb::{BackendError, StorageBackend};

/// The position of redb's header in the file.
const HEADER_OFFSET: u64 = 0;

/// Wraps a redb backend and counts its header syncs.
#[derive(Debug)]
pub(super) struct Counted<B> {
    inner: B,
    syncs: Arc<AtomicU64>,
    is_header_unsynced: AtomicBool,
}

impl<B> Counted<B> {
    pub(super) fn new(inner: B, syncs: Arc<AtomicU64>) -> Self {
        Self { inner, syncs, is_header_unsynced: AtomicBool::new(false) }
    }
}

impl<B: StorageBackend> StorageBackend for Counted<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.inner.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.inner.sync_data()?;
        if self.is_header_unsynced.swap(false, Ordering::Relaxed) {
            self.syncs.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.is_header_unsynced.fetch_or(offset == HEADER_OFFSET, Ordering::Relaxed);
        self.inner.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.inner.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.query_lock_range(start, end)
    }
}
