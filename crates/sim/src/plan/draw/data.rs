//! Scans, touches, backups, changes of keyspaces, and keys that are rarely used.

use atoll_prng::Prng;

use super::workload::small;
use super::{PURGE_AFTER_MS, Share};
use crate::plan::{Healers, Incident, Knobs, Plan};

/// The `--with` name for plans in which a client scans while the others write.
pub const SCANS: &str = "scans";

/// The `--with` name for plans in which values expire, and clients extend their TTLs.
pub const TOUCHES: &str = "touches";

/// The `--with` name for plans that alter, drop and restore one keyspace, erase another, and may recreate a third.
pub const ALTERATIONS: &str = "alterations";

/// The `--with` name for plans that back up and restore a keyspace, and prune the repository.
pub const BACKUPS: &str = "backups";

/// The `--with` name for plans in which consumers follow change feeds. They are generated only on request.
pub const FEEDS: &str = "feeds";

/// The `--with` name for plans in which additional clients add to counters. They are generated only on request.
pub const DATA_TYPES: &str = "data_types";

/// The number of clients that use counters: enough for a reset to race with two concurrent additions.
const COUNTER_CLIENTS: u32 = 3;

/// The `--with` name for plans with many rarely used keys, some of which share a leaf of a Merkle tree.
pub const COLD_KEYS: &str = "cold_keys";

/// The share of runs with each of these features.
const COLD_KEYS_PER_MILLE: u32 = 150;
const SCANS_PER_MILLE: u32 = 300;
const TOUCHES_PER_MILLE: u32 = 200;
const BACKUPS_PER_MILLE: u32 = 150;
const ALTERATIONS_PER_MILLE: u32 = 150;

impl Plan {
    /// May switch the workload to many keys that are rarely used, to expose bugs in anti-entropy and purge frontiers. A workload
    /// with few keys hides them: the next write or read repairs whatever a replica lacks, and no two keys share a Merkle tree
    /// leaf.
    pub(super) fn draw_cold_keys(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/cold");
        let workload = &mut self.workload;
        if share.draws(&mut prng, COLD_KEYS_PER_MILLE)
            || workload.incident == Some(Incident::Regrouping)
        {
            (workload.keys, workload.lww_keys) =
                (small(&mut prng, 15, 30), small(&mut prng, 15, 30));
            (workload.data.groups, workload.hot_per_mille) = (small(&mut prng, 1, 3), 0);
            // About two operations for each key, spread over the run.
            workload.operations = 2 * (workload.keys + workload.lww_keys);
            workload.think_ms =
                2 * self.safety_ms * u64::from(workload.clients) / u64::from(workload.operations);
            (workload.mix.get, workload.mix.blind) = (1, workload.mix.blind.max(5));
        }
    }

    /// Adds backups only if no acknowledged write can be lost, and the disks have space for the restored copies.
    pub(super) fn draw_backups(&mut self, share: Share) {
        let (mut prng, ample) =
            (Prng::stream(self.seed, "plan/backups"), Knobs::plain(0).disk_bytes);
        if share == Share::All {
            self.faults.retain(|fault| !fault.kind.loses_data());
            (self.knobs.periodic_ms, self.knobs.disk_bytes) = (None, ample);
            (self.workload.lost_machines, self.workload.incident) = (0, None);
        }
        let is_durable = self.faults.iter().all(|fault| !fault.kind.loses_data())
            && self.knobs.periodic_ms.is_none()
            && (self.workload.lost_machines, self.workload.incident) == (0, None);
        if is_durable && self.knobs.disk_bytes >= ample && share.draws(&mut prng, BACKUPS_PER_MILLE)
        {
            self.workload.data.backups = small(&mut prng, 2, 5);
        }
    }

    /// Adds clients of counters. Plans with older releases or another Redis database get none.
    pub(super) fn draw_data_types(&mut self, share: Share) {
        let data = &mut self.workload.data;
        let has_database: bool = data.redis_clients + data.publish_burst > 0;
        if share == Share::All && !has_database && self.knobs.old_nodes.is_empty() {
            data.counter_clients = COUNTER_CLIENTS;
            // Halve the purge delay: a counter's per-writer totals are merged only after three delays, which must fit in the run.
            self.knobs.purge_after_ms =
                self.knobs.purge_after_ms.map(|ms| (ms / 2).max(PURGE_AFTER_MS.0));
        }
    }

    pub(super) fn draw_data(&mut self, share: &impl Fn(&str) -> Share) {
        let mut prng = Prng::stream(self.seed, "plan/scans");
        if share(SCANS).draws(&mut prng, SCANS_PER_MILLE) {
            self.workload.data.scans = small(&mut prng, 4, 24);
            self.workload.data.groups = small(&mut prng, 0, 2);
        }
        // Only some plans have pipelined gets, because their read repairs would hide other bugs.
        let mut prng = Prng::stream(self.seed, "plan/pipelines");
        if prng.below(4) == 0 {
            self.workload.data.pipelined_gets = small(&mut prng, 2, 5);
        }
        // Touches need anti-entropy: a failed touch may have reached some replicas, and leaves no hint for the others.
        let has_repair = self.knobs.healers != Healers::Hints;
        let mut prng = Prng::stream(self.seed, "plan/touches");
        if has_repair && share(TOUCHES).draws(&mut prng, TOUCHES_PER_MILLE) {
            self.workload.data.touch_per_mille = small(&mut prng, 100, 700);
            self.workload.ttl_per_mille = small(&mut prng, 300, 900);
        }
        let is_kept = self.faults.iter().all(|fault| !fault.kind.loses_data());
        let mut prng = Prng::stream(self.seed, "plan/alterations");
        if is_kept && share(ALTERATIONS).draws(&mut prng, ALTERATIONS_PER_MILLE) {
            self.workload.data.keyspace_changes = small(&mut prng, 2, 10);
        }
    }
}
