//! A sender and its recipients, with calls that fail in every way.

use atoll_prng::Prng;

use super::*;
use crate::codec::decode_payload;
use crate::ids::KeyspaceId;
use crate::pubsub::Inbox;

const A: NodeIndex = NodeIndex(1);
const B: NodeIndex = NodeIndex(2);
const C: NodeIndex = NodeIndex(3);

struct Model {
    sender: Sender,
    now: MonoTime,
    sequence: u64,
    published: u64,
    inboxes: BTreeMap<NodeIndex, Inbox>,
    received: BTreeMap<NodeIndex, Vec<u64>>,
}

impl Model {
    fn new() -> Self {
        Self {
            sender: Sender::new(Origin::new(NodeIndex(0), 7, KeyspaceId(5))),
            now: MonoTime::ZERO,
            sequence: 0,
            published: 0,
            inboxes: BTreeMap::new(),
            received: BTreeMap::new(),
        }
    }

    fn publish(&mut self, nodes: &[NodeIndex]) -> Vec<Transmission> {
        let message = Publication::new(b"c", &self.published.to_le_bytes()).unwrap();
        self.published += 1;
        self.sender.push(message, nodes.to_vec());
        self.calls()
    }

    fn calls(&mut self) -> Vec<Transmission> {
        let mut calls = Vec::new();
        while self.sender.is_ready() {
            calls.extend(self.sender.next(self.now, &mut self.sequence, |nodes| nodes[0]));
        }
        calls
    }

    fn deliver(&mut self, sent: &Transmission, unreached: &[NodeIndex]) -> Outcome {
        let mut missed = BTreeSet::new();
        for recipient in &sent.batch.recipients {
            let inbox = self.inboxes.entry(recipient.node).or_default();
            if unreached.contains(&recipient.node) || !inbox.is_due(&sent.batch, *recipient) {
                missed.insert(recipient.node);
            } else if inbox.accept(&sent.batch) {
                for message in decode_payload::<Vec<Publication>>(&sent.payload).unwrap() {
                    let id = u64::from_le_bytes(message.payload.as_ref().try_into().unwrap());
                    self.received.entry(recipient.node).or_default().push(id);
                }
            }
        }
        Outcome::Answered(missed)
    }

    fn finish(&mut self, sent: &Transmission, outcome: &Outcome) -> Vec<Transmission> {
        self.sender.on_finished(self.now, sent, outcome);
        self.calls()
    }

    /// Completes these calls and all that follow. Returns those to `silent` nodes, which stay in flight.
    fn drain(&mut self, calls: Vec<Transmission>, silent: &[NodeIndex]) -> Vec<Transmission> {
        let mut calls = VecDeque::from(calls);
        let mut unanswered = Vec::new();
        while let Some(sent) = calls.pop_front() {
            if silent.contains(&sent.to) {
                unanswered.push(sent);
            } else {
                let outcome = self.deliver(&sent, silent);
                calls.extend(self.finish(&sent, &outcome));
            }
        }
        unanswered
    }
}

fn routes(calls: &[Transmission]) -> Vec<(NodeIndex, Vec<NodeIndex>)> {
    calls.iter().map(|sent| (sent.to, sent.batch.nodes().collect())).collect()
}

#[test]
fn a_silent_recipient_delays_no_other_and_catches_up_in_merged_batches() {
    let mut model = Model::new();
    let mut unanswered = Vec::new();
    for _ in 0..200 {
        let calls = model.publish(&[A, B, C]);
        unanswered.extend(model.drain(calls, &[C]));
    }
    assert_eq!(model.received[&B], (0..200).collect::<Vec<_>>());
    assert_eq!(unanswered.len(), 32);
    let before = model.sequence;
    model.drain(unanswered, &[]);
    assert_eq!(model.received[&C], model.received[&B]);
    assert_eq!(model.sequence, before + 1);
    model.now = model.now.after(DIRECT_FOR);
    assert_eq!(routes(&model.publish(&[A, B, C])), [(A, vec![A, B, C])]);
}

#[test]
fn another_recipient_takes_over_all_batches_of_a_failed_relay() {
    let mut model = Model::new();
    let first = model.publish(&[A, B, C]);
    assert_eq!(routes(&model.publish(&[C])), [(A, vec![C])]);
    let again = model.finish(&first[0], &Outcome::Failed);
    assert_eq!(routes(&again), [(B, vec![B, C]), (A, vec![A]), (B, vec![C])]);
    model.drain(again, &[A]);
    model.sender.give_up(A);
    assert_eq!(model.sender.take_finished(), Finished { messages: 2, unconfirmed: 1 });
    assert_eq!(model.sender.bytes(), 0);
}

#[test]
fn no_batch_overtakes_one_that_a_full_connection_has_refused() {
    let mut model = Model::new();
    let first = model.publish(&[A]);
    model.sender.on_blocked(&first[0]);
    assert!(model.publish(&[A]).is_empty());
    let calls = model.finish(&first[0], &Outcome::NotSent);
    assert_eq!(calls.iter().map(|sent| sent.batch.sequence).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn messages_arrive_once_and_in_order_unless_their_recipient_is_given_up() {
    for seed in 0..50 {
        let mut prng = Prng::stream(seed, "sender");
        let mut model = Model::new();
        let mut calls = Vec::new();
        let mut late = Vec::new();
        let mut owed = Vec::new();
        for _ in 0..300 {
            model.now = model.now.after(Duration::from_millis(prng.below(seed * 50 + 1)));
            if calls.is_empty() || prng.per_mille(300) {
                let nodes = &[C, A, B][prng.index(2)..2 + prng.index(2)];
                owed.extend(nodes.iter().map(|node| (*node, model.published)));
                calls.extend(model.publish(nodes));
                continue;
            }
            let sent = calls.remove(prng.index(calls.len().min(3)));
            late.push(sent.clone());
            model.deliver(&late[prng.index(late.len())], &[]);
            let outcome = match prng.below(12) {
                0 => Outcome::Failed,
                1 => Outcome::NotSent,
                2 => model.deliver(&sent, &[B]),
                _ => model.deliver(&sent, &[]),
            };
            if prng.per_mille(20) {
                model.sender.give_up(C);
                owed.retain(|(node, _)| *node != C);
            }
            calls.extend(model.finish(&sent, &outcome));
        }
        model.drain(calls, &[]);
        assert!(model.received.values().all(|ids| ids.is_sorted_by(|a, b| a < b)), "seed {seed}");
        assert!(owed.iter().all(|(node, id)| model.received[node].contains(id)), "seed {seed}");
        assert_eq!(model.sender.bytes(), 0, "seed {seed}");
        assert_eq!(model.sender.take_finished().messages, model.published, "seed {seed}");
    }
}
