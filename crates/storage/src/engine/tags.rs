//! [`TagScan`]: scans that the quarantine of other tags does not stop.

use std::ops::Range;

use crate::error::Error;
use crate::value_log::Packer;

use super::scan::{DigestPage, Direction, ScanLimit, ScanPage};
use super::store::Store;
use super::tree::Tree;
use super::view::View;

/// The result of [`Engine::for_tags`](crate::Engine::for_tags).
pub struct TagScan<'a> {
    pub(super) store: &'a Store,
    pub(super) wants: &'a dyn Fn(u64) -> bool,
    pub(super) direction: Direction,
}

impl TagScan<'_> {
    /// Makes [`scan`](Self::scan) and [`scan_digests`](Self::scan_digests) return the last keys of their range, in descending
    /// order. A page's `next` is then the exclusive end of the remaining range.
    #[must_use]
    pub fn reversed(self) -> Self {
        Self { direction: Direction::Reverse, ..self }
    }

    /// Checks that no part of `range` is quarantined for these tags. Reads nothing from disk.
    ///
    /// # Errors
    /// [`Error::Corrupt`].
    pub fn check(&self, range: Range<&[u8]>) -> Result<(), Error> {
        self.store.tree.load().version.check_range(range, self.wants)
    }

    /// Like [`Engine::scan`](crate::Engine::scan), or [`Engine::scan_packed`](crate::Engine::scan_packed) with a `packer`. Reads and
    /// returns only the keys that `takes` accepts. Other keys still count towards the limit on keys examined.
    ///
    /// # Errors
    /// As these methods.
    pub fn scan(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
        packer: Option<&mut Packer>,
    ) -> Result<ScanPage, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        View { direction: self.direction, ..self.view(&tree) }
            .scan_packed(range, limit, takes, packer)
    }

    /// Like [`Engine::scan_digests`](crate::Engine::scan_digests), for the keys that `takes` accepts.
    ///
    /// # Errors
    /// As that method.
    pub fn scan_digests(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<DigestPage, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        View { direction: self.direction, ..self.view(&tree) }.scan_digests(range, limit, takes)
    }

    pub(super) fn view<'a>(&'a self, tree: &'a Tree) -> View<'a> {
        View { wants: self.wants, ..self.store.view(tree) }
    }
}

impl std::fmt::Debug for TagScan<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TagScan").finish_non_exhaustive()
    }
}
