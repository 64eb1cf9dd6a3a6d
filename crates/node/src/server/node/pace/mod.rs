//! Rate limiting of the storage engine's background work, as pure functions for `maintenance`.
//!
//! 1. A unit of compaction or relocation that exceeds the rate limit is followed by a pause ([`plan_pause`]), which leaves disk
//!    bandwidth for reads and the log.
//! 2. While a pause lasts, one task may still flush, when a memtable is sealed ([`plan_turn`]).
//! 3. Pauses are skipped when the compaction debt nears a limit at which writers would have to do the work themselves.
//! 4. After a failure nothing but flushes is tried for a while: a damaged table that a compaction meets must not keep
//!    memtables from being flushed.
//!
//! Invariants
//! - A flush is never paced.
//! - While the debt is low, the limit holds on average: work done during a pause extends the pause.

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_storage::{Debt, Options};

use crate::runtime::throttle::RateLimit;

/// How background work is paced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// The write rate limit for compaction and relocation.
    limit: RateLimit,
    /// The number of level 0 tables at which writers are throttled.
    tables_l0_near_max: u64,
    /// The number of immutable memtables above which writers must do the flushing.
    memtables_sealed_max: u64,
}

/// The current pauses of background work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pauses {
    /// The end of the pause of compaction and relocation.
    pub(super) paced_until: MonoTime,
    /// The end of the pause after a failure.
    pub(super) failed_until: MonoTime,
}

/// The next action of a maintenance worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// Run any work that is due.
    Everything,
    /// Flush an immutable memtable, and start nothing else.
    Flush,
    /// Sleep for this long, or until woken by writes.
    Wait(Duration),
}

impl Pacing {
    /// Limits an engine with `options` to `bytes_per_second_max`; 0 means unlimited.
    pub fn new(options: &Options, bytes_per_second_max: u64) -> Self {
        Self {
            limit: RateLimit { bytes_per_second_max },
            tables_l0_near_max: options.tables_l0_near_max() as u64,
            memtables_sealed_max: options.memtables_sealed_max as u64,
        }
    }

    /// The most compaction helpers that the rate limit allows. Each adds up to two tables' worth of bytes to a unit, and the pause
    /// comes only after the unit, so this bounds a burst to about two seconds of the limit.
    pub(super) fn helpers_max(&self, options: &Options) -> usize {
        match self.limit.bytes_per_second_max {
            0 => usize::MAX,
            rate => usize::try_from(rate / options.table_bytes).unwrap_or(usize::MAX),
        }
    }

    /// Whether level 0 is nearly full, or the number of immutable memtables is within one of its limit.
    pub(super) fn is_near_bound(&self, debt: Debt) -> bool {
        let sealed_near = self.memtables_sealed_max.saturating_sub(1).max(1);
        debt.tables_l0 >= self.tables_l0_near_max || debt.memtables_sealed >= sealed_near
    }
}

/// The pause after writing `written` bytes in `took`: the time needed at the rate limit, minus `took`.
pub(super) fn plan_pause(written: u64, took: Duration, debt: Debt, pacing: &Pacing) -> Duration {
    if pacing.is_near_bound(debt) { Duration::ZERO } else { pacing.limit.pause(written, took) }
}

/// Chooses a worker's next action at `now`.
pub(super) fn plan_turn(now: MonoTime, held: Pauses, debt: Debt, pacing: &Pacing) -> Turn {
    let failed = held.failed_until.since(now);
    let paced =
        if pacing.is_near_bound(debt) { Duration::ZERO } else { held.paced_until.since(now) };
    let wait = failed.max(paced);
    if wait.is_zero() {
        Turn::Everything
    } else if debt.memtables_sealed > 0 {
        Turn::Flush
    } else {
        Turn::Wait(wait)
    }
}
