//! Checks published messages (I41 to I43, I56). They arrive at most once and in order, and are sent only once into each remote
//! datacenter. They are lost only if the publisher's node, the subscriber's node or their connection fails.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;

use crate::history::{Affected, Outage};

/// No subscriber gets a message twice, or from another channel.
const AT_MOST_ONCE: &str = "I41 a message arrives at most once";
/// No subscriber gets a message after a later one of the same publisher.
const IN_ORDER: &str = "I41 a publisher's messages arrive in order";
/// A message enters another datacenter in one frame, in more only within 15 s of an outage among
/// those nodes and the publisher's, and in none if its channel never had a subscriber there.
const CROSSES_ONCE: &str = "I42 a message crosses once, and only to subscribers";
/// After healing, every acknowledged subscriber gets the messages of every node.
pub(crate) const ARRIVES: &str = "I43 a message arrives when nothing fails";
/// A subscriber has no gap in a publisher's messages, unless one of their two nodes or the link
/// between them failed then or up to 10 s before. A slow shared link or less than 10% loss is no
/// failure. Subscriptions that timed out are not judged.
const NO_GAP: &str = "I56 a reachable subscriber misses no message";

/// How long messages may still be lost after an outage: the connection can take 4 s to time out, and 6 s to be reopened.
const RECONNECT: Duration = Duration::from_secs(10);

/// How long after an outage a message may still be sent into a datacenter twice. This is `RECONNECT` plus 5 s, during which a
/// node that its relay failed to reach is sent messages directly.
const REJOIN: Duration = Duration::from_secs(15);

/// What publishers, subscribers and the network have seen. A message is identified by its index.
#[derive(Debug, Default)]
pub(crate) struct MessageLog {
    pub(crate) messages: Vec<Published>,
    pub(crate) subscribers: Vec<Subscription>,
    /// When each message was sent into a datacenter from another one.
    pub(crate) crossings: BTreeMap<(usize, Name), Vec<MonoTime>>,
    /// All outages. During an outage, a message may be sent into a datacenter twice.
    pub(crate) outages: Vec<Outage>,
    /// The outages that can break a connection. Messages between its two nodes may then be lost.
    pub(crate) breaks: Vec<Outage>,
}

/// A message that a node has accepted.
#[derive(Debug)]
pub(crate) struct Published {
    /// The publishing node, and a number that distinguishes its processes across restarts.
    pub(crate) publisher: (NodeIndex, u64),
    pub(crate) channel: String,
    pub(crate) at: MonoTime,
    /// The subscribers that must receive the message, because no fault was active when it was published.
    pub(crate) owed_to: Vec<usize>,
}

/// The log of one subscriber, which begins with its first attempt to subscribe.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) node: NodeIndex,
    pub(crate) dc: Name,
    pub(crate) channels: Vec<String>,
    /// The time from which the subscriber must miss no message (I56).
    pub(crate) judged_from: Option<MonoTime>,
    pub(crate) received: Vec<(usize, MonoTime)>,
}

impl MessageLog {
    /// The first violation of each invariant.
    pub(crate) fn violations(&self) -> BTreeMap<&'static str, String> {
        let mut found = BTreeMap::new();
        let mut report = |invariant, detail| _ = found.entry(invariant).or_insert(detail);
        for (number, subscriber) in self.subscribers.iter().enumerate() {
            let who = format!("subscriber {number} at node {}", subscriber.node.0);
            let mut seen = BTreeSet::new();
            let mut latest = BTreeMap::new();
            for &(id, at) in &subscriber.received {
                let Some(message) = self.message_for(subscriber, id) else {
                    report(AT_MOST_ONCE, format!("{who} got message {id} of another channel"));
                    continue;
                };
                if !seen.insert(id) {
                    report(AT_MOST_ONCE, format!("{who} got message {id} twice"));
                } else if let Some(last) = latest.insert(message.publisher, id) {
                    if last > id {
                        report(IN_ORDER, format!("{who} got message {id} after {last}"));
                    } else if let Some(lost) = self.lost_between(subscriber, last, id, at) {
                        report(
                            NO_GAP,
                            format!("{who} got messages {last} and {id}, but not {lost:?}"),
                        );
                    }
                }
            }
            for (id, message) in self.messages.iter().enumerate() {
                if message.owed_to.contains(&number) && !seen.contains(&id) {
                    report(ARRIVES, format!("{who} did not get message {id}: {message:?}"));
                }
            }
        }
        for ((id, dc), times) in &self.crossings {
            let count = times.len();
            let mut there = self.subscribers.iter().filter(|subscriber| subscriber.dc == *dc);
            let allowed =
                usize::from(there.any(|subscriber| self.message_for(subscriber, *id).is_some()));
            if count > allowed && (allowed == 0 || !self.may_cross_again(*id, dc, times)) {
                report(
                    CROSSES_ONCE,
                    format!("message {id} crossed to {dc} {count} times, not {allowed}"),
                );
            }
        }
        found
    }

    /// The longest time that a message took between two nodes that stayed connected.
    pub(crate) fn longest_delay(&self) -> Duration {
        let delays = self.subscribers.iter().flat_map(|subscriber| {
            subscriber.received.iter().filter_map(move |&(id, at)| {
                let message = self.messages.get(id)?;
                self.stays_connected(message, subscriber, at).then(|| at.since(message.at))
            })
        });
        delays.max().unwrap_or_default()
    }

    /// Finds a message that `subscriber` missed between messages `last` and `next`, although it stayed connected to the
    /// publisher. `at` is the time at which `next` arrived.
    fn lost_between(
        &self,
        subscriber: &Subscription,
        last: usize,
        next: usize,
        at: MonoTime,
    ) -> Option<&Published> {
        let from = subscriber.judged_from?;
        let previous = self.messages.get(last).filter(|message| message.at >= from)?;
        let mut between = (last + 1..next).filter_map(|id| self.message_for(subscriber, id));
        let lost = between.find(|message| message.publisher == previous.publisher)?;
        self.stays_connected(previous, subscriber, at).then_some(lost)
    }

    fn stays_connected(&self, message: &Published, to: &Subscription, until: MonoTime) -> bool {
        let ends = [message.publisher.0, to.node];
        !is_affected(&self.breaks, &ends, message.at..until, RECONNECT)
    }

    /// Whether a fault among the publisher's node and the nodes of `dc` justifies sending message `id` there again. Never true
    /// after healing.
    fn may_cross_again(&self, id: usize, dc: &Name, times: &[MonoTime]) -> bool {
        let Some((message, last)) = self.messages.get(id).zip(times.last()) else { return false };
        let there = self.subscribers.iter().filter(|subscriber| subscriber.dc == *dc);
        let nodes: Vec<_> =
            there.map(|subscriber| subscriber.node).chain([message.publisher.0]).collect();
        message.owed_to.is_empty() && is_affected(&self.outages, &nodes, message.at..*last, REJOIN)
    }

    fn message_for(&self, subscriber: &Subscription, id: usize) -> Option<&Published> {
        self.messages.get(id).filter(|message| subscriber.channels.contains(&message.channel))
    }
}

/// Whether one of `nodes`, or a link between two of them, had an outage during `span` or up to `recovery` before it.
fn is_affected(
    outages: &[Outage],
    nodes: &[NodeIndex],
    span: Range<MonoTime>,
    recovery: Duration,
) -> bool {
    let overlaps =
        |outage: &&Outage| outage.from <= span.end && outage.to.after(recovery) >= span.start;
    outages.iter().filter(overlaps).any(|outage| match outage.of {
        Affected::Dead(node) | Affected::Node(node) => nodes.contains(&node),
        Affected::Link(a, b) => a != b && nodes.contains(&a) && nodes.contains(&b),
    })
}

/// The index of the message with this payload.
pub(crate) fn message_id(payload: &[u8]) -> usize {
    let digits = payload.split(|byte| *byte == b' ').next().unwrap_or_default();
    String::from_utf8_lossy(digits).parse().expect("a payload is a padded number")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with two messages from one publisher, both of which one subscriber must receive.
    fn log(received: &[usize], crossings: usize) -> MessageLog {
        let (node, dc) = (NodeIndex(0), Name::new("eu").unwrap());
        let at = MonoTime::ZERO;
        let message =
            || Published { at, publisher: (node, 0), channel: "c".into(), owed_to: vec![0] };
        MessageLog {
            messages: vec![message(), message()],
            crossings: [((0, dc.clone()), vec![at; crossings])].into(),
            subscribers: vec![Subscription {
                node,
                dc,
                channels: vec!["c".into()],
                judged_from: Some(at),
                received: received.iter().map(|id| (*id, at)).collect(),
            }],
            ..MessageLog::default()
        }
    }

    fn assert_reported(invariant: &str, log: &MessageLog) {
        assert_eq!(log.violations().into_keys().collect::<Vec<_>>(), [invariant]);
    }

    #[test]
    fn repeated_reordered_and_lost_messages_are_reported() {
        assert!(log(&[0, 1], 1).violations().is_empty());
        assert_reported("I41 a message arrives at most once", &log(&[0, 1, 1], 1));
        assert_reported("I41 a publisher's messages arrive in order", &log(&[1, 0], 1));
        assert_reported("I42 a message crosses once, and only to subscribers", &log(&[0, 1], 2));
        assert_reported("I43 a message arrives when nothing fails", &log(&[0], 1));
    }

    #[test]
    fn a_failed_relay_excuses_no_gap() {
        let at = MonoTime::ZERO;
        let mut log = log(&[0, 2], 1);
        let message = |_| Published {
            publisher: (NodeIndex(1), 0),
            channel: "c".into(),
            at,
            owed_to: Vec::new(),
        };
        log.messages = (0..3).map(message).collect();
        let outage = |affected| Outage { of: affected, from: at, to: at };
        log.breaks.push(outage(Affected::Dead(NodeIndex(2))));
        log.breaks.push(outage(Affected::Link(NodeIndex(2), NodeIndex(0))));
        assert_reported("I56 a reachable subscriber misses no message", &log);
        log.breaks.push(outage(Affected::Link(NodeIndex(1), NodeIndex(0))));
        assert!(log.violations().is_empty());
    }
}
