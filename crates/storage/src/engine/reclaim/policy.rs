//! Decides whether a reclamation pass is worth its cost: a pure function of a few sizes.
//!
//! A pass rewrites every table once. It is due in three cases:
//!
//! 1. The disk is full, and there is any garbage to speak of.
//! 2. A large share of the store is garbage, whatever the load.
//! 3. Much more was deleted recently than is being written, so ordinary compaction will not get to it soon.
//!
//! Invariant: a steady load that deletes as much as it writes does not meet the third condition.

/// Unless the disk is full, a reclamation pass needs more garbage than 1/32 of the memtable size (1 MiB by default).
pub(super) const MEMTABLE_FRACTION: u64 = 32;

/// On a full disk, space is reclaimed if that takes rewriting fewer than this many bytes of tables per byte freed.
const COST_MAX_FULL: u64 = 1_024;

/// After a burst of deletions, space is reclaimed if that takes rewriting at most this many bytes of tables per byte freed. This
/// is about the write amplification of leveled compaction in a large store.
const COST_MAX_BURST: u64 = 32;

/// A pass is due under any load once 1/3 of the store is garbage. Ordinary compaction over several levels leaves less than that.
const DATA_FRACTION: u64 = 3;

/// Deletions count as a burst if the recently deleted bytes are at least this many times the bytes written since the previous
/// call of `plan_reclaim`. The deleted bytes are a decaying sum over about 16 calls (`RECENT_DECAY`). A steady load that deletes
/// as much as it writes therefore reaches a ratio of only 16, or about 32 if it is purged every 24 calls.
const BURST_INTERVALS: u64 = 64;

/// The sizes that determine whether a reclamation pass is worth its cost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    /// Estimated bytes that a pass would free.
    pub(super) garbage_bytes: u64,
    /// Estimated bytes that recent deletions have made obsolete.
    pub(super) recent_bytes: u64,
    /// Bytes written since the previous call of `plan_reclaim`.
    pub(super) written_bytes: u64,
    /// Bytes of all tables.
    pub(super) table_bytes: u64,
    /// Bytes of all tables, value files and memtables.
    pub(super) data_bytes: u64,
    /// The minimum garbage that justifies a pass while the disk has free space.
    pub(super) garbage_bytes_min: u64,
    /// Whether ordinary writes are refused for lack of space.
    pub(super) is_full: bool,
}

impl Evidence {
    /// Whether the garbage is worth the cost of reclaiming it now.
    pub(super) fn is_due(&self) -> bool {
        let garbage = self.garbage_bytes;
        if self.is_full {
            return garbage > self.table_bytes / COST_MAX_FULL;
        }
        let is_burst = self.recent_bytes / BURST_INTERVALS >= self.written_bytes;
        garbage > self.garbage_bytes_min
            && (garbage >= self.data_bytes / DATA_FRACTION
                || is_burst && garbage >= self.table_bytes / COST_MAX_BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence;

    #[test]
    fn a_pass_is_due_when_the_gain_justifies_it() {
        // Each case has a name, the (garbage, recently deleted, written) bytes, whether the disk is full, and whether a pass is
        // due. The store has 100 000 bytes of tables.
        let cases = [
            ("no garbage on a full disk", (0, 0, 0), true, false),
            ("little garbage on a full disk", (100, 0, 50), true, true),
            ("little garbage on an idle node", (3_000, 3_000, 0), false, false),
            ("a burst on an idle node", (4_000, 4_000, 0), false, true),
            ("a burst under light writes", (10_000, 10_000, 100), false, true),
            ("a steady load", (20_000, 3_200, 100), false, false),
            ("a third of the store under heavy writes", (34_000, 0, 9_000), false, true),
        ];
        for (name, (garbage_bytes, recent_bytes, written_bytes), is_full, expected) in cases {
            let evidence = Evidence {
                garbage_bytes,
                recent_bytes,
                written_bytes,
                table_bytes: 100_000,
                data_bytes: 100_000,
                garbage_bytes_min: 1_000,
                is_full,
            };
            assert_eq!(evidence.is_due(), expected, "{name}");
        }
    }
}
