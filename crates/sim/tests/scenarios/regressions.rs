//! Minimal scenarios for bugs that the simulator has found. Append new ones at the end.

use atoll_protocol::topology::ClusterVersion;
use atoll_sim::plan::{DirectoryPart, Fault, FaultKind};

use crate::builder::{SavedPlan, Scenario};
use crate::trouble::{
    bit_rot, disk_full, disk_stall, failing_reads, kill, pause, power_loss, wipe,
};

/// redb synced its file, but the node did not sync the directory: a power loss soon after the first start lost all metadata.
/// Promise: P1 for definitions; an acknowledged keyspace survives whatever its node survives.
/// Fix: `crates/node/src/server/node/data.rs` syncs the directory once the metadata is open.
#[test]
#[ignore = "slow"]
fn power_loss_right_after_the_first_start_keeps_the_keyspaces() {
    Scenario::nodes(1)
        .last_write_wins()
        .at(0, power_loss(0))
        .seeds(1..=20)
        .run()
        .all_had(&["power loss"])
        .nothing_was_lost();
}

/// A compaction that read a corrupt table stopped the node, and did so again after every restart.
/// Promise: P8; damage costs a replica the damaged records, not its process.
/// Fix: the maintenance task in `crates/node/src/server/node/mod.rs` stops the node only when the log is in doubt.
#[test]
#[ignore = "slow"]
fn a_damaged_table_does_not_stop_its_node() {
    Scenario::nodes(3)
        .busy_storage()
        .at(4_000, bit_rot(0, 100))
        .run()
        .all_had(&["bit flip"])
        .none_had("node stopped itself");
}

/// After one keyspace creation failed on a full disk, all later ones failed too: redb rejects everything after an I/O error.
/// Promise: I9; once everything has healed, all nodes agree on the keyspaces, without a restart.
/// Fix: `crates/node/src/store/meta/mod.rs` opens the database again after a full disk.
#[test]
#[ignore = "slow"]
fn keyspaces_that_met_a_full_disk_arrive_once_there_is_room() {
    for cluster in [Scenario::nodes(3), Scenario::nodes(3).at_version(7)] {
        cluster
            .reads_only()
            .new_keyspaces(8)
            .during(0..7_000, disk_full(2))
            .run()
            .all_had(&["disk full", "keyspace created under faults"])
            .none_had("node stopped itself");
    }
}

/// A node with a full disk replicated a record that it could not store. Its next record of the key claimed to have seen that
/// write, so a put with this context discarded an acknowledged write that no client had read.
/// Promise: P2; a context covers only what was seen.
/// Fix: the stripe in `crates/node/src/store/replica/stripe/mod.rs` keeps refused records and mints on top of them.
#[test]
#[ignore = "slow"]
fn a_put_that_a_full_disk_refused_is_not_claimed_as_seen() {
    Scenario::nodes(3)
        .levels(&["QUORUM", "ONE"])
        .during(0..4_000, disk_full(2))
        .seeds(1..=20)
        .run()
        .all_had(&["disk full"])
        .nothing_was_lost();
}

/// An acknowledgement for a coordinator's previous process arrived after its restart, and counted for the operation
/// with the same number: a put at QUORUM was acknowledged with one durable copy.
/// Promise: P1; an acknowledgement counts durable copies.
/// Fix: operation ids begin at random in `crates/node/src/request/coordinator/mod.rs`.
#[test]
#[ignore = "slow"]
fn a_late_acknowledgement_does_not_count_in_the_next_life() {
    let slow_replicas = Scenario::nodes(3)
        .during(0..9_000, disk_stall(1, 1_500))
        .during(0..9_000, disk_stall(2, 1_500));
    let restarts = (1..=8).map(|second| second * 1_000);
    restarts
        .fold(slow_replicas, |scenario, at_ms| scenario.during(at_ms..at_ms + 150, kill(0)))
        .seeds(1..=20)
        .run()
        .all_had(&["kill", "disk stall"]);
}

/// A node was paused while a peer restarted several times. On resuming, it handled the messages of the peer's processes out of
/// order, and declared an intact data directory outdated.
/// Promise: I9; a directory that lacks nothing is not filled again.
/// Fix: `crates/node/src/healing/data_dir/memory.rs` ignores processes that connected before the last one checked.
#[test]
#[ignore = "slow"]
fn a_node_that_stood_still_takes_no_earlier_process_for_a_later_one() {
    let stands_still = Scenario::nodes(3).during(2_000..8_000, pause(2));
    let restarts = (0..4).map(|number| 3_000 + number * 900);
    restarts
        .fold(stands_still, |scenario, at_ms| scenario.during(at_ms..at_ms + 150, kill(1)))
        .seeds(1..=40)
        .run()
        .all_had(&["kill", "pause"]);
}

/// A node with a slow disk stored records of a new keyspace, learnt its definition only after it was erased, and kept the
/// records.
/// Promise: I31; no node stores a record of an erased keyspace.
/// Fix: `crates/node/src/control/rebalance/release.rs` looks for them, and `crates/node/src/healing/repair/records.rs` takes no more.
#[test]
#[ignore = "slow"]
fn a_keyspace_that_is_erased_before_a_node_knows_it_leaves_nothing() {
    for from_ms in [0, 1_000] {
        Scenario::nodes(3)
            .erases_a_keyspace()
            .during(from_ms..4_000, disk_stall(2, 18_000))
            .run()
            .all_had(&["disk stall"]);
    }
}

/// A write failed while waiting for a compaction that could not read a table. The write was never retried, so the node could not
/// hand over any partition that shared its write queue (stripe).
/// Promise: I13; failed writes are tried again.
/// Fix: `crates/node/src/store/replica/refusal.rs` tries again after every failed write, not only after a full disk.
#[test]
#[ignore = "slow"]
fn a_write_that_failed_with_a_compaction_is_tried_again() {
    Scenario::nodes(3)
        .busy_storage()
        .during(0..8_000, failing_reads(1, 300))
        .run()
        .all_had(&["disk read error"]);
}

/// A node had handed over all its data, and still had a hint. Purges asked only the nodes with data for their hints.
/// Promise: I8; no hint is outstanding at a purge.
/// Fix: `crates/node/src/healing/purge/round.rs` also asks live nodes without data.
#[test]
#[ignore = "slow"]
fn the_hints_of_a_drained_node_delay_a_purge() {
    let plan = include_str!("drained_node.json");
    SavedPlan::load(plan).reproduces(["owners agree on a purge frontier"]);
    // The plan's own seed moves no key.
    SavedPlan::load(&plan.replace("2739", "2740"))
        .reproduces(["key moved to other owners", "owners agree on a purge frontier"]);
}

/// A replication factor was raised and reverted between two cleanup checks, so a node kept the records that it had received.
/// Promise: I16; data that other nodes own is dropped.
/// Fix: `crates/node/src/control/rebalance/release.rs` examines every placement since its last check.
#[test]
#[ignore = "slow"]
fn a_node_that_was_briefly_an_owner_drops_its_records() {
    SavedPlan::load(include_str!("brief_owner.json"))
        .reproduces(["factor change reverted within a second"]);
}

/// A write reached an empty partition after a cluster's first handover, and the former owner kept it (I16).
#[test]
#[ignore = "slow"]
fn a_late_write_is_dropped_after_the_first_handover() {
    SavedPlan::load(include_str!("first_handover.json")).reproduces(["key moved to other owners"]);
}

/// The operator left the doubts about a serial keyspace unacknowledged, because the plan had no serial clients (I33).
#[test]
#[ignore = "slow"]
fn doubts_are_acknowledged_without_serial_clients() {
    SavedPlan::load(include_str!("doubts_without_serial_clients.json"))
        .reproduces(["loss of serial writes acknowledged"]);
}

/// A voter that was completing an interrupted addition proposed it again after the node had been added and removed.
/// Promise: I9; an acknowledged topology change is not undone.
/// Fix: `crates/node/src/control/topology/follow` completes a change only in the epoch in which it was accepted.
#[test]
#[ignore = "slow"]
fn an_interrupted_change_is_not_repeated_after_its_reversal() {
    SavedPlan::load(include_str!("reverted_change.json"))
        .reseeded(38)
        .with_witness(|plan| plan.workload.think_ms = 2_503)
        .reproduces(["ballot overtaken by two epochs"]);
}

/// An audit write failed just before a full disk recovered, and the check for leftover tasks ran before its retry was due.
/// Promise: I13; the retry succeeds, and its task ends.
/// Fix: `crates/sim/src/run/rest.rs` waits for one retry interval.
#[test]
#[ignore = "slow"]
fn an_audit_write_that_failed_on_a_full_disk_is_retried() {
    SavedPlan::load(include_str!("late_audit.json"))
        .reproduces(["disk full", "audit retry pending at rest"]);
}

/// A paused node accepted the links of a dead process and of its successor at once, and their handshakes finished in reverse order.
/// Promise: I9; a sound data directory is not refilled.
/// Fix: `crates/node/src/cluster/net/links.rs` numbers a link when it is accepted.
#[test]
#[ignore = "slow"]
fn the_link_of_a_dead_process_does_not_outrank_its_successor() {
    SavedPlan::load(include_str!("overtaking_handshake.json"))
        // Jitter delays the hello of a process that is killed soon after it has connected.
        .adjusted(|plan| {
            let kind = FaultKind::Degrade {
                from: vec![0],
                to: vec![1],
                loss_per_mille: 0,
                duplicate_per_mille: 0,
                jitter_ms: 1_500,
                bytes_per_second: 0,
            };
            plan.faults = vec![Fault { at_ms: 500, for_ms: 5_000, kind }];
            plan.faults.extend((1_000..5_000).step_by(400).map(|at_ms| Fault {
                at_ms,
                for_ms: 20,
                kind: kill(0),
            }));
            (plan.seed, plan.safety_ms) = (2, 6_000);
            (plan.workload.operations, plan.workload.think_ms) = (60, 600);
        })
        .reproduces(["older link finished its handshake last"]);
}

/// A node's report from the time of its isolation reaches another datacenter after its later gossip. If that replaces the newer
/// report, the receiver suspects all its peers until the next refresh (I9).
#[test]
#[ignore = "slow"]
fn overtaken_gossip_brings_back_no_suspicion() {
    SavedPlan::load(include_str!("overtaken_gossip.json"))
        .reproduces(["silence report from another datacenter overtaken"]);
}

/// A new node skipped published messages for a peer that it still heard, because the other nodes had marked that peer down (I56).
#[test]
#[ignore = "slow"]
fn messages_reach_a_node_that_only_their_publisher_hears() {
    SavedPlan::load(include_str!("heard_node_marked_down.json"))
        .reseeded(2)
        .reproduces(["message published for a connected node that is marked down"]);
}

/// The repair of a damaged table waited for a lost node, whose replacement waited for that repair (I18).
#[test]
#[ignore = "slow"]
fn a_lost_machine_is_replaced_beside_a_damaged_table() {
    SavedPlan::load(include_str!("damage_blocks_replacement.json"))
        .reproduces(["file salvaged beside a lost node", "lost machine replaced"]);
}

/// A forced change gave the only vote to a refilling node, which cannot vote (I33).
#[test]
#[ignore = "slow"]
fn a_forced_change_gives_the_votes_to_serving_nodes() {
    SavedPlan::load(include_str!("force_picks_a_refilling_voter.json"))
        .reproduces(["voters replaced while one refills"]);
}

/// The repair of a damaged table started over whenever one of eight other replicas was busy (I37).
#[test]
#[ignore = "slow"]
fn a_damaged_table_is_repaired_under_load() {
    SavedPlan::load(include_str!("salvage_under_load.json"))
        .adjusted(|plan| {
            (plan.seed, plan.knobs.periodic_ms) = (9, Some(500));
            (plan.workload.data.feeds, plan.workload.data.publish_burst) = (0, 0);
            plan.knobs.wan.iter_mut().for_each(|wan| wan.load_percent = 30);
        })
        .reproduces(["salvage met a busy replica", "salvage over a loaded link"]);
}

/// The original answered a probe late, so its clone was admitted and acknowledged writes (I10).
#[test]
#[ignore = "slow"]
fn a_clone_is_refused_behind_a_saturated_link() {
    SavedPlan::load(include_str!("clone_acknowledges_writes.json"))
        .reproduces(["original answered late beside its clone"]);
}

/// The backup operator relied on a keyspace that only one node had stored, and that node lost its disk (I13).
#[test]
#[ignore = "slow"]
fn a_keyspace_that_one_node_knows_is_not_relied_on() {
    SavedPlan::load(include_str!("new_keyspace_lost_with_its_node.json"))
        .reproduces(["keyspace for backups created on one node only", "damaged disk replaced"]);
}

/// Forwarded writes waited for an epoch that a full disk could not store (I39).
#[test]
#[ignore = "slow"]
fn a_full_disk_holds_no_forwarded_write() {
    SavedPlan::load(include_str!("full_disk_holds_forwarded_writes.json"))
        .reproduces(["write forwarded to a full node with an old topology"]);
}

/// Forwarded writes waited for an epoch that a resumed node was fetching over a dead link (I39).
#[test]
#[ignore = "slow"]
fn a_resumed_node_holds_no_forwarded_write() {
    SavedPlan::load(include_str!("resumed_node_holds_writes.json"))
        .reseeded(1)
        .adjusted(|plan| {
            // Keep only the pause.
            plan.faults.truncate(1);
            plan.safety_ms = 10_000;
        })
        .reproduces(["write forwarded to a resumed node with an old topology"]);
}

/// A node that reached only a new node kept coordinating writes (I39).
#[test]
#[ignore = "slow"]
fn a_new_node_does_not_hide_an_isolation() {
    SavedPlan::load(include_str!("move_fails_serial_writes.json"))
        .reproduces(["founder reaches only new nodes"]);
}

/// A scan at `ALL` retried its Paxos read beside a full disk, while a write waited for the key (I39).
#[test]
#[ignore = "slow"]
fn a_scan_at_all_blocks_no_serial_write() {
    SavedPlan::load(include_str!("full_disk_beside_a_quota.json"))
        .reseeded(4)
        .reproduces(["scan at ALL gave way beside a full disk"]);
}

/// A clone replaced an original that took more than a second to answer (I10).
#[test]
#[ignore = "slow"]
fn a_clone_does_not_replace_a_slow_original() {
    Scenario::nodes(3)
        .levels(&["QUORUM", "ALL"])
        .during(2_000..6_000, FaultKind::Clone { node: 2 })
        .during(2_000..4_000, pause(2))
        .seeds(1..=3)
        .run();
}

/// A hint expired after its partition had been handed over, and nothing took its place (I38).
#[test]
#[ignore = "slow"]
fn hints_that_expire_after_a_move_count_as_lag() {
    SavedPlan::load(include_str!("lag_reported_too_low.json"))
        .reproduces(["missed write followed up after a move"]);
}

/// A node that reached six new nodes, and none of the old ones, kept coordinating writes (I39).
#[test]
#[ignore = "slow"]
fn many_new_nodes_do_not_hide_an_isolation() {
    SavedPlan::load(include_str!("new_nodes_hide_isolation.json"))
        .reproduces(["founder reaches only a majority of new nodes"]);
}

/// A resumed node missed all epochs while it waited for a topology on a dead link, so its peers refused its proposals (I39).
#[test]
#[ignore = "slow"]
fn a_resumed_node_follows_the_topology() {
    SavedPlan::load(include_str!("fetch_over_dead_link.json"))
        .reproduces(["resumed node fetched the topology over a dead link"]);
}

/// The repair of a table copied all its records from the other datacenter too, and the backlog never drained (I37).
#[test]
#[ignore = "slow"]
fn a_table_is_repaired_over_a_slow_link() {
    SavedPlan::load(include_str!("salvage_over_slow_link.json"))
        .reproduces(["salvage over a loaded link"]);
}

/// A scale-in changed the majority of the clocks, and the nodes adopted the new time 500 ms apart (I51).
#[test]
#[ignore = "slow"]
fn nodes_adopt_a_new_clock_majority_together() {
    SavedPlan::load(include_str!("scale_in_changes_clock_majority.json"))
        .reproduces(["removal changed the majority of the clocks"]);
}

/// A second voter loses its disk while the partitions of a lost machine move (I18, I75).
#[test]
#[ignore = "slow"]
fn a_replacement_survives_the_loss_of_a_second_voter() {
    SavedPlan::load(include_str!("voter_lost_during_replacement.json"))
        .reproduces(["voters replaced after the loss was declared"]);
}

/// The only holder of a write loses its disk, stops owning the key, and owns it again (I1).
#[test]
#[ignore = "slow"]
fn a_returning_owner_keeps_its_loss_on_record() {
    SavedPlan::load(include_str!("sole_holder_returns.json"))
        .reseeded(12)
        .adjusted(|plan| {
            // Node 3 acknowledges writes that reach no other node, until it loses its store.
            let workload = &mut plan.workload;
            (workload.keys, workload.hot_per_mille, workload.ttl_per_mille) = (12, 0, 0);
            (workload.think_ms, workload.levels) = (50, vec!["ONE".to_owned()]);
            let kind = FaultKind::Cut { from: vec![3], to: vec![0, 1, 2] };
            plan.faults.push(Fault { at_ms: 4_500, for_ms: 2_100, kind });
            plan.faults.sort_by_key(|fault| fault.at_ms);
        })
        .reproduces(["owner returned after losing the only copy"]);
}

/// The key index reads a partition again after its damaged table is repaired (I13).
#[test]
#[ignore = "slow"]
fn the_key_index_completes_after_a_repair() {
    SavedPlan::load(include_str!("key_index_after_salvage.json"))
        .reseeded(11)
        .reproduces(["key index incomplete at rest", "damaged file salvaged"]);
}

/// A key is purged while a table that was damaged at rest is repaired (I1).
#[test]
#[ignore = "slow"]
fn a_purge_during_the_last_repair_is_no_loss() {
    SavedPlan::load(include_str!("purge_during_damage_at_rest.json"))
        .reseeded(1)
        .reproduces(["key purged during a salvage at rest"]);
}

/// The polls of purges and the copies of anti-entropy took the bandwidth that a backlog needed (I37).
#[test]
#[ignore = "slow"]
fn a_backlog_drains_beside_purges_and_repairs() {
    SavedPlan::load(include_str!("backlog_beside_purges.json"))
        .reproduces(["purge polled an overdue backlog"]);
}

/// The repair of a table fetched all newer records in its range from another datacenter, and waited for a placement group that no
/// longer existed (I37).
#[test]
#[ignore = "slow"]
fn a_table_is_repaired_over_a_busy_link() {
    SavedPlan::load(include_str!("salvage_over_a_busy_link.json"))
        .reproduces(["salvage over a loaded link", "factors change during a salvage"]);
}

/// A Redis write that failed in an overload stayed on one replica while anti-entropy was paused (I3). A record that is minted after
/// its deadline is too rare for a plan, and has a unit test in the node's coordinator.
#[test]
#[ignore = "slow"]
fn hints_heal_the_writes_of_an_overload() {
    SavedPlan::load(include_str!("overload_with_hints_alone.json")).reproduces([
        "flood shed",
        "Redis request failed",
        "hint delivered",
    ]);
}

/// A replica whose vote did not fit on its link got no hint, so the lag grew until anti-entropy ran (I37).
#[test]
#[ignore = "slow"]
fn the_lag_ends_after_abstentions_on_a_flooded_link() {
    SavedPlan::load(include_str!("abstentions_on_a_flooded_link.json"))
        // Before version 8, more votes carry a record.
        .adjusted(|plan| plan.knobs.cluster_version = Some(ClusterVersion::V7))
        .reproduces(["serving replica abstained"]);
}

/// A get waited until its deadline for a topology that the coordinator's full disk could not store (I39).
#[test]
#[ignore = "slow"]
fn a_full_node_serves_serial_gets_after_their_replicas_have_moved() {
    SavedPlan::load(include_str!("full_disk_beside_a_move.json"))
        .reproduces(["read of a full node refused for its old topology"]);
}

/// A write failed because its relay had restarted, and was heard on a new connection while the copy went to the old one (I32).
#[test]
#[ignore = "slow"]
fn a_write_passes_a_relay_that_has_just_restarted() {
    SavedPlan::load(include_str!("restarted_relay.json"))
        .reproduces(["power loss", "record relayed to another datacenter"]);
}

/// A factor change waited for a comparison, which waited for hints that a sealed replica refused (I13).
#[test]
#[ignore = "slow"]
fn a_factor_change_ends_beside_hints_for_a_sealed_replica() {
    SavedPlan::load(include_str!("hints_for_a_sealed_replica.json"))
        .reproduces(["replication factors changed", "hint delivered"]);
}

/// A bad sector was confirmed after two minutes instead of 46 s, because its rechecks waited for the repairs of other files (I37).
#[test]
#[ignore = "slow"]
fn a_bad_sector_is_confirmed_while_another_repair_waits() {
    SavedPlan::load(include_str!("bad_sector_beside_a_repair.json"))
        .reproduces(["bad sector", "damaged table"]);
}

/// Every node lost its metadata, and one kept its store. Creating the keyspace again brings its records back to all owners (I1, I3).
#[test]
#[ignore = "slow"]
fn records_return_with_the_definition_of_their_keyspace() {
    Scenario::nodes(3)
        .last_write_wins()
        .at(3_000, wipe(0))
        .at(3_000, wipe(1))
        .at(3_000, FaultKind::LosePart { node: 2, part: DirectoryPart::Metadata })
        .seeds(1..=5)
        .run()
        .all_had(&["records outlived their keyspace's definition"]);
}

/// Before cluster version 6, a key that was written under a fast clock refuses new request IDs. Finalization must end that (I74).
#[test]
#[ignore = "slow"]
fn finalization_lets_a_key_from_the_future_accept_request_ids() {
    SavedPlan::load(include_str!("request_id_before_finalization.json"))
        .reproduces(["new request ID behind a stored timestamp", "upgrade finalized"]);
}

/// With a timeout of three round trips, a feed spent its time on optional steps, and failed at the same page forever (I13). Its
/// cursor then expired after the last pass, and the check compared the discarded copy (I26).
#[test]
#[ignore = "slow"]
fn a_feed_advances_with_a_timeout_of_few_round_trips() {
    SavedPlan::load(include_str!("feed_with_a_short_timeout.json"))
        .reseeded(2)
        .with_witness(|plan| plan.seed = 14)
        .reproduces(["feed cursor expired during the last scan"]);
}

/// The heir of a lost node fetched recent writes from another datacenter, although a nearby replica had them (I37).
#[test]
#[ignore = "slow"]
fn a_lost_node_is_replaced_over_a_busy_link() {
    SavedPlan::load(include_str!("lost_node_on_a_busy_link.json"))
        .adjusted(|plan| plan.knobs.wan.iter_mut().for_each(|wan| wan.load_percent = 60))
        .reproduces(["lost machines given up", "load written"]);
}

/// A lost machine returned under a new index, so the check no longer knew that its link had been cut (I56).
#[test]
#[ignore = "slow"]
fn a_cut_counts_after_its_node_is_renumbered() {
    SavedPlan::load(include_str!("subscriber_beside_a_renumbered_node.json"))
        .reproduces(["messages crossed a broken link of a renumbered node"]);
}

/// A burst of puts took their stamps ahead of the clock, so the reported lag was too low by that much (I38).
#[test]
#[ignore = "slow"]
fn the_lag_covers_a_write_from_a_burst() {
    SavedPlan::load(include_str!("lag_after_a_burst.json"))
        .reproduces(["lag compared with a missing write"]);
}

/// A node kept the cluster's time when its clock was set back, and then restarted with that clock (I38).
#[test]
#[ignore = "slow"]
fn the_lag_covers_a_setback_that_the_node_has_ignored() {
    SavedPlan::load(include_str!("lag_after_a_setback.json"))
        .reproduces(["write unreplicated for 12 s"]);
}

/// After the clocks were set back, each count of the census resolved the decisions that waited for backups, and queued them again (I13).
#[test]
#[ignore = "slow"]
fn a_decision_from_the_future_is_not_queued_at_each_count() {
    SavedPlan::load(include_str!("decisions_from_the_future.json"))
        .reproduces(["lock with a term in the future", "whole backup restored"]);
}

/// Files were written faster than the scrub checked them, so its cycle never ended, and it never returned to an older file (I71).
#[test]
#[ignore = "slow"]
fn the_scrub_returns_to_old_files_under_steady_writes() {
    SavedPlan::load(include_str!("scrub_under_steady_writes.json"))
        .reproduces(["damaged file salvaged", "recovery continued beside traffic"]);
}

/// A node had joined while another member was unreachable, and still called its directory new. A peer that lost its metadata made it
/// refill too, so one lost disk put serial keys in doubt (I13, I33).
#[test]
#[ignore = "slow"]
fn lost_metadata_makes_no_other_node_refill() {
    SavedPlan::load(include_str!("new_node_beside_lost_metadata.json"))
        .reproduces(["node joined", "key moved to other owners"]);
}

/// Two of three machines were lost after an upgrade had created a serial keyspace. The administrator repeated the refused change
/// forever, instead of accepting the loss (I18).
#[test]
#[ignore = "slow"]
fn an_administrator_accepts_the_loss_of_an_unused_serial_keyspace() {
    SavedPlan::load(include_str!("lost_majority_during_an_upgrade.json"))
        .reproduces(["machine replaced without a serial majority", "lost machine replaced"]);
}

/// The simulated follower gave each page less than half the time that the backup command does. Between distant regions half of the
/// pages failed, and it reached no whole point (I81).
#[test]
#[ignore = "slow"]
fn a_follower_reaches_whole_points_between_distant_regions() {
    SavedPlan::load(include_str!("follower_between_distant_regions.json"))
        .reproduces(["page timed out under steady transactions", "whole point restored"]);
}
