//! Rewrites one table without its unreadable entries.
//!
//! The engine calls this under the compaction lock, after its caller has restored the lost keys from another source.
//!
//! 1. Find the table's unreadable key ranges (`Table::lost`). Each must lie within a repaired range.
//! 2. Fold the entries between them into new tables of the same level, and copy values out of the files being emptied. Entries of
//!    repaired keys are discarded if their values are unreadable.
//!
//! Invariants
//! - Only entries in repaired ranges are discarded. Newer damage to the table is an error, and nothing changes.
//! - A table of level 0 is never split, because that level is ordered by age.

use std::sync::Arc;

use crate::cache::CacheUse;
use crate::dropped::floor_of;
use crate::error::Error;
use crate::files::FileKind;
use crate::finding::KeyRange;
use crate::fold::{Floor, Stack};
use crate::run::{MergedRuns, Run};
use crate::sstable::KeyHash;
use crate::version::{LiveTable, Version};

use super::execute::{Job, Outcome, PieceOutput, TableAt, gather_parts, retire, select};
use super::outputs::{OutputRules, Outputs};

/// What becomes of the readable entries of a lost range's first key, which is also the last key of an intact block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Boundary {
    /// The caller has rewritten the key.
    Discard,
    /// The key is not repaired yet.
    Keep,
}

/// Rewrites a table in its level, discarding unreadable entries within `repaired`.
pub(crate) fn salvage(
    job: &Job<'_>,
    version: &Version,
    TableAt { level, file_id }: TableAt,
    repaired: &[KeyRange],
    boundary: Boundary,
) -> Result<Outcome, Error> {
    let tables = select(version, level, &[file_id]);
    let rules = OutputRules {
        logged_in: None,
        files_to_empty: job.files_to_empty.clone(),
        compression: job.context.options.compression,
        table_bytes: if level == 0 { u64::MAX } else { job.context.options.table_bytes },
        repaired: repaired.to_vec(),
    };
    let mut outputs = Outputs::new(job.context, rules);
    let mut taken_bytes = 0;
    for live in &tables {
        let lost = live_lost(live)?;
        check_within(file_id, &lost, repaired)?;
        taken_bytes += copy_between(job, live, &lost, boundary, &mut outputs)?;
    }
    let part = PieceOutput { finished: outputs.finish()?, taken_bytes, stopped_at: None };
    let (mut outcome, _) = gather_parts(vec![part], level);
    retire(&mut outcome, level, &tables, None);
    assert!(level > 0 || outcome.opened.len() <= 1, "a table of level 0 stays one");
    Ok(outcome)
}

/// Fails unless each `lost` range of a table lies within a `repaired` one.
pub(crate) fn check_within(
    file_id: u64,
    lost: &[KeyRange],
    repaired: &[KeyRange],
) -> Result<(), Error> {
    if lost.iter().all(|range| range.is_within(repaired)) {
        return Ok(());
    }
    let name = FileKind::Table.name(file_id);
    Err(Error::corrupt(&name, 0, "more of the table is damaged than was repaired"))
}

/// Returns the unreadable key ranges of a table, ignoring the part that compaction has already moved to other tables.
pub(crate) fn live_lost(live: &LiveTable) -> Result<Vec<KeyRange>, Error> {
    let mut lost = live.table.lost(&mut |_| {})?;
    lost.retain(|range| range.last >= *live.key_first());
    for range in &mut lost {
        range.first = range.first.clone().max(live.key_first().clone());
    }
    Ok(lost)
}

/// Copies the entries outside the `lost` ranges. Returns the bytes consumed.
fn copy_between(
    job: &Job<'_>,
    live: &LiveTable,
    lost: &[KeyRange],
    boundary: Boundary,
    outputs: &mut Outputs<'_>,
) -> Result<u64, Error> {
    let mut taken_bytes = 0;
    let mut start: Vec<u8> = Vec::new();
    let ends = lost.iter().map(|range| Some(range.first.as_ref())).chain([None]);
    // Resume at the smallest key after each lost range. The final, empty start key is a placeholder.
    let starts = lost.iter().map(|range| [range.last.as_ref(), &[0]].concat()).chain([Vec::new()]);
    for (end, next) in ends.zip(starts) {
        let run = Run::Table(live.part().cursor(&start, end)?);
        let mut merged = MergedRuns::new(vec![run], Arc::clone(job.dropped));
        let mut stack = Stack::default();
        while let Some(key_bytes) = merged.next_key(&mut stack)? {
            // Deeper levels were not checked for older entries, so tombstones must be kept (`Floor::Maybe`).
            let fold = job.fold(merged.key(), &mut stack, Floor::Maybe)?;
            outputs.add(merged.key(), fold)?;
            taken_bytes += key_bytes;
        }
        if let Some(key) = end.filter(|_| boundary == Boundary::Keep) {
            stack.begin(floor_of(job.dropped, key));
            match live.table.gather(key, KeyHash::of(key), &mut stack, CacheUse::Bypass) {
                Ok(()) | Err(Error::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
            outputs.add(key, job.fold(key, &mut stack, Floor::Maybe)?)?;
        }
        start = next;
    }
    Ok(taken_bytes)
}
