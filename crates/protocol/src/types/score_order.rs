//! The order by score of a sorted set, which its consecutive queries share. The set itself is stored in name order.

use std::cmp::Ordering;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The queries that walk a set before it is sorted. Sorting costs about as much as they do together.
const WALKS: u8 = 3;

/// The score and the position of a member.
pub(crate) type Scored = (f64, usize);

/// Valid until the set is edited.
#[derive(Debug)]
pub(super) struct ScoreOrder {
    walks: AtomicU8,
    sorted: OnceLock<Arc<[Scored]>>,
}

/// Compares by score, and then by name.
pub(crate) fn by_rank(left: &Scored, right: &Scored) -> Ordering {
    left.0.total_cmp(&right.0).then(left.1.cmp(&right.1))
}

impl ScoreOrder {
    pub(super) const fn new() -> Self {
        Self { walks: AtomicU8::new(0), sorted: OnceLock::new() }
    }

    /// Counts a query of a set with `length` members. Returns `None` if that must walk the set.
    pub(super) fn request(
        &self,
        length: usize,
        scores: impl FnOnce() -> Vec<Scored>,
    ) -> Option<&[Scored]> {
        // All missing keys share one empty set.
        if length == 0 || self.sorted.get().is_none() && self.walks.fetch_add(1, Relaxed) < WALKS {
            return None;
        }
        Some(self.sorted.get_or_init(|| {
            let mut scores = scores();
            scores.sort_unstable_by(by_rank);
            scores.into()
        }))
    }
}

impl Clone for ScoreOrder {
    fn clone(&self) -> Self {
        Self { walks: self.walks.load(Relaxed).into(), sorted: self.sorted.clone() }
    }
}
