//! What administrators do: changes of the topology and of keyspaces, and incidents.

use super::features::{
    ALTERATIONS, ELASTIC, EMPTIED_FOUNDER, FACTORS, LOST_DC, LOST_MACHINES, LOST_NODE, MOVES,
    NEW_KEYSPACES, REGROUPING,
};
use super::selection::Selection;
use super::workload::small;
use crate::plan::{Incident, Plan};

const INCIDENTS: [(&str, Incident); 4] = [
    (LOST_DC, Incident::LostDc),
    (LOST_NODE, Incident::LostNode),
    (REGROUPING, Incident::Regrouping),
    (EMPTIED_FOUNDER, Incident::EmptiedFounder),
];

/// Among the runs that lose a machine and have a replica to spare, the share that lose two.
const TWO_LOST_PER_MILLE: u32 = 300;

impl Plan {
    pub(super) fn draw_changes(&mut self, chosen: &Selection) {
        self.workload.topology_changes = self.count(chosen, MOVES, 1..=5);
        self.workload.factor_changes = self.count(chosen, FACTORS, 1..=4);
        self.workload.elastic = self.count(chosen, ELASTIC, 1..=2);
        self.workload.keyspaces = self.count(chosen, NEW_KEYSPACES, 1..=3);
        self.workload.data.keyspace_changes = self.count(chosen, ALTERATIONS, 2..=10);
        self.workload.incident =
            INCIDENTS.into_iter().find(|(name, _)| chosen.has(name)).map(|(_, incident)| incident);
        if let Some(mut prng) = self.details(chosen, REGROUPING) {
            let workload = &mut self.workload;
            (workload.topology_changes, workload.factor_changes) = (1, small(&mut prng, 6, 12));
            workload.mix.delete = workload.mix.delete.max(5);
            // Few partitions, so that purged and live keys share them.
            (self.knobs.purge_after_ms, self.shape.partitions) = (Some(1_000), 8);
        }
        if let Some(mut prng) = self.details(chosen, LOST_MACHINES) {
            let loses_two =
                prng.per_mille(TWO_LOST_PER_MILLE) && chosen.spare_replicas(&self.shape) > 0;
            self.workload.lost_machines = (1 + u32::from(loses_two)).min(self.lost_machines_max());
        }
    }
}
