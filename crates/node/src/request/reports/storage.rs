//! Reports the storage engine statistics of each node.
//!
//! Invariants
//! - A reply fits one frame for any topology: levels and error messages are truncated to the wire format's limits.

use atoll_protocol::wire::{
    CacheUsageStatus, FilesStatus, LEVELS_MAX, ScrubStatus, StorageStatus, SyncStatus, WorkStatus,
};
use atoll_storage::{CacheUsage, Statistics};

use super::Reports;

impl Reports {
    /// This node's storage statistics. They are collected on a blocking thread, because that iterates over all files.
    pub(crate) async fn own_storage(&self) -> StorageStatus {
        let replica = self.replica.clone();
        let statistics = self.env.blocking(move || replica.statistics()).await;
        StorageStatus {
            scrub: self.parts.scrub.status(),
            ..status_of(&statistics, self.parts.syncs.report(self.env.mono()))
        }
    }
}

fn status_of(statistics: &Statistics, syncs: Vec<SyncStatus>) -> StorageStatus {
    let levels = statistics.levels.iter().take(LEVELS_MAX);
    StorageStatus {
        levels: levels
            .map(|level| FilesStatus { files: level.tables, bytes: level.bytes })
            .collect(),
        value_files: FilesStatus {
            files: statistics.value_files,
            bytes: statistics.value_file_bytes,
        },
        value_live_bytes: statistics.value_live_bytes,
        memtable_bytes: statistics.memtable_bytes,
        memtables_sealed: statistics.memtables_sealed,
        wal_bytes: statistics.wal_bytes,
        entries: statistics.entries,
        written_bytes: statistics.written_bytes,
        groups: statistics.groups,
        fsyncs: statistics.fsyncs,
        flushes: WorkStatus { units: statistics.flushes, bytes: statistics.flushed_bytes },
        compactions: WorkStatus {
            units: statistics.compactions,
            bytes: statistics.compacted_bytes,
        },
        relocations: WorkStatus {
            units: statistics.relocations,
            bytes: statistics.relocated_bytes,
        },
        stalls: statistics.stalls,
        merge_failures: statistics.merge_failures,
        damaged_values: statistics.damaged_values,
        removals_pending: statistics.removals_pending,
        torn_bytes: statistics.torn_bytes,
        write_amplification_per_mille: per_mille(statistics.write_amplification()),
        space_amplification_per_mille: per_mille(statistics.space_amplification()),
        cache_bytes: statistics.cache.bytes,
        cache_blocks: usage(statistics.cache.blocks),
        cache_values: usage(statistics.cache.values),
        scrub: ScrubStatus::default(),
        syncs,
    }
}

fn usage(usage: CacheUsage) -> CacheUsageStatus {
    CacheUsageStatus { hits: usage.hits, misses: usage.misses }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "an amplification is at least 0, and a float beyond the range becomes the end of it"
)]
fn per_mille(ratio: f64) -> u64 {
    (ratio * 1_000.0).round() as u64
}

#[cfg(test)]
mod tests {
    use super::per_mille;

    #[test]
    fn amplifications_become_thousandths() {
        let rows =
            [(0.0, 0), (1.0, 1_000), (2.345_6, 2_346), (f64::NAN, 0), (f64::INFINITY, u64::MAX)];
        for (ratio, expected) in rows {
            assert_eq!(per_mille(ratio), expected, "{ratio}");
        }
    }
}
