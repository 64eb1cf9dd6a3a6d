//! The state of an expunge pass, and the units of work that it needs. `engine/reclaim/expunge.rs` starts and finishes the pass.
//!
//! 1. *Merging*: each level in turn is merged down in key order, so that every deletion or overwrite meets the entries it hides.
//! 2. The latest dictionary is retired, and the next file id becomes the *floor*.
//! 3. *Rewriting*: the value files below the floor are emptied in batches, then the remaining tables below it are rewritten.
//!
//! Merging follows key ranges, not sequence numbers: a compaction may replace an old tombstone with a later write of its key,
//! which then hides the deleted value just the same.
//!
//! Invariants
//! - The state advances only under the compactor's `running` lock, so no compaction spans the floor.
//! - After merging, no entry up to the pass's sequence number hides another one.
//! - A table or value file at or above the floor holds nothing that was obsolete at that sequence number.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::compaction::{Expunging, TableAt};
use crate::engine::store::Store;
use crate::engine::tree::Tree;
use crate::mutants::{Mutant, seeded_bug};
use crate::version::{LiveTable, Version};

use super::stage::Stage;

/// The phase of an expunge pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    /// The pass was resumed before it had emptied level 0. Recovery has replayed the log, so the memtable must be sealed again.
    Sealing,
    Merging(Sweep),
    Rewriting(Horizon),
    /// No live table or value file is below the floor. Obsolete files and the manifest remain to be removed.
    Finishing(Horizon),
    Done(Horizon),
}

/// The progress of merging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sweep {
    /// The last write that the pass covers.
    pub(crate) sequence: u64,
    /// The level that is being merged down. Those above it are done.
    pub(crate) level: usize,
    /// The first and last key (inclusive) of the part of `level` that remains. `None` for level 0, and before the level is begun.
    keys: Option<(Bytes, Bytes)>,
}

/// The writes and files that a pass covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// The last write that the pass covers.
    pub(crate) sequence: u64,
    /// Files with a lower id must be removed.
    pub(crate) floor: u64,
}

/// The work that a pass needs next.
pub(super) enum Need {
    /// Merge the table at index `at` of `level` into the next level.
    Merge { level: usize, at: usize },
    /// Empty these value files, or as many as the free space allows.
    Empty(Vec<u64>),
    /// Rewrite this table within its level.
    Rewrite(TableAt),
}

impl Pass {
    /// Records the progress that `tree` shows. The caller holds the `running` lock, and calls this before every unit.
    pub(super) fn advance(&mut self, store: &Store, tree: &Tree, stage: &mut Stage) {
        let version = &*tree.version;
        if let Pass::Merging(sweep) = self
            && sweep.advance(tree)
            && !has_drops(version, sweep.sequence)
        {
            // A flush or an ingestion that has already taken the dictionary created its file first, so that is below the floor.
            let floor = if seeded_bug(Mutant::DictionaryReused) {
                store.file_ids.next()
            } else {
                store.value_files.dictionaries().retire_all(|| store.file_ids.next())
            };
            *self = Pass::Rewriting(Horizon { sequence: sweep.sequence, floor });
        }
        if let Pass::Rewriting(horizon) = *self
            && horizon.is_clear(version)
        {
            stage.release_below(horizon.floor);
            *self = Pass::Finishing(horizon);
        }
    }

    /// The next work, if any is possible. The `damaged` value files must wait for their salvage.
    pub(super) fn need(&self, version: &Version, damaged: &BTreeSet<u64>) -> Option<Need> {
        match self {
            Pass::Sealing | Pass::Done(_) => None,
            Pass::Merging(sweep) => {
                sweep.next_table(version).map(|(at, _)| Need::Merge { level: sweep.level, at })
            }
            // An ingestion or a flush can still add a file below the floor while the pass is finishing.
            Pass::Rewriting(horizon) | Pass::Finishing(horizon) => horizon.need(version, damaged),
        }
    }

    /// What the pass requires of every compaction, relocation and salvage.
    pub(super) fn rules(&self) -> Expunging {
        match self {
            Pass::Sealing | Pass::Done(_) => Expunging::No,
            Pass::Merging(Sweep { level, keys, .. }) => {
                keys.as_ref().map_or(Expunging::No, |(first, _)| Expunging::Merging {
                    level: *level,
                    key: first.clone(),
                })
            }
            Pass::Rewriting(horizon) | Pass::Finishing(horizon) => {
                Expunging::Rewriting { sequence: horizon.sequence }
            }
        }
    }

    /// The size of the live tables and value files that remain to be rewritten.
    pub(crate) fn bytes_left(&self, version: &Version) -> u64 {
        let floor = match self {
            Pass::Sealing | Pass::Merging(_) => u64::MAX,
            Pass::Rewriting(horizon) | Pass::Finishing(horizon) => horizon.floor,
            Pass::Done(_) => 0,
        };
        let tables = version.tables().filter(|(_, live)| live.file_id() < floor);
        let values = version.values().range(..floor).map(|(_, live)| live.file.bytes());
        tables.map(|(_, live)| live.table.meta().bytes).chain(values).sum()
    }
}

impl Sweep {
    /// Starts at the first key of `level`. All writes up to `sequence` must be in tables or sealed memtables.
    pub(crate) fn new(sequence: u64, level: usize) -> Sweep {
        Sweep { sequence, level, keys: None }
    }

    /// Skips the keys and levels that have no table, whichever compaction has moved them. Returns whether merging is complete.
    fn advance(&mut self, tree: &Tree) -> bool {
        if tree.sealed.last().is_some_and(|oldest| oldest.sequence_last() <= self.sequence) {
            return false;
        }
        while self.level < tree.version.level_deepest() {
            if self.level > 0 && self.keys.is_none() {
                let tables = tree.version.level(self.level);
                let ends = tables.first().zip(tables.last());
                self.keys =
                    ends.map(|(first, last)| (first.key_first().clone(), last.key_last().clone()));
            }
            if let Some((_, live)) = self.next_table(&tree.version) {
                if let Some((first, _)) = &mut self.keys {
                    *first = live.key_first().max(first).clone();
                }
                return false;
            }
            *self = Sweep::new(self.sequence, self.level + 1);
        }
        true
    }

    /// The next table to merge down, with its index in the level.
    fn next_table<'a>(&self, version: &'a Version) -> Option<(usize, &'a LiveTable)> {
        let is_due = |live: &LiveTable| match &self.keys {
            Some((first, last)) => live.key_last() >= first && live.key_first() <= last,
            None => self.level == 0 && live.table.meta().sequence_min <= self.sequence,
        };
        version.level(self.level).iter().enumerate().find(|(_, live)| is_due(live))
    }
}

impl Horizon {
    /// Whether `version` has no file below the floor, and no record in the manifest that may name a deleted key.
    pub(crate) fn is_clear(self, version: &Version) -> bool {
        version.values().range(..self.floor).next().is_none()
            && version.find_table(|live| live.file_id() < self.floor).is_none()
            && !has_drops(version, self.sequence)
            && version.quarantines().iter().all(|known| known.file_id >= self.floor)
    }

    fn need(self, version: &Version, damaged: &BTreeSet<u64>) -> Option<Need> {
        let is_old = |file_id: u64| file_id < self.floor;
        let depends = |live: &LiveTable| is_old(live.file_id()) || live.points_into(is_old);
        // Relocation cannot rewrite tables of level 0.
        if let Some(at) = version.level(0).iter().position(depends) {
            return Some(Need::Merge { level: 0, at });
        }
        // Value files come first, because emptying them rewrites most tables anyway.
        let files = version.values().range(..self.floor).map(|(file_id, _)| *file_id);
        let files: Vec<u64> = files.filter(|file_id| !damaged.contains(file_id)).collect();
        if !files.is_empty() {
            return Some(Need::Empty(files));
        }
        version.find_table(|live| is_old(live.file_id())).map(TableAt::of).map(Need::Rewrite)
    }
}

/// Whether a range that was dropped at or before `sequence` is still in effect.
fn has_drops(version: &Version, sequence: u64) -> bool {
    version.dropped().iter().any(|dropped| dropped.sequence <= sequence)
}
