//! Situations on the request path that random plans rarely reach. Each scenario repeats its situation many times, so that it does
//! not depend on one schedule.

use atoll_sim::plan::Mix;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::{bit_rot, disk_stall, failing_reads, kill};

/// Four nodes that crash in turn. Slow disks keep forwarded writes in flight, and clients wait long enough for a second attempt.
fn crashes_during_writes() -> Scenario {
    let slow = (0..4)
        .fold(Scenario::nodes(4), |scenario, node| scenario.during(0..8_000, disk_stall(node, 40)));
    let crashing = (0..8).fold(slow, |scenario, turn: u16| {
        let at_ms = 1_000 + 900 * u64::from(turn);
        scenario.during(at_ms..at_ms + 150, kill(turn % 4))
    });
    crashing.adjusted(|plan| plan.workload.deadline_ms = 5_000).seeds(1..=12)
}

/// Changes `scenario` to eight clients that use `keys` keys, and pause at most 50 ms between requests.
fn busy(scenario: Scenario, keys: u32) -> Scenario {
    scenario.adjusted(|plan| {
        plan.workload.clients = 8;
        plan.workload.operations = 600;
        plan.workload.think_ms = 50;
        plan.workload.keys = keys;
    })
}

#[test]
#[ignore = "slow"]
fn a_forwarded_put_is_not_repeated_after_a_crash() {
    busy(crashes_during_writes(), 20)
        .replicas(2)
        .run()
        .all_had(&["kill", "put forwarded to a replica"]);
}

#[test]
#[ignore = "slow"]
fn a_forwarded_serial_write_is_not_repeated_after_a_crash() {
    crashes_during_writes()
        .replicas(3)
        .adjusted(|plan| {
            plan.workload.operations = 8;
            plan.workload.data.serial_clients = 8;
        })
        .seeds(1..=24)
        .run()
        .all_had(&["kill", "disk stall"]);
}

#[test]
#[ignore = "slow"]
fn a_lagging_coordinator_returns_the_newer_records_of_its_peers() {
    busy(Scenario::nodes(3), 10)
        .during(0..8_000, disk_stall(0, 1_500))
        .adjusted(|plan| {
            plan.workload.mix = Mix { get: 6, modify: 3, follow: 0, blind: 0, delete: 0 }
        })
        .seeds(1..=12)
        .run()
        .all_had(&["disk stall"]);
}

#[test]
#[ignore = "slow"]
fn blind_puts_stop_at_the_sibling_limit() {
    Scenario::nodes(3)
        .adjusted(|plan| {
            plan.workload.keys = 1;
            plan.workload.operations = 100;
            plan.workload.mix = Mix { get: 0, modify: 0, follow: 0, blind: 1, delete: 0 };
        })
        .seeds(1..=2)
        .run()
        .nothing_was_lost();
}

#[test]
#[ignore = "slow"]
fn a_fallback_with_a_slow_disk_acknowledges_only_what_is_durable() {
    (1..4)
        .fold(Scenario::nodes(4), |scenario, node| scenario.during(0..8_000, disk_stall(node, 100)))
        .during(0..8_000, kill(0))
        .replicas(3)
        .levels(&["ALL"])
        .adjusted(|plan| plan.workload.sloppy_per_mille = 1_000)
        .seeds(1..=3)
        .run()
        .all_had(&["kill", "disk stall"]);
}

#[test]
#[ignore = "slow"]
fn a_damaged_record_is_not_reported_as_absent() {
    Scenario::nodes(1)
        .busy_storage()
        .adjusted(|plan| plan.workload.keys = 25)
        .at(3_000, bit_rot(0, 100))
        .run()
        .all_had(&["bit flip"]);
}

/// With the mutant `read-failure-is-not-found`, this test violates I5b.
#[test]
#[ignore = "slow"]
fn a_failed_read_is_not_an_answer() {
    Scenario::nodes(3)
        .busy_storage()
        .levels(&["ALL", "ONE"])
        .adjusted(|plan| plan.workload.keys = 25)
        .during(4_000..8_000, failing_reads(0, 1_000))
        .seeds(1..=4)
        .run()
        .all_had(&["disk read error"]);
}

/// With the mutant `damaged-put-not-forwarded`, this test violates I64.
#[test]
#[ignore = "slow"]
fn an_unreadable_replica_forwards_its_puts() {
    Scenario::nodes(3)
        .busy_storage()
        .seeds(1..=2)
        .drill(Drill::UnreadableReplica)
        .all_had(&["disk read error"]);
}

/// With the mutant `get-speculates-once`, this test violates I32: the only speculative read also goes to a dead replica.
#[test]
#[ignore = "slow"]
fn a_get_outlasts_several_replicas_that_die_at_once() {
    (3..6)
        .fold(Scenario::dcs(&[3, 3, 3]), |scenario, node| scenario.during(1_000..4_000, kill(node)))
        .reads_only()
        .lasting(4_000)
        .adjusted(|plan| plan.workload.clients = 8)
        .seeds(1..=4)
        .run()
        .all_had(&["kill", "speculative read won"]);
}

/// Read batches are collected in per-thread state, and tests run on any thread, so that state must not affect a run's result.
#[test]
#[ignore = "slow"]
fn a_run_with_read_batches_does_not_depend_on_its_thread() {
    let trace_hash = || {
        let scenario = busy(Scenario::nodes(3), 20)
            .adjusted(|plan| plan.workload.data.pipelined_gets = 4)
            .during(1_000..2_000, kill(1));
        let runs = scenario.seeds(1..=1).run();
        runs.all_had(&["read batch of several keys"]);
        runs.reports[0].1.trace_hash
    };
    let hashes = [(); 4].map(|()| std::thread::spawn(trace_hash).join().unwrap());
    assert_eq!(hashes, [hashes[0]; 4]);
}

/// With one replica most writes are forwarded, and the slow node learns late that the keyspace was replaced.
#[test]
#[ignore = "slow"]
fn a_write_never_reaches_a_recreated_keyspace_unprepared() {
    Scenario::nodes(3)
        .replicas(1)
        .adjusted(|plan| plan.workload.data.keyspace_changes = 9)
        .lasting(15_000)
        .during(5_000..15_000, disk_stall(2, 1_500))
        .seeds(1..=2)
        .run()
        .all_had(&[
            "write for a replaced keyspace refused",
            "write for the expected keyspace accepted",
        ]);
}
