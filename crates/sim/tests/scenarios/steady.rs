//! Recovery beside steady puts (I77), and disks whose reads fail.

use atoll_sim::plan::FaultKind;

use crate::builder::Scenario;
use crate::trouble::{disk_stall, failing_reads, kill, wipe};

fn steady(rate: u32) -> Scenario {
    Scenario::nodes(3).adjusted(|plan| plan.knobs.steady_puts = Some(rate))
}

/// Every job on a disk waits, so most partitions differ by a write in flight whenever they are compared.
#[test]
#[ignore = "slow"]
fn a_refill_is_not_slowed_by_its_own_waits() {
    let scenario = steady(600).seeds(1..=2).lasting(12_000).during(2_000..2_100, wipe(2));
    (0..3)
        .fold(scenario, |scenario, node| scenario.during(2_200..12_000, disk_stall(node, 80)))
        .adjusted(|plan| plan.shape.partitions = 64)
        .run()
        .all_had(&["refill ended beside traffic"]);
}

#[test]
#[ignore = "slow"]
fn a_bad_sector_is_repaired_beside_traffic() {
    let scenario = steady(100).busy_storage().seeds(1..=3);
    scenario
        .at(6_000, FaultKind::BadSector { node: 0 })
        .run()
        .all_had(&["bad sector", "damaged file salvaged"]);
}

/// With one replica, whatever a node discards is lost. Node 0 also restarts, and cannot open its store until the disk recovers.
#[test]
#[ignore = "slow"]
fn half_a_minute_of_read_errors_discards_nothing() {
    let scenario = Scenario::nodes(3).replicas(1).busy_storage().seeds(1..=2).lasting(40_000);
    let failing = (0..2).fold(scenario, |scenario, node| {
        scenario.during(8_000..38_000, failing_reads(node, 1_000))
    });
    failing.during(20_000..20_100, kill(0)).run().all_had(&["disk read error"]).nothing_was_lost();
}

#[test]
#[ignore = "slow"]
fn a_sector_that_recovers_keeps_the_only_copy() {
    let scenario = Scenario::nodes(3).replicas(1).busy_storage().seeds(1..=3).lasting(80_000);
    let failing = (0..6).fold(scenario, |scenario, index| {
        scenario.during(6_000..76_000, FaultKind::BadSector { node: index % 3 })
    });
    failing.run().all_had(&["bad sector"]).none_had("damaged table quarantined").nothing_was_lost();
}
