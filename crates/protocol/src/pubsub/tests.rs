//! Matching, interest updates, batch order and the wire format.

use std::collections::{BTreeMap, BTreeSet};

use atoll_prng::Prng;
use bytes::Bytes;

use super::*;
use crate::codec::encode_payload;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex};
use crate::wire::Call;

const KEYSPACE: KeyspaceId = KeyspaceId(5);
const BOOT: u64 = 7;
const ORIGIN: Origin = Origin { node: NodeIndex(0), boot: BOOT, keyspace: KEYSPACE };

fn channel(name: &'static str) -> ScopedTopic {
    (KEYSPACE, Topic::Channel(name.into()))
}

fn send(outbox: &mut Outbox, sequence: u64, node: u16) -> Option<Batch> {
    outbox.push(Publication::new(b"a", b"b").unwrap(), vec![NodeIndex(node)]);
    outbox.next_batch(ORIGIN, sequence).map(|(batch, _)| batch)
}

fn is_due(inbox: &mut Inbox, batch: &Batch) -> bool {
    inbox.is_due(batch, *batch.recipients.first().unwrap())
}

#[test]
fn a_channel_matches_itself_and_the_patterns_of_its_keyspace() {
    let topics = Counts::from([
        (channel("news"), 1),
        (channel("n*"), 2),
        ((KEYSPACE, Topic::Pattern("n*".into())), 3),
        ((KEYSPACE, Topic::Pattern("x*".into())), 4),
        ((KeyspaceId(6), Topic::Pattern("*".into())), 5),
    ]);
    let news = Bytes::from("news");
    assert_eq!(matching(&topics, KEYSPACE, &news).map(|(_, n)| *n).collect::<Vec<_>>(), [1, 3]);
    assert_eq!(topics_in(&topics, KEYSPACE).count(), 4);
}

#[test]
fn a_restarted_peer_refuses_a_delta_and_takes_a_snapshot() {
    let mut announcer = Announcer::default();
    let mut subscribers = BTreeMap::new();
    let mut deltas = Vec::new();
    for (version, name) in [(1, "a"), (2, "b")] {
        subscribers.insert(channel(name), BTreeSet::from([1]));
        announcer.on_changed(&channel(name));
        let (update, counts) = announcer.next_update(BOOT, version, &subscribers).unwrap();
        assert_eq!(counts, Counts::from([(channel(name), 1)]));
        announcer.on_confirmed(update);
        deltas.push((update, counts));
    }
    assert_eq!(announcer.next_update(BOOT, 2, &subscribers), None);

    let mut interest = Interest::default();
    interest.on_connected(BOOT);
    let (second, counts) = deltas.pop().unwrap();
    assert!(!interest.apply(second, counts));
    subscribers.remove(&channel("a"));
    announcer.reset();
    let (snapshot, all) = announcer.next_update(BOOT, 3, &subscribers).unwrap();
    assert!(interest.apply(snapshot, all.clone()));
    let (late, counts) = deltas.pop().unwrap();
    assert!(interest.apply(late, counts));
    assert_eq!(*interest.counts(), Counts::from([(channel("b"), 1)]));

    interest.on_connected(BOOT + 1);
    assert!(!interest.apply(snapshot, all));
    assert!(interest.counts().is_empty());
}

#[test]
fn a_batch_waits_for_its_predecessor_at_the_same_node_and_is_accepted_once() {
    let mut outbox = Outbox::default();
    let mut inbox = Inbox::default();
    let first = send(&mut outbox, 1, 1).unwrap();
    send(&mut outbox, 2, 2).unwrap();
    let third = send(&mut outbox, 3, 1).unwrap();
    assert!(!is_due(&mut inbox, &third));
    assert!(is_due(&mut inbox, &first) && inbox.accept(&first));
    assert!(is_due(&mut inbox, &third) && inbox.accept(&third));
    let restarted = Batch { origin: Origin { boot: BOOT + 1, ..ORIGIN }, ..first.clone() };
    assert!(inbox.accept(&restarted));
    assert!(!inbox.accept(&first) && !inbox.accept(&third));
}

#[test]
fn a_batch_that_was_given_up_is_neither_awaited_nor_delivered_late() {
    let mut outbox = Outbox::default();
    let mut inbox = Inbox::default();
    let lost = send(&mut outbox, 1, 1).unwrap();
    let second = send(&mut outbox, 2, 1).unwrap();
    outbox.settle(1);
    assert!(!is_due(&mut inbox, &send(&mut outbox, 3, 1).unwrap()));
    assert!(is_due(&mut inbox, &second));
    assert!(!inbox.accept(&lost));
}

#[test]
fn messages_behind_a_full_window_share_a_batch() {
    let mut outbox = Outbox::default();
    let sent = (1..=40).filter_map(|sequence| send(&mut outbox, sequence, 1));
    assert_eq!(sent.count(), 32);
    outbox.settle(1);
    assert_eq!(outbox.next_batch(ORIGIN, 41).unwrap().1.len(), 8);
    (2..=41).for_each(|sequence| outbox.settle(sequence));
    assert_eq!(outbox.bytes(), 0);
}

#[test]
fn the_wire_format_is_stable() {
    let update = Call::new(&InterestUpdate { boot: BOOT, base: None, version: 2 });
    assert_eq!(update.method, "pubsub.interest");
    assert_eq!(update.params, r#"{"boot":7,"base":null,"version":2}"#);
    assert_eq!(
        format!("{:x}", encode_payload(&Counts::from([(channel("a"), 3)])).unwrap()),
        "0100000000000000 0500000000000000 00000000 010000000000000061 0300000000000000"
            .replace(' ', "")
    );
    let delta = InterestUpdate { boot: BOOT, base: Some(1), version: 2 };
    let relayed = Call::new(&RelayedInterest::new(NodeIndex(0), delta, vec![NodeIndex(3)]));
    assert_eq!(relayed.method, "pubsub.relay_interest");
    assert_eq!(
        relayed.params,
        r#"{"origin":0,"update":{"boot":7,"base":1,"version":2},"recipients":[3]}"#
    );
    let batch = Call::new(&send(&mut Outbox::default(), 4, 1).unwrap());
    assert_eq!(batch.method, "pubsub.deliver");
    assert_eq!(
        batch.params,
        r#"{"origin":{"node":0,"boot":7,"keyspace":5},"sequence":4,"settled":3,"recipients":[{"node":1,"after":0}]}"#
    );
    assert_eq!(
        format!("{:x}", encode_payload(&vec![Publication::new(b"a", b"b").unwrap()]).unwrap()),
        "0100000000000000 010000000000000061 010000000000000062".replace(' ', "")
    );
}

#[test]
fn a_subscription_takes_one_update_per_datacenter_and_one_for_a_peer_that_missed_it() {
    let mut audience = Audience::default();
    for (node, dc) in (1..1_024).zip((0..3).cycle()) {
        audience.on_connected(NodeIndex(node), Some(DcIndex(dc)), 0);
    }
    let subscribers = BTreeMap::from([(channel("a"), BTreeSet::from([1]))]);
    audience.on_changed(&[channel("a")]);
    let mut round = |unconfirmed: BTreeSet<NodeIndex>| {
        let mut sizes = Vec::new();
        for to in audience.destinations() {
            if let Some(sent) = audience.next(to, BOOT, 1, &subscribers) {
                assert_eq!(sent.update.base, Some(0));
                sizes.push(sent.recipients.len());
                audience.on_finished(to, &sent, &unconfirmed);
            }
        }
        (sizes, audience.lacking(1).count(), audience.destinations().len())
    };
    assert_eq!(round([NodeIndex(9)].into()), (vec![341; 3], 1, 4));
    assert_eq!(round(BTreeSet::new()), (vec![1], 0, 3));
}

/// A node with subscribers, and its peers.
#[derive(Default)]
struct Model {
    audience: Audience,
    subscribers: BTreeMap<ScopedTopic, BTreeSet<u8>>,
    version: u64,
    in_flight: BTreeMap<Destination, (Announcement, Vec<ScopedTopic>)>,
    peers: BTreeMap<NodeIndex, InterestIndex>,
}

impl Model {
    /// Restarts a peer with empty state. Node 1 models an older release, so it joins no relay group and is always called
    /// directly.
    fn restart(&mut self, node: NodeIndex) {
        self.peers.remove(&node);
        self.peers.entry(node).or_default().on_connected(ORIGIN.node, BOOT);
        self.audience.on_connected(node, (node.0 > 1).then_some(DcIndex(0)), self.version);
    }

    fn toggle(&mut self, topic: ScopedTopic) {
        if self.subscribers.remove(&topic).is_none() {
            self.subscribers.insert(topic.clone(), [1].into());
        }
        self.version += 1;
        self.audience.on_changed(&[topic]);
    }

    /// Sends an update, or completes the one in flight.
    fn step(&mut self, to: Destination, mut is_lost: impl FnMut() -> bool) {
        let Some((sent, topics)) = self.in_flight.remove(&to) else {
            let next = self.audience.next(to, BOOT, self.version, &self.subscribers);
            let topics = self.subscribers.keys().cloned().collect();
            return self.in_flight.extend(next.map(|sent| (to, (sent, topics))));
        };
        let mut unconfirmed = BTreeSet::new();
        for node in &sent.recipients {
            let peer = self.peers.get_mut(node).unwrap();
            let before = peer.topics().clone();
            if is_lost() || !peer.apply(ORIGIN.node, sent.update, sent.counts.clone()) || is_lost()
            {
                unconfirmed.insert(*node);
            }
            assert!(*peer.topics() == before || peer.topics().keys().eq(&topics));
        }
        self.audience.on_finished(to, &sent, &unconfirmed);
    }
}

#[test]
fn every_copy_is_one_version_through_losses_and_restarts() {
    let nodes = [1, 2, 3, 4].map(NodeIndex);
    for seed in 0..100 {
        let mut prng = Prng::stream(seed, "interest");
        let mut model = Model::default();
        nodes.into_iter().for_each(|node| model.restart(node));
        for _ in 0..150 {
            match prng.below(20) {
                0 => model.restart(nodes[prng.index(4)]),
                1..5 => model.toggle(channel(["a", "b", "c", "d", "e"][prng.index(5)])),
                _ => {
                    let all = model.audience.destinations();
                    model.step(all[prng.index(all.len())], || prng.per_mille(100));
                }
            }
        }
        for _ in 0..10 {
            model.audience.destinations().into_iter().for_each(|to| model.step(to, || false));
        }
        assert_eq!(model.audience.lacking(model.version).count(), 0, "seed {seed}");
        assert_eq!(model.audience.destinations().len(), 2, "seed {seed}");
        for peer in model.peers.values_mut() {
            assert!(peer.topics().keys().eq(model.subscribers.keys()), "seed {seed}");
            peer.on_connected(ORIGIN.node, BOOT + 1);
            assert!(peer.topics().is_empty());
        }
    }
}
