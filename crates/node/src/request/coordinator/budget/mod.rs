//! A token bucket for speculative reads: one per twenty gets, plus a small burst.
//!
//! With one slow peer every get would need a speculative read; sending them all would double the load of the peers that are
//! not slow yet.
//!
//! Invariants
//! - In all, a budget has paid for at most [`IN_ADVANCE`] reads, plus one for each [`GETS_PER_READ`] gets.

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};

use crate::mutants::{Mutant, seeded_bug};

/// The number of gets that earn one speculative read, which limits those to 5%.
pub const GETS_PER_READ: u64 = 20;

/// The bucket's capacity and initial balance, in reads. It covers the gets that are waiting for a peer when it stops responding.
pub const IN_ADVANCE: u64 = 10;

/// A token bucket that limits speculative reads: each get adds one token, and such a read costs [`GETS_PER_READ`].
#[derive(Debug)]
pub(super) struct HedgeBudget {
    shares: AtomicU64,
}

impl HedgeBudget {
    /// Creates a full budget.
    pub(super) fn new() -> Self {
        Self { shares: AtomicU64::new(IN_ADVANCE * GETS_PER_READ) }
    }

    /// Credits one admitted get.
    pub(super) fn earn(&self) {
        let full = IN_ADVANCE * GETS_PER_READ;
        // The update fails only if the budget is already full.
        let _ = self.shares.try_update(Ordering::Relaxed, Ordering::Relaxed, |shares| {
            (shares < full).then_some(shares + 1)
        });
    }

    /// Charges for all `reads`, or for none if the balance is too low.
    pub(super) fn pay(&self, reads: u64) -> Paid {
        let spend = |shares: u64| shares.checked_sub(reads * GETS_PER_READ);
        match self.shares.try_update(Ordering::Relaxed, Ordering::Relaxed, spend) {
            Ok(_) => Paid::InFull,
            Err(_) if seeded_bug(Mutant::HedgeBudgetIgnored) => Paid::InFull,
            Err(_) => Paid::Nothing,
        }
    }
}

/// The result of charging the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Paid {
    /// All reads were charged.
    InFull,
    /// The balance is too low.
    Nothing,
}
