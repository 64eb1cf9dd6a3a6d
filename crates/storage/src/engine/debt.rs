//! The maintenance backlog, and write throttling to avoid stalls.
//!
//! A writer that finds level 0 full stalls for a whole compaction, which takes seconds in a large store. So once level 0 is two
//! thirds full, writers should pause after each write. The pause roughly doubles with each additional table.
//!
//! Source: RocksDB's `level0_slowdown_writes_trigger`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Engine;
use super::compactor::OVERDUE_PERCENT;
use crate::options::Options;

/// The initial pause per byte written. It limits a writer to 250 MB/s.
const PAUSE_NANOS_PER_BYTE: u64 = 4;

/// Number of throttling steps before level 0 is full. Each doubles the pause, and the last limits a writer to 4 MB/s.
const PAUSE_STEPS: usize = 7;

/// The flush and compaction backlog. Writers stall when it reaches its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Debt {
    /// Tables in level 0.
    pub tables_l0: u64,
    /// Memtables that wait for a flush.
    pub memtables_sealed: u64,
}

impl Engine {
    /// The current backlog. Unlike [`statistics`](Engine::statistics), this takes no lock and does not iterate over files.
    pub fn debt(&self) -> Debt {
        let tree = self.store.tree.load();
        let tables_l0 = tree.version.level(0).len() as u64;
        Debt { tables_l0, memtables_sealed: tree.sealed.len() as u64 }
    }

    /// How long a writer should wait after it has written `bytes`, so that compaction catches up. Mostly zero.
    pub fn write_pause(&self, bytes: u64) -> Duration {
        let tables_l0 = self.store.tree.load().version.level(0).len();
        let backlog = self.compactor.backlog_percent.load(Ordering::Relaxed);
        write_pause(&self.store.options, tables_l0, bytes).max(backlog_pause(backlog, bytes))
    }

    /// The same for a writer that can wait, such as a load. It slows down before all others do, so that they need not.
    pub fn bulk_pause(&self, bytes: u64) -> Duration {
        let tables_l0 = self.store.tree.load().version.level(0).len();
        let backlog = self.compactor.backlog_percent.load(Ordering::Relaxed);
        bulk_pause(&self.store.options, tables_l0, backlog, bytes)
    }

    /// Whether so many values wait to be rewritten that writers will soon be slowed down.
    pub fn is_rewrite_overdue(&self) -> bool {
        self.compactor.backlog_percent.load(Ordering::Relaxed) >= OVERDUE_PERCENT
    }
}

/// The pause after a write of `bytes` while the backlog of unsorted values is at `percent` of its limit. Pauses start at 100 %,
/// and double with every further 10 %.
fn backlog_pause(percent: u64, bytes: u64) -> Duration {
    let Some(excess) = percent.checked_sub(100) else { return Duration::ZERO };
    let step = (excess / 10).min(PAUSE_STEPS as u64 - 1);
    Duration::from_nanos(bytes.saturating_mul(PAUSE_NANOS_PER_BYTE << step))
}

/// The pause of an ordinary writer at a larger backlog. It is at its longest before that writer's begins.
fn bulk_pause(options: &Options, tables_l0: usize, backlog_percent: u64, bytes: u64) -> Duration {
    let tables_l0 = (tables_l0 * 3 / 2).min(options.tables_l0_max - 1).max(tables_l0);
    let backlog_percent = backlog_percent.saturating_mul(100) / OVERDUE_PERCENT;
    write_pause(options, tables_l0, bytes).max(backlog_pause(backlog_percent, bytes))
}

fn write_pause(options: &Options, tables_l0: usize, bytes: u64) -> Duration {
    let full = options.tables_l0_max;
    let first = options.tables_l0_near_max().max(options.tables_l0_trigger);
    // Pause only while level 0 is nearly full. Once it is full, writers stall anyway, unless a damaged table blocks compaction,
    // and then a pause would not help.
    if !(first..full).contains(&tables_l0) {
        return Duration::ZERO;
    }
    let step = (tables_l0 - first).saturating_mul(PAUSE_STEPS) / (full - first);
    debug_assert!(step < PAUSE_STEPS);
    Duration::from_nanos(bytes.saturating_mul(PAUSE_NANOS_PER_BYTE << step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_slow_down_from_two_thirds_of_level_0_on() {
        let millis = |options, tables| write_pause(options, tables, 1_000_000).as_millis();
        let shipped = Options::default();
        let pauses = [0, 15, 16, 17, 18, 19, 22, 23, 24, 30].map(|tables| millis(&shipped, tables));
        assert_eq!(pauses, [0, 0, 4, 4, 8, 16, 128, 256, 0, 0]);
        let late = Options { tables_l0_trigger: 20, ..Options::default() };
        assert_eq!([19, 20].map(|tables| millis(&late, tables)), [0, 4], "no compaction is due");
    }

    #[test]
    fn a_load_is_slowest_before_other_writers_slow_down() {
        let shipped = Options::default();
        let millis = |tables, percent| bulk_pause(&shipped, tables, percent, 1_000_000).as_millis();
        assert_eq!([10, 11, 15, 16, 24].map(|tables| millis(tables, 0)), [0, 4, 128, 256, 0]);
        assert_eq!([49, 50, 80, 99].map(|percent| millis(0, percent)), [0, 4, 256, 256]);
        assert_eq!(write_pause(&shipped, 15, 1).max(backlog_pause(99, 1)), Duration::ZERO);
    }
}
