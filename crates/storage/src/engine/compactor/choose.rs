//! Chooses the next unit of compaction or relocation.
//!
//! 1. The merge that [`pick`](crate::compaction::pick) chooses. While there are no writes, level 0 is merged early, so that the
//!    values it shadows are counted as garbage.
//! 2. If no merge is due, a table that holds a part of a dropped range.
//! 3. During a reclamation pass, the shallowest table with entries from before the pass is merged down, until all of them are
//!    in the deepest level.
//! 4. Value files with much garbage are emptied: they are chosen once, then the tables that point into them are
//!    rewritten, one bounded unit after the other, until none does.
//! 5. Last, values are rewritten in key order in the same way (`rewrite.rs`). An expunge pass (`expunge.rs`) shares this
//!    priority. It goes before the next such rewrite, unless that is overdue.
//!
//! Invariants
//! - The set of files to empty is fixed for a pass, so that a pass ends.
//! - Merges of level 0 and sets of files to empty are limited to half of the free disk space, but are never empty.

use std::collections::{BTreeMap, BTreeSet};

use crate::compaction::pick::{
    Allowance, Choice, Inputs, Shape, TableProgress, choose, limit_level_0, move_down,
};
use crate::compaction::{Demand, FileShape, TableAt, Urgency, choose_files, limit_files};
use crate::engine::demand::Rewriting;
use crate::options::Options;
use crate::version::{LEVELS, LiveTable, Version};

use super::expunge::{Need, Pass};
use super::rewrite::{OVERDUE_PERCENT, Plan, Rewrite, fitting_files, short_runs, single_file};
use super::stage::Stage;

/// Without writes, level 0 is merged down once it holds this percentage of all data. Until then, the values that it shadows still
/// count as live.
const LEVEL_0_PERCENT_CALM: u64 = 4;

/// The state of relocation, which copies the live values out of value files so that those files can be deleted.
#[derive(Default)]
pub(super) struct RelocationState {
    /// The value files that are currently being garbage collected.
    pub(super) files_to_empty: BTreeSet<u64>,
    /// Files that cannot be emptied because they contain a damaged value.
    pub(super) damaged: BTreeSet<u64>,
    pub(super) rewrite: Rewrite,
    pub(super) stage: Stage,
}

impl RelocationState {
    /// Stops relocating these files, because each contains a damaged value.
    pub(super) fn note_damaged(&mut self, damaged: &BTreeSet<u64>) {
        self.files_to_empty.retain(|file_id| !damaged.contains(file_id));
        self.damaged.extend(damaged);
    }
}

/// The load and disk space conditions that affect the choice.
#[derive(Clone, Copy)]
pub(super) struct Situation {
    pub(super) demand: Demand,
    pub(super) rewriting: Rewriting,
    /// Free bytes of the disk.
    pub(super) free_bytes: u64,
    /// Free bytes below which ordinary writes are refused.
    pub(super) free_bytes_min: u64,
}

impl Situation {
    /// The maximum total size of the value files that one pass may sort and compress. The pass can need twice this much disk
    /// space: once for a temporary sorted copy, and once for its output.
    pub(super) fn rewrite_room(self) -> u64 {
        self.free_bytes.saturating_sub(self.free_bytes_min.saturating_mul(2)) / 4
    }

    /// Whether disk space is short: less than twice the threshold below which ordinary writes are refused.
    pub(super) fn is_short(self) -> bool {
        self.free_bytes / 2 < self.free_bytes_min
    }
}

/// The outstanding work that the tables do not show.
pub(super) struct Backlog<'a> {
    /// The sequence number up to which a reclamation pass merges tables down. It is cleared when that pass has chosen its last
    /// files to empty.
    pub(super) reclaiming: &'a mut Option<u64>,
    /// The unsorted values, as a percentage of the size at which writers are throttled.
    pub(super) unsorted_percent: u64,
    pub(super) expunge: Option<&'a Pass>,
}

/// A unit of background work.
pub(super) enum Unit {
    /// Merge tables of one level into the next.
    Merge(Inputs),
    /// Rewrite a table within its level, and copy its values out of the value files that are being garbage collected.
    Relocate(TableAt),
    /// Like `Relocate`, but as part of a pass that sorts and compresses values.
    Rewrite(TableAt),
    /// Estimate how much of a value file is about to expire.
    Sample(u64),
}

/// Chooses the next unit of work for `version`, if any. Starts a relocation pass if no other work is due.
pub(super) fn choose_unit(
    options: &Options,
    emptying: &mut RelocationState,
    version: &Version,
    situation: Situation,
    backlog: Backlog<'_>,
) -> Option<Unit> {
    if situation.is_short() && emptying.rewrite.pass.len() > 1 || backlog.reclaiming.is_some() {
        // Cancel the sorting of value files, because garbage collection skips files that are being sorted, and they may hold the
        // space to free. A pass over a single file continues when space is short, because that is how a full disk is compressed.
        emptying.rewrite.pass.clear();
    }
    let unit = choose_next(options, emptying, backlog.reclaiming, version, situation)
        .or_else(|| choose_last(options, emptying, version, situation, backlog));
    let RelocationState { stage, files_to_empty, rewrite, .. } = emptying;
    stage.release_unless(|id| {
        !situation.is_short() && (files_to_empty.contains(id) || rewrite.pass.contains(id))
    });
    if !situation.is_short() {
        return unit;
    }
    // A merge that stops inside a table leaves the already merged part in its file. Space is short, so first rewrite any such
    // table that `unit` does not continue with.
    let is_continued = |file_id: u64| match &unit {
        Some(Unit::Merge(inputs)) => {
            inputs.uppers.contains(&file_id) || inputs.lowers.contains(&file_id)
        }
        Some(Unit::Relocate(table) | Unit::Rewrite(table)) => table.file_id == file_id,
        Some(Unit::Sample(_)) | None => false,
    };
    let is_left = |live: &LiveTable| live.trimmed_to.is_some() && !is_continued(live.file_id());
    find_below_level_0(version, is_left).map(Unit::Relocate).or(unit)
}

fn choose_next(
    options: &Options,
    emptying: &mut RelocationState,
    reclaiming: &mut Option<u64>,
    version: &Version,
    situation: Situation,
) -> Option<Unit> {
    let room = situation.free_bytes / 2;
    let levels = shapes(version);
    let merge = |inputs| Unit::Merge(limit_level_0(&levels, inputs, room));
    if let Choice::Merge(inputs) = choose(&levels, allowance(options, version, situation.demand)) {
        return Some(merge(inputs));
    }
    if let Some(table) = next_with_dropped(version) {
        return Some(Unit::Relocate(table));
    }
    if let Some(sequence) = *reclaiming {
        let is_old = |live: &LiveTable| live.table.meta().sequence_min <= sequence;
        let find = |level| Some((level, version.level(level).iter().position(is_old)?));
        if let Some((level, at)) = (0..version.level_deepest()).find_map(find) {
            return Some(merge(move_down(&levels, level, at)));
        }
        // A partly merged (trimmed) table still contains the merged entries, whose values count as live. Rewrite it to free them.
        let is_trimmed = |live: &LiveTable| live.trimmed_to.is_some() && is_old(live);
        if let Some(table) = find_below_level_0(version, is_trimmed) {
            return Some(Unit::Relocate(table));
        }
    }
    if let Some(table) = next_relocation(version, &emptying.files_to_empty) {
        return Some(Unit::Relocate(table));
    }
    let files: BTreeMap<u64, FileShape> = version
        .values()
        .iter()
        .filter(|(file_id, _)| !emptying.damaged.contains(file_id))
        .filter(|(file_id, _)| !emptying.rewrite.pass.contains(file_id))
        .map(|(file_id, live)| {
            let shape = FileShape { bytes: live.file.bytes(), live_bytes: live.live_bytes };
            (*file_id, shape)
        })
        .collect();
    let chosen = choose_files(&files, urgency(situation, *reclaiming));
    emptying.files_to_empty = limit_files(&files, &chosen, room);
    let table = next_relocation(version, &emptying.files_to_empty);
    if table.is_none() || emptying.files_to_empty.len() == chosen.len() {
        *reclaiming = None;
    }
    table.map(Unit::Relocate)
}

/// Chooses among the work that yields to the caller's requests.
fn choose_last(
    options: &Options,
    emptying: &mut RelocationState,
    version: &Version,
    situation: Situation,
    Backlog { unsorted_percent, expunge, .. }: Backlog<'_>,
) -> Option<Unit> {
    if situation.rewriting == Rewriting::Paused || emptying.rewrite.damaged_table.is_some() {
        return None;
    }
    if let Some(table) = next_relocation(version, &emptying.rewrite.pass) {
        return Some(Unit::Rewrite(table));
    }
    if unsorted_percent >= OVERDUE_PERCENT {
        choose_rewrite(options, emptying, version, situation)
            .or_else(|| choose_expunge(expunge?, emptying, version, situation))
    } else {
        expunge
            .and_then(|pass| choose_expunge(pass, emptying, version, situation))
            .or_else(|| choose_rewrite(options, emptying, version, situation))
    }
}

fn choose_expunge(
    pass: &Pass,
    RelocationState { rewrite, damaged, .. }: &mut RelocationState,
    version: &Version,
    situation: Situation,
) -> Option<Unit> {
    match pass.need(version, damaged)? {
        Need::Merge { level, at } => {
            let levels = shapes(version);
            let inputs = move_down(&levels, level, at);
            Some(Unit::Merge(limit_level_0(&levels, inputs, situation.free_bytes / 2)))
        }
        Need::Empty(files) => {
            rewrite.pass = fitting_files(version, files.iter().copied(), situation.rewrite_room());
            if rewrite.pass.is_empty() {
                rewrite.pass.extend(single_file(version, files.into_iter(), situation));
            }
            next_relocation(version, &rewrite.pass).map(Unit::Rewrite)
        }
        Need::Rewrite(table) => Some(Unit::Relocate(table)),
    }
}

fn choose_rewrite(
    options: &Options,
    RelocationState { rewrite, damaged, .. }: &mut RelocationState,
    version: &Version,
    situation: Situation,
) -> Option<Unit> {
    let room = situation.rewrite_room();
    rewrite.pass = short_runs(options, version, damaged, room).unwrap_or_default();
    match rewrite.plan(options, version, situation) {
        _ if !rewrite.pass.is_empty() => {}
        Plan::Nothing => return None,
        Plan::Sample(file_id) => return Some(Unit::Sample(file_id)),
        Plan::MergeLevel0 => {
            let levels = shapes(version);
            return Some(Unit::Merge(limit_level_0(&levels, move_down(&levels, 0, 0), room)));
        }
        Plan::Pass(files) => rewrite.pass = files,
    }
    next_relocation(version, &rewrite.pass).map(Unit::Rewrite)
}

/// Decides how aggressively value files are garbage collected. A reclamation pass treats the disk as full until free space is
/// twice the threshold for refusing writes, so that they are not soon refused again.
fn urgency(situation: Situation, reclaiming: Option<u64>) -> Urgency {
    let Situation { demand, free_bytes, free_bytes_min, .. } = situation;
    match reclaiming {
        Some(_) if situation.is_short() => Urgency::Full,
        Some(_) => Urgency::Reclaim,
        None if free_bytes < free_bytes_min => Urgency::Full,
        None => Urgency::Routine(demand),
    }
}

fn allowance(options: &Options, version: &Version, demand: Demand) -> Allowance {
    let eager = demand == Demand::Calm && hides_garbage(version)
        || version.level(0).iter().any(|live| holds_dropped(version, live));
    Allowance {
        tables_l0: if eager { 1 } else { options.tables_l0_trigger },
        level_bytes_base: options.level_bytes_base,
    }
}

/// Whether level 0 may shadow enough older data to justify merging it before it is full.
fn hides_garbage(version: &Version) -> bool {
    let bytes = |live: &LiveTable| {
        let values = live.table.references().iter().map(|reference| reference.live_bytes);
        live.table.meta().bytes + values.sum::<u64>()
    };
    let upper: u64 = version.level(0).iter().map(bytes).sum();
    let tables: u64 = version.tables().map(|(_, live)| live.table.meta().bytes).sum();
    let all = tables + version.values().values().map(|live| live.live_bytes).sum::<u64>();
    upper > 0 && upper * 100 >= all * LEVEL_0_PERCENT_CALM
}

/// The next table below level 0 that predates a range drop and may contain keys in that range.
fn next_with_dropped(version: &Version) -> Option<TableAt> {
    find_below_level_0(version, |live| holds_dropped(version, live))
}

/// The next table below level 0 that points into a file of `files_to_empty`.
fn next_relocation(version: &Version, files_to_empty: &BTreeSet<u64>) -> Option<TableAt> {
    find_below_level_0(version, |live| {
        live.points_into(|file_id| files_to_empty.contains(&file_id))
    })
}

fn find_below_level_0(
    version: &Version,
    is_wanted: impl Fn(&LiveTable) -> bool,
) -> Option<TableAt> {
    let mut deeper = version.tables().filter(|(level, _)| *level > 0);
    deeper.find(|(_, live)| is_wanted(live)).map(TableAt::of)
}

fn holds_dropped(version: &Version, live: &LiveTable) -> bool {
    version.dropped().iter().any(|dropped| live.may_hold(dropped))
}

fn shapes(version: &Version) -> Vec<Vec<Shape>> {
    (0..LEVELS).map(|level| version.level(level).iter().map(shape).collect()).collect()
}

fn shape(live: &LiveTable) -> Shape {
    Shape {
        file_id: live.file_id(),
        bytes: live.table.meta().bytes,
        key_first: live.key_first().clone(),
        key_last: live.key_last().clone(),
        progress: match live.trimmed_to {
            Some(_) => TableProgress::Trimmed,
            None => TableProgress::Whole,
        },
    }
}
