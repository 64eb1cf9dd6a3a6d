//! Installing a change of the table set: first in the manifest, then for reads.
//!
//! Used by flush, compaction and relocation.
//!
//! 1. Commit the edit. From here on, recovery sees the new tables.
//! 2. Replace the tree atomically.
//! 3. Queue obsolete tables and value files for removal after their last reader.
//!
//! Invariant: nothing is unlinked before the edit that drops it is durable.

use std::sync::Arc;

use crate::compaction::Outcome;
use crate::dropped::DroppedRange;
use crate::error::Error;
use crate::files::FileKind;
use crate::manifest::{Edit, Manifest, State, TableRecord};
use crate::memtable::Memtable;
use crate::mutants::{Mutant, seeded_bug};
use crate::quarantine::Quarantine;
use crate::sstable::Table;
use crate::value_log::ValueKind;
use crate::version::Version;

use super::Store;
use super::removals::Removal;
use crate::engine::tree::Tree;

/// A change of the table set.
#[derive(Default)]
pub(crate) struct Change {
    /// Tables to remove, including those that are added again with a new record.
    pub(crate) removes: Vec<u64>,
    /// The tables to add: new ones, and existing ones whose record has changed.
    pub(crate) adds: Vec<TableRecord>,
    /// Open handles of the new tables.
    pub(crate) opened: Vec<Arc<Table>>,
    /// Tables whose files can be deleted.
    pub(crate) obsolete: Vec<Arc<Table>>,
    /// Ranges that are dropped.
    pub(crate) drops: Vec<DroppedRange>,
    /// New, changed and lifted quarantines.
    pub(crate) quarantines: Vec<Quarantine>,
    /// Whether unreadable entries were discarded, which invalidates cached joins and rows.
    pub(crate) discards_entries: bool,
}

impl From<Outcome> for Change {
    fn from(outcome: Outcome) -> Self {
        let Outcome { removes, adds, opened, obsolete, .. } = outcome;
        Self { removes, adds, opened, obsolete, ..Self::default() }
    }
}

/// The new start of the log after a flush or an ingestion.
#[derive(Clone, Copy)]
pub(crate) struct Flushed {
    pub(crate) sequence: u64,
    pub(crate) segment_low_water: u64,
}

impl Store {
    /// Commits a change of the table set, then makes it visible to reads.
    pub(crate) fn install(&self, change: Change, flushed: Option<Flushed>) -> Result<(), Error> {
        let mut manifest = self.manifest.lock();
        self.health.check_readable()?;
        let state = manifest.state();
        let mut edit = Edit {
            removes: change.removes,
            adds: change.adds,
            drops: change.drops,
            retires: Vec::new(),
            quarantines: change.quarantines,
            sequence_flushed: flushed.map_or(state.sequence_flushed, |flushed| flushed.sequence),
            segment_low_water: flushed
                .map_or(state.segment_low_water, |flushed| flushed.segment_low_water),
            file_id_next: self.file_ids.next(),
        };
        let before = self.tree.version();
        let mut changes_rows = change.discards_entries || !edit.drops.is_empty();
        let mut version = before.apply(&edit, &change.opened);
        edit.retires = version.finished_drops(edit.sequence_flushed);
        if !edit.retires.is_empty() {
            version = before.apply(&edit, &change.opened);
        }
        if change.discards_entries {
            version.count_loss();
        }
        if let Err(error) = self.health.settle(manifest.commit(&edit)) {
            self.abandon(&change.opened, &error);
            return Err(error);
        }
        let version = Arc::new(version);
        self.tree.replace(|tree| {
            let (mut active, mut sealed) = (Arc::clone(&tree.active), tree.sealed.clone());
            if let Some(flushed) = flushed {
                match sealed.pop() {
                    Some(oldest) => assert!(oldest.sequence_last() == flushed.sequence),
                    None => {
                        assert!(active.is_empty(), "an ingested table is newer than all entries");
                        active = Arc::new(Memtable::new(active.segment_id(), flushed.sequence));
                        changes_rows = !seeded_bug(Mutant::IngestKeepsRows);
                    }
                }
            }
            Tree { active, sealed, version: Arc::clone(&version) }
        });
        if changes_rows {
            self.cache.invalidate_rows();
        }
        self.remove_later(&before, &version, change.obsolete);
        self.rewrite_manifest(&mut manifest)
    }

    fn remove_later(&self, before: &Version, after: &Version, obsolete: Vec<Arc<Table>>) {
        let empty = before.values().values().map(|live| &live.file);
        let empty = empty.filter(|file| !after.values().contains_key(&file.file_id()));
        let empty = empty.map(|file| Removal::values(Arc::clone(file)));
        self.removals.extend(obsolete.into_iter().map(Removal::table).chain(empty));
    }

    /// Removes the new files if the commit failed on a full disk. After a failed sync they stay: the manifest may list them.
    fn abandon(&self, opened: &[Arc<Table>], error: &Error) {
        if matches!(error, Error::Overloaded { .. }) {
            self.remove_unused(opened);
        }
    }

    /// Removes new tables that are not in the manifest, and the value files that only they point into.
    pub(crate) fn remove_unused(&self, opened: &[Arc<Table>]) {
        let version = self.tree.version();
        let mut removals = Vec::new();
        for table in opened {
            for reference in table.references() {
                let file = &reference.file;
                // Keep files that other tables use, and log segments, whose memtable still has to be flushed.
                let is_own = !version.values().contains_key(&file.file_id());
                let is_segment = file.kind() == ValueKind::Segment;
                if is_own && (!is_segment || seeded_bug(Mutant::AbandonedFlushUnlinksSegment)) {
                    removals.push(Removal::unread(file.name()));
                }
            }
            removals.push(Removal::unread(FileKind::Table.name(table.meta().file_id)));
        }
        self.removals.extend(removals);
    }

    fn rewrite_manifest(&self, manifest: &mut Manifest) -> Result<(), Error> {
        if !manifest.wants_rewrite() {
            return Ok(());
        }
        match self.replace_manifest(manifest) {
            Err(poisoned @ Error::Poisoned { .. }) => Err(poisoned),
            // After another error, the old manifest remains valid. The next edit retries the rewrite.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Replaces the manifest with one that has only the current state, and queues the old one for removal.
    pub(crate) fn renew_manifest(&self) -> Result<(), Error> {
        let mut manifest = self.manifest.lock();
        self.health.check_readable()?;
        self.replace_manifest(&mut manifest)
    }

    fn replace_manifest(&self, manifest: &mut Manifest) -> Result<(), Error> {
        let file_id = self.file_ids.mint();
        let state = State { file_id_next: self.file_ids.next(), ..manifest.state().clone() };
        let name = FileKind::Manifest.name(manifest.file_id());
        match self.health.settle(Manifest::create(&*self.disk, file_id, state)) {
            Ok(fresh) => {
                *manifest = fresh;
                self.removals.extend([Removal::unread(name)]);
                Ok(())
            }
            Err(poisoned @ Error::Poisoned { .. }) => Err(poisoned),
            Err(error) => {
                let name = FileKind::Manifest.name(file_id);
                self.removals.extend([Removal::unread(name)]);
                Err(error)
            }
        }
    }
}
