//! What clients do besides plain gets and puts: other kinds of keyspace, readers, and patterns of access.

use atoll_prng::Prng;

use super::features::{
    BACKUPS, COLD_KEYS, DATA_TYPES, FEEDS, HINTS_ALONE, INDEXES, LOCAL_READS, LOSSY_READS, PUBSUB,
    PURGES, QUOTAS, REDIS, REQUEST_IDS, RESIDENCY, SCANS, SERIAL, SLOPPY, TOUCHES,
};
use super::knobs::either_sign;
use super::selection::Selection;
use super::workload::small;
use crate::plan::{Mix, Plan};

/// The range of the purge delay, in milliseconds.
const PURGE_AFTER_MS: (u64, u64) = (1_000, 4_000);

/// Among the runs with purges, the share whose clients mostly delete and rewrite keys.
const RECREATES_PER_MILLE: u32 = 400;

/// The maximum request deadline without anti-entropy. Hints are then created early, some while an earlier one is being delivered.
const HINTS_ALONE_DEADLINE_MS: u64 = 600;

/// How far the rates of clocks may be off in a plan with local reads: the 2% that leases allow.
const LEASE_DRIFT_PPM_MAX: u64 = 20_000;

/// How often indexes are created during the faults. Half of the plans have them before, and a third drop some.
const INDEX_CHANGES: [u32; 6] = [0, 0, 0, 1, 2, 4];

impl Plan {
    pub(super) fn draw_data(&mut self, chosen: &Selection) {
        self.draw_keyspaces(chosen);
        self.draw_readers(chosen);
        self.draw_purges(chosen);
        self.workload.sloppy_per_mille = self.count(chosen, SLOPPY, 100..=1_000);
        if let Some(mut prng) = self.details(chosen, TOUCHES) {
            self.workload.data.touch_per_mille = small(&mut prng, 100, 700);
            self.workload.ttl_per_mille = small(&mut prng, 300, 900);
        }
        if let Some(mut prng) = self.details(chosen, COLD_KEYS) {
            self.draw_cold_keys(&mut prng);
        }
        if let Some(mut prng) = self.details(chosen, LOCAL_READS) {
            self.draw_local_reads(&mut prng);
        }
        if let Some(mut prng) = self.details(chosen, INDEXES) {
            self.workload.data.document_clients = small(&mut prng, 2, 4);
            self.workload.data.index_changes = *prng.pick(&INDEX_CHANGES).unwrap_or(&0);
        }
        let workload = &mut self.workload;
        if chosen.has(HINTS_ALONE) {
            workload.deadline_ms = workload.deadline_ms.min(HINTS_ALONE_DEADLINE_MS);
        }
        if chosen.has(LOSSY_READS) {
            workload.levels = vec!["QUORUM".to_owned()];
            workload.mix = Mix { get: 20, modify: 1, follow: 0, blind: 0, delete: 0 };
            (workload.clients, workload.operations, workload.think_ms) = (8, 800, 5);
        }
    }

    fn draw_keyspaces(&mut self, chosen: &Selection) {
        let (serial, redis) = (self.count(chosen, SERIAL, 2..=6), self.count(chosen, REDIS, 2..=6));
        self.workload.data.serial_clients = serial;
        self.workload.data.transaction_clients = serial.min(4);
        if serial > 0 {
            let mut prng = Prng::stream(self.seed, "plan/transaction-keyspaces");
            self.workload.data.transaction_keyspaces = small(&mut prng, 1, 3);
        }
        // One client of a serial keyspace stays native.
        self.workload.data.redis_clients = if serial > 0 { redis.min(serial - 1) } else { redis };
        if serial > 0 && redis > 0 {
            let mut prng = Prng::stream(self.seed, "plan/redis-pipelines");
            self.workload.data.pipeline_clients = small(&mut prng, 1, 3);
        }
        // Three clients are enough for a reset to race with two concurrent additions.
        self.workload.data.counter_clients = self.count(chosen, DATA_TYPES, 3..=3);
        self.workload.data.final_additions = self.count(chosen, REQUEST_IDS, 1..=4);
        self.workload.data.publish_burst = self.count(chosen, PUBSUB, 2..=8);
        self.workload.data.quota_values = self.count(chosen, QUOTAS, 4..=12);
        self.workload.data.resident_pause_ms = self.count(chosen, RESIDENCY, 20..=100);
    }

    fn draw_local_reads(&mut self, prng: &mut Prng) {
        self.workload.data.local_readers = small(prng, 3, 4);
        if prng.per_mille(400) {
            for drift in &mut self.knobs.drift_ppm {
                *drift = i32::try_from(either_sign(prng, LEASE_DRIFT_PPM_MAX)).unwrap_or(0);
            }
        }
    }

    fn draw_readers(&mut self, chosen: &Selection) {
        if let Some(mut prng) = self.details(chosen, SCANS) {
            self.workload.data.scans = small(&mut prng, 4, 24);
            self.workload.data.groups = small(&mut prng, 0, 2);
            self.workload.data.reverse_per_mille = 500;
        }
        self.workload.data.feeds = self.count(chosen, FEEDS, 2..=2);
        self.workload.data.backups = self.count(chosen, BACKUPS, 2..=5);
        self.workload.data.reads_all_keyspaces = chosen.has_any(&[SERIAL, REDIS, DATA_TYPES]);
        // Only some plans have pipelined gets, because their read repairs would hide other bugs.
        let mut prng = Prng::stream(self.seed, "plan/pipelines");
        if prng.below(4) == 0 {
            self.workload.data.pipelined_gets = small(&mut prng, 2, 5);
        }
    }

    fn draw_purges(&mut self, chosen: &Selection) {
        let Some(mut prng) = self.details(chosen, PURGES) else { return };
        // A counter's per-writer totals are merged only after three delays, which must fit in the run.
        let longest = if chosen.has(DATA_TYPES) { PURGE_AFTER_MS.1 / 2 } else { PURGE_AFTER_MS.1 };
        self.knobs.purge_after_ms = Some(prng.between(PURGE_AFTER_MS.0, longest));
        if prng.per_mille(RECREATES_PER_MILLE) {
            self.workload.keys = self.workload.keys.clamp(1, 4);
            self.workload.mix = Mix { get: 2, modify: 3, follow: 1, blind: 2, delete: 4 };
        }
    }

    /// Switches to many keys that are rarely used, to expose bugs in anti-entropy and purge frontiers. A workload with few keys
    /// hides them: the next write or read repairs whatever a replica lacks, and no two keys share a Merkle tree leaf.
    fn draw_cold_keys(&mut self, prng: &mut Prng) {
        let workload = &mut self.workload;
        (workload.keys, workload.lww_keys) = (small(prng, 15, 30), small(prng, 15, 30));
        (workload.data.groups, workload.hot_per_mille) = (small(prng, 1, 3), 0);
        // A few operations for each key, spread over the run.
        workload.operations = small(prng, 2, 4) * (workload.keys + workload.lww_keys);
        workload.think_ms =
            2 * self.safety_ms * u64::from(workload.clients) / u64::from(workload.operations);
        (workload.mix.get, workload.mix.blind) = (1, workload.mix.blind.max(5));
    }
}
