//! [`Store`]: the engine's shared state: the disk, the cache, the manifest, and the tree that reads see.
//!
//! This is the lowest layer of the engine. The writer, flusher and compactor use it, and it depends on none of them.
//!
//! 1. Reads take a [`View`] of the current tree.
//! 2. Flush and compaction make new files in an [`output_context`](Store::output_context), and commit them with
//!    [`install`](Store::install).
//! 3. Files that leave the store wait in [`Removals`] for their last reader.
//!
//! Invariant: only its own methods take its locks (manifest, tree, removals), in this order, and take no other lock of the
//! engine meanwhile.

mod install;

mod removals;

use std::sync::Arc;

use parking_lot::Mutex;

use crate::cache::{Cache, CacheUse};
use crate::compaction::{FileIds, OutputContext};
use crate::disk::Disk;
use crate::manifest::Manifest;
use crate::merge::MergeOperator;
use crate::options::Options;
use crate::sstable::TableContext;
use crate::value_log::ValueFiles;
use crate::version::Version;

use super::health::Health;
use super::recent::RecentKeys;
use super::reserve::Reserve;
use super::sample::Deletions;
use super::scan::Direction;
use super::shrinks::WrittenKeys;
use super::statistics::Counters;
use super::tree::{CurrentTree, Tree};
use super::view::{ValueReader, View};

pub(super) use install::{Change, Flushed};
pub(super) use removals::{Removal, Removals, unlink};

/// The shared state of an open store.
pub(super) struct Store {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) options: Options,
    pub(super) merge: Arc<dyn MergeOperator>,
    pub(super) health: Arc<Health>,
    pub(super) counters: Counters,
    pub(super) cache: Arc<Cache>,
    pub(super) file_ids: FileIds,
    pub(super) tree: CurrentTree,
    pub(super) removals: Removals,
    pub(super) reserve: Reserve,
    pub(super) deletions: Deletions,
    /// A sample of the keys written since reclamation was last planned.
    pub(super) written_keys: Mutex<WrittenKeys>,
    pub(super) recent: RecentKeys,
    pub(super) value_files: ValueFiles,
    manifest: Mutex<Manifest>,
}

/// The state that recovery has loaded.
pub(super) struct Recovered {
    pub(super) cache: Arc<Cache>,
    pub(super) file_ids: FileIds,
    pub(super) value_files: ValueFiles,
    pub(super) manifest: Manifest,
    pub(super) tree: Tree,
}

impl Store {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        options: Options,
        merge: Arc<dyn MergeOperator>,
        recovered: Recovered,
    ) -> Store {
        let Recovered { cache, file_ids, value_files, manifest, tree } = recovered;
        Store {
            disk,
            options,
            merge,
            health: Arc::default(),
            counters: Counters::default(),
            cache,
            file_ids,
            tree: CurrentTree::new(tree),
            removals: Removals::default(),
            reserve: Reserve::default(),
            deletions: Deletions::default(),
            written_keys: Mutex::default(),
            recent: RecentKeys::default(),
            value_files,
            manifest: Mutex::new(manifest),
        }
    }

    /// Returns a view at the current sequence number. `tree` must have been loaded just before.
    pub(super) fn view<'a>(&'a self, tree: &'a Tree) -> View<'a> {
        // The tree was loaded first, so this sequence number covers all its sealed memtables and tables.
        let sequence = self.tree.sequence_visible();
        debug_assert!(tree.sealed.iter().all(|memtable| memtable.sequence_last() <= sequence));
        View {
            tree,
            sequence,
            cache: &self.cache,
            merge: &*self.merge,
            wants: &|_| true,
            direction: Direction::Forward,
        }
    }

    /// A value reader for background work on `version`. It does not fill the cache.
    pub(super) fn reading<'a>(&'a self, version: &'a Version) -> ValueReader<'a> {
        ValueReader { version, cache: &self.cache, usage: CacheUse::Bypass }
    }

    /// The dependencies for creating output files.
    pub(super) fn output_context<'a>(&'a self, reading: &'a ValueReader<'a>) -> OutputContext<'a> {
        OutputContext {
            tables: TableContext {
                disk: &*self.disk,
                values: &self.value_files,
                cache: &self.cache,
            },
            options: &self.options,
            file_ids: &self.file_ids,
            values: reading,
        }
    }

    /// The free disk space. If it cannot be measured, returns `u64::MAX` and leaves it to the next write to report the error.
    pub(super) fn free_bytes(&self) -> u64 {
        self.disk.free_bytes().unwrap_or(u64::MAX)
    }

    /// Unlinks obsolete files that no reader still holds.
    pub(super) fn sweep(&self) {
        self.removals.sweep(&*self.disk);
    }
}
