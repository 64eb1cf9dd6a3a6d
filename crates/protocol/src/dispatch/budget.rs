//! The budget that all retries and hedges of a client share.
//!
//! Each request earns a fraction of a retry. As the balance falls, hedges stop first and retries of refusals next. The rest is
//! reserved for the failover from a sick node.
//!
//! Invariant: beyond a burst of [`BURST`], attempts that add load stay within the budget's share of the requests.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::mutants::{Mutant, seeded_bug};

/// The cost of one retry. The balance is counted in thousandths of a retry.
const RETRY_COST: u64 = 1_000;

/// The maximum number of retries that the budget can save up. Most are meant for refused requests, which cost a node little.
const BURST: u64 = 50;

/// How many retries of a full budget may be spent on hedging slow reads. It is small because a node executes each of them.
const SLOW_BURST: u64 = 10;

/// The number of retries reserved for failover. Requests refused by an overloaded node cannot use them.
const FAILOVER_RESERVE: u64 = 10;

/// The minimum balance, in retries, for hedging a read whose node has stopped replying altogether.
const SILENT_FLOOR: u64 = FAILOVER_RESERVE / 2;

/// Retries and hedges that may still be made, shared by all requests of a client.
#[derive(Debug)]
pub struct RetryBudget {
    /// The credit per request, in thousandths of a retry.
    earned: u64,
    /// The maximum balance, in thousandths of a retry.
    cap: u64,
    saved: AtomicU64,
}

/// Why another attempt is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The node replies, but not in time.
    Slow,
    /// The node is overloaded.
    Refused,
    /// The node has reported another failure.
    Failed,
    /// The request was not sent or its connection broke, so a retry adds no load. It needs a balance of one retry, but is free.
    Gone,
    /// The node has stopped replying altogether, so it may be dead or slow. The new attempt is charged only if the original one
    /// succeeds after all.
    Silent,
}

impl RetryBudget {
    /// A budget of `percent` retries per 100 requests, initially full. 0 allows none.
    pub fn new(percent: u32) -> Self {
        let cap = if percent == 0 { 0 } else { BURST * RETRY_COST };
        let earned = u64::from(percent) * RETRY_COST / 100;
        Self { earned, cap, saved: AtomicU64::new(cap) }
    }

    /// Credits the budget for one request.
    pub fn earn(&self) {
        let more = |saved: u64| (saved < self.cap).then(|| self.cap.min(saved + self.earned));
        // A full budget is only read, so that threads do not contend for it.
        let _ = self.saved.try_update(Ordering::Relaxed, Ordering::Relaxed, more);
    }

    /// Charges a retry to the budget; false if the budget is insufficient.
    pub fn spend(&self) -> bool {
        self.spend_above(0)
    }

    /// Whether it ever allows a retry.
    pub(super) fn is_enabled(&self) -> bool {
        self.cap > 0
    }

    /// Whether the budget allows another attempt, which is then charged.
    pub(super) fn allows(&self, cause: Cause) -> bool {
        match cause {
            Cause::Slow => {
                seeded_bug(Mutant::HedgesAreFree) || self.spend_above(BURST - SLOW_BURST)
            }
            Cause::Refused => self.spend_above(FAILOVER_RESERVE),
            Cause::Failed => self.spend(),
            Cause::Silent => self.saved.load(Ordering::Relaxed) >= SILENT_FLOOR * RETRY_COST,
            Cause::Gone => self.saved.load(Ordering::Relaxed) >= RETRY_COST,
        }
    }

    /// Charges a hedge that turned out to be unnecessary, but leaves a few retries for broken connections and failures.
    pub(super) fn charge_needless(&self) {
        self.spend_above(SILENT_FLOOR - 1);
    }

    fn spend_above(&self, reserve: u64) -> bool {
        let less =
            |saved: u64| saved.checked_sub(RETRY_COST).filter(|left| *left >= reserve * RETRY_COST);
        self.saved.try_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }
}
