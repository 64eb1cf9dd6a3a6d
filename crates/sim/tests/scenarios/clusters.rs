//! Whole runs with most features in use: without faults, with faults, and repeated to check determinism.

use atoll_sim::plan::{
    Audit, DataFeatures, DcShape, Fault, FaultKind, Healers, Knobs, Mix, Plan, Shape, Tier,
    Workload,
};
use atoll_sim::run::{Trace, run};

/// Enough seeds that the asserted proportions are not due to chance.
const SEEDS_OF_VALUES: u64 = 20;

/// Enough seeds that, in one of them, six consecutive handshakes would take over a second.
const SEEDS_FROM_AFAR: u64 = 20;

/// Three nodes, replication factor 3, no faults.
fn quiet(seed: u64) -> Plan {
    Plan {
        seed,
        tier: Tier::Messages,
        shape: Shape {
            dcs: vec![DcShape { nodes: 3, racks: 3, replication_factor: 3 }],
            rtt_ms: 80,
            partitions: 16,
        },
        knobs: Knobs {
            flood: None,
            steady_puts: None,
            key_index_bytes: None,
            second_faults: None,
            small_nodes_max: None,
            old_nodes: Vec::new(),
            cluster_version: None,
            wan: None,
            overload: None,
            applications: false,
            cores: None,
            audit: Audit::Off,
            periodic_ms: None,
            memtable_bytes: 4_096,
            segment_bytes: 8_192,
            block_bytes: 512,
            table_bytes: 4_096,
            level_bytes: 8_192,
            l0_trigger: 2,
            separation_bytes: 100,
            cache_bytes: 4_096,
            healers: Healers::All,
            purge_after_ms: Some(1_500),
            disk_bytes: 64 << 20,
            skew_ms: Vec::new(),
            drift_ppm: Vec::new(),
        },
        workload: Workload {
            clients: 4,
            sessions: 2,
            operations: 200,
            think_ms: 100,
            deadline_ms: 1_000,
            sloppy_per_mille: 0,
            keys: 5,
            lww_keys: 2,
            hot_per_mille: 100,
            mix: Mix { get: 3, modify: 3, follow: 2, blind: 1, delete: 1 },
            levels: vec!["QUORUM".to_owned()],
            value_bytes: 200,
            oversize_per_mille: 20,
            ttl_per_mille: 20,
            keyspaces: 1,
            topology_changes: 2,
            newcomers: 1,
            factor_changes: 1,
            elastic: 0,
            lost_machines: 0,
            incident: None,
            data: DataFeatures {
                scans: 3,
                groups: 1,
                touch_per_mille: 200,
                keyspace_changes: 2,
                pipelined_gets: 2,
                ..DataFeatures::default()
            },
        },
        faults: Vec::new(),
        safety_ms: 10_000,
    }
}

fn stormy(seed: u64) -> Plan {
    let fault = |at_ms, for_ms, kind| Fault { at_ms, for_ms, kind };
    let faults = vec![
        fault(1_000, 1_000, FaultKind::Kill { node: 0, power: true }),
        fault(2_500, 3_000, FaultKind::Cut { from: vec![1], to: vec![2] }),
        fault(4_000, 1_000, FaultKind::Pause { node: 2 }),
        fault(6_000, 500, FaultKind::Stop { node: 1 }),
        fault(7_500, 0, FaultKind::KillAtDiskCall { node: 2, calls: 37 }),
    ];
    Plan { faults, ..quiet(seed) }
}

#[test]
fn a_quiet_cluster_answers_everything() {
    let report = run(&quiet(1), Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    let count = |what: &str| report.operations.get(what).copied().unwrap_or(0);
    assert!(count("put acked") > 50 && count("get answered") > 50, "{:?}", report.operations);
    assert_eq!(count("put unknown") + count("put without answer"), 0, "{:?}", report.operations);
}

/// Ensures that random plans exercise value files and their relocation.
#[test]
#[ignore = "slow"]
fn drawn_plans_separate_values_and_relocate_them() {
    let (mut separated, mut relocated) = (0, 0);
    for seed in 0..SEEDS_OF_VALUES {
        let plan = Plan { faults: Vec::new(), ..Plan::draw(seed, Tier::Messages) };
        let report = run(&plan, Trace::Hash);
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        let reached = |situation| u64::from(report.situations.contains_key(situation));
        separated += reached("values in files of their own");
        relocated += reached("values relocated");
    }
    assert!(2 * separated > SEEDS_OF_VALUES, "separated in {separated} of {SEEDS_OF_VALUES}");
    assert!(5 * relocated > SEEDS_OF_VALUES, "relocated in {relocated} of {SEEDS_OF_VALUES}");
}

/// Adding 27 nodes in one topology change moves nine tenths of all replicas, while clients write.
#[test]
#[ignore = "slow"]
fn three_nodes_become_thirty_at_once() {
    let mut plan = quiet(5);
    plan.shape.partitions = 64;
    plan.safety_ms = 30_000;
    (plan.workload.keys, plan.workload.operations) = (60, 1_000);
    (plan.workload.topology_changes, plan.workload.newcomers) = (1, 27);
    let report = run(&plan, Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    let reached = |what: &str| report.situations.get(what).copied().unwrap_or(0);
    assert_eq!(reached("node that joined answered"), 27, "{:?}", report.situations);
}

/// The autoscaler adds a server to each rack and removes it after two hours, which take seconds here.
#[test]
#[ignore = "slow"]
fn servers_come_and_leave_while_clients_write() {
    let mut plan = quiet(7);
    (plan.workload.topology_changes, plan.workload.factor_changes) = (0, 0);
    plan.workload.elastic = 1;
    plan.safety_ms = 20_000;
    let report = run(&plan, Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    let reached = |what: &str| report.situations.get(what).copied().unwrap_or(0);
    assert!(reached("node joined") > 0, "{:?}", report.situations);
    assert_eq!(reached("node joined"), reached("machine ended"), "{:?}", report.situations);
}

/// Two of the three voters are lost permanently. Each key keeps a replica in another datacenter.
#[test]
#[ignore = "slow"]
fn lost_machines_are_replaced_while_clients_write() {
    let mut plan = quiet(3);
    let dc = DcShape { nodes: 1, racks: 1, replication_factor: 1 };
    plan.shape.dcs = vec![dc; 3];
    plan.workload.lost_machines = 2;
    plan.safety_ms = 20_000;
    // With seed 18, the machines are lost while a keyspace is joint and the survivor is about to drop its replica.
    // The long round trip keeps that change from finishing first, which would leave no replica.
    for (seed, rtt_ms) in [(3, 80), (18, 170)] {
        plan.shape.rtt_ms = rtt_ms;
        let report = run(&Plan { seed, ..plan.clone() }, Trace::Hash);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
        for situation in ["voters replaced by force", "lost machine replaced"] {
            assert!(report.situations.contains_key(situation), "{:?}", report.situations);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_bad_day_keeps_every_promise_and_repeats_itself() {
    let report = run(&stormy(2), Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    let again = run(&stormy(2), Trace::Hash);
    assert_eq!(report.trace_hash, again.trace_hash);
    assert_ne!(report.trace_hash, run(&stormy(3), Trace::Hash).trace_hash);
}

/// A client must be able to connect even if the handshake takes over a second. A handshake needs two round trips (330 ms each
/// here), and one more whenever datagrams are reordered.
#[test]
#[ignore = "slow"]
fn a_client_far_away_gets_an_answer() {
    for seed in 0..SEEDS_FROM_AFAR {
        let dc = DcShape { nodes: 1, racks: 1, replication_factor: 1 };
        let mut plan = Plan { tier: Tier::Quic, safety_ms: 500, ..quiet(seed) };
        plan.shape = Shape { dcs: vec![dc.clone(), dc], rtt_ms: 330, partitions: 1 };
        plan.workload.operations = 1;
        let report = run(&plan, Trace::Hash);
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    }
}

/// Fails with the mutant `audit-not-synced`.
#[test]
#[ignore = "slow"]
fn changes_are_audited_while_nodes_crash() {
    let mut plan: Plan = stormy(2);
    plan.knobs.audit = Audit::On;
    plan.workload.data.keyspace_changes = 12;
    let report = run(&plan, Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert!(report.situations.contains_key("audit record checked"), "{:?}", report.situations);
    assert_eq!(report.trace_hash, run(&plan, Trace::Hash).trace_hash);
}

/// Nodes restart with another core count, and divide their compactions into pieces.
#[test]
#[ignore = "slow"]
fn nodes_with_many_cores_crash_and_lose_nothing() {
    let mut plan: Plan = stormy(2);
    plan.knobs.cores = Some(64);
    plan.knobs.table_bytes = 256;
    let report = run(&plan, Trace::Hash);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert_eq!(report.trace_hash, run(&plan, Trace::Hash).trace_hash);
}
