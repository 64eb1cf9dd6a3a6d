//! Backfill: a put that restores a missing value, and loses to every write that it has not seen.
//!
//! Its context covers only the deletions that it has read, so it supersedes no other sibling. Timestamps also decide the winner in an
//! `lww` keyspace, and which sibling Redis shows. A backfill therefore takes the lowest timestamp that is still allowed.
//!
//! Invariants
//! - A backfill is later than the purge frontier, and is the latest cell of the record that it is minted in.
//! - An ordinary write to a missing key leaves room for backfills below it, even if its clock is behind.

use super::{CellBody, Record};
use crate::keyspace::Conflict;
use crate::limits::SIBLINGS_MAX;
use crate::time::WallTime;
use crate::version::{Context, Timestamp};

/// The number of timestamps that an ordinary write to a missing key leaves free below its own, so that concurrent backfills lose
/// to it. A backfill needs one per sibling, including retries.
const RESERVED: u64 = SIBLINGS_MAX as u64;

impl Record {
    /// The timestamp of a backfill of `body`, in a partition whose purge frontier is at `purged`. `None` if the key has been written
    /// since `context` was read.
    pub fn backfill_timestamp(
        &self,
        body: &CellBody,
        context: &Context,
        purged: Timestamp,
    ) -> Option<Timestamp> {
        assert!(context.is_backfill(), "other writes use the clock");
        let after = context.timestamp();
        let floor = after.max(purged);
        let has_siblings = self.conflict == Conflict::Siblings;
        let mut latest = floor;
        for (dot, cell) in self.cells() {
            let is_harmless = if !cell.is_visible(WallTime::from_micros(purged.0)) {
                // An old deletion or expired value is no conflict, even if the context lacks it: the replicas read may have
                // purged it.
                cell.timestamp <= floor
            } else if has_siblings {
                let is_retry = cell.body.typed_value() == body.typed_value()
                    && cell.timestamp.0 < floor.0.saturating_add(RESERVED);
                is_retry || cell.timestamp <= after
            } else {
                cell.timestamp < after
            };
            if !is_harmless && !context.covers(dot) {
                return None;
            }
            if !has_siblings || !context.covers(dot) {
                latest = latest.max(cell.timestamp);
            }
        }
        Some(Timestamp(latest.0.saturating_add(1)))
    }

    /// The timestamp of an ordinary write that must be later than `seen`.
    pub fn write_timestamp(&self, now: WallTime, seen: Timestamp) -> Timestamp {
        let reserved = if self.values(now).next().is_none() { RESERVED } else { 0 };
        Timestamp::next(now, Timestamp(seen.0.saturating_add(reserved)))
    }
}
