//! The reserve, and the admission of writes when disk space is short.
//!
//! The reserve is a placeholder file that occupies `reserve_bytes` of disk space.
//!
//! 1. It is created when the store is opened, or later, while the disk has room.
//! 2. Ordinary writes are refused below `free_bytes_min`. Writes that lead to free space have lower limits ([`Purpose`]), and
//!    release the reserve when they reach them.
//! 3. Opening needs room for a copy of the log's tail; flush and compaction need room before they free any. Where the disk
//!    is full, the reserve is released and the work is tried once more.
//!
//! Invariants
//! - The reserve is optional: the engine also works on a disk that cannot preallocate space.
//! - While the engine is open, ordinary writes do not use the space of a released reserve.

use parking_lot::Mutex;

use crate::batch::Purpose;
use crate::disk::Disk;
use crate::error::{Error, Limit};
use crate::files::{RESERVE, ROOT};
use crate::options::Options;

/// Manages the reserve: a placeholder file that sets disk space aside, and is deleted when the disk fills up.
#[derive(Default)]
pub(super) struct Reserve {
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// Not yet created, or its existence has not been checked.
    #[default]
    Absent,
    Held,
    /// Removed since the store was opened.
    Released,
}

impl Reserve {
    /// Creates the reserve if it is missing and the disk has enough free space.
    pub(super) fn ensure(&self, disk: &dyn Disk, options: &Options) {
        if options.reserve_bytes == 0 || self.is_held() {
            return;
        }
        let exists = || disk.list(ROOT).is_ok_and(|names| names.iter().any(|name| name == RESERVE));
        // Creating the reserve for the first time requires extra free space. A released one is recreated without that margin, as
        // soon as there is enough space for ordinary writes.
        let margin = if *self.state.lock() == State::Released { 0 } else { options.reserve_bytes };
        let wanted = options.free_bytes_min.saturating_add(options.reserve_bytes + margin);
        let has_room = || disk.free_bytes().is_ok_and(|free| free >= wanted);
        // Ignore failures: the reserve is optional, and the next call retries.
        if exists() || has_room() && disk.allocate(RESERVE, options.reserve_bytes).is_ok() {
            *self.state.lock() = State::Held;
        }
    }

    /// Releases the reserve if `error` reports a full disk. Returns whether it was released.
    pub(super) fn release_if_full(&self, disk: &dyn Disk, error: &Error) -> bool {
        matches!(error, Error::Overloaded { what: Limit::DiskFreeBytes, .. }) && self.release(disk)
    }

    /// Removes the reserve. Returns whether there was one.
    pub(super) fn release(&self, disk: &dyn Disk) -> bool {
        let is_removed = disk.remove(RESERVE).is_ok();
        if is_removed {
            *self.state.lock() = State::Released;
        }
        is_removed
    }

    /// Whether the reserve file exists.
    pub(super) fn is_held(&self) -> bool {
        *self.state.lock() == State::Held
    }

    /// Free bytes below which a write of `purpose` is refused.
    pub(super) fn limit(&self, options: &Options, purpose: Purpose) -> u64 {
        let eighth = options.free_bytes_min / 8;
        match purpose {
            Purpose::Store if *self.state.lock() == State::Released => {
                options.free_bytes_min.saturating_add(options.reserve_bytes)
            }
            Purpose::Store | Purpose::CatchUp => options.free_bytes_min,
            Purpose::Tombstone => 6 * eighth,
            Purpose::Delete => 5 * eighth,
            Purpose::Dequeue => eighth,
        }
    }
}
