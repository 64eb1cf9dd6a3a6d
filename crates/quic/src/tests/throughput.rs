//! What congestion control achieves on different links, in virtual time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use quinn::Runtime;

use super::pki::Authority;
use super::virtual_link::{Link, Network, address, run};
use super::{NODE, any_node, bind, frame};
use crate::runtime::sleep_until;
use crate::{Alpn, Connection, Endpoint, EndpointConfig, Profile, Spawner};

const STEADY: Link = Link {
    kbit: 10_000,
    rtt_millis: 80,
    jitter_millis: 0,
    buffer_millis: 100,
    is_policer: false,
    loss_percent: 0,
    reordered_percent: 0,
    stall_millis: 0,
};

const DEEP: Link = Link { kbit: 2_000, buffer_millis: 1_000, ..STEADY };

const STEP_MILLIS: u64 = 20;
const STEPS_PER_REQUEST: u64 = 5;

/// An offered load that saturates the link and builds up a backlog, as a percentage of the link's bandwidth.
const FULL: u64 = 150;

/// An offered load with which each of nine connections could take half of the link.
const GREEDY: u64 = 450;

/// Two endpoints, and both ends of the connections between them.
struct Sites {
    network: Network,
    link: Link,
    connections: Vec<[Connection; 2]>,
    step: u64,
    _endpoints: [Endpoint; 2],
}

#[derive(Debug, Default)]
struct Outcome {
    /// The payload throughput of each side, as a percentage of the link's bandwidth.
    percent: [u64; 2],
    /// The payload throughput of each connection from side 0, in thousandths of the link's bandwidth.
    shares: Vec<u64>,
    /// The longest one-way delay of a small frame.
    request_millis: u64,
    lost_per_mille: u64,
}

impl Sites {
    /// Opens `count` connections.
    async fn new(network: Network, spawner: Spawner, profile: Profile, count: usize) -> Self {
        Self::between([0, 1], network, spawner, profile, count).await
    }

    /// Opens `count` connections between `hosts`. Stalls affect only the first host.
    async fn between(
        hosts: [u8; 2],
        network: Network,
        spawner: Spawner,
        profile: Profile,
        count: usize,
    ) -> Self {
        let authority = Authority::new();
        let stalling = network.stalling(Arc::clone(&spawner));
        let endpoints = [(hosts[0], stalling), (hosts[1], spawner)].map(|(host, spawner)| {
            let credentials = authority.credentials(NODE);
            let node = EndpointConfig::node(address(host), credentials, spawner);
            bind(EndpointConfig { profile, environment: Some(network.environment(host)), ..node })
        });
        let mut connections = Vec::new();
        for _ in 0..count {
            let connect = endpoints[0].connect(address(hosts[1]), Alpn::Peer, any_node());
            let (ours, theirs) = tokio::join!(connect, endpoints[1].accept());
            connections.push([ours.unwrap(), theirs.unwrap().unwrap()]);
        }
        Self { network, link: STEADY, connections, step: 0, _endpoints: endpoints }
    }

    fn set_link(&mut self, link: Link) {
        self.link = link;
        self.network.set_link(link);
    }

    /// For `seconds`, each side sends its `load` (a percentage of the bandwidth) on a channel, plus ten small frames a second.
    async fn offer(&mut self, load: [u64; 2], seconds: u64) -> Outcome {
        let bytes_per_step = self.link.kbit * STEP_MILLIS / 8;
        let payloads = load.map(|percent| {
            let bytes = usize::try_from(bytes_per_step * percent / 100).unwrap();
            Bytes::from(vec![0; bytes / self.connections.len()])
        });
        let before = self.connections[0][0].handle.link.quinn.stats().path;
        let steps = seconds * 1_000 / STEP_MILLIS;
        let mut delivered = [0, 1].map(|_| vec![0; self.connections.len()]);
        let mut request_millis = 0;
        for step in self.step..self.step + steps {
            for (index, end) in self.connections.iter().flatten().enumerate() {
                let (connection, side) = (index / 2, index % 2);
                if load[side] > 0 {
                    // Ignore a full outbox: it means that the link is already saturated.
                    let _ = end.send_on(0, frame(step, payloads[side].clone()));
                }
                if step.is_multiple_of(STEPS_PER_REQUEST) {
                    let _ = end.send(frame(step, ""));
                }
                while let Some(received) = end.recv().now_or_never() {
                    let received = received.expect("the connection stays open");
                    delivered[1 - side][connection] += received.payload.len() as u64;
                    if received.payload.is_empty() {
                        request_millis =
                            request_millis.max((step - received.request) * STEP_MILLIS);
                    }
                }
            }
            let next = self.network.now() + Duration::from_millis(STEP_MILLIS);
            sleep_until(&self.network, next).await;
        }
        self.step += steps;
        let after = self.connections[0][0].handle.link.quinn.stats().path;
        let capacity = bytes_per_step * steps;
        Outcome {
            percent: delivered.each_ref().map(|bytes| bytes.iter().sum::<u64>() * 100 / capacity),
            shares: delivered[0].iter().map(|bytes| bytes * 1_000 / capacity).collect(),
            request_millis,
            lost_per_mille: (after.lost_packets - before.lost_packets) * 1_000
                / (after.sent_packets - before.sent_packets),
        }
    }
}

/// Runs `load` for 4 s to get past slow start, and then measures it for 15 s.
fn measure(link: Link, profile: Profile, connections: usize, load: [u64; 2]) -> Outcome {
    run(Link { rtt_millis: link.rtt_millis, ..STEADY }, async |network, spawner| {
        let mut sites = Sites::new(network, spawner, profile, connections).await;
        sites.set_link(link);
        sites.offer(load, 4).await;
        sites.offer(load, 15).await
    })
}

/// Each connection must get 0.4 of an equal share. Headers take 5% of the link, so 90% of payload is a utilization of 95%.
#[track_caller]
fn assert_full_and_fair(outcome: &Outcome) {
    assert!(outcome.percent[0] >= 90 && outcome.request_millis < 1_000, "{outcome:?}");
    assert!(outcome.lost_per_mille < 20, "{outcome:?}");
    let count = outcome.shares.len() as u64;
    assert!(outcome.shares.iter().all(|share| share * count > 400), "{outcome:?}");
}

#[test]
fn a_backlog_fills_a_link_with_jitter() {
    let outcome = measure(Link { jitter_millis: 50, ..STEADY }, Profile::Wan, 1, [FULL, 0]);
    assert!(outcome.percent[0] >= 85 && outcome.lost_per_mille < 10, "{outcome:?}");
}

#[test]
fn random_loss_slows_only_plain_cubic() {
    let link = Link { loss_percent: 1, ..STEADY };
    let [wan, cubic] =
        [Profile::Wan, Profile::Lan].map(|profile| measure(link, profile, 1, [FULL, 0]));
    assert!(wan.percent[0] >= 80 && cubic.percent[0] < 40, "{wan:?}, {cubic:?}");
}

#[test]
#[ignore = "slow"]
fn a_backlog_starves_neither_the_other_direction_nor_requests() {
    for (connections, opposite, expected) in [(1, 30, 28), (1, FULL, 75), (9, FULL, 75)] {
        let outcome = measure(STEADY, Profile::Wan, connections, [FULL, opposite]);
        assert!(outcome.percent[0] >= 75 && outcome.percent[1] >= expected, "{outcome:?}");
        assert!(outcome.request_millis < 1_000, "{outcome:?}");
    }
}

#[test]
#[ignore = "slow"]
fn shallow_buffers_policers_and_reordering_cost_no_more_than_with_plain_cubic() {
    for link in [
        Link { buffer_millis: 5, ..STEADY },
        Link { is_policer: true, ..STEADY },
        Link { reordered_percent: 1, ..STEADY },
    ] {
        let [wan, cubic] =
            [Profile::Wan, Profile::Lan].map(|profile| measure(link, profile, 1, [FULL, 0]));
        assert!(wan.percent[0] * 10 >= cubic.percent[0] * 9, "{link:?}: {wan:?}, {cubic:?}");
        assert!(wan.lost_per_mille < cubic.lost_per_mille + 50, "{link:?}: {wan:?}, {cubic:?}");
    }
}

#[test]
fn an_unused_window_does_not_grow() {
    run(STEADY, async |network, spawner| {
        let mut sites = Sites::new(network, spawner, Profile::Wan, 1).await;
        sites.offer([20, 0], 10).await;
        let bandwidth_delay_product = STEADY.kbit * STEADY.rtt_millis / 8;
        assert!(sites.connections[0][0].congestion_window() < 2 * bandwidth_delay_product);
    });
}

#[test]
fn nine_connections_stay_open_on_a_slow_link() {
    let link = Link { kbit: 500, buffer_millis: 200, ..STEADY };
    let outcome = measure(link, Profile::Wan, 9, [FULL, 0]);
    assert!(outcome.percent[0] >= 50, "{outcome:?}");
}

#[test]
#[ignore = "slow"]
fn a_backlog_does_not_fill_a_deep_buffer() {
    for connections in [1, 9] {
        let outcome = run(DEEP, async |network, spawner| {
            let mut sites = Sites::new(network, spawner, Profile::Wan, connections).await;
            sites.set_link(DEEP);
            sites.offer([FULL, 0], 6).await;
            sites.offer([FULL, 0], 70).await
        });
        assert!(outcome.percent[0] >= 80 && outcome.request_millis < 600, "{outcome:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_late_backlog_in_the_other_direction_of_a_deep_buffer_does_not_starve() {
    for connections in [1, 9] {
        let outcome = run(DEEP, async |network, spawner| {
            let mut sites = Sites::new(network, spawner, Profile::Wan, connections).await;
            sites.set_link(DEEP);
            sites.offer([FULL, 0], 10).await;
            sites.offer([FULL, FULL], 10).await;
            sites.offer([FULL, FULL], 40).await
        });
        assert!(outcome.percent.iter().all(|percent| *percent >= 60), "{outcome:?}");
        assert!(outcome.request_millis < 800, "{outcome:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_long_delay_of_another_cause_does_not_starve_a_backlog() {
    for link in [Link { rtt_millis: 600, ..DEEP }, Link { jitter_millis: 500, ..DEEP }] {
        let [wan, cubic] = [Profile::Wan, Profile::Lan].map(|profile| {
            run(DEEP, async |network, spawner| {
                let mut sites = Sites::new(network, spawner, profile, 1).await;
                sites.set_link(DEEP);
                sites.offer([FULL, 0], 6).await;
                sites.set_link(link);
                sites.offer([FULL, 0], 60).await
            })
        });
        assert!(wan.percent[0] * 10 >= cubic.percent[0] * 8, "{link:?}: {wan:?}, {cubic:?}");
    }
}

#[test]
#[ignore = "slow"]
fn nine_connections_share_a_link_whose_rate_changes() {
    run(STEADY, async |network, spawner| {
        let mut sites = Sites::new(network, spawner, Profile::Wan, 9).await;
        sites.offer([GREEDY, 0], 4).await;
        assert_full_and_fair(&sites.offer([GREEDY, 0], 30).await);
        for kbit in [100_000, 500] {
            sites.set_link(Link { kbit, ..STEADY });
            sites.offer([FULL, 0], 10).await;
            sites.set_link(STEADY);
            sites.offer([GREEDY, 0], 5).await;
            assert_full_and_fair(&sites.offer([GREEDY, 0], 30).await);
        }
    });
}

/// Each connection competes as one Cubic flow, so an equal share is a half or a tenth. The rival must get 0.6 to 1.7 times that.
#[test]
#[ignore = "slow"]
fn the_link_is_shared_with_cubic_and_refilled_when_cubic_leaves() {
    let link = Link { kbit: 20_000, rtt_millis: 150, ..STEADY };
    for connections in [1, 9] {
        run(link, async |network, spawner| {
            let mut sites =
                Sites::new(network.clone(), Arc::clone(&spawner), Profile::Wan, connections).await;
            let mut rival = Sites::between([2, 3], network, spawner, Profile::Lan, 1).await;
            sites.set_link(link);
            rival.set_link(link);
            sites.offer([GREEDY, 0], 4).await;
            let (wan, cubic) =
                tokio::join!(sites.offer([GREEDY, 0], 60), rival.offer([FULL, 0], 60));
            let of_equal_share = cubic.shares[0] * (connections as u64 + 1);
            assert!((600..1_700).contains(&of_equal_share), "{wan:?}, {cubic:?}");
            assert!(wan.percent[0] + cubic.percent[0] >= 90, "{wan:?}, {cubic:?}");
            drop(rival);
            sites.offer([GREEDY, 0], 10).await;
            assert_full_and_fair(&sites.offer([GREEDY, 0], 30).await);
        });
    }
}

/// The sender is stalled for 60 of every 260 ms on average.
#[test]
#[ignore = "slow"]
fn scheduling_stalls_do_not_collapse_the_window() {
    let link = Link { kbit: 50_000, rtt_millis: 150, ..STEADY };
    let outcome = run(link, async |network, spawner| {
        let mut sites = Sites::new(network, spawner, Profile::Wan, 1).await;
        sites.set_link(link);
        sites.offer([FULL, 0], 4).await;
        sites.set_link(Link { stall_millis: 60, ..link });
        sites.offer([FULL, 0], 20).await
    });
    assert!(outcome.percent[0] > 75, "{outcome:?}");
}
