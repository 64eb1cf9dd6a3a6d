//! A dead node delays the purges of the partitions that it could affect, and no others (I60).

use atoll_sim::run::Drill;

use crate::builder::Scenario;

fn cluster(nodes: u8, partitions: u32) -> Scenario {
    Scenario::nodes(nodes).replicas(3).last_write_wins().seeds(1..=1).adjusted(|plan| {
        plan.shape.partitions = partitions;
        plan.knobs.purge_after_ms = Some(1_000);
    })
}

#[test]
#[ignore = "slow"]
fn two_thirds_of_the_partitions_are_purged_with_one_of_48_nodes_down() {
    cluster(48, 64).drill(Drill::PurgeBesideDeadNode);
}

/// With the mutant `purge-skips-fallback`, this test fails because the deleted value reappears.
#[test]
#[ignore = "slow"]
fn a_returning_fallback_resurrects_nothing() {
    cluster(8, 16).drill(Drill::ReturningFallback).all_had(&["record kept by a fallback"]);
}
