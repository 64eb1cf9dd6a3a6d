//! Many servers join or leave at once.

use std::time::Duration;

use atoll_node::control::autoscale::model::time_to_halve;
use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;

fn founders() -> Scenario {
    Scenario::nodes(3).seeds(1..=3).adjusted(|plan| plan.shape.partitions = 64)
}

#[test]
#[ignore = "slow"]
fn servers_that_start_slowly_or_never_cost_no_quorum() {
    founders()
        .drill(Drill::SlowNewcomers)
        .all_had(&["get answered while servers start", "starting server redirected a get"]);
}

#[test]
#[ignore = "slow"]
fn servers_that_join_together_share_their_epochs() {
    founders().drill(Drill::ManyNewcomers);
}

#[test]
#[ignore = "slow"]
fn a_new_server_backs_off_from_a_peer_with_a_full_disk() {
    let scenario = founders().seeds(1..=1).lasting(30_000);
    scenario
        .during(0..30_000, FaultKind::DiskFull { node: 2 })
        .drill(Drill::NewcomerBesideFullDisk);
}

#[test]
#[ignore = "slow"]
fn busy_serial_keys_move_without_unknown_outcomes() {
    // Few seeds have a write in flight at the end of a move; 32 does.
    for (factor, seeds) in [(1, 1..=2), (2, 1..=2), (1, 32..=32)] {
        let regions = Scenario::dcs(&[factor + 1, factor, factor]).replicas(factor).seeds(seeds);
        regions.adjusted(|plan| plan.shape.rtt_ms = 240).drill(Drill::BusySerialKeys);
    }
}

#[test]
#[ignore = "slow"]
fn a_datacenter_of_333_servers_halves_within_six_simulated_hours() {
    let outcome = time_to_halve(111).unwrap();
    assert!(outcome.span <= Duration::from_hours(6), "{outcome:?}");
    assert_eq!((outcome.over, outcome.out, outcome.removed_with_data), (Duration::ZERO, 0, 0));
}
