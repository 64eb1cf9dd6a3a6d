//! Decides what to compact next: a pure function of the tree's shape.
//!
//! Called by `maintain` and by writers under back-pressure; table-tested.
//!
//! 1. Each level is scored in thousandths of its size limit: level 0 by number of tables, deeper levels by bytes. Level 0 counts
//!    as full if it has a trimmed table, so that a partial compaction gets finished.
//! 2. The highest score of at least 1 000 wins, and the shallower level on a tie. The deepest level has no limit.
//! 3. From level 0 the oldest tables are taken: those up to the newest trimmed one, or else all.
//! 4. From a deeper level one table is taken: a trimmed one, or else the one with the least overlap below per byte.
//! 5. All tables of the next level that overlap take part.
//!
//! Invariant: the choice depends on nothing but its arguments.

use bytes::Bytes;

use crate::fold::Floor;
use crate::mutants::{Mutant, seeded_bug};

/// The score of a level that has reached its size limit. Scores are in thousandths of that limit.
const FULL: u64 = 1_000;

/// How much larger each level is than the one above.
const LEVEL_RATIO: u64 = 10;

/// The table metadata used to pick a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The file's id.
    pub(crate) file_id: u64,
    /// The file size, including any part that an unfinished compaction has already moved to other tables.
    pub(crate) bytes: u64,
    /// Lowest live key.
    pub(crate) key_first: Bytes,
    /// Highest key.
    pub(crate) key_last: Bytes,
    /// Whether the table is partly compacted.
    pub(crate) progress: TableProgress,
}

/// Whether a compaction of a table has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableProgress {
    /// No part of the table has been compacted yet.
    Whole,
    /// Its lower keys were already compacted into other tables.
    Trimmed,
}

/// The size limits that trigger compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allowance {
    /// The number of tables at which level 0 counts as full.
    pub(crate) tables_l0: usize,
    /// The size at which level 1 counts as full.
    pub(crate) level_bytes_base: u64,
}

/// The picker's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// No level has reached its size limit.
    Nothing,
    /// Merge these tables into the next level.
    Merge(Inputs),
}

/// Tables to merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Inputs {
    /// The level of the upper tables. Outputs go to the next level.
    pub(crate) level: usize,
    /// Tables of `level`, in lookup order.
    pub(crate) uppers: Vec<u64>,
    /// Tables of the next level, in key order.
    pub(crate) lowers: Vec<u64>,
    /// Whether deeper levels may hold older entries of these keys.
    pub(crate) floor: Floor,
}

/// Picks the next compaction. The tables of each level must be in lookup order.
pub(crate) fn choose(levels: &[Vec<Shape>], allowance: Allowance) -> Choice {
    debug_assert!(allowance.tables_l0 > 0 && allowance.level_bytes_base > 0);
    let movable = levels.len().saturating_sub(1);
    let scored = levels.iter().take(movable).enumerate();
    let scored = scored.map(|(number, level)| (score(number, level, allowance), number));
    // `max_by_key` returns the last of equal maxima, so reverse the level number to prefer the shallowest.
    let best = scored.max_by_key(|(score, number)| (*score, std::cmp::Reverse(*number)));
    let Some((score, number)) = best else {
        return Choice::Nothing;
    };
    if score < FULL {
        return Choice::Nothing;
    }
    let level = levels.get(number).expect("the score is of one of the levels");
    let below = levels.get(number + 1).map_or(&[][..], Vec::as_slice);
    let uppers = if number == 0 { oldest(level) } else { cheapest(level, below) };
    Choice::Merge(inputs(levels, number, uppers))
}

/// Selects the inputs for merging the table at index `at` of level `number` into the next level. In level 0, all older tables are
/// included too.
pub(crate) fn move_down(levels: &[Vec<Shape>], number: usize, at: usize) -> Inputs {
    let level = levels.get(number).map_or(&[][..], Vec::as_slice);
    let uppers = if number == 0 { level.get(at..) } else { level.get(at..=at) };
    inputs(levels, number, uppers.unwrap_or_default())
}

/// Limits a merge of level 0 to the oldest tables that together fit in `bytes_max`, but at least one. An input stays on disk
/// until the merge has passed its last key, so the merge needs as much free space as its inputs occupy.
pub(crate) fn limit_level_0(levels: &[Vec<Shape>], chosen: Inputs, bytes_max: u64) -> Inputs {
    let Some(level) = levels.first().filter(|_| chosen.level == 0) else {
        return chosen;
    };
    let mut bytes = 0;
    let fitting = level.iter().rev().take_while(|table| {
        bytes += table.bytes;
        bytes <= bytes_max
    });
    let count = fitting.count().max(1);
    if count < chosen.uppers.len() { move_down(levels, 0, level.len() - count) } else { chosen }
}

fn score(number: usize, level: &[Shape], allowance: Allowance) -> u64 {
    if number == 0 {
        let score = level.len() as u64 * FULL / (allowance.tables_l0 as u64).max(1);
        return if level.iter().any(is_trimmed) { score.max(FULL) } else { score };
    }
    let bytes: u64 = level.iter().map(|table| table.bytes).sum();
    let depth = u32::try_from(number - 1).unwrap_or(u32::MAX);
    let allowed = allowance.level_bytes_base.saturating_mul(LEVEL_RATIO.saturating_pow(depth));
    let score = u128::from(bytes) * u128::from(FULL) / u128::from(allowed.max(1));
    u64::try_from(score).unwrap_or(u64::MAX)
}

fn is_trimmed(table: &Shape) -> bool {
    table.progress == TableProgress::Trimmed
}

/// Selects the level 0 tables to merge: the newest partly compacted one and all older ones, or all tables if there is none.
fn oldest(level: &[Shape]) -> &[Shape] {
    let start = level.iter().position(is_trimmed).unwrap_or(0);
    level.get(start..).unwrap_or_default()
}

/// Selects one table of `level` to merge down. A partly compacted table is preferred, and then the one that overlaps the fewest
/// bytes of the level `below`, relative to its own size.
fn cheapest<'a>(level: &'a [Shape], below: &[Shape]) -> &'a [Shape] {
    let cost = |table: &Shape| {
        let overlap: u64 = overlapping(below, table).map(|other| other.bytes).sum();
        overlap.saturating_mul(FULL) / table.bytes.max(1)
    };
    let best = level
        .iter()
        .enumerate()
        .min_by_key(|(_, table)| (!is_trimmed(table), cost(table), table.file_id));
    best.and_then(|(at, _)| level.get(at..=at)).unwrap_or_default()
}

fn overlapping<'a>(tables: &'a [Shape], with: &Shape) -> impl Iterator<Item = &'a Shape> {
    let (first, last) = (with.key_first.clone(), with.key_last.clone());
    tables.iter().filter(move |table| table.key_first <= last && table.key_last >= first)
}

fn inputs(levels: &[Vec<Shape>], number: usize, uppers: &[Shape]) -> Inputs {
    assert!(!uppers.is_empty(), "a full level has tables");
    let mut span = uppers.iter().fold(None, widen);
    let below = levels.get(number + 1).map_or(&[][..], Vec::as_slice);
    let lowers: Vec<_> = span.iter().flat_map(|span| overlapping(below, span)).collect();
    // The output also contains the keys of the lower tables, so include their ranges when checking deeper levels for overlap.
    span = lowers.iter().copied().fold(span, widen);
    let mut deeper = levels.iter().skip(number + 2).flatten();
    let covered = deeper.any(|table| span.as_ref().is_none_or(|span| touches(table, span)));
    debug_assert!(lowers.is_sorted_by(|left, right| left.key_last < right.key_first));
    debug_assert!(number > 0 || levels.first().is_some_and(|level| level.ends_with(uppers)));
    Inputs {
        level: number,
        uppers: uppers.iter().map(|table| table.file_id).collect(),
        lowers: lowers.iter().map(|table| table.file_id).collect(),
        floor: if covered && !seeded_bug(Mutant::DeeperLevelIgnored) {
            Floor::Maybe
        } else {
            Floor::Bottom
        },
    }
}

fn touches(table: &Shape, span: &Shape) -> bool {
    table.key_first <= span.key_last && table.key_last >= span.key_first
}

/// Extends the key range of `span` to cover `table`.
fn widen(span: Option<Shape>, table: &Shape) -> Option<Shape> {
    let Some(mut span) = span else {
        return Some(table.clone());
    };
    span.key_first = span.key_first.min(table.key_first.clone());
    span.key_last = span.key_last.max(table.key_last.clone());
    Some(span)
}

#[cfg(test)]
mod tests;
