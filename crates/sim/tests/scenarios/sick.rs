//! One of three nodes is sick while applications use the SDK. Every run checks I39 and I40.

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::{SavedPlan, Scenario};
use crate::trouble::{cut, kill, pause, stop};

fn applications() -> Scenario {
    Scenario::dcs(&[3]).seeds(1..=4).lasting(11_000).adjusted(|plan| {
        plan.knobs.applications = true;
        plan.workload.operations = 20;
        plan.workload.data.serial_clients = 2;
        plan.workload.data.redis_clients = 1;
    })
}

fn check(scenario: Scenario) {
    scenario.run().all_had(&["application request succeeded"]);
}

#[test]
#[ignore = "slow"]
fn a_killed_or_paused_node_is_avoided() {
    check(applications().during(3_000..9_000, kill(0)));
    check(applications().during(3_000..9_000, pause(1)));
}

#[test]
#[ignore = "slow"]
fn an_isolated_node_is_avoided() {
    check(
        applications()
            .seeds(1..=8)
            .during(2_000..9_000, cut(&[0], &[1, 2]))
            .during(2_000..9_000, cut(&[1, 2], &[0])),
    );
}

#[test]
#[ignore = "slow"]
fn a_hung_or_full_disk_is_avoided() {
    check(applications().during(1_000..9_000, FaultKind::DiskHang { node: 0 }));
    check(applications().during(1_000..9_000, FaultKind::DiskFull { node: 0 }));
}

#[test]
#[ignore = "slow"]
fn a_rolling_restart_fails_nothing() {
    let all = vec![0, 1, 2];
    let delay = FaultKind::Degrade {
        from: all.clone(),
        to: all,
        loss_per_mille: 0,
        duplicate_per_mille: 0,
        jitter_ms: 30,
        bytes_per_second: 0,
    };
    let scenario = applications().lasting(30_000).during(0..30_000, delay);
    check((0..6).fold(scenario, |scenario, round| {
        scenario.at(1_000 + 5_000 * u64::from(round), stop(round % 3))
    }));
}

#[test]
#[ignore = "slow"]
fn a_wrong_clock_expires_nothing() {
    for by_ms in [7_200_000, -7_200_000] {
        let stepped = || applications().at(2_000, FaultKind::ClockJump { node: 0, by_ms });
        check(stepped());
        // Node 0 restarts with the wrong clock, and hears from only one peer. Gateway clients reconnect to it.
        check(stepped().lasting(16_000).at(2_000, stop(0)).during(2_000..16_000, cut(&[2], &[0])));
    }
}

/// I51: the clocks are corrected one after another. The first node uses its peers' time while they are the majority, and must
/// notice when their clocks are corrected too.
#[test]
#[ignore = "slow"]
fn corrected_clocks_lose_no_new_value() {
    for by_ms in [600_000, -600_000] {
        check((0..3).fold(applications().seeds(1..=2).lasting(14_000), |scenario, node| {
            scenario.at(1_000 + 2_500 * u64::from(node), FaultKind::ClockJump { node, by_ms })
        }));
    }
}

#[test]
#[ignore = "slow"]
fn a_resumed_machine_loses_no_new_value() {
    for (frozen, end) in [(false, 8_000), (true, 5_200), (true, 8_000)] {
        let scenario = applications().seeds(1..=2).lasting(18_000);
        check(scenario.during(1_000..end, FaultKind::Suspend { node: 0, frozen }));
    }
}

/// I51: the connections survive this freeze, so no handshake tells the node the time. Only its peers notice the silence.
#[test]
#[ignore = "slow"]
fn a_large_cluster_tells_a_frozen_machine_the_time() {
    let large = applications().adjusted(|plan| plan.knobs.small_nodes_max = Some(2));
    let freeze = FaultKind::Suspend { node: 0, frozen: true };
    check(large.seeds(1..=2).lasting(18_000).during(1_000..5_200, freeze));
}

/// A restarted node that cannot hear one peer does not vote on serial writes at first. Applications must not notice.
#[test]
#[ignore = "slow"]
fn a_starting_node_declines_forwarded_serial_writes() {
    let scenario = applications().at(2_000, stop(0)).during(2_000..11_000, cut(&[2], &[0]));
    check(scenario.clone());
    check(scenario.over_quic());
}

/// The node restarts so soon after its crash that its peers still have their connections to the old process.
#[test]
fn a_quick_restart_after_a_crash_fails_nothing_more() {
    check(applications().during(3_000..5_500, kill(0)));
}

/// Node 2 still reaches node 3, which is too little for some of its keys.
#[test]
#[ignore = "slow"]
fn a_partly_isolated_node_is_avoided() {
    let four = applications().seeds(1..=2).adjusted(|plan| {
        plan.shape.dcs[0].nodes = 4;
        (plan.knobs.skew_ms, plan.knobs.drift_ppm) = (vec![0; 4], vec![0; 4]);
    });
    check(four.during(2_000..9_000, cut(&[2], &[0, 1])).during(2_000..9_000, cut(&[0, 1], &[2])));
}

#[test]
#[ignore = "slow"]
fn a_node_with_an_old_topology_declines_forwarded_writes() {
    let changing = applications().adjusted(|plan| plan.workload.data.keyspace_changes = 4);
    check(changing.seeds(1..=2).during(1_000..9_000, FaultKind::DiskFull { node: 0 }));
}

#[test]
#[ignore = "slow"]
fn a_request_at_all_gives_way_to_one_at_quorum() {
    for fault in [FaultKind::DiskFull { node: 2 }, FaultKind::DiskHang { node: 2 }] {
        let scenario = Scenario::nodes(3).seeds(1..=2).lasting(30_000);
        scenario.during(0..30_000, fault).drill(Drill::QuorumBehindAll);
    }
}

/// The gateway cannot store the topology, and replicas refuse the gets that it plans with its old one.
#[test]
#[ignore = "slow"]
fn a_full_gateway_follows_moves() {
    for plan in [include_str!("full_gateway.json"), include_str!("full_gateway_in_two_dcs.json")] {
        SavedPlan::load(plan).reproduces(["get planned with an unstored topology"]);
    }
}

/// The gateway refuses the nodes that were added after its disk had filled, and partitions move to them.
#[test]
#[ignore = "slow"]
fn a_full_gateway_reads_from_new_nodes() {
    SavedPlan::load(include_str!("full_gateway_with_new_nodes.json"))
        .reproduces(["get forwarded by a full node"]);
}
