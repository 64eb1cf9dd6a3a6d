//! [`Names`]: the map from paths to files, and its unsynced changes.
//!
//! Used by `volume.rs` only.
//!
//! 1. `cached` is what the process sees, `durable` what was synced, `pending` leads from the one to the other.
//! 2. A sync of a directory applies the pending changes of that directory to `durable`, in order.
//! 3. After a crash any subset of the pending changes may have been applied, as long as each name's changes are a
//!    prefix: a change survives only if every earlier one of the same name does.
//!
//! A rename between directories becomes durable with a sync of the target's directory.
//!
//! Invariant: `durable` plus all of `pending` is `cached`.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a file independently of its name, like an inode number.
pub(super) type FileNumber = u64;

pub(super) type NameMap = BTreeMap<Arc<str>, FileNumber>;

/// A directory operation: the creation, removal or renaming of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NameChange {
    /// A new file.
    Create(Arc<str>, FileNumber),
    /// Unlinks the name.
    Remove(Arc<str>),
    /// A rename from the first path to the second.
    Rename(Arc<str>, Arc<str>),
}

/// The file names of a disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    cached: NameMap,
    durable: NameMap,
    pending: Vec<NameChange>,
}

impl Names {
    /// The names visible to the process.
    pub(super) fn cached(&self) -> &NameMap {
        &self.cached
    }

    /// The unsynced name changes, oldest first.
    pub(super) fn pending(&self) -> &[NameChange] {
        &self.pending
    }

    /// Applies a change without making it durable.
    pub(super) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    /// Makes every change in `dir` durable, and those of other directories that they build on.
    pub(super) fn sync_dir(&mut self, dir: &str) {
        let mut due: Vec<bool> =
            self.pending.iter().map(|change| parent(change.place()) == dir).collect();
        for (earlier, later) in self.dependencies().into_iter().rev() {
            if due.get(later) == Some(&true)
                && let Some(due) = due.get_mut(earlier)
            {
                *due = true;
            }
        }
        let mut due = due.into_iter();
        for change in std::mem::take(&mut self.pending) {
            if due.next() == Some(true) {
                change.apply(&mut self.durable);
            } else {
                self.pending.push(change);
            }
        }
        debug_assert!(self.with_pending(|_| true) == self.cached);
    }

    /// The names after a crash that preserves the pending changes selected by `keep`.
    pub(super) fn with_pending(&self, keep: impl Fn(usize) -> bool) -> NameMap {
        let mut names = self.durable.clone();
        for (index, change) in self.pending.iter().enumerate() {
            if keep(index) {
                change.apply(&mut names);
            }
        }
        names
    }

    /// Creates a name table in which all of `names` are already durable.
    pub(super) fn synced(names: NameMap) -> Self {
        Self { cached: names.clone(), durable: names, pending: Vec::new() }
    }

    /// Pairs of pending changes (earlier, later) in which the later survives only if the earlier does. Sorted by the later one.
    pub(super) fn dependencies(&self) -> Vec<(usize, usize)> {
        let mut pairs = Vec::new();
        for (later, change) in self.pending.iter().enumerate() {
            let before = self.pending.iter().take(later).enumerate();
            let needed = before.filter(|(_, earlier)| earlier.touches(change));
            pairs.extend(needed.map(|(earlier, _)| (earlier, later)));
        }
        pairs
    }

    /// The files that have a name now, or may have one after a crash.
    pub(super) fn files(&self) -> impl Iterator<Item = FileNumber> {
        let created = self.pending.iter().filter_map(|change| match change {
            NameChange::Create(_, file) => Some(*file),
            NameChange::Remove(_) | NameChange::Rename(..) => None,
        });
        self.cached.values().chain(self.durable.values()).copied().chain(created)
    }

    /// A name of `file`, for reports.
    pub(super) fn name_of(&self, file: FileNumber) -> &str {
        let named = self.cached.iter().chain(&self.durable).find(|(_, meant)| **meant == file);
        named.map_or("a file without a name", |(name, _)| name)
    }
}

impl NameChange {
    fn apply(&self, names: &mut NameMap) {
        match self {
            Self::Create(name, file) => {
                names.insert(Arc::clone(name), *file);
            }
            Self::Remove(name) => {
                names.remove(name);
            }
            Self::Rename(from, to) => {
                if let Some(file) = names.remove(from) {
                    names.insert(Arc::clone(to), file);
                }
            }
        }
    }

    fn touched(&self) -> [&Arc<str>; 2] {
        match self {
            Self::Create(name, _) | Self::Remove(name) => [name, name],
            Self::Rename(from, to) => [from, to],
        }
    }

    fn touches(&self, other: &Self) -> bool {
        self.touched().iter().any(|name| other.touched().contains(name))
    }

    /// The path whose directory must be synced to make this change durable.
    fn place(&self) -> &str {
        match self {
            Self::Create(name, _) | Self::Remove(name) | Self::Rename(_, name) => name,
        }
    }
}

impl std::fmt::Display for NameChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Create(name, _) => write!(f, "create {name}"),
            Self::Remove(name) => write!(f, "remove {name}"),
            Self::Rename(from, to) => write!(f, "rename {from} to {to}"),
        }
    }
}

/// The directory that holds `path`.
pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
