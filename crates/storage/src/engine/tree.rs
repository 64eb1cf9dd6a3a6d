//! [`Tree`] is the set of memtables and tables at one point in time. [`CurrentTree`] holds the latest one.
//!
//! Writers, flushes and compactions replace the tree; reads take it without a lock.
//!
//! Invariants
//! - A tree is replaced as a whole: a read that has taken one keeps a consistent one.
//! - Everything in sealed memtables and tables is visible: a read takes the tree first, then the visible sequence number.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;

use crate::memtable::Memtable;
use crate::version::Version;

/// The store's memtables and tables at one moment.
#[derive(Clone)]
pub(super) struct Tree {
    /// The memtable that receives writes.
    pub(super) active: Arc<Memtable>,
    /// Memtables waiting to be flushed, newest first.
    pub(super) sealed: Vec<Arc<Memtable>>,
    pub(super) version: Arc<Version>,
}

impl Tree {
    /// All memtables, newest first.
    pub(super) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.sealed)
    }
}

/// The current tree and the highest sequence number visible to reads.
pub(super) struct CurrentTree {
    tree: ArcSwap<Tree>,
    /// Held while the tree is replaced.
    changing: Mutex<()>,
    sequence_visible: AtomicU64,
}

impl CurrentTree {
    /// Starts with all entries of `tree` visible.
    pub(super) fn new(tree: Tree) -> CurrentTree {
        CurrentTree {
            sequence_visible: tree.active.sequence_last().into(),
            tree: ArcSwap::from_pointee(tree),
            changing: Mutex::new(()),
        }
    }

    /// Borrows the tree briefly. Cheaper than [`load_full`](CurrentTree::load_full).
    pub(super) fn load(&self) -> Guard<Arc<Tree>> {
        self.tree.load()
    }

    /// Returns an owned reference to the tree, for longer use.
    pub(super) fn load_full(&self) -> Arc<Tree> {
        self.tree.load_full()
    }

    /// Returns an owned reference to the current version.
    pub(super) fn version(&self) -> Arc<Version> {
        Arc::clone(&self.tree.load().version)
    }

    /// Replaces the tree with the result of `change`.
    pub(super) fn replace(&self, change: impl FnOnce(&Tree) -> Tree) {
        let _changing = self.changing.lock();
        let next = change(&self.tree.load());
        self.tree.store(Arc::new(next));
    }

    /// Sequence number of the last write that reads see.
    pub(super) fn sequence_visible(&self) -> u64 {
        self.sequence_visible.load(Ordering::Acquire)
    }

    /// Makes all writes up to `sequence` visible. They must already be in memtables or tables.
    pub(super) fn publish(&self, sequence: u64) {
        debug_assert!(sequence <= self.tree.load().active.sequence_last());
        self.sequence_visible.fetch_max(sequence, Ordering::Release);
    }
}
