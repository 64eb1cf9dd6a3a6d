//! Incidents that require operator action. They replace the plan's other topology changes.

use atoll_prng::Prng;

use super::workload::small;
use super::{
    ALTERATIONS, BACKUPS, ELASTIC, HINTS_ALONE, LOST_MACHINES, MOVES, PUBSUB, PURGES, REDIS,
    SERIAL, Share,
};
use crate::plan::{FaultKind, Healers, Incident, Plan};

/// The `--with` name for plans in which a machine is lost, and there is no spare.
pub const LOST_NODE: &str = "lost_node";

/// The `--with` name for plans in which a whole datacenter is lost.
pub const LOST_DC: &str = "lost_dc";

/// The `--with` name for plans in which replication factors change while data moves, after tombstones were purged.
pub const REGROUPING: &str = "regrouping";

/// The `--with` name for plans in which a cluster grows from one node, and that node then gets an empty disk.
pub const EMPTIED_FOUNDER: &str = "emptied_founder";

/// Each incident, with its probability per 1 000 runs whose cluster shape allows it.
const INCIDENTS: [(&str, Incident, u32); 4] = [
    (LOST_DC, Incident::LostDc, 120),
    (LOST_NODE, Incident::LostNode, 40),
    (REGROUPING, Incident::Regrouping, 60),
    (EMPTIED_FOUNDER, Incident::EmptiedFounder, 300),
];

/// The faults and workloads that an incident removes from a plan.
const DISPLACED: [&str; 15] = [
    "wipe",
    "lose_part",
    "restore",
    "bit_rot",
    "misdirect",
    ALTERATIONS,
    BACKUPS,
    ELASTIC,
    HINTS_ALONE,
    LOST_MACHINES,
    MOVES,
    PUBSUB,
    PURGES,
    REDIS,
    SERIAL,
];

/// The minimum length of the safety phase for `Incident::Regrouping`. It leaves time for deletions, a purge, and then a move.
const REGROUPING_MS_MIN: u64 = 20_000;

impl Plan {
    pub(super) fn draw_incident(&mut self, share: &impl Fn(&str) -> Share) {
        let mut prng = Prng::stream(self.seed, "plan/incident");
        // Draw no random incident if the caller has requested a fault kind or another incident that it would displace.
        let mut exclusive = DISPLACED.into_iter().chain(INCIDENTS.map(|(name, ..)| name));
        let is_usual = exclusive.all(|kind| share(kind) == Share::Usual);
        for (name, incident, per_mille) in INCIDENTS {
            let is_drawn = share(name).draws(&mut prng, if is_usual { per_mille } else { 0 });
            let with = self.with_incident(incident, &mut prng);
            if is_drawn && with.allows(incident) {
                *self = with;
                return;
            }
        }
    }

    fn with_incident(&self, incident: Incident, prng: &mut Prng) -> Self {
        let mut plan = self.clone();
        plan.faults.retain(|fault| {
            !fault.kind.loses_data() && !matches!(fault.kind, FaultKind::Clone { .. })
        });
        plan.knobs.healers = Healers::All;
        let workload = &mut plan.workload;
        workload.incident = Some(incident);
        (
            workload.topology_changes,
            workload.factor_changes,
            workload.elastic,
            workload.lost_machines,
        ) = (0, 0, 0, 0);
        (workload.keyspaces, workload.data.keyspace_changes) = (0, 0);
        let replicas = plan.shape.replicas();
        let all: u8 = replicas.iter().sum();
        let fewest = match incident {
            Incident::Regrouping => {
                (workload.topology_changes, workload.factor_changes) = (1, small(prng, 6, 12));
                workload.mix.delete = workload.mix.delete.max(5);
                // Few partitions, so that purged and live keys share them.
                (plan.knobs.purge_after_ms, plan.shape.partitions) = (Some(1_000), 8);
                plan.safety_ms = plan.safety_ms.max(REGROUPING_MS_MIN);
                all
            }
            Incident::LostDc => all - replicas.last().copied().unwrap_or(0),
            Incident::LostNode | Incident::EmptiedFounder => all - 1,
        };
        if fewest < 2 {
            // Disable purging if a key may have only one replica, because the recorder cannot observe that replica's purges.
            plan.knobs.purge_after_ms = None;
        }
        plan
    }
}
