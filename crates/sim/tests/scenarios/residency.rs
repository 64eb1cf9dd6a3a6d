//! Residency rules (I82 to I84).

use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::{kill, power_loss};

fn with_residents(scenario: Scenario) -> Scenario {
    scenario.adjusted(|plan| plan.workload.data.resident_pause_ms = 20)
}

fn replica_at_home_down() -> Scenario {
    with_residents(Scenario::dcs(&[3, 3])).lasting(9_000).during(1_000..7_000, kill(0))
}

#[test]
fn nothing_stays_abroad_although_a_replica_at_home_was_down() {
    replica_at_home_down().seeds(1..=2).run().all_had(&["residency rule adopted"]);
}

/// Few seeds expose `touch-hint-kept-abroad`.
#[test]
#[ignore = "slow"]
fn a_touch_leaves_no_hint_abroad() {
    replica_at_home_down().seeds(16..=16).run().all_had(&["residency rule adopted"]);
}

#[test]
#[ignore = "slow"]
fn an_adoption_survives_power_losses_abroad_beside_transactions() {
    let scenario =
        with_residents(Scenario::dcs(&[1, 1, 1])).replicas(1).seeds(1..=4).lasting(36_000);
    let scenario = scenario.adjusted(|plan| plan.workload.data.serial_clients = 1);
    let scenario = [24_000, 27_000, 33_000]
        .into_iter()
        .fold(scenario, |scenario, at| scenario.during(at..at + 300, power_loss(1)));
    scenario.run().all_had(&["residency rule adopted", "transaction in a resident keyspace"]);
}

#[test]
fn the_loss_of_its_datacenter_does_not_move_a_keyspace() {
    with_residents(Scenario::dcs(&[1, 1, 1])).replicas(1).seeds(1..=1).drill(Drill::LostHome);
}
