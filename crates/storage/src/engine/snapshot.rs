//! [`Snapshot`]: a point-in-time view that lasts across reads.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::{Cache, CacheUse};
use crate::error::Error;
use crate::merge::MergeOperator;

use super::health::Health;
use super::scan::{Direction, ScanLimit, ScanPage};
use super::tree::Tree;
use super::view::View;

/// A consistent view of the store that later writes, flushes and compactions do not change.
///
/// Pins memtables, tables and value files until it is dropped, so keep it short-lived. Cheap to clone.
#[derive(Clone)]
pub struct Snapshot {
    pub(super) tree: Arc<Tree>,
    pub(super) sequence: u64,
    pub(super) cache: Arc<Cache>,
    pub(super) merge: Arc<dyn MergeOperator>,
    pub(super) health: Arc<Health>,
}

impl Snapshot {
    /// The value of `key` at the snapshot's moment. See [`Engine::get`](super::Engine::get).
    ///
    /// # Errors
    /// As [`Engine::get`](super::Engine::get).
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.health.check_readable()?;
        self.view().get(key, CacheUse::Fill)
    }

    /// A page of the range at the snapshot's moment. See [`Engine::scan`](super::Engine::scan).
    ///
    /// # Errors
    /// As [`Engine::scan`](super::Engine::scan).
    pub fn scan(&self, range: Range<&[u8]>, limit: ScanLimit) -> Result<ScanPage, Error> {
        self.health.check_readable()?;
        self.view().scan(range, limit, &|_| true)
    }

    /// Sequence number of the last write that is visible here.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    fn view(&self) -> View<'_> {
        View {
            tree: &self.tree,
            direction: Direction::Forward,
            sequence: self.sequence,
            cache: &self.cache,
            merge: &*self.merge,
            wants: &|_| true,
        }
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}
