//! Tracks the contiguous prefix of completed inserts, so that `latest` never picks a key whose insert is still in flight.
//!
//! A failed insert also counts as completed. A get of its key may then find nothing, which is counted as missing.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Tracks which inserts of this process have completed.
#[derive(Debug, Default)]
pub(crate) struct Insertions {
    contiguous: AtomicU64,
    /// Inserts that completed out of order, beyond the contiguous prefix.
    beyond: Mutex<BTreeSet<u64>>,
}

impl Insertions {
    /// The length of the contiguous prefix of completed inserts.
    pub(crate) fn ended(&self) -> u64 {
        self.contiguous.load(Ordering::Relaxed)
    }

    /// Marks insert `number` as completed.
    pub(crate) fn note_end(&self, number: u64) {
        let mut beyond = self.beyond.lock();
        beyond.insert(number);
        let mut row = self.contiguous.load(Ordering::Relaxed);
        while beyond.remove(&row) {
            row += 1;
        }
        self.contiguous.store(row, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::Insertions;

    #[test]
    fn gaps_hold_back_what_is_behind_them() {
        let insertions = Insertions::default();
        for (end, row) in [(1, 0), (2, 0), (0, 3), (4, 3), (3, 5)] {
            insertions.note_end(end);
            assert_eq!(insertions.ended(), row, "after the end of {end}");
        }
    }
}
