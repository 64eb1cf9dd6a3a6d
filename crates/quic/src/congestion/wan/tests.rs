use std::time::Duration;

use super::model::{Flow, Network};
use super::{Ack, Wan};

const SEED: u64 = 1;

/// A network whose flows have left slow start.
fn running(mbit: f64, rtt: f64, flows: usize) -> Network {
    let mut network = Network::new(mbit, rtt, flows, SEED);
    network.run(4);
    network
}

#[track_caller]
fn assert_full_with_a_short_queue(network: &mut Network) {
    let outcome = network.run(30);
    assert!(
        outcome.utilization > 0.95 && outcome.loss < 0.002 && outcome.queue_p99 < 0.07,
        "{outcome:?}"
    );
    assert!(
        outcome.shares.iter().all(|share| share * outcome.shares.len() as f64 > 0.4),
        "{outcome:?}"
    );
}

#[test]
fn one_connection_fills_a_lossy_link_after_a_second() {
    for loss_per_mille in [0, 10, 20] {
        let mut network = Network::new(50.0, 0.15, 1, SEED);
        network.loss_per_mille = loss_per_mille;
        network.run(1);
        let outcome = network.run(10);
        assert!(outcome.utilization > 0.9, "{outcome:?}");
    }
}

#[test]
#[ignore = "slow"]
fn nine_connections_share_a_link_whose_rate_changes() {
    let mut network = running(10.0, 0.08, 9);
    assert_full_with_a_short_queue(&mut network);
    for mbit in [100.0, 0.5] {
        network.mbit = mbit;
        network.run(10);
        network.mbit = 10.0;
        network.run(5);
        assert_full_with_a_short_queue(&mut network);
    }
}

#[test]
#[ignore = "slow"]
fn the_link_is_shared_with_cubic_and_drains_when_cubic_leaves() {
    for flows in [1, 9] {
        let mut network = running(20.0, 0.15, flows);
        network.flows.push(Flow::cubic());
        let outcome = network.run(60);
        assert!((0.3..0.85).contains(&outcome.shares[flows]), "{outcome:?}");
        network.flows.pop();
        network.run(10);
        assert_full_with_a_short_queue(&mut network);
    }
}

#[test]
fn an_unused_window_does_not_grow_and_a_later_burst_loses_little() {
    let mut network = Network::new(20.0, 0.15, 1, SEED);
    for _ in 0..2 {
        network.flows[0].demand = 350.0;
        network.run(5);
        let window = network.flows[0].wan.window();
        network.run(30);
        assert!(network.flows[0].wan.window() < window * 11 / 10);
        network.flows[0].demand = f64::INFINITY;
        let outcome = network.run(10);
        assert!(outcome.loss < 0.03 && outcome.utilization > 0.9, "{outcome:?}");
    }
}

#[test]
fn shallow_buffers_and_policers_cause_little_loss() {
    for (buffer, is_policer) in [(0.005, false), (0.1, true)] {
        let mut network = Network::new(50.0, 0.08, 1, SEED);
        network.buffer = buffer;
        network.is_policer = is_policer;
        network.run(4);
        let outcome = network.run(20);
        assert!(outcome.loss < 0.03 && outcome.utilization > 0.85, "{outcome:?}");
    }
}

#[test]
fn a_longer_route_does_not_collapse_the_window() {
    for rtt in [0.11, 0.2] {
        let mut network = running(50.0, 0.08, 1);
        network.loss_per_mille = 10;
        network.rtt = rtt;
        assert!(network.run(20).utilization > 0.5);
        assert!(network.run(10).utilization > 0.9);
    }
}

#[test]
fn scheduling_stalls_do_not_collapse_the_window() {
    let mut network = running(50.0, 0.15, 1);
    network.stall = 0.06;
    assert!(network.run(20).utilization > 0.75);
}

#[test]
fn an_overload_counts_once_per_round_trip_and_an_outage_restarts_slow_start() {
    let at = Duration::from_secs;
    let mut wan = Wan::new(1_200);
    wan.on_overload(at(2), at(1));
    let reduced = wan.window();
    assert!(reduced < wan.initial_window());
    wan.on_overload(at(2), at(1));
    wan.on_loss(at(2), at(1), 12_000);
    assert_eq!(wan.window(), reduced);
    wan.on_persistent_congestion(at(3));
    assert_eq!(wan.window(), 2_400);
    wan.on_ack(at(5), Ack { sent: at(4), bytes: 2_400, in_flight: 2_400 });
    assert_eq!(wan.window(), 4_800);
}
