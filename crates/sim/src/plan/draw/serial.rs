//! Plans whose workload is a serial keyspace. They are drawn only on request.

use atoll_prng::Prng;

use crate::plan::{DataFeatures, FaultKind, Healers, Plan};

/// Conditional writes, counters and leases.
pub const SERIAL: &str = "serial";

/// Operations that are left of the ordinary workload.
const ORDINARY_OPERATIONS: u32 = 8;

impl Plan {
    /// Keeps the faults that a majority survives. An older copy of a directory can vote until it is noticed (decision 0018).
    pub(super) fn draw_serial(&mut self) {
        let has_spare = self.shape.replicas().into_iter().map(u32::from).sum::<u32>() >= 3;
        let mut victim = None;
        self.faults.retain(|fault| match &fault.kind {
            FaultKind::Restore { .. } | FaultKind::Clone { .. } => false,
            kind => {
                !kind.loses_data()
                    || (has_spare && *victim.get_or_insert(kind.nodes()) == kind.nodes())
            }
        });
        self.knobs.healers = Healers::All;
        let workload = &mut self.workload;
        workload.lost_machines = workload.lost_machines.min(has_spare.into());
        (workload.clients, workload.keyspaces) = (1, 0);
        (workload.keys, workload.lww_keys) = (1, workload.lww_keys.min(1));
        workload.operations = workload.operations.min(ORDINARY_OPERATIONS);
        let serial_clients =
            u32::try_from(Prng::stream(self.seed, "plan/serial").between(2, 6)).unwrap_or(2);
        workload.data = DataFeatures { serial_clients, ..DataFeatures::default() };
    }
}
