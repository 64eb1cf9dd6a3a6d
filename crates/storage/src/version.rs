//! [`Version`]: the set of live tables at one moment, in the order in which reads visit them.
//!
//! Immutable and shared through `Arc`: readers and snapshots keep the version they began with; flush and compaction
//! install a new one.
//!
//! 1. Level 0 holds flushed memtables, newest first; their key ranges overlap.
//! 2. Each deeper level holds tables sorted by key, free of overlap; deeper is older.
//! 3. A table may be *trimmed*: its keys below a bound have moved to the next level and are not read here any more.
//! 4. The live bytes of each value file are summed over the tables' references.
//!
//! Invariants
//! - For one key, entries of an earlier table in visiting order are newer than those of a later one.
//! - Live ranges of tables of one level below 0 do not overlap.
//! - A version keeps its tables and value files open; a file is unlinked only after the last version that has it ends.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::dropped::DroppedRange;
use crate::entry::Pointer;
use crate::error::Error;
use crate::manifest::Edit;
use crate::quarantine::Quarantine;
use crate::run::{LevelCursor, Run, TablePart};
use crate::sstable::Table;
use crate::value_log::{ValueFile, ValueKind};

/// Number of levels. With 128 MiB in level 1 and a factor of ten per level, level 6 corresponds to about 12 TiB.
pub(crate) const LEVELS: usize = 7;

/// A live table and its live key range.
#[derive(Clone)]
pub(crate) struct LiveTable {
    /// The open file.
    pub(crate) table: Arc<Table>,
    /// Keys below this bound were already compacted into other tables.
    pub(crate) trimmed_to: Option<Bytes>,
}

impl LiveTable {
    /// The inclusive lower bound of its live keys.
    pub(crate) fn key_first(&self) -> &Bytes {
        self.trimmed_to.as_ref().unwrap_or(&self.table.meta().key_first)
    }

    /// Its highest key.
    pub(crate) fn key_last(&self) -> &Bytes {
        &self.table.meta().key_last
    }

    /// The file's id.
    pub(crate) fn file_id(&self) -> u64 {
        self.table.meta().file_id
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.key_first().as_ref() <= key && key <= self.key_last().as_ref()
    }

    fn overlaps(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        self.key_last().as_ref() >= start
            && end.is_none_or(|end| self.key_first().as_ref() < end)
            && self.table.may_contain_range(start, end)
    }

    /// Whether this table may still contain entries that the range deletion `dropped` has deleted. That requires overlapping keys
    /// and a table created before the deletion, which their ids show because both come from the same counter.
    pub(crate) fn may_hold(&self, dropped: &DroppedRange) -> bool {
        self.file_id() < dropped.id
            && self.key_last() >= &dropped.start
            && self.key_first() < &dropped.end
            && self.table.may_contain_range(&dropped.start, Some(&dropped.end))
    }

    /// Whether it points into one of the value files that `is_wanted` accepts by id.
    pub(crate) fn points_into(&self, is_wanted: impl Fn(u64) -> bool) -> bool {
        self.table.references().iter().any(|reference| is_wanted(reference.file.file_id()))
    }

    /// The part of the table that is still in use, without the keys that compaction has already moved to other tables.
    pub(crate) fn part(&self) -> TablePart {
        debug_assert!(self.key_first() <= self.key_last(), "some of it lives");
        TablePart { table: Arc::clone(&self.table), key_first: self.key_first().clone() }
    }
}

/// A value file and its live size.
#[derive(Clone)]
pub(crate) struct LiveValues {
    /// The open file.
    pub(crate) file: Arc<ValueFile>,
    /// Bytes of values that live tables point to. An upper bound, since values shadowed by newer tables still count.
    pub(crate) live_bytes: u64,
    /// The uncompressed size of the live values. It is tracked only for sorted value files, and is 0 for others.
    pub(crate) raw_bytes: u64,
    /// The number of tables that reference the file.
    tables: u64,
}

impl LiveValues {
    /// Whether the file is sorted and compressed.
    pub(crate) fn is_sorted(&self) -> bool {
        self.file.kind() == ValueKind::Sorted
    }
}

/// All live tables.
#[derive(Clone)]
pub(crate) struct Version {
    levels: [Vec<LiveTable>; LEVELS],
    values: BTreeMap<u64, LiveValues>,
    dropped: Arc<[DroppedRange]>,
    quarantines: Vec<Arc<Quarantine>>,
    /// How often a table was rewritten without its unreadable entries (salvaged) since the store was opened.
    losses: u64,
}

impl Version {
    /// A version without tables.
    pub(crate) fn empty() -> Version {
        Version {
            levels: std::array::from_fn(|_| Vec::new()),
            values: BTreeMap::new(),
            dropped: Arc::new([]),
            quarantines: Vec::new(),
            losses: 0,
        }
    }

    /// The version after `edit`; `opened` holds the tables it adds that are not in this one.
    pub(crate) fn apply(&self, edit: &Edit, opened: &[Arc<Table>]) -> Version {
        let mut next = self.clone();
        for record in &edit.adds {
            let table = self.table(record.meta.file_id, opened);
            next.count_values(&table);
            let live = LiveTable { table, trimmed_to: record.trimmed_to.clone() };
            let level = next.levels.get_mut(usize::from(record.level));
            level.expect("levels were checked when the record was read or made").push(live);
        }
        for file_id in &edit.removes {
            let table = self.table(*file_id, &[]);
            next.forget_values(&table);
            // Remove the first match. If the edit also adds the table again, the new record comes after the old one.
            let holds = |level: &&mut Vec<LiveTable>| level.iter().any(|t| t.file_id() == *file_id);
            let level = next.levels.iter_mut().find(holds).expect("the table was found above");
            let at = level.iter().position(|live| live.file_id() == *file_id);
            level.remove(at.expect("the level holds it"));
        }
        let stays = |dropped: &&DroppedRange| !edit.retires.contains(&dropped.id);
        next.dropped = self.dropped.iter().chain(&edit.drops).filter(stays).cloned().collect();
        for record in &edit.quarantines {
            next.quarantines.retain(|known| known.file_id != record.file_id);
            next.quarantines.extend((!record.is_lifted()).then(|| Arc::new(record.clone())));
        }
        next.sort();
        assert!(
            next.tables().count() + edit.removes.len() == self.tables().count() + edit.adds.len()
        );
        next
    }

    /// The tables of `level`: newest first in level 0, and in key order in deeper levels.
    pub(crate) fn level(&self, level: usize) -> &[LiveTable] {
        self.levels.get(level).map_or(&[], Vec::as_slice)
    }

    /// The deepest level that has tables; at least 1.
    pub(crate) fn level_deepest(&self) -> usize {
        self.levels.iter().rposition(|tables| !tables.is_empty()).unwrap_or(0).max(1)
    }

    /// All tables, with their levels.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (usize, &LiveTable)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| tables.iter().map(move |t| (level, t)))
    }

    /// The first table, in visiting order, that `is_wanted` accepts, with its level.
    pub(crate) fn find_table(
        &self,
        is_wanted: impl Fn(&LiveTable) -> bool,
    ) -> Option<(usize, &LiveTable)> {
        self.tables().find(|(_, live)| is_wanted(live))
    }

    /// Ids of the range drops whose entries are all gone, given that all writes up to `sequence_flushed` are in tables.
    pub(crate) fn finished_drops(&self, sequence_flushed: u64) -> Vec<u64> {
        let is_finished = |dropped: &&DroppedRange| {
            dropped.sequence <= sequence_flushed
                && !self.tables().any(|(_, live)| live.may_hold(dropped))
        };
        self.dropped.iter().filter(is_finished).map(|dropped| dropped.id).collect()
    }

    /// The value files that tables point into, by id.
    pub(crate) fn values(&self) -> &BTreeMap<u64, LiveValues> {
        &self.values
    }

    /// The range deletions that are in effect. Reads ignore entries that were written in such a range before its deletion.
    pub(crate) fn dropped(&self) -> &Arc<[DroppedRange]> {
        &self.dropped
    }

    /// The quarantines that are in effect.
    pub(crate) fn quarantines(&self) -> &[Arc<Quarantine>] {
        &self.quarantines
    }

    /// The quarantine of the former table `file`.
    pub(crate) fn quarantine_of(&self, file: &str) -> Option<&Arc<Quarantine>> {
        self.quarantines.iter().find(|known| known.file() == file)
    }

    /// Fails if `key` is quarantined.
    pub(crate) fn check_key(&self, key: &[u8]) -> Result<(), Error> {
        let found = self.quarantines.iter().find(|known| known.covers(key));
        found.map_or(Ok(()), |known| Err(known.error()))
    }

    /// Fails if a part of `range` is quarantined for a tag that `wants` accepts.
    pub(crate) fn check_range(
        &self,
        range: Range<&[u8]>,
        wants: &dyn Fn(u64) -> bool,
    ) -> Result<(), Error> {
        let found = self.quarantines.iter().find(|known| known.overlaps(&range, wants));
        found.map_or(Ok(()), |known| Err(known.error()))
    }

    /// The number of salvages, which discard unreadable entries, since the store was opened. Cached joins are valid only while it
    /// is unchanged. Range drops need no such counter, because they also remove the newest entry, under which a join is cached.
    pub(crate) fn losses(&self) -> u64 {
        self.losses
    }

    /// Records that the change which created this version discarded unreadable entries.
    pub(crate) fn count_loss(&mut self) {
        self.losses += 1;
    }

    /// The value file of `pointer`.
    pub(crate) fn value_file(&self, pointer: &Pointer) -> &Arc<ValueFile> {
        let live = self.values.get(&pointer.file_id);
        &live.expect("a table lists the files that it points into").file
    }

    /// The tables whose key range contains `key`, in lookup order.
    pub(crate) fn tables_of(&self, key: &[u8]) -> impl Iterator<Item = &Arc<Table>> {
        let overlapping = self.level(0).iter().filter(move |live| live.covers(key));
        let deeper = self.levels.iter().skip(1).filter_map(move |level| {
            let at = level.partition_point(|live| live.key_last().as_ref() < key);
            level.get(at).filter(|live| live.covers(key))
        });
        overlapping.chain(deeper).map(|live| &live.table)
    }

    /// Opens sorted cursors (runs) over `start..end`, newest first: one per level-0 table, and one per deeper level.
    pub(crate) fn runs(&self, start: &[u8], end: Option<&[u8]>) -> Result<Vec<Run>, Error> {
        self.runs_after(0, start, end)
    }

    /// Like `runs`, but only for tables that have an entry with a sequence number above `since`.
    pub(crate) fn runs_after(
        &self,
        since: u64,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<Vec<Run>, Error> {
        let mut runs = Vec::new();
        let overlaps =
            |live: &&LiveTable| live.table.meta().sequence_max > since && live.overlaps(start, end);
        for live in self.level(0).iter().filter(overlaps) {
            runs.push(Run::Table(live.part().cursor(start, end)?));
        }
        for level in self.levels.iter().skip(1) {
            let tables: Vec<_> = level.iter().filter(overlaps).map(LiveTable::part).collect();
            if !tables.is_empty() {
                runs.push(Run::Level(Box::new(LevelCursor::new(tables, start, end)?)));
            }
        }
        Ok(runs)
    }

    /// A position in the non-empty range `start..end` after which no run has much more than `count` entries in the range.
    pub(crate) fn tail_start(
        &self,
        start: &[u8],
        end: &[u8],
        count: usize,
    ) -> Result<Bytes, Error> {
        let overlaps = |live: &&LiveTable| live.overlaps(start, Some(end));
        let deeper = self.levels.iter().skip(1).filter_map(|level| level.iter().rfind(overlaps));
        let mut latest: Bytes = Bytes::copy_from_slice(start);
        for live in self.level(0).iter().filter(overlaps).chain(deeper) {
            let own: Option<Bytes> = live.table.tail_start(&latest, end, count)?;
            latest = own.unwrap_or(latest).max(live.key_first().clone());
        }
        Ok(latest)
    }

    fn table(&self, file_id: u64, opened: &[Arc<Table>]) -> Arc<Table> {
        let present = self.tables().map(|(_, live)| &live.table);
        let found = opened.iter().chain(present).find(|table| table.meta().file_id == file_id);
        Arc::clone(found.expect("an added table is open or was there before"))
    }

    fn count_values(&mut self, table: &Table) {
        for reference in table.references() {
            let file = &reference.file;
            let live = self.values.entry(file.file_id()).or_insert_with(|| LiveValues {
                file: Arc::clone(file),
                live_bytes: file.overhead_bytes(),
                raw_bytes: 0,
                tables: 0,
            });
            live.live_bytes += reference.live_bytes;
            live.raw_bytes += reference.raw_bytes;
            live.tables += 1;
        }
    }

    fn forget_values(&mut self, table: &Table) {
        for reference in table.references() {
            let file_id = reference.file.file_id();
            let live = self.values.get_mut(&file_id).expect("it was counted when it was added");
            live.live_bytes -= reference.live_bytes;
            live.raw_bytes -= reference.raw_bytes;
            live.tables -= 1;
            if live.tables == 0 {
                assert!(live.live_bytes == live.file.overhead_bytes(), "references add up");
                self.values.remove(&file_id);
            }
        }
    }

    fn sort(&mut self) {
        for (number, level) in self.levels.iter_mut().enumerate() {
            if number == 0 {
                level.sort_by_key(|live| std::cmp::Reverse(live.table.meta().sequence_max));
                let apart = |(newer, older): (&LiveTable, &LiveTable)| {
                    newer.table.meta().sequence_min > older.table.meta().sequence_max
                };
                assert!(level.iter().zip(level.iter().skip(1)).all(apart), "level 0 is by age");
            } else {
                level.sort_by(|left, right| left.key_first().cmp(right.key_first()));
                let apart =
                    |(left, right): (&LiveTable, &LiveTable)| left.key_last() < right.key_first();
                assert!(level.iter().zip(level.iter().skip(1)).all(apart), "levels do not overlap");
            }
        }
    }
}
