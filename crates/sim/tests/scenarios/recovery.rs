//! Overlapping failures, from which an operator recovers as the manual says.

use atoll_sim::run::FailureKind::{self, DamagedTable, DeadNode, FullDisk, NewDisk, RestoredDisk};
use atoll_sim::run::{CompoundFailure, Layout, Report, Trace, run_recovery};

use crate::builder::{Runs, SavedPlan};

fn recover(failure: &CompoundFailure) -> Report {
    let report = run_recovery(failure, Trace::Hash);
    let is_completed = report.situations.contains_key("drill completed");
    let (command, violations) = (failure.command(), &report.violations);
    assert!(is_completed && violations.is_empty(), "cargo xtask sim {command}: {violations:#?}");
    report
}

/// One replica survives each pair with all writes, so none may be missing, even if a possible loss is reported.
fn recover_from_all_pairs(layout: Layout) {
    for pair in CompoundFailure::pairs(layout, 0) {
        let has_lost = recover(&pair).situations.contains_key("acknowledged write lost");
        assert!(!has_lost, "cargo xtask sim {}", pair.command());
    }
}

fn three_nodes(kinds: &[FailureKind]) -> Runs {
    Runs { reports: vec![(0, recover(&CompoundFailure::new(Layout::ThreeNodes, kinds, 0)))] }
}

#[test]
#[ignore = "slow"]
fn three_nodes_recover_from_every_pair_of_failures() {
    recover_from_all_pairs(Layout::ThreeNodes);
}

#[test]
#[ignore = "slow"]
fn two_datacenters_recover_from_every_pair_of_failures() {
    recover_from_all_pairs(Layout::TwoDcs);
}

/// With the mutant `running-counts-as-working`, this test violates I75, and with `force-picks-filling-voter` I33.
#[test]
#[ignore = "slow"]
fn a_node_dies_during_a_refill() {
    three_nodes(&[NewDisk, DeadNode])
        .all_had(&["voters replaced by force"])
        .none_had("acknowledged write lost");
}

#[test]
#[ignore = "slow"]
fn a_voter_with_a_full_disk_reports_that_it_cannot_vote() {
    three_nodes(&[DeadNode, FullDisk])
        .all_had(&["full disk cannot vote"])
        .none_had("loss reported to the operator");
}

#[test]
#[ignore = "slow"]
fn a_table_is_repaired_beside_a_lost_node() {
    three_nodes(&[DeadNode, DamagedTable]).all_had(&["serial keys in doubt"]);
}

/// Both refills wait until the dead node is declared lost, which needs the vote of a node that has refilled.
#[test]
#[ignore = "slow"]
fn a_node_is_replaced_although_all_survivors_refill() {
    three_nodes(&[DeadNode, RestoredDisk, NewDisk])
        .all_had(&["acknowledged write lost", "loss reported to the operator"]);
}

/// Two of three voters run, but one of them refills, so the voters must be replaced by force (I33).
#[test]
#[ignore = "slow"]
fn a_lost_node_is_removed_while_a_voter_refills() {
    SavedPlan::load(include_str!("refilling_voter_blocks_removal.json"))
        .reproduces(["voters replaced while one refills"]);
}
