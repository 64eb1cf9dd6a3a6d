//! Executes one bounded unit of compaction or relocation.
//!
//! The engine holds only the lock that serializes compactions, so reads are not blocked.
//!
//! 1. One run per upper table of level 0, or one for the upper level; one run for the lower tables. A relocation has one
//!    run over adjacent tables, which it rewrites in their own level.
//! 2. For each key, collect its entries, fold them and append the result to the outputs.
//!    A large unit may be cut into pieces by ranges of keys, which several threads run.
//! 3. Stop before the next key once `budget_bytes` were taken from the inputs or written as values (in the last piece).
//! 4. Inputs that end before that key are removed; inputs that reach it are trimmed to it (removed and added again
//!    with a new bound); those not reached stay as they are.
//!
//! Invariants
//! - Each unit moves at least one key, which guarantees progress.
//! - The store is not modified here: the engine commits or discards the [`Outcome`].

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::dropped::DroppedRange;
use crate::entry::Payload;
use crate::error::Error;
use crate::fold::{Floor, Fold, Stack};
use crate::manifest::TableRecord;
use crate::merge::MergeOperator;
use crate::mutants::{Mutant, seeded_bug};
use crate::run::{LevelCursor, MergedRuns, Run};
use crate::sstable::Table;
use crate::version::{LiveTable, Version};

use super::outputs::{Counts, Finished, OutputContext, OutputRules, Outputs};
use super::pick::Inputs;

/// Length of the key prefix that identifies a partition. Stored keys begin with the token, whose upper bits (at most 16) are the
/// partition number.
const PARTITION_PREFIX_BYTES: usize = 2;

/// The parameters and dependencies of one compaction or relocation.
pub(crate) struct Job<'a> {
    /// The context for creating output files.
    pub(crate) context: OutputContext<'a>,
    /// The operator that combines a key's merge operands.
    pub(crate) merge: &'a dyn MergeOperator,
    /// The work stops once the bytes read from input tables plus the value bytes written reach this limit.
    pub(crate) budget_bytes: u64,
    /// Value files to empty: their live values are copied out.
    pub(crate) files_to_empty: &'a BTreeSet<u64>,
    /// Key ranges that were deleted as a whole. Entries written before the deletion are left out of the output.
    pub(crate) dropped: &'a Arc<[DroppedRange]>,
    /// What a running expunge pass requires.
    pub(crate) expunging: Expunging,
}

/// The requirements of an expunge pass (`engine/compactor/expunge.rs`) on every job that runs during it.
pub(crate) enum Expunging {
    No,
    /// The pass has merged `level` down up to `key`. No new table of that level may span the key: a merge begins at the first key
    /// of its table, so the pass would repeat its work.
    Merging {
        level: usize,
        key: Bytes,
    },
    /// The tombstones up to `sequence` hide nothing any more. Their keys must not reach a new file.
    Rewriting {
        sequence: u64,
    },
}

impl Job<'_> {
    /// Folds the entries of `key`.
    pub(super) fn fold(&self, key: &[u8], stack: &mut Stack, floor: Floor) -> Result<Fold, Error> {
        let floor = if self.is_expunged(stack) { Floor::Bottom } else { floor };
        stack.fold(key, floor, self.merge, self.context.values)
    }

    /// Whether `stack` is only a tombstone that an expunge pass removes.
    fn is_expunged(&self, stack: &Stack) -> bool {
        let Expunging::Rewriting { sequence } = self.expunging else { return false };
        stack.payloads().next().is_none()
            && stack.sequence().is_some_and(|newest| newest <= sequence)
    }

    /// The key at which the next unit continues. It is stored in the manifest, so expunged tombstones are skipped first.
    fn stop_key(&self, merged: &mut MergedRuns) -> Result<Option<Bytes>, Error> {
        if !matches!(self.expunging, Expunging::Rewriting { .. }) {
            return Ok(merged.peek_key().map(Bytes::copy_from_slice));
        }
        let mut stack = Stack::default();
        while merged.next_key(&mut stack)?.is_some() {
            if !self.is_expunged(&stack) {
                return Ok(Some(Bytes::copy_from_slice(merged.key())));
            }
        }
        Ok(None)
    }
}

/// The changes to the set of tables that one compaction or relocation has produced, ready to be committed.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The ids of the input tables to remove. Partly consumed ones are also in `adds`, with a higher start key.
    pub(crate) removes: Vec<u64>,
    /// The tables to add: the new ones, and partly consumed inputs with a higher start key.
    pub(crate) adds: Vec<TableRecord>,
    /// Open handles of the new tables.
    pub(crate) opened: Vec<Arc<Table>>,
    /// Fully consumed input tables, whose files can be deleted.
    pub(crate) obsolete: Vec<Arc<Table>>,
    /// Bytes of keys and values consumed from the inputs.
    pub(crate) taken_bytes: u64,
    /// Value files that could not be emptied because a value is damaged.
    pub(crate) damaged: BTreeSet<u64>,
    /// Output statistics.
    pub(crate) counts: Counts,
}

/// Identifies a live table by its level and file id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableAt {
    /// The level.
    pub(crate) level: usize,
    /// The file's id.
    pub(crate) file_id: u64,
}

impl TableAt {
    /// Identifies a table that was found in a version.
    pub(crate) fn of((level, live): (usize, &LiveTable)) -> TableAt {
        TableAt { level, file_id: live.file_id() }
    }
}

/// One key range of a compaction or relocation (a subcompaction). Different threads can process the pieces in parallel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Piece {
    /// Start key (inclusive).
    start: Bytes,
    /// End key (exclusive). The last piece has none, and stops when its budget is spent.
    end: Option<Bytes>,
}

impl Piece {
    /// The number of bytes after which this piece stops. Only the last piece has a limit, because each of the others must reach
    /// the key where the next one begins.
    fn budget_bytes(&self, job: &Job<'_>) -> u64 {
        if self.end.is_some() { u64::MAX } else { job.budget_bytes }
    }
}

/// The result of merging one piece.
pub(crate) struct PieceOutput {
    /// The completed output files.
    pub(crate) finished: Finished,
    /// Bytes of keys and values consumed from the inputs.
    pub(super) taken_bytes: u64,
    /// The first key that was not consumed.
    pub(super) stopped_at: Option<Bytes>,
}

/// Splits a compaction into at most `pieces_max` key ranges of about `budget_bytes` each, at partition boundaries.
pub(crate) fn split(
    version: &Version,
    inputs: &Inputs,
    pieces_max: usize,
    budget_bytes: u64,
) -> Vec<Piece> {
    let mut bounds: Vec<Bytes> = Vec::new();
    let mut bytes = 0;
    for live in select(version, inputs.level + 1, &inputs.lowers) {
        if bounds.len() + 1 >= pieces_max {
            break;
        }
        let bound = live.key_first().slice(..live.key_first().len().min(PARTITION_PREFIX_BYTES));
        let is_new = bounds.last().is_none_or(|last| *last < bound);
        if bytes >= budget_bytes && is_new {
            bounds.push(bound);
            bytes = 0;
        }
        bytes += live.table.meta().bytes;
    }
    assert!(bounds.len() < pieces_max.max(1));
    pieces_between(bounds)
}

/// Cuts a relocation into at most `pieces_max` pieces. Each except the last reads and copies `piece_bytes`.
///
/// Cost: reads the table entries of those pieces, but no values. Table sizes would say little about the size of the values.
pub(crate) fn split_relocation(
    version: &Version,
    first: TableAt,
    files_to_empty: &BTreeSet<u64>,
    pieces_max: usize,
    piece_bytes: u64,
) -> Result<Vec<Piece>, Error> {
    if pieces_max <= 1 {
        return Ok(vec![Piece::default()]);
    }
    let run = chain(&relocated_tables(version, first, files_to_empty), &Piece::default())?;
    let mut entries = MergedRuns::new(vec![run], Arc::clone(version.dropped()));
    let mut stack = Stack::default();
    let mut bounds: Vec<Bytes> = Vec::new();
    let mut bytes: u64 = 0;
    while bounds.len() + 1 < pieces_max
        && let Some(key_bytes) = entries.next_key(&mut stack)?
    {
        bytes += key_bytes;
        for payload in stack.payloads() {
            if let Payload::Stored(pointer) = payload
                && files_to_empty.contains(&pointer.file_id)
            {
                bytes += u64::from(pointer.bytes);
            }
        }
        if bytes >= piece_bytes {
            bounds.extend(entries.peek_key().map(Bytes::copy_from_slice));
            bytes = 0;
        }
    }
    Ok(pieces_between(bounds))
}

/// Splits the whole key space into pieces at `bounds`, which must be in ascending order.
fn pieces_between(bounds: Vec<Bytes>) -> Vec<Piece> {
    let mut pieces = Vec::with_capacity(bounds.len() + 1);
    let mut start = Bytes::new();
    for bound in bounds {
        pieces.push(Piece { start, end: Some(bound.clone()) });
        start = bound;
    }
    pieces.push(Piece { start, end: None });
    pieces
}

/// Merges the entries of the tables in `inputs` that lie in the key range of `piece`, and writes them to new tables.
pub(crate) fn merge_piece(
    job: &Job<'_>,
    version: &Version,
    inputs: &Inputs,
    piece: &Piece,
) -> Result<PieceOutput, Error> {
    assert!(!inputs.uppers.is_empty() && inputs.level + 1 < crate::version::LEVELS);
    let uppers = select(version, inputs.level, &inputs.uppers);
    let lowers = select(version, inputs.level + 1, &inputs.lowers);
    let mut runs: Vec<Run> = Vec::new();
    if inputs.level == 0 {
        for live in &uppers {
            runs.push(Run::Table(live.part().cursor(&piece.start, piece.end.as_deref())?));
        }
    } else {
        runs.push(chain(&uppers, piece)?);
    }
    runs.push(chain(&lowers, piece)?);
    merge_runs(job, runs, inputs.level + 1, inputs.floor, piece.budget_bytes(job))
}

/// Combines the results of a unit's pieces, given in key order.
pub(crate) fn combine(version: &Version, inputs: &Inputs, parts: Vec<PieceOutput>) -> Outcome {
    let uppers = select(version, inputs.level, &inputs.uppers);
    let lowers = select(version, inputs.level + 1, &inputs.lowers);
    let (mut outcome, stopped_at) = gather_parts(parts, inputs.level + 1);
    retire(&mut outcome, inputs.level, &uppers, stopped_at.as_ref());
    retire(&mut outcome, inputs.level + 1, &lowers, stopped_at.as_ref());
    outcome
}

/// Runs a relocation over the key range of `piece`. It rewrites tables within their level, and copies their values from
/// `job.files_to_empty` to new value files.
pub(crate) fn relocate_piece(
    job: &Job<'_>,
    version: &Version,
    first: TableAt,
    piece: &Piece,
) -> Result<PieceOutput, Error> {
    // An expunge pass rewrites the whole deepest level, which would grow without the compression of bottommost tables.
    let is_bottom = matches!(job.expunging, Expunging::Rewriting { .. })
        && first.level == version.level_deepest();
    // Otherwise, deeper levels were not checked for older entries, so tombstones must be kept.
    let assumes_bottom = is_bottom || seeded_bug(Mutant::RelocationTakesBottom);
    let floor = if assumes_bottom { Floor::Bottom } else { Floor::Maybe };
    let runs = vec![chain(&relocated_tables(version, first, job.files_to_empty), piece)?];
    merge_runs(job, runs, first.level, floor, piece.budget_bytes(job))
}

/// Combines the results of a relocation's pieces, given in key order.
pub(crate) fn combine_relocation(
    version: &Version,
    first: TableAt,
    files_to_empty: &BTreeSet<u64>,
    parts: Vec<PieceOutput>,
) -> Outcome {
    let tables = relocated_tables(version, first, files_to_empty);
    let (mut outcome, stopped_at) = gather_parts(parts, first.level);
    retire(&mut outcome, first.level, &tables, stopped_at.as_ref());
    outcome
}

/// Returns the input tables of a relocation: the given one, and those directly after it that also point into `files_to_empty`.
/// They are processed together so that small tables do not produce small value files.
fn relocated_tables(
    version: &Version,
    TableAt { level, file_id }: TableAt,
    files_to_empty: &BTreeSet<u64>,
) -> Vec<LiveTable> {
    assert!(level > 0, "tables of level 0 are in the order of their age, and cannot be split");
    let following = version.level(level).iter().skip_while(|live| live.file_id() != file_id);
    let is_input = |live: &&LiveTable| {
        live.file_id() == file_id || live.points_into(|id| files_to_empty.contains(&id))
    };
    following.take_while(is_input).cloned().collect()
}

/// Merges `runs` into new tables of `level`.
fn merge_runs(
    job: &Job<'_>,
    runs: Vec<Run>,
    level: usize,
    floor: Floor,
    budget_bytes: u64,
) -> Result<PieceOutput, Error> {
    let rules = OutputRules {
        logged_in: None,
        files_to_empty: job.files_to_empty.clone(),
        compression: match floor {
            Floor::Maybe => job.context.options.compression,
            Floor::Bottom => job.context.options.compression_bottom,
        },
        table_bytes: job.context.options.table_bytes,
        repaired: Vec::new(),
    };
    let mut merged = MergedRuns::new(runs, Arc::clone(job.dropped));
    let mut outputs = Outputs::new(job.context, rules);
    let mut stack = Stack::default();
    let (mut taken_bytes, mut moved_bytes) = (0, 0);
    let mut boundary = match &job.expunging {
        Expunging::Merging { level: swept, key } if *swept == level => Some(key),
        _ => None,
    };
    while let Some(key_bytes) = merged.next_key(&mut stack)? {
        if boundary.take_if(|key| key.as_ref() <= merged.key()).is_some() {
            outputs.end_table();
        }
        let fold = job.fold(merged.key(), &mut stack, floor)?;
        moved_bytes += outputs.add(merged.key(), fold)?;
        taken_bytes += key_bytes;
        if taken_bytes + moved_bytes >= budget_bytes {
            break;
        }
    }
    let stopped_at = job.stop_key(&mut merged)?;
    assert!(taken_bytes > 0 || stopped_at.is_none(), "a unit moves at least one key");
    Ok(PieceOutput { finished: outputs.finish()?, taken_bytes, stopped_at })
}

/// Collects the outputs of `parts` as tables of `level`. Also returns the first key that was not consumed.
pub(super) fn gather_parts(parts: Vec<PieceOutput>, level: usize) -> (Outcome, Option<Bytes>) {
    let mut outcome = Outcome::default();
    let mut stopped_at = None;
    for part in parts {
        assert!(stopped_at.is_none(), "only the last part stops early");
        let PieceOutput { finished, taken_bytes, stopped_at: stop } = part;
        outcome.adds.extend(finished.tables.iter().map(|table| record(level, table, None)));
        outcome.opened.extend(finished.tables);
        outcome.damaged.extend(finished.damaged);
        outcome.counts.add(&finished.counts);
        outcome.taken_bytes += taken_bytes;
        stopped_at = stop;
    }
    (outcome, stopped_at)
}

/// The tables of `level` with these ids, in lookup order.
pub(super) fn select(version: &Version, level: usize, file_ids: &[u64]) -> Vec<LiveTable> {
    let tables = version.level(level).iter();
    let selected: Vec<_> =
        tables.filter(|live| file_ids.contains(&live.file_id())).cloned().collect();
    assert!(selected.len() == file_ids.len(), "inputs were picked from this version");
    selected
}

fn chain(tables: &[LiveTable], piece: &Piece) -> Result<Run, Error> {
    let parts = tables.iter().map(LiveTable::part).collect();
    Ok(Run::Level(Box::new(LevelCursor::new(parts, &piece.start, piece.end.as_deref())?)))
}

/// Records in `outcome` what becomes of one level's input tables, given the first key that was not consumed. Fully consumed
/// tables are removed, and partly consumed ones get that key as their new start.
pub(super) fn retire(
    outcome: &mut Outcome,
    level: usize,
    inputs: &[LiveTable],
    stopped_at: Option<&Bytes>,
) {
    for live in inputs {
        match stopped_at {
            Some(key) if live.key_first() >= key => {} // No key of this table was consumed.
            Some(key) if live.key_last() == key && seeded_bug(Mutant::CompactionForgetsLastKey) => {
                outcome.removes.push(live.file_id());
                outcome.obsolete.push(Arc::clone(&live.table));
            }
            Some(key) if live.key_last() >= key => {
                outcome.removes.push(live.file_id());
                outcome.adds.push(record(level, &live.table, Some(key.clone())));
            }
            _ => {
                outcome.removes.push(live.file_id());
                outcome.obsolete.push(Arc::clone(&live.table));
            }
        }
    }
}

fn record(level: usize, table: &Arc<Table>, trimmed_to: Option<Bytes>) -> TableRecord {
    let level = u8::try_from(level).expect("there are seven levels");
    TableRecord { level, meta: table.meta().clone(), trimmed_to }
}
