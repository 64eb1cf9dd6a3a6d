//! Which contexts may replace a merged key.
//!
//! A touch writes a new cell, like every other change. That cell names the writes whose contents it shows, so a context that covers
//! them stays valid.
//!
//! Invariant: a context is accepted only if every unseen value has changed nothing but the expiry.

use crate::collections::VecMap;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Record};
use crate::time::WallTime;
use crate::version::{Context, Dot};

/// The writes that have produced the contents of `record`: the last one of each incarnation, sorted.
pub(super) fn contents_of(record: &Record) -> Vec<Dot> {
    let (mut latest, is_plain) = (VecMap::new(), has_one_lifetime(record));
    for (dot, cell) in record.cells() {
        let earlier = if is_plain { unchanged_since(cell) } else { Vec::new() };
        let own = earlier.is_empty().then_some(dot);
        for Dot { incarnation, counter } in earlier.into_iter().chain(own) {
            let highest = latest.entry(incarnation).or_default();
            *highest = counter.max(*highest);
        }
    }
    latest.into_iter().map(|(incarnation, counter)| Dot { incarnation, counter }).collect()
}

/// Whether `context` comes from a read that missed a value of `record`. An unseen deletion does not count, because it would lose
/// to a concurrent put anyway.
pub(super) fn misses_a_value(record: &Record, context: &Context) -> bool {
    let is_value = |cell: &Cell| {
        cell.body.typed_value().is_some_and(|(value_type, _)| {
            value_type.is_collection() || !seeded_bug(Mutant::UnseenStringReplaced)
        })
    };
    let is_known_touch = |cell: &Cell| {
        let contents = unchanged_since(cell);
        !contents.is_empty()
            && (contents.into_iter().all(|dot| context.covers(dot))
                || seeded_bug(Mutant::TouchHidesWrite))
            && has_one_lifetime(record)
    };
    !context.is_empty()
        && !context.is_backfill()
        && record
            .cells()
            .any(|(dot, cell)| !context.covers(dot) && is_value(cell) && !is_known_touch(cell))
}

fn unchanged_since(cell: &Cell) -> Vec<Dot> {
    cell.body.ledger_head().map(|ledger| ledger.unchanged_since).unwrap_or_default()
}

/// Whether all siblings belong to the same lifetime of the key. Otherwise a touch may have restored expired contents.
fn has_one_lifetime(record: &Record) -> bool {
    let created =
        |(_, cell): (Dot, &Cell)| -> Option<WallTime> { Some(cell.body.ledger_head()?.created) };
    record.sibling_count() < 2
        || record.cells().map(created).min() == record.cells().map(created).max()
}
