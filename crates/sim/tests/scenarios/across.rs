//! Transactions across keyspaces (I78 to I82).

use atoll_sim::run::{Drill, Outage, Side, Stage};

use crate::builder::Scenario;
use crate::transactions::{regions, transacting};
use crate::trouble::kill;

const SIDES: [Side; 2] = [Side::Global, Side::Resident];

fn linking(scenario: Scenario) -> Scenario {
    transacting(scenario).seeds(1..=4).adjusted(|plan| plan.workload.data.transaction_keyspaces = 3)
}

fn lose_region_at_each_stage(outage: Outage) {
    for stage in [Stage::Locked, Stage::Prepared, Stage::Committed] {
        for driver in SIDES {
            eprintln!("{stage:?}, with the driver on the side {driver:?}");
            regions(85).drill(Drill::ResidentRegionFails(outage, stage, driver));
        }
    }
}

#[test]
fn transactions_span_three_keyspaces_while_nodes_die() {
    linking(Scenario::nodes(3))
        .deletes_and_purges()
        .during(1_000..2_500, kill(0))
        .during(5_500..6_500, kill(1))
        .run()
        .all_had(&["transaction across keyspaces committed"]);
}

#[test]
#[ignore = "slow"]
fn nothing_of_a_resident_part_is_stored_abroad() {
    linking(Scenario::dcs(&[3, 3]))
        .lasting(16_000)
        .during(2_000..5_000, kill(0))
        .during(9_000..12_000, kill(3))
        .run()
        .all_had(&["transaction across keyspaces committed", "resident result found at home"]);
}

#[test]
#[ignore = "slow"]
fn linked_keyspaces_are_restored_whole() {
    let scenario = linking(Scenario::dcs(&[2, 1])).lasting(20_000).adjusted(|plan| {
        (plan.workload.data.backups, plan.workload.data.feeds) = (2, 2);
    });
    scenario.during(4_250..6_000, kill(2)).during(14_250..16_000, kill(1)).run().all_had(&[
        "whole backup restored",
        "whole point restored",
        "linked keyspaces restored together",
    ]);
}

#[test]
#[ignore = "slow"]
fn a_region_that_is_cut_off_keeps_no_global_key_locked() {
    lose_region_at_each_stage(Outage::CutOff);
}

#[test]
#[ignore = "slow"]
fn a_region_that_is_down_keeps_no_global_key_locked() {
    lose_region_at_each_stage(Outage::Down);
}

#[test]
#[ignore = "slow"]
fn the_order_of_a_dead_driver_is_resolved_through_a_dropped_keyspace() {
    for stage in [Stage::Prepared, Stage::Committed] {
        for dropped in SIDES {
            eprintln!("{stage:?}, with the keyspace {dropped:?} dropped");
            regions(85).drill(Drill::LinkedKeyspaceDropped(stage, dropped));
        }
    }
}

#[test]
#[ignore = "slow"]
fn later_keyspaces_agree_after_the_first_is_erased() {
    for stage in [Stage::Prepared, Stage::Committed, Stage::Marked] {
        eprintln!("{stage:?}");
        regions(85).drill(Drill::FirstKeyspaceErased(stage));
    }
}

#[test]
fn a_resident_order_takes_global_stock_in_three_and_a_half_round_trips() {
    regions(85).drill(Drill::ResidentOrders);
}

#[test]
#[ignore = "slow"]
fn an_order_is_as_fast_with_three_replicas_in_each_region() {
    let scenario = Scenario::dcs(&[3, 3, 3]).adjusted(|plan| plan.shape.rtt_ms = 85);
    scenario.seeds(1..=2).drill(Drill::ResidentOrders);
}
