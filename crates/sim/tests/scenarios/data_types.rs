//! Counters that every datacenter can write (I65 to I69).

use atoll_sim::run::Drill;

use crate::builder::{SavedPlan, Scenario};
use crate::trouble::{cut, kill, power_loss};

/// The number of node restarts, unless `ATOLL_RESTARTS` is set. Each makes the node a new writer of the counter. This is enough
/// for two moves, and for three times as many writers as a counter keeps totals for.
const RESTARTS: u32 = 30;

fn three_regions() -> Scenario {
    Scenario::dcs(&[1, 1, 1])
        .adjusted(|plan| (plan.knobs.purge_after_ms, plan.shape.partitions) = (Some(1_000), 8))
        .seeds(1..=1)
}

#[test]
#[ignore = "slow"]
fn both_sides_of_a_partition_merge_as_documented() {
    three_regions().drill(Drill::PartitionedCounters);
}

#[test]
#[ignore = "slow"]
fn a_retry_counts_once_across_a_partition_and_a_purge() {
    three_regions().drill(Drill::RetriedAddition);
}

#[test]
#[ignore = "slow"]
fn a_reset_removes_what_another_node_folds() {
    three_regions().drill(Drill::ResetBesideFold);
}

#[test]
#[ignore = "slow"]
fn an_era_waits_for_late_writes() {
    three_regions().drill(Drill::InterruptedSettling);
}

#[test]
#[ignore = "slow"]
fn tallies_stay_small_through_restarts_and_moves() {
    let restarts: u32 = std::env::var("ATOLL_RESTARTS")
        .map_or(RESTARTS, |text| text.parse().expect("ATOLL_RESTARTS is a number"));
    three_regions().adjusted(|plan| plan.workload.operations = restarts).drill(Drill::CounterChurn);
}

#[test]
#[ignore = "slow"]
fn version_4_refuses_a_merged_keyspace() {
    Scenario::nodes(3).at_version(4).seeds(1..=1).drill(Drill::EarlyDataTypes);
}

#[test]
#[ignore = "slow"]
fn sums_survive_crashes_and_a_partition() {
    three_regions()
        .adjusted(|plan| plan.workload.data.counter_clients = 3)
        .lasting(16_000)
        .at(2_000, power_loss(0))
        .at(4_000, kill(1))
        .during(9_000..12_000, cut(&[0], &[1, 2]))
        .during(9_000..12_000, cut(&[1, 2], &[0]))
        .at(10_000, power_loss(0))
        .seeds(1..=4)
        .run()
        .all_had(&["cut", "power loss", "addition acknowledged"]);
}

/// In this plan, anti-entropy compares two owners while only one of them has purged an expired sibling.
#[test]
#[ignore = "slow"]
fn repair_ends_after_it_overlaps_the_purge_of_a_sibling() {
    SavedPlan::load(include_str!("purged_sibling.json"))
        .adjusted(|plan| {
            (plan.seed, plan.knobs.periodic_ms) = (10, Some(500));
            (plan.workload.operations, plan.workload.think_ms) = (400, 364);
        })
        .reproduces(["key repaired during the purge of a sibling"]);
}

/// In this plan, a node starts from a restored disk during a partition, and receives `ZINCRBY`.
#[test]
#[ignore = "slow"]
fn a_node_accepts_additions_before_it_has_met_its_peers() {
    SavedPlan::load(include_str!("unmet_peers.json")).reproduces([
        "older copy restored",
        "Redis write on a replaced disk before all peers were met",
    ]);
}

/// In this plan, anti-entropy is paused, and a replica refuses a delayed copy because the topology has changed.
#[test]
#[ignore = "slow"]
fn hints_deliver_an_addition_that_was_refused_during_a_move() {
    SavedPlan::load(include_str!("refused_copy.json"))
        .reproduces(["copy from an earlier epoch refused", "hint delivered"]);
}

/// A fast clock left timestamps in the future, which made new request IDs seem expired (I74).
#[test]
#[ignore = "slow"]
fn new_request_ids_work_after_a_clock_correction() {
    SavedPlan::load(include_str!("request_id_after_correction.json"))
        .reproduces(["new request ID behind a stored timestamp"]);
}

#[test]
#[ignore = "slow"]
fn concurrent_updates_in_one_datacenter_are_all_kept() {
    Scenario::nodes(3).seeds(1..=3).drill(Drill::ConcurrentUpdates);
}

#[test]
fn a_set_replaces_a_write_that_its_node_has_missed() {
    Scenario::nodes(3).seeds(1..=3).drill(Drill::SetAfterMissedPut);
}

#[test]
#[ignore = "slow"]
fn concurrent_puts_with_contexts_lose_no_write_of_a_serial_key() {
    Scenario::nodes(3).seeds(1..=3).drill(Drill::SerialContexts);
}

#[test]
#[ignore = "slow"]
fn a_hot_counter_keeps_one_proposer_while_several_datacenters_write_it() {
    Scenario::dcs(&[1, 1, 1])
        .replicas(1)
        .adjusted(|plan| plan.shape.rtt_ms = 120)
        .seeds(1..=8)
        .drill(Drill::HotCounter);
}
