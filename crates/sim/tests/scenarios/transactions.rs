//! Transactions (I78 to I81).

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::kill;

fn transacting(scenario: Scenario) -> Scenario {
    scenario.adjusted(|plan| {
        (plan.workload.data.serial_clients, plan.workload.data.transaction_clients) = (1, 4)
    })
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
    Scenario::dcs(&[1, 1, 1])
        .replicas(1)
        .adjusted(|plan| plan.shape.rtt_ms = 85)
        .seeds(1..=4)
        .drill(Drill::ContendedTransactions);
}

#[test]
#[ignore = "slow"]
fn a_whole_mark_tears_no_transaction_of_a_dead_driver() {
    let scenario = transacting(Scenario::nodes(3)).seeds(1..=4).lasting(40_000).adjusted(|plan| {
        let data = &mut plan.workload.data;
        (data.backups, data.feeds, data.reads_all_keyspaces) = (2, 2, true);
    });
    scenario
        .during(12_250..14_000, kill(0))
        .during(32_250..34_000, kill(1))
        .run()
        .all_had(&["whole mark restored"]);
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
