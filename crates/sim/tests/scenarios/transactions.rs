//! Transactions (I78 to I81).

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::kill;

pub(crate) fn transacting(scenario: Scenario) -> Scenario {
    scenario.adjusted(|plan| {
        (plan.workload.data.serial_clients, plan.workload.data.transaction_clients) = (1, 4)
    })
}

pub(crate) fn regions(rtt_ms: u64) -> Scenario {
    Scenario::dcs(&[1, 1, 1]).replicas(1).adjusted(|plan| plan.shape.rtt_ms = rtt_ms).seeds(1..=4)
}

#[test]
fn transactions_survive_their_drivers() {
    let scenario = transacting(Scenario::nodes(3))
        .seeds(1..=4)
        .during(1_000..2_500, kill(0))
        .during(3_500..4_500, kill(1));
    scenario.run().all_had(&["transaction committed", "transaction repeated", "atomic read"]);
}

#[test]
fn locks_travel_together_and_without_their_values() {
    let scenario = transacting(Scenario::nodes(3)).seeds(1..=3).during(2_000..3_000, kill(2));
    scenario
        .run()
        .all_had(&["offers of several keys in one frame", "offer sent without its value"]);
}

/// Every sending of a request ID asks for the term just above the purge frontier. The simulator asserts that their locks differ.
#[test]
#[ignore = "slow"]
fn retries_after_a_fast_clock_have_their_own_locks() {
    let scenario =
        transacting(Scenario::nodes(3)).deletes_and_purges().lasting(30_000).seeds(1..=4);
    (0..3)
        .fold(scenario, |scenario, node| {
            scenario.at(12_000, FaultKind::ClockJump { node, by_ms: -300_000 })
        })
        .during(16_000..18_000, kill(1))
        .during(16_000..18_000, kill(2))
        .run()
        .all_had(&["transaction repeated", "lock with a term in the future"]);
}

#[test]
#[ignore = "slow"]
fn impatient_clients_free_the_keys_of_a_dead_driver() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::DeadDriversLock);
}

#[test]
#[ignore = "slow"]
fn the_census_finishes_a_commit_that_no_request_meets() {
    Scenario::nodes(3)
        .adjusted(|plan| plan.knobs.purge_after_ms = Some(20_000))
        .seeds(1..=4)
        .drill(Drill::UnfinishedCommit);
}

#[test]
#[ignore = "slow"]
fn every_datacenter_commits_under_contention() {
    regions(85).drill(Drill::ContendedTransactions);
}

#[test]
#[ignore = "slow"]
fn every_datacenter_commits_before_finalization() {
    regions(85).at_version(7).drill(Drill::ContendedTransactions);
}

/// Only here does the timer of a lock outlive its waiters.
#[test]
#[ignore = "slow"]
fn impatient_clients_free_a_lock_that_names_no_driver() {
    Scenario::nodes(3).at_version(7).seeds(1..=4).drill(Drill::DeadDriversLock);
}

#[test]
#[ignore = "slow"]
fn a_hot_key_commits_six_times_per_round_trip_whatever_the_clocks_of_clients() {
    regions(85)
        .drill(Drill::HotTransactions)
        .all_had(&["group of several transactions", "transaction at the common driver"]);
}

#[test]
#[ignore = "slow"]
fn gets_beside_a_buyer_neither_fail_nor_resolve() {
    regions(85).drill(Drill::GetsBesideBuyer).all_had(&["get answered by a driver"]);
}

#[test]
#[ignore = "slow"]
fn a_region_that_commits_groups_starves_no_writer() {
    regions(85).drill(Drill::WriterBesideGroups).all_had(&["group of several transactions"]);
}

#[test]
#[ignore = "slow"]
fn a_slow_driver_is_not_resolved() {
    regions(10).drill(Drill::SlowDriver);
}

#[test]
#[ignore = "slow"]
fn the_locks_of_a_restarted_driver_are_resolved_at_once() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::RestartedDriversLock);
}

#[test]
#[ignore = "slow"]
fn transactions_free_the_keys_of_a_dead_common_driver() {
    regions(85).drill(Drill::DeadCommonDriver);
}

#[test]
#[ignore = "slow"]
fn retries_commit_once_if_a_driver_dies_after_its_claims() {
    regions(85).drill(Drill::GroupKilledAfterClaims).all_had(&["retry met a claim"]);
}

#[test]
#[ignore = "slow"]
fn retries_get_their_results_if_a_driver_dies_after_its_decision() {
    regions(85).drill(Drill::GroupKilledAfterDecision).all_had(&["retry met a claim"]);
}

#[test]
#[ignore = "slow"]
fn cold_keys_commit_in_two_round_trips() {
    regions(85).drill(Drill::ColdTransfers).all_had(&["staged decision"]);
}

#[test]
#[ignore = "slow"]
fn a_client_of_several_nodes_does_not_contend_with_itself() {
    Scenario::dcs(&[3, 3, 3])
        .adjusted(|plan| plan.shape.rtt_ms = 85)
        .seeds(1..=2)
        .drill(Drill::ColdTransfers)
        .none_had("transaction at the common driver");
}

/// The steps are half a round trip apart, and the last ends after five.
#[test]
#[ignore = "slow"]
fn a_staged_transfer_commits_once_wherever_its_driver_dies() {
    for quarters in (1..=21).step_by(2) {
        let outcomes = regions(85).seeds(1..=2).drill(Drill::StagedDriverKilled(quarters));
        // The locks are on their way, and the decision is not committed yet.
        if (5..=7).contains(&quarters) {
            outcomes.all_had(&["staged decision resolved"]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_old_node_gets_no_claims_and_no_questions() {
    transacting(Scenario::nodes(3))
        .at_version(7)
        .old_node(2, None)
        .seeds(1..=4)
        .during(2_000..3_000, kill(0))
        .run()
        .all_had(&["transaction committed"])
        .none_had("group of several transactions")
        .none_had("get answered by a driver");
}

#[test]
#[ignore = "slow"]
fn restores_tear_no_transaction_of_a_dead_driver() {
    let scenario = transacting(Scenario::nodes(3)).seeds(1..=4).lasting(40_000).adjusted(|plan| {
        let data = &mut plan.workload.data;
        (data.backups, data.feeds, data.reads_all_keyspaces) = (2, 2, true);
        data.transaction_keyspaces = 1;
    });
    scenario
        .during(12_250..14_000, kill(0))
        .during(32_250..34_000, kill(1))
        .run()
        .all_had(&["whole backup restored", "whole point restored"]);
}

/// I86 and I87, with the gateway's own pipeline code.
#[test]
fn pipelines_keep_their_order_while_nodes_die() {
    let scenario = Scenario::nodes(3).seeds(1..=4).adjusted(|plan| {
        let data = &mut plan.workload.data;
        (data.serial_clients, data.redis_clients, data.pipeline_clients) = (1, 1, 3);
    });
    let scenario = scenario.during(1_000..4_500, kill(0)).during(1_000..4_500, kill(1));
    scenario.run().all_had(&["pipelined command counted", "pipelined command refused"]);
}
