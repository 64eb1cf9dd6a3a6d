//! [`Scenario`] builds a plan from defaults, [`SavedPlan`] loads one from a file, and [`Runs`] holds the results.
//!
//! Unless said otherwise: three nodes with three replicas of each key, disks that sync, good clocks, and four clients
//! that read and write five keys at `QUORUM` for eight seconds.

use std::ops::{Range, RangeInclusive};

use atoll_protocol::quorum::Level;
use atoll_protocol::topology::ClusterVersion;
use atoll_sim::check::{account, permitted_losses};
use atoll_sim::history::{History, Op, OpKind, Outcome};
use atoll_sim::plan::{
    DcShape, Fault, FaultKind, Incident, Knobs, Mix, OldNode, Plan, Shape, Tier, Workload,
};
use atoll_sim::run::{Drill, Report, Trace, run, run_drill};

/// The default seeds. With even seeds, all nodes lose power once more at the end.
const SEEDS: RangeInclusive<u64> = 1..=8;

/// The default length of the safety phase.
const SAFETY_MS: u64 = 8_000;

/// A plan under construction.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    plan: Plan,
    seeds: RangeInclusive<u64>,
}

/// A plan that once exposed a bug. Any change of the schedule can make it miss that bug, so it can only be run with
/// [`reproduces`](Self::reproduces).
#[must_use]
pub(crate) struct SavedPlan {
    saved: Plan,
    /// The saved plan, or the variant of it that reaches the situation.
    effective: Plan,
    /// A variant that exposes the seeded bug, if the other two do not.
    witness: Option<Plan>,
}

/// The same plan, run once for each seed.
pub(crate) struct Runs {
    /// Each seed with its report, in the order of the seeds.
    pub(crate) reports: Vec<(u64, Report)>,
}

impl Scenario {
    /// One datacenter with `nodes` nodes, each of which replicates every key.
    pub(crate) fn nodes(nodes: u8) -> Self {
        Self::dcs(&[nodes])
    }

    /// Datacenters with the given node counts, at most three each. Every node replicates every key.
    pub(crate) fn dcs(nodes: &[u8]) -> Self {
        let dc = |&nodes: &u8| DcShape { nodes: nodes.into(), racks: 1, replication_factor: nodes };
        let shape = Shape { dcs: nodes.iter().map(dc).collect(), rtt_ms: 40, partitions: 16 };
        let knobs = Knobs::plain(shape.nodes());
        let workload = Workload {
            clients: 4,
            sessions: 0,
            operations: 200,
            think_ms: 2 * SAFETY_MS * 4 / 200,
            deadline_ms: 1_000,
            sloppy_per_mille: 0,
            keys: 5,
            lww_keys: 0,
            hot_per_mille: 0,
            mix: Mix { get: 3, modify: 3, follow: 2, blind: 1, delete: 1 },
            levels: vec!["QUORUM".to_owned()],
            value_bytes: 200,
            oversize_per_mille: 0,
            ttl_per_mille: 0,
            keyspaces: 0,
            topology_changes: 0,
            newcomers: 1,
            factor_changes: 0,
            elastic: 0,
            lost_machines: 0,
            incident: None,
            data: Default::default(),
        };
        let (seed, tier, faults, safety_ms) = (0, Tier::Messages, Vec::new(), SAFETY_MS);
        let plan = Plan { seed, tier, shape, knobs, workload, faults, safety_ms };
        Self { plan, seeds: SEEDS }
    }

    /// Every client uses a session, and switches nodes often.
    pub(crate) fn in_sessions(mut self) -> Self {
        self.plan.workload.sessions = self.plan.workload.clients;
        self
    }

    /// Adds an instantaneous fault. A killed node restarts immediately.
    pub(crate) fn at(self, at_ms: u64, kind: FaultKind) -> Self {
        self.during(at_ms..at_ms, kind)
    }

    /// Adds a fault for the interval `ms`. A killed node stays down until its end.
    pub(crate) fn during(mut self, ms: Range<u64>, kind: FaultKind) -> Self {
        self.plan.faults.push(Fault { at_ms: ms.start, for_ms: ms.end - ms.start, kind });
        self.plan.faults.sort_by_key(|fault| fault.at_ms);
        self
    }

    /// Sets the clients' consistency levels, instead of `QUORUM`.
    pub(crate) fn levels(mut self, levels: &[&str]) -> Self {
        self.plan.workload.levels = levels.iter().map(ToString::to_string).collect();
        self
    }

    /// All keys are in a keyspace with `lww`, which an administrator creates before anything else happens.
    pub(crate) fn last_write_wins(mut self) -> Self {
        self.plan.workload.lww_keys = std::mem::take(&mut self.plan.workload.keys);
        self
    }

    /// Makes administrators create `count` keyspaces during the run, at most two seconds apart.
    pub(crate) fn new_keyspaces(mut self, count: u32) -> Self {
        self.plan.workload.keyspaces = count;
        self
    }

    /// Uses values and memtables of a few kilobytes, so that the engine constantly flushes, compacts and relocates values.
    pub(crate) fn busy_storage(mut self) -> Self {
        let knobs = &mut self.plan.knobs;
        knobs.memtable_bytes = 8 << 10;
        knobs.segment_bytes = 16 << 10;
        knobs.table_bytes = 8 << 10;
        knobs.level_bytes = 16 << 10;
        knobs.l0_trigger = 2;
        knobs.separation_bytes = 100;
        knobs.cache_bytes = 8 << 10;
        self.plan.workload.value_bytes = 2_000;
        self
    }

    /// Uses `periodic` durability with this sync interval.
    pub(crate) fn sync_every(mut self, interval_ms: u64) -> Self {
        self.plan.knobs.periodic_ms = Some(interval_ms);
        self
    }

    /// Clients only read.
    pub(crate) fn reads_only(mut self) -> Self {
        self.plan.workload.mix = Mix { get: 1, modify: 0, follow: 0, blind: 0, delete: 0 };
        self
    }

    /// Uses 25 keys and a workload with many deletes, whose tombstones may be purged after half a second.
    pub(crate) fn deletes_and_purges(mut self) -> Self {
        self.plan.knobs.purge_after_ms = Some(500);
        self.plan.workload.keys = 25;
        self.plan.workload.mix = Mix { get: 1, modify: 3, follow: 0, blind: 1, delete: 4 };
        self
    }

    /// Four more clients send Redis requests: for serial keys if there are `serial_clients`, or else to a siblings database.
    pub(crate) fn with_redis(mut self, serial_clients: u32) -> Self {
        let workload = &mut self.plan.workload;
        (workload.data.serial_clients, workload.data.redis_clients) = (serial_clients, 4);
        workload.operations = 8;
        self
    }

    /// Each key has one replica. Three nodes join at once, while new keys are written and a client scans.
    pub(crate) fn scans_while_nodes_join(mut self) -> Self {
        self.plan.shape.dcs.iter_mut().for_each(|dc| dc.replication_factor = 1);
        let workload = &mut self.plan.workload;
        (workload.topology_changes, workload.newcomers) = (1, 3);
        (workload.keys, workload.think_ms, workload.data.scans) = (40, 800, 60);
        // Each keyspace change creates a topology epoch, so that a slow node's topology stays outdated.
        workload.data.keyspace_changes = 20;
        self
    }

    /// Two nodes join at once, and leave in the end.
    pub(crate) fn nodes_join(mut self) -> Self {
        let workload = &mut self.plan.workload;
        (workload.topology_changes, workload.newcomers, workload.keys) = (1, 2, 20);
        self
    }

    /// One keyspace is altered and another one erased, while a node joins.
    pub(crate) fn erases_a_keyspace(mut self) -> Self {
        let workload = &mut self.plan.workload;
        (workload.topology_changes, workload.data.keyspace_changes) = (1, 6);
        self
    }

    /// Makes a node join halfway through a run of 30 seconds, long after the cluster has committed its first topology change.
    pub(crate) fn a_node_joins_late(mut self) -> Self {
        (self.plan.workload.topology_changes, self.plan.workload.think_ms) = (1, 1_400);
        self.with(Incident::Regrouping).lasting(30_000)
    }

    /// Sets the replication factor of every datacenter.
    pub(crate) fn replicas(mut self, factor: u8) -> Self {
        self.plan.shape.dcs.iter_mut().for_each(|dc| dc.replication_factor = factor);
        self
    }

    /// One more client scans all the time.
    pub(crate) fn with_scans(mut self) -> Self {
        self.plan.workload.data.scans = 40;
        self
    }

    /// An operator has to deal with `incident`.
    pub(crate) fn with(mut self, incident: Incident) -> Self {
        self.plan.workload.incident = Some(incident);
        self
    }

    /// The cluster starts at this cluster version.
    pub(crate) fn at_version(mut self, version: u32) -> Self {
        self.plan.knobs.cluster_version = Some(ClusterVersion(version));
        self
    }

    /// `node` runs the previous release, and is upgraded with a clean restart at `upgrade_ms`.
    pub(crate) fn old_node(mut self, node: u16, upgrade_ms: Option<u64>) -> Self {
        self.plan.knobs.old_nodes.push(OldNode { node, upgrade_ms, rollback_ms: None });
        match upgrade_ms {
            Some(at_ms) => self.at(at_ms, FaultKind::Stop { node }),
            None => self,
        }
    }

    /// How far each node's wall clock is off.
    pub(crate) fn clocks_off_by(mut self, skew_ms: &[i64]) -> Self {
        self.plan.knobs.skew_ms = skew_ms.to_vec();
        self
    }

    /// Sets the length of the safety phase.
    pub(crate) fn lasting(mut self, safety_ms: u64) -> Self {
        self.plan.safety_ms = safety_ms;
        self
    }

    /// Changes the plan directly.
    pub(crate) fn adjusted(mut self, change: impl FnOnce(&mut Plan)) -> Self {
        change(&mut self.plan);
        self
    }

    /// Uses real QUIC instead of the message tier.
    pub(crate) fn over_quic(mut self) -> Self {
        self.plan.tier = Tier::Quic;
        self
    }

    /// Overrides the default seeds.
    pub(crate) fn seeds(mut self, seeds: RangeInclusive<u64>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Runs one seed, and leaves its violations to the caller.
    pub(crate) fn report(&self, seed: u64) -> Report {
        run(&Plan { seed, ..self.plan.clone() }, Trace::Hash)
    }

    /// Runs the plan for its first seed, or with `ATOLL_SLOW_TESTS=1` for all. Panics on any violation.
    pub(crate) fn run(self) -> Runs {
        self.run_seeds(|seed| self.report(seed))
    }

    /// Like `run`, but `drill` replaces the workload and the faults.
    pub(crate) fn drill(self, drill: Drill) -> Runs {
        let runs = self
            .run_seeds(|seed| run_drill(&Plan { seed, ..self.plan.clone() }, drill, Trace::Hash));
        runs.all_had(&["drill completed"]);
        runs
    }

    fn run_seeds(&self, report: impl Fn(u64) -> Report) -> Runs {
        self.plan.check().expect("the scenario can be run");
        let one = |seed| {
            let report = report(seed);
            if let Some(violation) = report.violations.first() {
                let all = &report.violations;
                let story = account(&report.history, violation);
                panic!("seed {seed}: {all:#?}\n{story}");
            }
            (seed, report)
        };
        let is_slow_tier = std::env::var_os("ATOLL_SLOW_TESTS").is_some_and(|value| value == "1");
        let seeds = self.seeds.clone().take(if is_slow_tier { usize::MAX } else { 1 });
        Runs { reports: seeds.map(one).collect() }
    }
}

impl SavedPlan {
    pub(crate) fn load(json: &str) -> Self {
        let saved: Plan = serde_json::from_str(json).expect("the file is a plan");
        Self { effective: saved.clone(), saved, witness: None }
    }

    /// Expects the situation with `seed` instead of the plan's own, which still runs.
    pub(crate) fn reseeded(self, seed: u64) -> Self {
        self.adjusted(|plan| plan.seed = seed)
    }

    /// Expects the situation in a changed plan. The saved one still runs.
    pub(crate) fn adjusted(mut self, change: impl FnOnce(&mut Plan)) -> Self {
        change(&mut self.effective);
        self
    }

    /// Also runs this variant of the saved plan, which exposes the seeded bug but need not reach the situation.
    pub(crate) fn with_witness(mut self, change: impl FnOnce(&mut Plan)) -> Self {
        change(self.witness.insert(self.saved.clone()));
        self
    }

    /// Runs the plan. Panics on any violation, or unless it had all `situations`, which must be specific to its bug.
    #[track_caller]
    pub(crate) fn reproduces<const N: usize>(self, situations: [&str; N]) {
        const { assert!(N > 0, "a saved plan needs a situation") };
        let run = |plan: Plan| Scenario { seeds: plan.seed..=plan.seed, plan }.run();
        if self.saved != self.effective {
            run(self.saved);
        }
        if let Some(witness) = self.witness {
            run(witness);
        }
        run(self.effective).all_had(&situations);
    }
}

impl Runs {
    /// Asserts that every named fault and situation occurred in every run. Otherwise the scenario would prove nothing.
    #[track_caller]
    pub(crate) fn all_had(&self, names: &[&str]) -> &Self {
        for (seed, report) in &self.reports {
            for name in names {
                let (faults, situations) = (&report.faults, &report.situations);
                let had = faults.contains_key(*name) || situations.contains_key(*name);
                assert!(had, "seed {seed} had no {name}: {faults:?} {situations:?}");
            }
        }
        self
    }

    /// Asserts that no run reached the situation `name`.
    #[track_caller]
    pub(crate) fn none_had(&self, name: &str) -> &Self {
        for (seed, report) in &self.reports {
            let count = report.situations.get(name).copied().unwrap_or(0);
            assert_eq!(count, 0, "seed {seed}: {name}");
        }
        self
    }

    /// Asserts that every client operation succeeded.
    #[track_caller]
    pub(crate) fn everything_succeeded(&self) -> &Self {
        self.everything_succeeded_where(|_| true)
    }

    /// Asserts that the operations selected by `is_meant` succeeded.
    #[track_caller]
    pub(crate) fn everything_succeeded_where(&self, is_meant: impl Fn(&Op) -> bool) -> &Self {
        for (seed, report) in &self.reports {
            // Skip the simulator's final reads, which use `ALL` and are retried until they succeed.
            let clients = report.history.ops.iter().filter(|op| op.level != Level::All);
            let failed = clients.filter(|op| is_meant(op)).find(|op| !has_succeeded(&op.outcome));
            assert!(failed.is_none(), "seed {seed}: {failed:#?}");
        }
        self
    }

    /// Asserts that no acknowledged write was lost, even where the guarantees would permit it.
    #[track_caller]
    pub(crate) fn nothing_was_lost(&self) -> &Self {
        for (seed, report) in &self.reports {
            let lost = permitted_losses(&report.history);
            assert_eq!(lost, [], "seed {seed}");
            assert!(acked_writes(&report.history) > 50, "seed {seed}: {:?}", report.operations);
        }
        self
    }
}

/// Writes that were acknowledged.
pub(crate) fn acked_writes(history: &History) -> usize {
    let acked = |outcome: &Outcome| matches!(outcome, Outcome::Acked { .. });
    let is_write = |kind: &OpKind| !matches!(kind, OpKind::Get);
    history.ops.iter().filter(|op| is_write(&op.kind) && acked(&op.outcome)).count()
}

fn has_succeeded(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Acked { .. } | Outcome::Got { .. })
}
