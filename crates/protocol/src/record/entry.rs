//! A record's entry for one incarnation, and the join of two entries.

use smallvec::SmallVec;

use super::Cell;
use crate::collections::sort;
use crate::mutants::{Mutant, seeded_bug};

/// Floor and live cells of one incarnation. Cells are sorted by (counter, cell), without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) floor: u64,
    pub(super) cells: SmallVec<(u64, Cell), 1>,
}

impl Entry {
    #[inline]
    pub(super) fn counter_max(&self) -> u64 {
        self.cells.last().map_or(self.floor, |(counter, _)| self.floor.max(*counter))
    }

    pub(super) fn raise_floor(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.cells.retain(|(counter, _)| *counter > floor);
        }
    }

    pub(super) fn join(&mut self, other: &Self) {
        let is_news = !other.cells.is_empty() || self.counter_max() < other.floor;
        if is_news || !seeded_bug(Mutant::FloorsNotJoined) {
            self.raise_floor(other.floor);
        }
        let floor = self.floor;
        let newer = other.cells.iter().filter(|(counter, _)| *counter > floor);
        let count_before = self.cells.len();
        self.cells.extend(newer.cloned());
        if self.cells.len() > count_before {
            sort::ascending(&mut self.cells);
            self.cells.dedup();
            self.keep_latest_expiries();
        }
    }

    /// Where cells of one write differ only in expiry, keeps the one that expires last.
    fn keep_latest_expiries(&mut self) {
        let is_duplicate = |pair: &[(u64, Cell)]| matches!(pair, [a, b] if a.0 == b.0);
        // Duplicate counters are rare, so avoid the copy below if there are none.
        if !self.cells.windows(2).any(is_duplicate) {
            return;
        }
        let all = self.cells.clone();
        let is_outlived = |(counter, cell): &(u64, Cell)| {
            all.iter().any(|(other, longer)| other == counter && longer.outlives(cell))
        };
        self.cells.retain(|cell| !is_outlived(cell));
        debug_assert!(
            all.iter().all(|cell| self.cells.iter().any(|kept| kept.0 == cell.0)),
            "no write is lost"
        );
    }

    /// True if a join with `other` would change nothing.
    pub(super) fn absorbs(&self, other: &Self) -> bool {
        let holds = |(counter, theirs): &(u64, Cell)| {
            let mut ours = self.cells.iter().filter(|(own, _)| own == counter);
            ours.any(|(_, ours)| ours == theirs || ours.outlives(theirs))
        };
        let is_known = |pair: &(u64, Cell)| pair.0 <= self.floor || holds(pair);
        self.floor >= other.floor && other.cells.iter().all(is_known)
    }

    pub(super) fn is_canonical(&self) -> bool {
        let above_floor = self.cells.iter().all(|(counter, _)| *counter > self.floor);
        let sorted = self.cells.windows(2).all(|pair| matches!(pair, [a, b] if a < b));
        above_floor && sorted
    }
}
