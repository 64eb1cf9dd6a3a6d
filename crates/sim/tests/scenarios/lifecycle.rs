//! Reinstalled founders, releases that are too old, and growth to three datacenters (I46 to I49).

use atoll_sim::run::Drill;

use crate::builder::{SavedPlan, Scenario};

fn cluster(founders: u8) -> Scenario {
    Scenario::nodes(founders).seeds(1..=3)
}

#[test]
fn a_reinstalled_founder_serves_only_after_it_is_added_again() {
    cluster(1).drill(Drill::ReinstalledFounder).all_had(&["founder restarted as a new member"]);
}

#[test]
fn a_second_cluster_of_an_isolated_founder_is_refused() {
    cluster(1).drill(Drill::SecondCluster);
}

#[test]
fn an_emptied_node_with_an_old_release_is_refused() {
    cluster(3).drill(Drill::OldRelease).all_had(&["node rolled back", "node upgraded"]);
}

#[test]
fn empty_founders_wait_for_a_peer_that_is_too_old() {
    cluster(3)
        .at_version(6)
        .drill(Drill::EmptyFoundersBesideOldRelease)
        .all_had(&["node upgraded"]);
}

#[test]
fn a_node_that_cannot_read_the_topology_serves_no_client() {
    cluster(3).drill(Drill::UnreadableTopology);
}

#[test]
#[ignore = "slow"]
fn voters_spread_over_three_datacenters_once_finalized() {
    cluster(2).at_version(1).drill(Drill::FirstDatacenterLost).all_had(&["upgrade finalized"]);
    cluster(2).drill(Drill::FirstDatacenterLost);
}

#[test]
#[ignore = "slow"]
fn votes_avoid_a_node_that_has_just_died() {
    cluster(3).replicas(2).drill(Drill::DrainBesideDeadNode);
}

#[test]
#[ignore = "slow"]
fn a_table_is_quarantined_while_a_replica_is_down() {
    SavedPlan::load(include_str!("quarantine_across_a_power_loss.json"))
        .reseeded(2)
        .reproduces(["damaged table quarantined", "damaged file salvaged"]);
}
