//! Plans whose workload is a serial keyspace or a Redis database. They are drawn only on request.

use atoll_prng::Prng;

use crate::plan::{DataFeatures, Fault, FaultKind, Healers, Plan};

/// The `--with` name for plans with conditional writes, counters and leases in a serial keyspace.
pub const SERIAL: &str = "serial";

/// The `--with` name for plans with hashes and sets in an available Redis database. Combined with [`SERIAL`], it runs Redis
/// commands and scripts on the serial keys instead.
pub const REDIS: &str = "redis";

/// The `--with` name for plans with a publisher and subscribers at every node.
pub const PUBSUB: &str = "pubsub";

/// The maximum number of ordinary operations in a plan whose main workload is serial or Redis.
const ORDINARY_OPERATIONS: u32 = 8;

impl Plan {
    /// Adds serial clients. Removes disk rollbacks and clones, because an outdated data directory can vote until it is detected
    /// (decision 0018).
    pub(super) fn draw_serial(&mut self) {
        self.faults.retain(|fault| {
            !matches!(fault.kind, FaultKind::Restore { .. } | FaultKind::Clone { .. })
        });
        self.workload.data.serial_clients = self.replace_workload();
    }

    pub(super) fn draw_redis(&mut self) {
        self.workload.data.redis_clients = match self.workload.data.serial_clients {
            0 => self.replace_workload(),
            clients => clients - 1,
        };
    }

    pub(super) fn draw_pubsub(&mut self) {
        if self.workload.data.serial_clients + self.workload.data.redis_clients == 0 {
            self.replace_workload();
        }
        let burst = Prng::stream(self.seed, "plan/pubsub").between(2, 8);
        self.workload.data.publish_burst = u32::try_from(burst).unwrap_or(2);
    }

    /// Prepares the plan for serial or Redis clients, and returns how many to add. It minimizes the ordinary workload, and limits
    /// data loss to a minority of the replicas.
    fn replace_workload(&mut self) -> u32 {
        let has_spare = self.shape.replicas().into_iter().map(u32::from).sum::<u32>() >= 3;
        let mut victim = None;
        self.faults.retain(|Fault { kind, .. }| {
            !kind.loses_data() || (has_spare && *victim.get_or_insert(kind.nodes()) == kind.nodes())
        });
        self.knobs.healers = Healers::All;
        let workload = &mut self.workload;
        workload.lost_machines = workload.lost_machines.min(has_spare.into());
        (workload.clients, workload.keyspaces) = (1, 0);
        (workload.keys, workload.lww_keys) = (1, workload.lww_keys.min(1));
        workload.operations = workload.operations.min(ORDINARY_OPERATIONS);
        workload.data = DataFeatures::default();
        u32::try_from(Prng::stream(self.seed, "plan/serial").between(2, 6)).unwrap_or(2)
    }
}
