//! Secondary indexes and patches (I90 to I93).

use atoll_sim::plan::FaultKind;

use crate::builder::Scenario;
use crate::trouble::{cut, disk_stall, failing_reads, kill, power_loss, wipe};

/// Four clients write, patch and query JSON values. The indexes exist before the faults.
fn with_documents(scenario: Scenario) -> Scenario {
    scenario.seeds(1..=3).adjusted(|plan| {
        (plan.workload.data.document_clients, plan.workload.operations) = (4, 8);
    })
}

/// The indexes are created during the faults, and some are dropped and created again.
fn with_index_changes(scenario: Scenario) -> Scenario {
    with_documents(scenario).adjusted(|plan| plan.workload.data.index_changes = 4)
}

#[test]
fn queries_and_patches_follow_every_write() {
    with_documents(Scenario::nodes(3)).run().all_had(&[
        "keyspace queried under faults",
        "group queried under faults",
        "index queried in reverse",
        "siblings queried",
        "indexed values written by a transaction",
        "serial key patched",
        "patch failed",
        "patches committed by a transaction",
        "merge patch applied",
        "queries compared with a scan",
    ]);
}

#[test]
#[ignore = "slow"]
fn a_query_finds_a_transaction_whose_keys_are_still_locked() {
    with_documents(Scenario::dcs(&[1, 1, 1]))
        .lasting(20_000)
        .run()
        .all_had(&["indexed values written by a transaction", "keyspace queried under faults"]);
}

#[test]
#[ignore = "slow"]
fn a_stale_replica_adds_no_row_and_hides_none() {
    let isolate = |scenario: Scenario, node: u16| {
        let (others, start) = ([(node + 1) % 3, (node + 2) % 3], u64::from(node) * 2_500);
        let ms = start..start + 2_000;
        scenario.during(ms.clone(), cut(&[node], &others)).during(ms, cut(&others, &[node]))
    };
    (0..3)
        .fold(with_documents(Scenario::nodes(3)), isolate)
        .run()
        .all_had(&["keyspace queried under faults"]);
}

#[test]
#[ignore = "slow"]
fn a_query_fails_while_a_partition_has_no_replica() {
    with_documents(Scenario::nodes(3))
        .replicas(1)
        .during(4_000..7_000, kill(2))
        .run()
        .all_had(&["query failed"]);
}

/// With so many partitions, a build takes several steps.
#[test]
#[ignore = "slow"]
fn an_index_answers_only_once_it_is_built() {
    let scenario = Scenario::nodes(3).adjusted(|plan| plan.shape.partitions = 512);
    let stall = |scenario: Scenario, node| scenario.during(0..8_000, disk_stall(node, 20));
    (0..3).fold(with_index_changes(scenario), stall).run().all_had(&[
        "index created under faults",
        "index dropped under faults",
        "query refused during a build",
    ]);
}

#[test]
#[ignore = "slow"]
fn purged_keys_leave_no_entries() {
    with_documents(Scenario::nodes(3))
        .adjusted(|plan| plan.knobs.purge_after_ms = Some(500))
        .run()
        .all_had(&["queries compared with a scan"]);
}

#[test]
#[ignore = "slow"]
fn entries_follow_moves_purges_and_an_empty_disk() {
    with_index_changes(Scenario::nodes(3).nodes_join())
        .adjusted(|plan| plan.knobs.purge_after_ms = Some(500))
        .during(5_000..5_500, wipe(1))
        .run()
        .all_had(&["node joined", "wipe", "queries compared with a scan"]);
}

#[test]
#[ignore = "slow"]
fn entries_survive_power_losses_and_damage() {
    with_documents(Scenario::nodes(3).busy_storage())
        .adjusted(|plan| plan.knobs.memtable_bytes = 2 << 10)
        .during(1_500..2_000, power_loss(0))
        .during(3_000..4_000, failing_reads(1, 300))
        .at(5_000, FaultKind::TableDamage { node: 1 })
        .during(6_500..7_000, power_loss(2))
        .run()
        .all_had(&["damaged file salvaged", "queries compared with a scan"]);
}

#[test]
#[ignore = "slow"]
fn indexes_and_patches_wait_for_the_finalization() {
    with_documents(Scenario::nodes(3)).old_node(2, Some(3_000)).run().all_had(&[
        "query failed",
        "merge patch applied",
        "queries compared with a scan",
    ]);
    // With periodic syncs, a run has no final power loss, after which the old node would start as the current release.
    with_documents(Scenario::nodes(3))
        .old_node(2, None)
        .adjusted(|plan| plan.knobs.periodic_ms = Some(100))
        .run()
        .all_had(&["finalization refused"])
        .none_had("index created under faults")
        .none_had("serial key patched")
        .none_had("merge patch applied");
}

#[test]
#[ignore = "slow"]
fn no_entry_of_a_resident_keyspace_stays_abroad() {
    with_documents(Scenario::dcs(&[1, 1]))
        .adjusted(|plan| plan.workload.data.resident_pause_ms = 20)
        .run()
        .all_had(&["residency rule adopted", "keyspace with a residency rule queried"]);
}
