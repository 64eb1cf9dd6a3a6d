//! Clusters in which nodes run different releases.

use atoll_sim::plan::Release;

use crate::builder::Scenario;

#[test]
#[ignore = "slow"]
fn a_rolling_upgrade_from_each_release_loses_no_write() {
    for release in [Release::First, Release::Second, Release::Third, Release::Sixth] {
        Scenario::nodes(3)
            .old_node(0, release, Some(500))
            .old_node(1, release, Some(2_500))
            .old_node(2, release, Some(4_500))
            .lasting(16_000)
            .seeds(1..=2)
            .run()
            .all_had(&["node upgraded", "serial keyspace accepted", "extended setting accepted"])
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
