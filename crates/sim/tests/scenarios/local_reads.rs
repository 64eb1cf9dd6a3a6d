//! Local reads (I88, I89).

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::transactions::regions;
use crate::trouble::{cut, disk_full, kill};

/// Three datacenters with three replicas each.
fn nine_replicas() -> Scenario {
    Scenario::dcs(&[3, 3, 3]).adjusted(|plan| plan.shape.rtt_ms = 83).seeds(1..=2)
}

fn reading(scenario: Scenario) -> Scenario {
    scenario.adjusted(|plan| {
        (plan.workload.data.serial_clients, plan.workload.data.local_readers) = (2, 3);
    })
}

#[test]
fn a_holder_that_is_cut_off_returns_no_replaced_value() {
    reading(regions(40))
        .adjusted(|plan| plan.knobs.drift_ppm = vec![20_000, 20_000, -20_000])
        .during(2_000..3_500, cut(&[0, 1], &[2]))
        .run()
        .all_had(&["get answered by a holder", "lease.stop received"]);
}

#[test]
#[ignore = "slow"]
fn a_holder_with_a_hung_or_full_disk_stalls_no_write() {
    for fault in [FaultKind::DiskHang { node: 2 }, disk_full(2)] {
        regions(200)
            .lasting(8_000)
            .during(2_000..7_000, fault)
            .drill(Drill::WritesBesideHolders(0));
    }
}

#[test]
#[ignore = "slow"]
fn nine_of_ten_gets_stay_in_their_region() {
    regions(83).seeds(1..=2).drill(Drill::LocalReads);
    nine_replicas().drill(Drill::LocalReads);
}

#[test]
#[ignore = "slow"]
fn the_loss_of_a_region_stalls_one_write() {
    regions(83).lasting(20_000).during(3_000..20_000, kill(2)).drill(Drill::WritesBesideHolders(1));
    nine_replicas()
        .lasting(20_000)
        .during(3_000..20_000, cut(&[0, 1, 2, 3, 4, 5], &[6, 7, 8]))
        .during(3_000..20_000, cut(&[6, 7, 8], &[0, 1, 2, 3, 4, 5]))
        .drill(Drill::WritesBesideHolders(1));
}

/// The holder is left out for 10, 20 and 40 s.
#[test]
#[ignore = "slow"]
fn a_cut_between_writer_and_holder_stalls_ever_more_rarely() {
    regions(83)
        .lasting(70_000)
        .during(3_000..70_000, cut(&[0], &[2]))
        .during(3_000..70_000, cut(&[2], &[0]))
        .drill(Drill::WritesBesideHolders(3));
}

#[test]
#[ignore = "slow"]
fn a_page_waits_for_the_holder_that_a_write_has_missed() {
    regions(10)
        .lasting(60_000)
        .during(0..60_000, cut(&[0], &[2]))
        .during(0..60_000, cut(&[2], &[0]))
        .drill(Drill::PagesBesideHolder);
}
