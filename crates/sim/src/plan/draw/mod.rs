//! Draws a plan from a seed: shape, knobs, workload and faults, each from a stream of its own.
//!
//! 1. Swarm testing: each run uses a random subset of the fault kinds, levels, knobs and operations. Omissions matter, because a
//!    plan that enables everything reaches few states.
//! 2. `shape.rs` draws the cluster, `knobs.rs` its settings, `workload.rs` what clients do.
//! 3. `faults.rs` draws each enabled kind of fault; `scene.rs` limits where and when it may occur.
//!
//! Invariants
//! - Each kind of fault has its own random stream (`plan/faults/KIND`), so omitting one does not change the others.
//! - Nine runs in ten respect the fault budget: at most one node's disk fails or loses data, and data is lost only on a minority
//!   of the replicas. The tenth may exceed it.
//! - Where durability is periodic no node loses power: such a loss is permitted and would prove nothing.
//!
//! Source: Groce et al., "Swarm Testing", ISSTA 2012.

mod data;
mod faults;
mod incidents;
mod knobs;
mod lossy_reads;
mod mixed;
mod network;
mod overload;
mod processes;
mod scene;
mod serial;
mod shape;
mod sick;
mod sizes;
mod storage;
mod wan;
mod workload;

use atoll_prng::Prng;

use super::{DcShape, Fault, FaultKind, Healers, Knobs, Mix, Plan, Tier};

pub use data::{ALTERATIONS, BACKUPS, COLD_KEYS, DATA_TYPES, FEEDS, SCANS, TOUCHES};
pub use incidents::{EMPTIED_FOUNDER, LOST_DC, LOST_NODE, REGROUPING};
pub use lossy_reads::LOSSY_READS;
pub use mixed::MIXED;
pub use overload::OVERLOAD;
pub use serial::{PUBSUB, REDIS, SERIAL};
pub use sick::SICK;
pub use sizes::{MANY_CORES, MANY_PARTITIONS, RETIRED_NODES};
pub use wan::WAN;

/// The share of runs with sloppy writes.
const SLOPPY_PER_MILLE: u32 = 250;

/// The share of runs in which replicas must converge through hints alone. These have no process exits or disk failures.
const HINTS_ALONE_PER_MILLE: u32 = 100;

/// The maximum request deadline in hints-only runs.
const HINTS_ALONE_DEADLINE_MS: u64 = 600;

/// The share of runs that purge tombstones while clients are active, and the share of those whose clients mostly delete and
/// rewrite keys.
const PURGES_PER_MILLE: u32 = 700;
const RECREATES_PER_MILLE: u32 = 400;

/// Among the runs that create keyspaces, the share that begin with a network partition between the creating administrators.
/// `APART_MS` is the range of its duration.
const CREATED_APART_PER_MILLE: u32 = 600;
const APART_MS: (u64, u64) = (2_000, 8_000);

/// The share of runs in which a node's disk is copied, and a second process runs on the copy; and for how long, in milliseconds.
const CLONES_PER_MILLE: u32 = 40;
const CLONED_MS: (u64, u64) = (1_000, 10_000);

/// The maximum jitter in runs with a clone. A node with a round trip above one second is indistinguishable from a dead one.
const CLONED_JITTER_MS_MAX: u64 = 300;

/// The share of runs with topology changes, among those without data loss.
const CHANGES_PER_MILLE: u32 = 500;

/// Among the plans with topology changes, the share per 1 000 that also change replication factors.
const FACTOR_CHANGES_PER_MILLE: u32 = 400;

/// The share of runs with autoscaling, among those without data loss.
const ELASTIC_PER_MILLE: u32 = 250;

/// The share of runs with topology changes that permanently lose a machine, and the share of those that lose two.
const LOST_PER_MILLE: u32 = 250;
const TWO_LOST_PER_MILLE: u32 = 300;

/// The `--with` name for plans in which the autoscaler adds and removes servers.
pub const ELASTIC: &str = "elastic";

/// The `--with` name for plans in which nodes join and leave.
pub const MOVES: &str = "moves";

/// The `--with` name for plans in which machines are permanently lost and replaced.
pub const LOST_MACHINES: &str = "lost_machines";

/// The `--with` name for three datacenters of three nodes each. A quorum then spans datacenters, and survives the loss of one.
pub const THREE_REGIONS: &str = "three_regions";

/// The `--with` name for one datacenter of nine nodes. At that size, each partition has four fallbacks, and purges continue while
/// a node is dead.
const LARGE_DC: &str = "large_dc";

/// The `--with` name for plans in which tombstones are purged.
pub const PURGES: &str = "purges";

/// The `--with` name for plans in which anti-entropy is paused, so that replicas must converge through hints.
pub const HINTS_ALONE: &str = "hints_alone";

/// Whether a feature is drawn with its usual probability or forced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    Usual,
    All,
}

impl Share {
    /// Decides whether the plan has a feature whose `usual` probability is given per 1 000. It consumes a random number even if
    /// the feature is forced, so that later choices do not change.
    fn draws(self, prng: &mut Prng, usual: u32) -> bool {
        let is_usual = prng.per_mille(usual);
        self == Self::All || is_usual
    }
}

/// The range of the purge delay, in milliseconds.
const PURGE_AFTER_MS: (u64, u64) = (1_000, 4_000);

impl Plan {
    /// The plan of `seed`, for a network of `tier`.
    pub fn draw(seed: u64, tier: Tier) -> Self {
        Self::draw_by(seed, tier, |_| Share::Usual)
    }

    /// The plan of `seed`, forced to include the [`kinds`](Self::kinds) in `needs`.
    pub fn draw_with(seed: u64, tier: Tier, needs: &[&str]) -> Self {
        Self::draw_by(seed, tier, |kind| match needs.contains(&kind) {
            true => Share::All,
            false => Share::Usual,
        })
    }

    /// The fault kinds that [`draw_with`](Self::draw_with) accepts.
    pub fn kinds() -> Vec<&'static str> {
        faults::names()
            .chain([
                ELASTIC,
                MOVES,
                LOST_MACHINES,
                PURGES,
                HINTS_ALONE,
                SCANS,
                TOUCHES,
                ALTERATIONS,
                BACKUPS,
                SERIAL,
                REDIS,
                DATA_TYPES,
                PUBSUB,
                FEEDS,
                MIXED,
                WAN,
                SICK,
                OVERLOAD,
                LOSSY_READS,
                COLD_KEYS,
                MANY_CORES,
                MANY_PARTITIONS,
                RETIRED_NODES,
                THREE_REGIONS,
                LARGE_DC,
                LOST_NODE,
                LOST_DC,
                REGROUPING,
                EMPTIED_FOUNDER,
            ])
            .collect()
    }

    /// Generates the plan for `seed`. `share` gives the fraction of plans with each fault kind.
    fn draw_by(seed: u64, tier: Tier, share: impl Fn(&str) -> Share) -> Self {
        let mut shape = shape::draw(&mut Prng::stream(seed, "plan/shape"), tier);
        if share(THREE_REGIONS) == Share::All {
            shape.dcs = vec![DcShape { nodes: 3, racks: 3, replication_factor: 3 }; 3];
        } else if share(EMPTIED_FOUNDER) == Share::All {
            shape.dcs = vec![DcShape { nodes: 1, racks: 1, replication_factor: 1 }];
        } else if share(LARGE_DC) == Share::All {
            shape.dcs = vec![DcShape { nodes: 9, racks: 3, replication_factor: 3 }];
        }
        let knobs = knobs::draw(&mut Prng::stream(seed, "plan/knobs"), shape.nodes());
        let safety_ms = Prng::stream(seed, "plan/safety").between(4_000, 20_000);
        let mut workload =
            workload::draw(&mut Prng::stream(seed, "plan/workload"), tier, &shape, safety_ms);
        let mut sloppy = Prng::stream(seed, "plan/sloppy");
        if sloppy.per_mille(SLOPPY_PER_MILLE) {
            workload.sloppy_per_mille = u32::try_from(sloppy.between(100, 1_000)).unwrap_or(0);
        }
        let mut plan = Self { seed, tier, shape, knobs, workload, faults: Vec::new(), safety_ms };
        plan.faults = faults::draw(&plan, &share);
        let mut healers = Prng::stream(seed, "plan/healers");
        if share(HINTS_ALONE).draws(&mut healers, HINTS_ALONE_PER_MILLE) {
            plan.faults.retain(|fault| fault.kind.spares_nodes());
            plan.knobs.healers = Healers::Hints;
            plan.knobs.disk_bytes = Knobs::plain(0).disk_bytes;
            // Shorten the deadline, so that hints are created early, some while an earlier hint is still being delivered.
            plan.workload.deadline_ms = plan.workload.deadline_ms.min(HINTS_ALONE_DEADLINE_MS);
        }
        plan.draw_purges(share(PURGES));
        plan.draw_apart();
        plan.draw_clone();
        plan.draw_changes(share(MOVES));
        plan.draw_elastic(share(ELASTIC));
        plan.draw_losses(share(LOST_MACHINES));
        plan.draw_data(&share);
        plan.draw_incident(&share);
        plan.draw_cold_keys(share(COLD_KEYS));
        plan.draw_backups(share(BACKUPS));
        if share(SERIAL) == Share::All {
            plan.draw_serial();
        }
        if share(REDIS) == Share::All {
            plan.draw_redis();
        }
        if share(PUBSUB) == Share::All {
            plan.draw_pubsub();
        }
        if share(FEEDS) == Share::All {
            plan.workload.data.feeds = 2;
        }
        plan.draw_wan(share(WAN));
        if share(LOSSY_READS) == Share::All {
            plan.draw_lossy_reads();
        }
        if share(SICK) == Share::All {
            plan.draw_sick();
        }
        plan.draw_many_partitions(share(MANY_PARTITIONS));
        plan.draw_retired_nodes(share(RETIRED_NODES));
        if share(MIXED) == Share::All {
            plan.draw_mixed();
        }
        if share(OVERLOAD) == Share::All {
            plan.draw_overload();
        }
        plan.draw_data_types(share(DATA_TYPES));
        plan.draw_many_cores(share(MANY_CORES));
        debug_assert_eq!(plan.check(), Ok(()), "seed {seed} draws a plan that cannot be run");
        plan
    }
}

impl Plan {
    /// May add a network partition, on both sides of which keyspaces with the same names are created.
    fn draw_apart(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/apart");
        let nodes = self.shape.nodes();
        if self.workload.keyspaces == 0 || nodes < 2 || !prng.per_mille(CREATED_APART_PER_MILLE) {
            return;
        }
        let (ours, theirs): (Vec<u16>, Vec<u16>) = (0..nodes).partition(|node| *node < nodes / 2);
        let for_ms = prng.between(APART_MS.0, APART_MS.1).min(self.safety_ms);
        let cut = |from: &[u16], to: &[u16]| Fault {
            at_ms: 0,
            for_ms,
            kind: FaultKind::Cut { from: from.to_vec(), to: to.to_vec() },
        };
        self.faults.splice(0..0, [cut(&ours, &theirs), cut(&theirs, &ours)]);
    }

    /// May add a cloned node. The first process with a name keeps its connections. After a crash, pause, cut or long delay, some
    /// peers would see the clone first and no checker could tell which is right, so these runs exclude such faults.
    fn draw_clone(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/clone");
        let nodes = self.shape.nodes();
        if nodes < 2 || !prng.per_mille(CLONES_PER_MILLE) {
            return;
        }
        self.faults.retain(|fault| match fault.kind {
            FaultKind::ClockJump { .. } | FaultKind::DiskFull { .. } => true,
            FaultKind::Degrade { loss_per_mille, bytes_per_second, jitter_ms, .. } => {
                loss_per_mille == 0 && bytes_per_second == 0 && jitter_ms <= CLONED_JITTER_MS_MAX
            }
            _ => false,
        });
        let at_ms = prng.between(0, self.safety_ms / 2);
        let for_ms = prng.between(CLONED_MS.0, CLONED_MS.1).min(self.safety_ms - at_ms);
        let node = u16::try_from(prng.below(u64::from(nodes))).unwrap_or(0);
        self.faults.push(Fault { at_ms, for_ms, kind: FaultKind::Clone { node } });
        self.faults.sort_by_key(|fault| fault.at_ms);
    }

    /// May add topology changes. Plans with data loss get none, because a majority of the voters must remember their votes.
    fn draw_changes(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/epochs");
        if share == Share::All {
            self.faults.retain(|fault| !fault.kind.loses_data());
        }
        let is_kept = self.faults.iter().all(|fault| !fault.kind.loses_data());
        if self.shape.nodes() >= 3 && is_kept && share.draws(&mut prng, CHANGES_PER_MILLE) {
            self.workload.topology_changes = u32::try_from(prng.between(1, 5)).unwrap_or(1);
            if prng.per_mille(FACTOR_CHANGES_PER_MILLE) {
                self.workload.factor_changes = u32::try_from(prng.between(1, 4)).unwrap_or(1);
            }
        }
    }

    fn draw_elastic(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/elastic");
        if share == Share::All {
            self.faults.retain(|fault| !fault.kind.loses_data());
        }
        let is_kept = self.faults.iter().all(|fault| !fault.kind.loses_data());
        if self.shape.nodes() >= 3 && is_kept && share.draws(&mut prng, ELASTIC_PER_MILLE) {
            self.workload.elastic = u32::try_from(prng.between(1, 2)).unwrap_or(1);
        }
    }

    /// Draws machine losses that leave each key a replica. Excludes runs with other data loss, autoscaling or hints-only healing.
    fn draw_losses(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/losses");
        let is_drawn = prng.per_mille(LOST_PER_MILLE) && self.workload.topology_changes > 0;
        let is_cloned = |fault: &Fault| matches!(fault.kind, FaultKind::Clone { .. });
        let is_plain = self.workload.elastic == 0
            && self.knobs.healers == Healers::All
            && !self.faults.iter().any(is_cloned);
        if !is_plain || !(is_drawn || share == Share::All) {
            return;
        }
        let count = 1 + u32::from(prng.per_mille(TWO_LOST_PER_MILLE));
        self.workload.lost_machines = count.min(self.lost_machines_max());
        if self.workload.lost_machines > 0 {
            self.faults.retain(|fault| !fault.kind.loses_data());
        }
    }

    /// May enable purges. Keys need several replicas: a sole replica purges without a message, so the recorder would miss it.
    fn draw_purges(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/purge");
        let replicas: u32 = self.shape.replicas().into_iter().map(u32::from).sum();
        if !share.draws(&mut prng, PURGES_PER_MILLE) || replicas < 2 {
            return;
        }
        self.knobs.purge_after_ms = Some(prng.between(PURGE_AFTER_MS.0, PURGE_AFTER_MS.1));
        if prng.per_mille(RECREATES_PER_MILLE) {
            self.workload.keys = self.workload.keys.clamp(1, 4);
            self.workload.mix = Mix { get: 2, modify: 3, follow: 1, blind: 2, delete: 4 };
        }
    }
}

#[cfg(test)]
mod tests;
