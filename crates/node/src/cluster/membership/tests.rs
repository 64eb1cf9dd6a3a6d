//! Runs several detectors in one thread, with a simulated network and clock.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::{Datagram, Pool, SuspicionState};
use bytes::Bytes;
use proptest::prelude::*;

use super::detector::{Detector, Effect, Input, OwnPlace};
use super::suspicion::Suspicions;
use crate::cluster::net::{HeardBy, LastContact, PeerHealth};
use crate::runtime::env::Thresholds;

/// The simulation's time step, and the latency of every datagram.
const STEP: Duration = Duration::from_millis(10);

/// The steps between gossip rounds, which carry the silence reports.
const GOSSIP_STEPS: u64 = 100;

/// Some detectors and the network between them.
struct Cluster {
    now: MonoTime,
    place: VecMap<NodeIndex, DcIndex>,
    nodes: VecMap<NodeIndex, Node>,
    /// The pairs of nodes between which messages are dropped, each in one direction.
    cuts: BTreeSet<(NodeIndex, NodeIndex)>,
    flying: Vec<(NodeIndex, NodeIndex, Bytes)>,
    steps: u64,
    wall: u64,
}

struct Node {
    detector: Detector,
    seen: Suspicions,
    judged: VecMap<NodeIndex, PeerHealth>,
    heard: VecMap<NodeIndex, MonoTime>,
    is_paused: bool,
}

fn index(node: u16) -> NodeIndex {
    NodeIndex(node)
}

impl Cluster {
    /// Starts and connects datacenters with the given numbers of nodes.
    fn start(dcs: &[u16]) -> Self {
        let place: Vec<DcIndex> = (0..)
            .zip(dcs)
            .flat_map(|(dc, count)| std::iter::repeat_n(DcIndex(dc), usize::from(*count)))
            .collect();
        let mut cluster = Self {
            now: MonoTime::from_nanos(1),
            place: (0..).map(index).zip(place).collect(),
            nodes: VecMap::new(),
            cuts: BTreeSet::new(),
            flying: Vec::new(),
            steps: 0,
            wall: 1_000_000,
        };
        for node in 0..u16::try_from(cluster.place.len()).unwrap() {
            cluster.boot(index(node));
        }
        cluster.run(Duration::from_secs(3));
        cluster
    }

    /// Starts a node and links it with all others.
    fn boot(&mut self, node: NodeIndex) {
        let place = OwnPlace { own: node, dcs: self.place.clone() };
        let mut seed = u64::from(node.0) * 1_000;
        self.wall += 1_000;
        let times = (self.now, WallTime::from_micros(self.wall));
        let detector = Detector::new(&place, Thresholds::DEFAULT, times, || {
            seed += 1;
            seed
        });
        let (seen, judged) = (Suspicions::default(), VecMap::new());
        let new = Node { detector, seen, judged, heard: VecMap::new(), is_paused: false };
        self.nodes.insert(node, new);
        let others: Vec<NodeIndex> =
            self.nodes.keys().copied().filter(|other| *other != node).collect();
        for other in others {
            self.link(node, other);
        }
    }

    /// Simulates a new connection between `a` and `b`.
    fn link(&mut self, a: NodeIndex, b: NodeIndex) {
        for (here, there) in [(a, b), (b, a)] {
            let now = self.now;
            let node = self.nodes.get_mut(&here).unwrap();
            // Unlike `Peers`, do not mark the peer as up here. The detector must do that itself on `Greeted`, because in a real
            // node it may have marked the peer as down after the connection opened.
            node.heard.insert(there, now);
            self.feed(here, Input::Greeted(there));
        }
    }

    fn kill(&mut self, node: u16) {
        self.nodes.remove(&index(node));
    }

    fn cut(&mut self, from: u16, to: u16) {
        self.cuts.insert((index(from), index(to)));
    }

    fn cut_both(&mut self, a: u16, b: u16) {
        self.cut(a, b);
        self.cut(b, a);
    }

    fn feed(&mut self, node: NodeIndex, input: Input) {
        let now = self.now;
        let Some(here) = self.nodes.get_mut(&node) else { return };
        let mut effects = Vec::new();
        here.detector.guard(now);
        here.detector.handle(now, input, &mut effects);
        self.execute(node, effects);
    }

    fn execute(&mut self, node: NodeIndex, effects: Vec<Effect>) {
        for effect in effects {
            let here = self.nodes.get_mut(&node).unwrap();
            match effect {
                Effect::Send { to, datagram } => self.flying.push((node, to, datagram)),
                Effect::SetHealth { node, health } => {
                    here.judged.insert(node, health);
                }
                Effect::Publish(suspicions) => here.seen = (*suspicions).clone(),
            }
        }
    }

    fn run(&mut self, span: Duration) {
        let end = self.now.after(span);
        while self.now < end {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now = self.now.after(STEP);
        self.steps += 1;
        for (from, to, bytes) in std::mem::take(&mut self.flying) {
            self.arrive(from, to, Some(bytes));
        }
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            if self.nodes[&node].is_paused {
                continue;
            }
            if self.nodes[&node].detector.wake_at() <= self.now {
                self.wake(node);
            }
            if (self.steps + u64::from(node.0)).is_multiple_of(GOSSIP_STEPS) {
                self.gossip(node);
            }
        }
    }

    fn wake(&mut self, node: NodeIndex) {
        let mut here = self.nodes.remove(&node).unwrap();
        let last_contact = |other| LastContact {
            is_linked: self.is_linked(node, other),
            heard: here.heard.get(&other).copied().unwrap_or(MonoTime::ZERO),
        };
        let mut effects = Vec::new();
        here.detector.guard(self.now);
        here.detector.wake(
            self.now,
            last_contact,
            |other| self.heard_by(node, other),
            &mut effects,
        );
        self.nodes.insert(node, here);
        self.execute(node, effects);
    }

    /// Whether `other` is running, and neither direction between it and `node` is blocked.
    fn is_linked(&self, node: NodeIndex, other: NodeIndex) -> bool {
        self.nodes.contains_key(&other)
            && !self.cuts.contains(&(node, other))
            && !self.cuts.contains(&(other, node))
    }

    fn heard_by(&self, node: NodeIndex, subject: NodeIndex) -> HeardBy {
        let hearers = self.nodes.iter().filter(|(peer, there)| {
            **peer != subject
                && !there.seen.silent.contains(&subject)
                && self.is_linked(node, **peer)
        });
        match hearers.count() {
            0 => HeardBy::None,
            few if few < Thresholds::DEFAULT.small_nodes_max => HeardBy::Few,
            _ => HeardBy::Many,
        }
    }

    /// Adds `node` to a datacenter and starts it, or removes it.
    fn change(&mut self, node: u16, dc: Option<DcIndex>) {
        self.kill(node);
        self.place.remove(&index(node));
        self.place.extend(dc.map(|dc| (index(node), dc)));
        for (own, there) in self.nodes.iter_mut() {
            let place = OwnPlace { own: *own, dcs: self.place.clone() };
            there
                .detector
                .follow(&place, (self.now, WallTime::from_micros(self.wall)), || own.0.into());
            there.judged.remove(&index(node));
        }
        if dc.is_some() {
            self.boot(index(node));
        }
    }

    fn gossip(&mut self, node: NodeIndex) {
        let silent = self.nodes[&node].seen.silent.clone();
        for other in self.nodes.keys().copied().collect::<Vec<_>>() {
            if other != node && self.arrive(node, other, None) {
                self.feed(other, Input::Silence { from: node, silent: silent.clone() });
            }
        }
    }

    fn arrive(&mut self, from: NodeIndex, to: NodeIndex, datagram: Option<Bytes>) -> bool {
        let now = self.now;
        if self.cuts.contains(&(from, to)) {
            return false;
        }
        let Some(there) = self.nodes.get_mut(&to).filter(|there| !there.is_paused) else {
            return false;
        };
        there.heard.insert(from, now);
        if let Some(bytes) = datagram {
            self.feed(to, Input::Datagram { from, bytes });
        }
        true
    }

    /// The state of `other` according to `node`.
    fn state_of(&self, node: u16, other: u16) -> Option<SuspicionState> {
        self.nodes[&index(node)].seen.of(index(other)).map(|suspicion| suspicion.state)
    }

    /// No node suspects another one.
    fn is_whole(&self) -> bool {
        self.nodes.values().all(|node| {
            node.seen == Suspicions::default()
                && node.judged.values().all(|health| *health == PeerHealth::Up)
        })
    }

    /// How long it takes until every other node has marked `victim` down.
    fn marked_down_after(&mut self, victim: u16, within: Duration) -> Duration {
        let began = self.now;
        while self.now.since(began) < within {
            let down = Some(SuspicionState::Convicted);
            let agrees =
                |node: &NodeIndex| *node == index(victim) || self.state_of(node.0, victim) == down;
            if self.nodes.keys().all(agrees) {
                return self.now.since(began);
            }
            self.step();
        }
        panic!("{:#?}", self.nodes.values().map(|node| &node.seen).collect::<Vec<_>>());
    }
}

const DOWN: Option<SuspicionState> = Some(SuspicionState::Convicted);
const SUSPECT: Option<SuspicionState> = Some(SuspicionState::Suspect);

#[test]
fn who_starts_becomes_a_member_everywhere() {
    assert!(Cluster::start(&[3, 2]).is_whole());
    assert!(Cluster::start(&[1]).is_whole());
    assert!(Cluster::start(&[1, 1, 1]).is_whole());
}

#[test]
fn a_dead_node_is_marked_down_in_time_and_comes_back_with_its_next_life() {
    let mut cluster = Cluster::start(&[3]);
    cluster.kill(2);
    let took = cluster.marked_down_after(2, Duration::from_secs(5));
    assert!(took > Duration::from_secs(2), "{took:?}");
    assert_eq!(cluster.nodes[&index(0)].judged[&index(2)], PeerHealth::Down);
    let observers = &cluster.nodes[&index(0)].seen.of(index(2)).unwrap().observers;
    assert_eq!(*observers, [index(0), index(1)]);
    cluster.boot(index(2));
    assert_ne!(cluster.state_of(0, 2), DOWN, "it is up again as soon as it speaks");
    cluster.run(Duration::from_secs(3));
    assert!(cluster.is_whole());
}

#[test]
fn another_datacenter_learns_it_in_time_too() {
    let mut cluster = Cluster::start(&[3, 3]);
    cluster.kill(4);
    let took = cluster.marked_down_after(4, Duration::from_secs(15));
    assert!(took > Duration::from_secs(4), "{took:?}");
}

#[test]
fn a_whole_datacenter_is_marked_down() {
    let mut cluster = Cluster::start(&[3, 3]);
    (3..6).for_each(|node| cluster.kill(node));
    for node in 3..6 {
        cluster.marked_down_after(node, Duration::from_secs(20));
    }
}

#[test]
fn a_cut_in_one_direction_is_seen_and_marks_no_node_down() {
    let mut cluster = Cluster::start(&[3]);
    cluster.cut(1, 0);
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.state_of(0, 1), SUSPECT);
    let seen_by = |node: u16| cluster.nodes[&index(node)].seen.of(index(1)).cloned();
    assert_eq!(seen_by(0).unwrap().observers, [index(0)]);
    assert_eq!(seen_by(2).unwrap().observers, [index(0)], "the third knows who");
    // A node that can still reach it keeps treating it as up.
    assert_eq!(cluster.nodes[&index(2)].judged[&index(1)], PeerHealth::Up);
    cluster.cuts.clear();
    cluster.link(index(0), index(1));
    cluster.run(Duration::from_secs(5));
    assert!(cluster.is_whole());
}

#[test]
fn a_node_that_hears_no_other_marks_none_down_and_is_marked_down() {
    let mut cluster = Cluster::start(&[4]);
    (1..4).for_each(|other| cluster.cut_both(0, other));
    cluster.run(Duration::from_secs(20));
    assert_eq!([1, 2, 3].map(|other| cluster.state_of(0, other)), [SUSPECT; 3]);
    assert_eq!([1, 2, 3].map(|other| cluster.state_of(other, 0)), [DOWN; 3]);
    cluster.cuts.clear();
    (1..4).for_each(|other| cluster.link(index(0), index(other)));
    cluster.run(Duration::from_secs(5));
    let outlook: Vec<_> = cluster.nodes.values().map(|node| node.seen.clone()).collect();
    assert!(outlook.iter().all(|seen| *seen == Suspicions::default()), "{outlook:#?}");
}

#[test]
fn of_two_nodes_the_other_one_has_to_do() {
    let mut cluster = Cluster::start(&[2]);
    cluster.kill(1);
    cluster.marked_down_after(1, Duration::from_secs(5));
}

#[test]
fn a_cut_that_others_do_not_see_marks_no_node_down() {
    // Each datacenter has only two nodes, so no third one can probe indirectly. The outcome then depends on whether the other
    // datacenter reports a node as silent.
    let mut cluster = Cluster::start(&[2, 2]);
    cluster.cut_both(0, 1);
    cluster.run(Duration::from_secs(60));
    assert_eq!((cluster.state_of(0, 1), cluster.state_of(1, 0)), (SUSPECT, SUSPECT));
    assert_eq!((cluster.state_of(2, 1), cluster.state_of(3, 0)), (SUSPECT, SUSPECT), "they know");
    cluster.cuts.clear();
    cluster.link(index(0), index(1));
    cluster.run(Duration::from_secs(5));
    assert!(cluster.is_whole(), "{:#?}", cluster.nodes[&index(0)].seen);
}

#[test]
fn a_suspicion_does_not_outlive_its_cause_though_who_began_it_dies() {
    let mut cluster = Cluster::start(&[4]);
    // Node 3 is unreachable until the first node to suspect it has notified all others. That node then dies.
    (0..3).for_each(|other| cluster.cut(3, other));
    let everybody_knows = |cluster: &Cluster| {
        let suspects = |node: u16| cluster.nodes[&index(node)].judged.get(&index(3)).copied();
        [0, 1, 2].into_iter().all(|node| suspects(node) == Some(PeerHealth::Suspect))
    };
    while !everybody_knows(&cluster) {
        cluster.step();
    }
    cluster.cuts.clear();
    cluster.kill(0);
    cluster.run(Duration::from_secs(8));
    assert_eq!((cluster.state_of(1, 3), cluster.state_of(2, 3)), (None, None));
    cluster.marked_down_after(0, Duration::from_secs(1));
}

#[test]
fn who_stood_still_judges_no_node_and_returns() {
    let mut cluster = Cluster::start(&[3]);
    cluster.nodes.get_mut(&index(0)).unwrap().is_paused = true;
    cluster.marked_down_after(0, Duration::from_secs(6));
    cluster.run(Duration::from_secs(10));
    cluster.nodes.get_mut(&index(0)).unwrap().is_paused = false;
    // The paused node hears the others again a second later, and must not suspect any of them meanwhile.
    let end = cluster.now.after(Duration::from_secs(10));
    while cluster.now < end {
        cluster.step();
        let seen = &cluster.nodes[&index(0)].seen;
        assert!(seen.silent.is_empty() && seen.suspicions.is_empty(), "{seen:?}");
    }
    let seen: Vec<_> = cluster.nodes.values().map(|node| node.seen.clone()).collect();
    assert!(seen.iter().all(|seen| *seen == Suspicions::default()), "{seen:#?}");
}

#[test]
fn a_clock_that_was_set_back_keeps_no_node_out() {
    let mut cluster = Cluster::start(&[3, 1]);
    cluster.kill(1);
    cluster.marked_down_after(1, Duration::from_secs(15));
    cluster.wall = 5;
    cluster.boot(index(1));
    cluster.run(Duration::from_secs(3));
    let seen: Vec<_> = cluster.nodes.values().map(|node| node.seen.clone()).collect();
    assert!(seen.iter().all(|seen| *seen == Suspicions::default()), "{seen:#?}");
}

#[test]
fn joins_and_removals_neither_delay_nor_undo_a_verdict() {
    let mut cluster = Cluster::start(&[4]);
    cluster.kill(3);
    for second in 1..=8 {
        // A second datacenter appears and disappears, and with it the WAN pool.
        let (node, dc) = (65_000 + second, DcIndex(u8::from(second % 2 == 0)));
        for change in [Some(dc), None] {
            cluster.change(node, change);
            cluster.run(Duration::from_millis(500));
            assert_eq!(cluster.state_of(0, node), None);
        }
        assert!(second < 5 || (0..3).all(|node| cluster.state_of(node, 3) == DOWN), "{second}");
    }
    cluster.change(3, None);
    cluster.run(Duration::from_secs(1));
    assert!(cluster.is_whole());
}

#[test]
fn a_failed_rack_is_marked_down_in_time_without_probing_each_node() {
    let mut cluster = Cluster::start(&[24]);
    (4..24).for_each(|node| cluster.kill(node));
    cluster.run(Duration::from_secs(5));
    assert!((0..4).all(|node| (4..24).all(|dead| cluster.state_of(node, dead) == DOWN)));
}

#[test]
fn two_observers_do_not_mark_down_a_node_that_many_hear() {
    let mut cluster = Cluster::start(&[20]);
    (1..3).for_each(|other| cluster.cut_both(0, other));
    for _ in 0..600 {
        // Drop the datagrams of node 0: it still gossips, but answers no probe and refutes no suspicion.
        cluster.flying.retain(|(from, ..)| *from != index(0));
        cluster.step();
    }
    assert!((1..20).all(|node| cluster.state_of(node, 0) == SUSPECT));
}

fn packets() -> impl Strategy<Value = Bytes> {
    let pool = prop_oneof![Just(Pool::Lan), Just(Pool::Wan)];
    let framed = (pool, any::<u64>(), any::<Vec<u8>>())
        .prop_map(|(pool, known, packet)| Datagram { pool, known, packet: packet.into() }.encode());
    prop_oneof![any::<Vec<u8>>().prop_map(Bytes::from), framed]
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn no_datagram_panics(datagrams in prop::collection::vec(packets(), 1..20)) {
        let mut cluster = Cluster::start(&[2, 1]);
        for bytes in datagrams {
            cluster.feed(index(0), Input::Datagram { from: index(1), bytes });
        }
        cluster.run(Duration::from_secs(1));
    }

    /// Delivers real datagrams with corrupted bytes, from matching and mismatching senders.
    #[test]
    #[ignore = "slow"]
    fn no_damaged_datagram_panics(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 0..3_u16), 1..60),
    ) {
        let mut cluster = Cluster::start(&[2, 1]);
        let mut damage = damage.into_iter();
        for _ in 0..400 {
            cluster.step();
            let Some((from, _, bytes)) = cluster.flying.first().cloned() else { continue };
            let Some((at, byte, to)) = damage.next() else { break };
            let mut bytes = bytes.to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= byte;
            cluster.feed(index(to), Input::Datagram { from, bytes: bytes.into() });
        }
        cluster.run(Duration::from_secs(1));
    }
}
