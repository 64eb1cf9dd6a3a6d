//! Clusters in which nodes run different releases.

use atoll_sim::plan::{FaultKind, Release};

use crate::builder::Scenario;
use crate::trouble::kill;

#[test]
#[ignore = "slow"]
fn a_rolling_upgrade_from_each_release_loses_no_write() {
    for release in [
        Release::First,
        Release::Second,
        Release::Third,
        Release::Sixth,
        Release::Seventh,
        Release::Eighth,
        Release::Ninth,
        Release::Tenth,
        Release::Eleventh,
    ] {
        Scenario::nodes(3)
            .old_node(0, release, Some(500))
            .old_node(1, release, Some(2_500))
            .old_node(2, release, Some(4_500))
            .lasting(16_000)
            .seeds(1..=2)
            .run()
            .all_had(&["node upgraded", "serial keyspace accepted", "extended setting accepted"])
            .all_had(&["upgrade finalized"])
            .nothing_was_lost();
    }
}

#[test]
#[ignore = "slow"]
fn data_moves_between_releases_while_new_features_are_refused() {
    Scenario::nodes(3)
        .old_node(0, Release::Second, None)
        .old_node(1, Release::Third, None)
        .nodes_join()
        .seeds(1..=3)
        .run()
        .all_had(&["key moved to other owners", "probe rejected by an older release"])
        .none_had("serial keyspace accepted")
        .none_had("extended setting accepted")
        .nothing_was_lost();
}

/// Node 2 is upgraded before the cluster commits its first topology change, and is rolled back six seconds later.
#[test]
fn a_rolled_back_node_keeps_its_data_and_blocks_finalization() {
    Scenario::nodes(3)
        .old_node(2, Release::Sixth, Some(0))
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
fn a_cluster_stays_at_version_2_while_data_moves_and_a_node_is_rolled_back() {
    for old in [0, 2] {
        Scenario::nodes(3)
            .old_node(old, Release::Seventh, Some(0))
            .adjusted(|plan| plan.knobs.old_nodes[0].rollback_ms = Some(6_000))
            .at(6_000, FaultKind::Stop { node: old })
            .nodes_join()
            .seeds(1..=1)
            .run()
            .all_had(&["node rolled back", "key moved to other owners", "finalization refused"])
            .nothing_was_lost();
    }
}

/// The only voter restarts before it has committed a topology change. Its metadata has no introduction from the founder that is
/// down, because that founder runs the first release. The voter must still wait for it before finalizing.
#[test]
#[ignore = "slow"]
fn a_cluster_is_not_finalized_while_its_old_founder_is_down() {
    Scenario::nodes(2)
        .old_node(1, Release::First, None)
        .during(0..8_000, kill(1))
        .at(0, kill(0))
        .seeds(1..=1)
        .run()
        .all_had(&["upgrade finalized"]);
}
