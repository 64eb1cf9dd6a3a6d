//! Upgrades: a rolling one from the previous release, and the finalization of clusters that older releases have written.

use atoll_sim::plan::FaultKind;

use crate::builder::Scenario;
use crate::trouble::kill;

#[test]
#[ignore = "slow"]
fn a_rolling_upgrade_loses_no_write() {
    Scenario::nodes(3)
        .old_node(0, Some(500))
        .old_node(1, Some(2_500))
        .old_node(2, Some(4_500))
        .lasting(16_000)
        .seeds(1..=2)
        .run()
        .all_had(&["node upgraded", "serial keyspace accepted", "extended setting accepted"])
        .all_had(&["upgrade finalized"])
        .nothing_was_lost();
}

#[test]
#[ignore = "slow"]
fn each_old_version_moves_data_and_is_finalized_under_faults() {
    for version in 1..=6 {
        let cluster = || {
            Scenario::nodes(3)
                .at_version(version)
                .during(2_000..4_000, kill(1))
                .lasting(16_000)
                .seeds(1..=2)
        };
        cluster()
            .nodes_join()
            .run()
            .all_had(&["key moved to other owners", "upgrade finalized"])
            .nothing_was_lost();
        cluster().run().all_had(&["upgrade finalized under faults"]).nothing_was_lost();
    }
}

/// Node 2 is upgraded at once, and is rolled back six seconds later.
#[test]
fn a_rolled_back_node_keeps_its_data_and_blocks_finalization() {
    Scenario::nodes(3)
        .old_node(2, Some(0))
        .adjusted(|plan| plan.knobs.old_nodes[0].rollback_ms = Some(6_000))
        .at(6_000, FaultKind::Stop { node: 2 })
        .seeds(1..=1)
        .run()
        .all_had(&["node upgraded", "node rolled back", "finalization refused"])
        .nothing_was_lost();
}

/// Founders with two releases agree on the cluster version of the older one.
#[test]
#[ignore = "slow"]
fn a_cluster_keeps_its_version_while_data_moves_and_a_node_is_rolled_back() {
    for old in [0, 2] {
        Scenario::nodes(3)
            .old_node(old, Some(0))
            .adjusted(|plan| plan.knobs.old_nodes[0].rollback_ms = Some(6_000))
            .at(6_000, FaultKind::Stop { node: old })
            .nodes_join()
            .seeds(1..=1)
            .run()
            .all_had(&["node rolled back", "key moved to other owners", "finalization refused"])
            .nothing_was_lost();
    }
}

#[test]
#[ignore = "slow"]
fn a_cluster_is_not_finalized_while_its_old_founder_is_down() {
    Scenario::nodes(2)
        .old_node(1, Some(7_000))
        .during(0..8_000, kill(1))
        .at(0, kill(0))
        .seeds(1..=1)
        .run()
        .all_had(&["upgrade finalized"]);
}
