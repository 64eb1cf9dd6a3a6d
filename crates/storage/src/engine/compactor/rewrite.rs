//! Chooses the value files to rewrite in key order and compressed (decision 0053).
//!
//! 1. Unsorted files are rewritten in passes, oldest first. Under load they wait, so that overwritten values are not copied.
//! 2. Files with many values that are about to expire are skipped.
//! 3. Each pass adds one sorted run. Runs become shorter per table as their keys move down the tree, and are merged when a table
//!    points into too many short ones.
//! 4. When free space runs low, files do not wait. If no ordinary pass fits, they are compressed one at a time.
//!
//! Invariant: this state is not persisted. After a restart, the remaining work is derived from the tables' references.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::demand::Rewriting;
use crate::mutants::{Mutant, seeded_bug};
use crate::options::{Compression, Options};
use crate::version::{LiveTable, LiveValues, Version};

use super::choose::Situation;

/// Maximum number of value files that one pass rewrites. Staging (`stage.rs`) takes about 100 KiB of memory for each.
pub(super) const PASS_FILES_MAX: usize = 512;

/// Under heavy writes, sorting starts only when the unsorted live values exceed the size of this many memtables. Each sorting
/// pass also rewrites level 1, and this threshold is four times the size of that level.
const BATCH_MEMTABLES: u64 = 16;

/// Under light writes, a pass also starts when more than 1/50 of all value bytes are waiting to be sorted.
const LIGHT_FRACTION: u64 = 50;

/// Writers are throttled once the unsorted values reach both the size of this many memtables and 1/[`BACKLOG_FRACTION`] of all
/// values.
const BACKLOG_MEMTABLES: u64 = 128;
const BACKLOG_FRACTION: u64 = 8;

/// Sorting and compressing values is overdue once its backlog reaches this percentage of the size that throttles writers.
pub(crate) const OVERDUE_PERCENT: u64 = 50;

/// A value file is not rewritten if more than 1/4 of its live bytes are about to expire.
pub(super) const EXPIRING_FRACTION: u64 = 4;

/// On a nearly full disk, a value file is rewritten only if an uncompressed copy of its live values would leave 1/4 of the free
/// space for tables.
const SPARE_FRACTION: u64 = 4;

/// Maximum number of short runs (sorted value files that hold little of a table's data) per table before they are merged. The
/// number is limited because a scan reads ahead in each of them.
const SHORT_RUNS_MAX: usize = 32;

/// The state of the background rewrite, which sorts and compresses value files.
#[derive(Default)]
pub(super) struct Rewrite {
    /// The ids of the value files that are currently being sorted and compressed.
    pub(super) pass: BTreeSet<u64>,
    /// For each sampled file, the bytes that do not expire soon.
    pub(super) lasting_bytes: BTreeMap<u64, u64>,
    /// The unsorted files that are worth rewriting, with their live bytes.
    waiting: BTreeMap<u64, u64>,
    /// The uncompressed size of all values.
    total_bytes: u64,
    /// The smallest size of the unsorted values since the store was opened. It is subtracted from the backlog, so that writers
    /// are not throttled for data that was already unsorted at startup.
    inherited_bytes: Option<u64>,
    /// The id of a table that could not be read. Rewriting is suspended until that table is replaced, because it could not
    /// finish.
    pub(super) damaged_table: Option<u64>,
}

/// What to do next in order to start a pass that sorts and compresses value files.
pub(super) enum Plan {
    Nothing,
    /// Merge level 0 down first: its tables point into the chosen files, and relocation cannot rewrite tables of level 0.
    MergeLevel0,
    /// Find out how much of this file is about to expire.
    Sample(u64),
    Pass(BTreeSet<u64>),
}

impl Rewrite {
    /// Recomputes which value files of `version` still need sorting. Returns that backlog as a percentage of the size at which
    /// writers are throttled.
    pub(super) fn update(
        &mut self,
        options: &Options,
        version: &Version,
        damaged: &BTreeSet<u64>,
    ) -> u64 {
        self.damaged_table.take_if(|id| version.find_table(|live| live.file_id() == *id).is_none());
        if self.damaged_table.is_some() {
            self.pass.clear();
            return 0;
        }
        let files = version.values();
        self.lasting_bytes.retain(|id, _| files.contains_key(id));
        self.pass.retain(|id| files.contains_key(id) && !damaged.contains(id));
        let waiting = files.iter().filter(|(id, live)| {
            !live.is_sorted() && !damaged.contains(id) && !self.is_expiring(live)
        });
        self.waiting = waiting.map(|(id, live)| (*id, live.live_bytes)).collect();
        self.total_bytes = files.values().map(|live| live.raw_bytes.max(live.live_bytes)).sum();
        let waiting: u64 = self.waiting.values().sum();
        let inherited = self.inherited_bytes.unwrap_or(waiting).min(waiting);
        self.inherited_bytes = Some(inherited);
        let limit = options.memtable_bytes_max.saturating_mul(BACKLOG_MEMTABLES);
        (waiting - inherited) * 100 / limit.max(self.total_bytes / BACKLOG_FRACTION)
    }

    /// Plans a pass over as many unsorted files as fit in `rewrite_room`. If space is so short that none does, plans one over a
    /// single file whose live values fit in the free space.
    pub(super) fn plan(&self, options: &Options, version: &Version, situation: Situation) -> Plan {
        let Situation { rewriting, .. } = situation;
        let room = situation.rewrite_room();
        let is_urgent = options.compression_bottom != Compression::None
            && rewriting != Rewriting::Paused
            && self.waiting.keys().map(|id| file_bytes(version, *id)).sum::<u64>() > room;
        let rewriting: Rewriting = if is_urgent { Rewriting::Everything } else { rewriting };
        let batch = options.memtable_bytes_max.saturating_mul(BATCH_MEMTABLES);
        let threshold = match rewriting {
            Rewriting::Paused => return Plan::Nothing,
            Rewriting::InBatches => batch,
            Rewriting::Early => batch.min(self.total_bytes / LIGHT_FRACTION),
            Rewriting::Everything => 0,
        };
        let recent = level_0_files(version);
        let candidates = self
            .waiting
            .iter()
            .filter(|(id, _)| rewriting != Rewriting::InBatches || !recent.contains(id));
        if candidates.clone().map(|(_, bytes)| bytes).sum::<u64>() <= threshold {
            return Plan::Nothing;
        }
        let mut pass = fitting_files(version, candidates.map(|(id, _)| *id), room);
        if is_urgent && pass.is_empty() {
            pass.extend(single_file(version, self.waiting.keys().copied(), situation));
        }
        match pass.iter().find(|id| !self.lasting_bytes.contains_key(id)) {
            Some(id) => Plan::Sample(*id),
            None if pass.is_empty() => Plan::Nothing,
            None if pass.is_disjoint(&recent) => Plan::Pass(pass),
            None => Plan::MergeLevel0,
        }
    }

    /// Whether so much of the file is about to expire that it is not worth rewriting. This becomes false again once the expired
    /// values have been purged, because they no longer count as live.
    fn is_expiring(&self, live: &LiveValues) -> bool {
        let live_bytes = live.live_bytes.min(live.file.bytes());
        let lasting = self.lasting_bytes.get(&live.file.file_id());
        lasting.is_some_and(|lasting| {
            live_bytes.saturating_sub(*lasting) > live_bytes / EXPIRING_FRACTION
        })
    }
}

/// Finds a table that points into too many short runs (sorted value files that hold little of its data), and returns those files
/// so that they can be merged. They must fit in `room` bytes.
pub(super) fn short_runs(
    options: &Options,
    version: &Version,
    damaged: &BTreeSet<u64>,
    room: u64,
) -> Option<BTreeSet<u64>> {
    // Skip the merge if the disk has room for fewer than two tables. It would run in such small steps that the new value files
    // would be too small again.
    if room / 2 < options.table_bytes {
        return None;
    }
    let of_table = |live: &LiveTable| {
        let short = live.table.references().iter().filter(|reference| {
            (1..options.table_bytes / 4).contains(&reference.raw_bytes)
                && !damaged.contains(&reference.file.file_id())
        });
        let short = short.take(PASS_FILES_MAX).map(|reference| &reference.file);
        let is_due = short.clone().count() > SHORT_RUNS_MAX
            && short.clone().map(|file| file.bytes()).sum::<u64>() <= room;
        is_due.then(|| short.map(|file| file.file_id()).collect())
    };
    version.tables().filter(|(level, _)| *level > 0).find_map(|(_, live)| of_table(live))
}

/// The first of `files` that one pass can take within `room` bytes.
pub(super) fn fitting_files(
    version: &Version,
    files: impl Iterator<Item = u64>,
    room: u64,
) -> BTreeSet<u64> {
    let mut bytes = 0;
    let fitting = files.take(PASS_FILES_MAX).take_while(|id| {
        bytes += file_bytes(version, *id);
        bytes <= room || seeded_bug(Mutant::RewriteIgnoresSpace)
    });
    fitting.collect()
}

/// The first of `files` whose live values fit on a nearly full disk.
pub(super) fn single_file(
    version: &Version,
    mut files: impl Iterator<Item = u64>,
    Situation { free_bytes, .. }: Situation,
) -> Option<u64> {
    let limit = free_bytes - free_bytes / SPARE_FRACTION;
    files.find(|id| version.values().get(id).is_some_and(|live| live.live_bytes <= limit))
}

fn file_bytes(version: &Version, file_id: u64) -> u64 {
    version.values().get(&file_id).map_or(0, |live| live.file.bytes())
}

fn level_0_files(version: &Version) -> BTreeSet<u64> {
    let references = version.level(0).iter().flat_map(|live| live.table.references());
    references.map(|reference| reference.file.file_id()).collect()
}
