//! The writes that outlast an expiry which their writers had not seen.
//!
//! A sibling is *late* if its writer's clock had passed the merged expiry, and its own expiry is later or absent. Had the writer
//! seen that expiry, it would have created the key again. The merge does so instead:
//!
//! 1. The values that late siblings assigned after the expiry stay. All others expire.
//! 2. A tally has no time for each addition. As after a deletion, those stay that only late siblings have, but only if a client gave
//!    these siblings an expiry: a rate limiter's counter must not become permanent.
//! 3. The key gets the latest expiry of the siblings whose writes may stay.
//!
//! Invariants
//! - No sibling is late until the merging node's clock has passed the expiry too, so a fast writer cannot bring it forward.
//! - Only a cell of ledger version 4 can be late, so earlier cells merge as they always did.

use super::default_ttl;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Ledger, Lineage, Origin};
use crate::time::WallTime;

/// The late siblings of a record.
pub(super) struct LateWrites {
    /// The expiry that they have missed.
    pub(super) expiry: WallTime,
    /// Their positions among the siblings.
    positions: Vec<usize>,
    /// The latest expiry of those whose additions stay.
    pub(super) additions_end: Option<WallTime>,
    /// The merged ledger, in which everything else has expired.
    pub(super) ledger: Ledger,
}

impl LateWrites {
    /// Finds the late ones among `siblings`, whose plain merge is `merged`. There are none while its expiry is after `now`.
    pub(super) fn find(
        merged: &Ledger,
        siblings: &[(&Cell, Ledger)],
        lineages: &[Lineage],
        now: WallTime,
    ) -> Option<Self> {
        let expiry: WallTime = merged.explicit_expiry()?;
        if now < expiry && !seeded_bug(Mutant::LateBeforeExpiry) {
            return None;
        }
        let is_late = |cell: &Cell, own: &Ledger| {
            let timestamp = WallTime::from_micros(cell.timestamp.0);
            let written = match own.written {
                None if seeded_bug(Mutant::StoredCellIsLate) => Some(timestamp),
                Some(_) if seeded_bug(Mutant::LateByTimestamp) => Some(timestamp),
                written => written,
            };
            !cell.body.is_deletion()
                && cell.end() > expiry
                && written.is_some_and(|at| at >= expiry)
        };
        let late = siblings.iter().enumerate().filter(|(_, (cell, own))| is_late(cell, own));
        let positions: Vec<usize> = late.map(|(position, _)| position).collect();
        if positions.is_empty() || seeded_bug(Mutant::ExpiryErasesLaterWrites) {
            return None;
        }
        let (mut siblings, mut additions_end) = (siblings.to_vec(), None);
        for (cell, own) in &mut siblings {
            let is_bounded = cell.expires_at.is_some_and(|at| !default_ttl::is_default(at))
                || seeded_bug(Mutant::LateAdditionsPermanent);
            if is_bounded && is_late(cell, own) {
                additions_end = additions_end.max(Some(cell.end()));
            } else {
                own.expire(cell.end().min(expiry));
            }
        }
        let ledger: Ledger = merged.merge_after(expiry, &siblings, lineages);
        Some(Self { expiry, positions, additions_end, ledger })
    }

    /// Whether the value that `origin` assigned stays. `copies` has the position and expiry of each sibling that holds it.
    pub(super) fn spares(
        &self,
        (timestamp, _): Origin,
        mut copies: impl Iterator<Item = (usize, WallTime)> + Clone,
    ) -> bool {
        // A timestamp can be ahead of the clock, but a value that is known to expire was assigned before that.
        let is_unseen = copies.clone().all(|(_, end)| end > self.expiry);
        (timestamp.0 >= self.expiry.as_micros() || seeded_bug(Mutant::EarlyAssignmentSpared))
            && is_unseen
            && copies.any(|(position, _)| self.positions.contains(&position))
    }
}
