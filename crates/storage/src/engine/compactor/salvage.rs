//! Replaces a damaged file while keeping its readable data.
//!
//! Called through `Engine::salvage`, after the caller has restored the keys that `Engine::survey` reported from another source.
//!
//! 1. Choose a table: the damaged one, or one that points into the damaged value file.
//! 2. Rewrite it without the unreadable entries. Intact values are copied out of the damaged file.
//! 3. Swap the tables in one manifest edit, so a crash leaves either the old or the new one.
//!    A quarantine is part of the same edit.
//!
//! Invariant: only keys that the caller lists are discarded. A table with other damage is left unchanged.

use std::collections::BTreeSet;

use crate::compaction::{Boundary, TableAt, check_within, salvage};
use crate::engine::progress::Budget;
use crate::engine::store::Change;
use crate::error::Error;
use crate::files::FileKind;
use crate::finding::KeyRange;
use crate::quarantine::{KeyTags, Quarantine};
use crate::version::Version;

use super::Compactor;

/// The result of [`Engine::salvage`](crate::Engine::salvage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// Nothing is left to do: the file is not in use any more.
    Done,
    /// One table was rewritten, but others still reference the file.
    More,
    /// One table was rewritten but still references the file, because a value outside the repaired ranges is damaged.
    Again,
}

impl Compactor {
    /// The number of tables that point into the value file `file`.
    pub(crate) fn count_referrers(&self, file: &str) -> usize {
        let Some((FileKind::Segment | FileKind::Values, file_id)) = FileKind::parse(file) else {
            return 0;
        };
        let version = self.store.tree.version();
        version.tables().filter(|(_, live)| live.points_into(|id| id == file_id)).count()
    }

    /// Replaces the damaged table `file` with its readable entries and a quarantine, or narrows its quarantine to `tags`.
    pub(crate) fn quarantine(
        &self,
        file: &str,
        lost: &[KeyRange],
        tags: KeyTags,
    ) -> Result<(), Error> {
        assert!(lost.is_sorted_by(|left, right| left.last < right.first), "ranges ascend");
        let store = &*self.store;
        store.health.check_writable()?;
        let _running = self.running.lock();
        let version = store.tree.version();
        if let Some(known) = version.quarantine_of(file) {
            return self.narrow(known, lost, &tags);
        }
        let Some((FileKind::Table, file_id)) = FileKind::parse(file) else { return Ok(()) };
        let Some(table) = version.find_table(|live| live.file_id() == file_id).map(TableAt::of)
        else {
            return Ok(());
        };
        let outcome = {
            let (reading, files_to_empty) = (store.reading(&version), BTreeSet::new());
            let job = self.job(&reading, &files_to_empty, Budget::default());
            salvage(&job, &version, table, lost, Boundary::Keep)
        };
        drop(version);
        let outcome = store.health.settle(outcome)?;
        store.counters.salvages.add(1);
        store.counters.count_outputs(&outcome.counts);
        let quarantines = vec![Quarantine { file_id, ranges: lost.to_vec(), tags }];
        store.install(Change { quarantines, discards_entries: true, ..outcome.into() }, None)?;
        store.sweep();
        Ok(())
    }

    /// Lifts a quarantine for all but the `remaining` tags.
    fn narrow(
        &self,
        known: &Quarantine,
        repaired: &[KeyRange],
        remaining: &KeyTags,
    ) -> Result<(), Error> {
        check_within(known.file_id, &known.ranges, repaired)?;
        let mut next: Quarantine = known.clone();
        next.tags.values.retain(|tag| remaining.values.contains(tag));
        self.store.install(Change { quarantines: vec![next], ..Change::default() }, None)
    }

    /// Rewrites one table that depends on the damaged `file`, discarding unreadable entries within `repaired`.
    pub(crate) fn salvage(&self, file: &str, repaired: &[KeyRange]) -> Result<Salvaged, Error> {
        let store = &*self.store;
        store.health.check_writable()?;
        let _running = self.running.lock();
        let version = store.tree.version();
        if let Some(known) = version.quarantine_of(file) {
            return self.narrow(known, repaired, &KeyTags::default()).map(|()| Salvaged::Done);
        }
        let mut files_to_empty = BTreeSet::new();
        let table = match FileKind::parse(file) {
            Some((FileKind::Table, file_id)) => {
                version.find_table(|live| live.file_id() == file_id).map(TableAt::of)
            }
            Some((FileKind::Segment | FileKind::Values, file_id)) => {
                files_to_empty.insert(file_id);
                find_referrer(&version, file_id)
            }
            _ => None,
        };
        let Some(table) = table else {
            return Ok(Salvaged::Done);
        };
        let outcome = {
            let reading = store.reading(&version);
            salvage(
                &self.job(&reading, &files_to_empty, Budget::default()),
                &version,
                table,
                repaired,
                Boundary::Discard,
            )
        };
        drop(version);
        let outcome = store.health.settle(outcome)?;
        let is_emptied = outcome.damaged.is_empty();
        store.counters.salvages.add(1);
        store.counters.count_outputs(&outcome.counts);
        store.install(Change { discards_entries: true, ..outcome.into() }, None)?;
        store.sweep();
        let version = store.tree.version();
        Ok(match files_to_empty.first().and_then(|file_id| find_referrer(&version, *file_id)) {
            None => Salvaged::Done,
            Some(_) if is_emptied => Salvaged::More,
            Some(_) => Salvaged::Again,
        })
    }
}

/// Finds the oldest table that points into value file `file_id`. Taking the oldest ensures that a table which still points there
/// after being rewritten is retried only after all the others.
fn find_referrer(version: &Version, file_id: u64) -> Option<TableAt> {
    let referrers = version.tables().filter(|(_, live)| live.points_into(|id| id == file_id));
    referrers.map(TableAt::of).min_by_key(|table| table.file_id)
}
