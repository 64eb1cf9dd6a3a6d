//! Nodes that crash, pause, stop or lose data.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::Failure;
use atoll_sim::check::permitted_losses;
use atoll_sim::history::{Op, Outcome};

use crate::builder::{Scenario, acked_writes};
use crate::trouble::{cut, disk_full, disk_stall, kill, pause, power_loss, restore, stop, wipe};

/// P1: with `fsync` durability an acknowledged write is on the disks of its quorum, so that even a power loss of the
/// whole cluster takes nothing.
#[test]
fn a_power_loss_of_every_node_takes_no_acked_write() {
    Scenario::nodes(3)
        .busy_storage()
        .at(3_000, power_loss(0))
        .at(3_000, power_loss(1))
        .at(3_000, power_loss(2))
        .run()
        .all_had(&["power loss"])
        .nothing_was_lost();
}

/// P1: `periodic` durability acknowledges before the sync. The page cache survives a killed process, so nothing is lost. (A power
/// loss on all replicas within one interval may lose writes, and is not tested here.)
#[test]
#[ignore = "slow"]
fn a_kill_of_every_process_takes_no_acked_write_even_if_syncs_are_periodic() {
    Scenario::nodes(3)
        .sync_every(500)
        .at(3_000, kill(0))
        .at(3_000, kill(1))
        .at(3_000, kill(2))
        .run()
        .all_had(&["kill"])
        .nothing_was_lost();
}

/// P3: a coordinator that was paused for four seconds resumes with an outdated view, but returns no stale data. Only requests
/// sent to it wait, because the other two nodes form a quorum.
#[test]
#[ignore = "slow"]
fn a_paused_coordinator_delays_only_its_own_clients() {
    Scenario::nodes(3)
        .during(2_000..6_000, pause(0))
        .run()
        .all_had(&["pause"])
        .everything_succeeded_where(|op| op.node != NodeIndex(0))
        .nothing_was_lost();
}

/// P1, P7: a `QUORUM` write is on two of three nodes, so it survives the loss of one disk. The replacement is refilled from the
/// other nodes with identical data.
#[test]
fn a_wiped_node_of_three_is_filled_again() {
    Scenario::nodes(3).at(4_000, wipe(2)).run().all_had(&["wipe"]).nothing_was_lost();
}

/// P3: a wiped node that starts in isolation cannot tell whether its cluster is new. A read at `ONE` must either return a write
/// that all nodes acknowledged, or fail. The isolation outlasts `FOUNDING_WAIT`, during which the node serves nothing anyway.
#[test]
#[ignore = "slow"]
fn a_wiped_node_that_reaches_no_node_answers_no_reads() {
    let scenario = Scenario::nodes(3).levels(&["ALL", "ONE"]).at(4_000, wipe(2));
    let cut_off = scenario
        .during(3_900..15_000, cut(&[2], &[0, 1]))
        .during(3_900..15_000, cut(&[0, 1], &[2]));
    cut_off
        .lasting(16_000)
        .adjusted(|plan| plan.workload.operations = 400)
        .run()
        .all_had(&["wipe", "cut"]);
}

/// P6, P7: an older copy of a disk has values that were since deleted and purged. They are neither kept nor resurrected.
#[test]
#[ignore = "slow"]
fn an_older_copy_forgets_what_was_purged_since() {
    let scenario = Scenario::nodes(3).deletes_and_purges().during(2_000..7_000, restore(2));
    scenario.run().all_had(&["older copy restored", "deletion purged"]);
}

/// I7: a node is stopped and copied during a refill. The original continues, and the copy is restored later. The copy's counters
/// do not cover the dots that the original has issued since.
#[test]
#[ignore = "slow"]
fn a_copy_of_a_node_that_was_being_filled_reuses_no_dots() {
    let scenario = Scenario::nodes(3).last_write_wins().at(1_500, wipe(2));
    let slowly_filled =
        scenario.during(1_500..3_500, cut(&[1], &[2])).during(1_500..3_500, cut(&[2], &[1]));
    let runs = slowly_filled.during(3_000..7_000, restore(2)).lasting(14_000).run();
    runs.all_had(&["older copy restored"]);
}

/// I7: a clean stop persists the node's dot counters. After the restart, it keeps its incarnation once peers have confirmed its
/// directory. Only an unclean stop creates a new one, so contexts do not grow with every deployment.
#[test]
#[ignore = "slow"]
fn a_clean_rolling_restart_keeps_the_incarnations() {
    let runs = Scenario::nodes(3).at(1_000, stop(0)).at(3_000, stop(1)).at(5_000, stop(2)).run();
    runs.all_had(&["clean stop"]).none_had("stop that failed").nothing_was_lost();
    for (seed, report) in &runs.reports {
        let ends_with_power_loss = seed % 2 == 0;
        for (node, lives) in &report.history.incarnations {
            let [first, unconfirmed, again] = lives[..3] else { panic!("{lives:?}") };
            assert_eq!(first, again, "seed {seed}, {node:?}");
            assert_ne!(first, unconfirmed, "seed {seed}, {node:?}");
            let later = lives.get(3);
            assert_eq!(later.is_some(), ends_with_power_loss, "seed {seed}, {node:?}: {lives:?}");
            assert_ne!(later, Some(&first), "seed {seed}, {node:?} reused {first}");
        }
    }
}

/// P11: a node that has just started does not treat peers as down merely because it is not connected yet. Two of the three nodes
/// are always up.
#[test]
#[ignore = "slow"]
fn a_rolling_restart_makes_no_node_say_that_too_few_are_alive() {
    // With a long round trip and many clients, some request arrives before the node is connected.
    let scenario = Scenario::dcs(&[1, 1, 1]).levels(&["QUORUM"]).seeds(1..=24).adjusted(|plan| {
        plan.shape.rtt_ms = 150;
        plan.workload.clients = 16;
        plan.workload.operations = 600;
        plan.workload.think_ms = 100;
    });
    let runs = scenario.at(1_000, stop(0)).at(4_000, stop(1)).at(7_000, stop(2)).run();
    runs.all_had(&["clean stop"]).nothing_was_lost();
    for (seed, report) in &runs.reports {
        let is_unavailable =
            |op: &&Op| matches!(op.outcome, Outcome::Failed(Failure::Unavailable { .. }));
        let told = report.history.ops.iter().find(is_unavailable);
        assert!(told.is_none(), "seed {seed}: {told:#?}");
    }
}

/// Negative control: no protocol survives the loss of every owner. The checkers must detect the loss and classify it as
/// permitted, which proves that they can detect losses at all.
#[test]
#[ignore = "slow"]
fn wiping_every_owner_is_a_permitted_loss() {
    let runs = Scenario::nodes(3).at(4_000, wipe(0)).at(4_000, wipe(1)).at(4_000, wipe(2)).run();
    runs.all_had(&["wipe"]);
    for (seed, report) in &runs.reports {
        let (lost, acked) =
            (permitted_losses(&report.history).len(), acked_writes(&report.history));
        assert!(0 < lost && lost < acked, "seed {seed}: {lost} of {acked} acked writes are lost");
    }
}

/// Random plans never combine a topology change with a disk that loses data, so this scenario does.
#[test]
#[ignore = "slow"]
fn an_owner_that_is_wiped_while_nodes_join_loses_no_write() {
    for at_ms in [500, 2_000, 3_500] {
        Scenario::nodes(3)
            .nodes_join()
            .at(at_ms, wipe(1))
            .seeds(1..=4)
            .run()
            .all_had(&["wipe", "node joined"])
            .nothing_was_lost();
    }
}

/// Scans complete beside a stalled replica. With one replica per key they could not: every scan needs the stalled disk.
#[test]
#[ignore = "slow"]
fn scans_complete_while_a_disk_stalls() {
    for from_ms in [1_000, 3_500] {
        let runs = Scenario::nodes(4)
            .replicas(3)
            .with_scans()
            .lasting(30_000)
            .during(from_ms..30_000, disk_stall(3, 30_000))
            .run();
        runs.all_had(&["disk stall", "keyspace scanned under faults"]);
        for (seed, report) in &runs.reports {
            let history = &report.history;
            let stalled = history.ops[0].start.after(Duration::from_millis(from_ms));
            assert!(
                history.scans.iter().any(|scan| scan.start > stalled),
                "seed {seed}: no scan during the stall"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn nodes_that_join_beside_a_stalled_disk_answer_scans() {
    for from_ms in [200, 10_000] {
        Scenario::nodes(4)
            .scans_while_nodes_join()
            .lasting(30_000)
            .during(from_ms..30_000, disk_stall(3, 30_000))
            .run()
            .all_had(&["disk stall", "node that joined answered a scan"]);
    }
}

/// A scenario in which node 3 cannot store the next topology, because its disk is full. It still coordinates reads, and sends
/// them to the former owners of partitions that have moved.
fn node_3_misses_a_move() -> Scenario {
    Scenario::nodes(4)
        .scans_while_nodes_join()
        .lasting(20_000)
        .during(0..20_000, disk_full(3))
        // Slow the disk down too: the node retries as soon as a write fails, and rapid retries are expensive to simulate.
        .during(0..20_000, disk_stall(3, 100))
}

/// The former owners must refuse the scan requests of a node with an outdated topology.
#[test]
#[ignore = "slow"]
fn a_scan_at_a_node_that_missed_a_move_leaves_no_key_out() {
    node_3_misses_a_move().run().all_had(&["disk full", "keyspace scanned under faults"]);
}

/// A node with an outdated topology must refuse scan pages with `NotServing`, which the SDK retries at another node.
/// `Unavailable` would end the scan in a cluster with one datacenter.
#[test]
#[ignore = "slow"]
fn a_node_that_missed_a_move_redirects_scans() {
    let runs = node_3_misses_a_move().seeds(1..=6).run();
    let pages = runs.reports.iter().flat_map(|(_, report)| &report.history.failed_pages);
    let outcomes: Vec<_> =
        pages.filter(|page| page.node == NodeIndex(3)).map(|page| &page.outcome).collect();
    assert!(
        outcomes
            .iter()
            .any(|outcome| matches!(outcome, Outcome::Failed(Failure::NotServing { .. }))),
        "{outcomes:?}"
    );
    assert!(
        !outcomes
            .iter()
            .any(|outcome| matches!(outcome, Outcome::Failed(Failure::Unavailable { .. }))),
        "{outcomes:?}"
    );
}

/// Node 3 learns of the new owners while a scan waits there. It must not reply `Unavailable` while it is connecting to them.
#[test]
#[ignore = "slow"]
fn a_node_that_missed_a_move_redirects_scans_or_dials_the_new_owners() {
    let patient = node_3_misses_a_move().adjusted(|plan| plan.workload.deadline_ms = 5_000);
    let runs = patient.seeds(1..=8).run();
    let unavailable: Vec<_> = runs
        .reports
        .iter()
        .flat_map(|(seed, report)| report.history.failed_pages.iter().map(move |page| (seed, page)))
        .filter(|(_, page)| page.node == NodeIndex(3))
        .filter(|(_, page)| matches!(page.outcome, Outcome::Failed(Failure::Unavailable { .. })))
        .map(|(seed, page)| (seed, page.start))
        .collect();
    assert_eq!(unavailable, []);
}
