//! I41 to I43: published messages arrive at most once and in order, cross once, and are lost only in a failure.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{Name, NodeIndex};

const AT_MOST_ONCE: &str = "I41 a message arrives at most once";
const IN_ORDER: &str = "I41 a publisher's messages arrive in order";
const CROSSES_ONCE: &str = "I42 a message crosses once, and only to subscribers";
pub(crate) const ARRIVES: &str = "I43 a message arrives when nothing fails";

/// What publishers, subscribers and the network have seen. A message is identified by its index.
#[derive(Debug, Default)]
pub(crate) struct MessageLog {
    pub(crate) messages: Vec<Published>,
    pub(crate) subscribers: Vec<Subscription>,
    /// How often each message was sent into a datacenter from another one.
    pub(crate) crossings: BTreeMap<(usize, Name), u32>,
}

/// A message that a node has accepted.
#[derive(Debug)]
pub(crate) struct Published {
    /// The node, and the number of its process.
    pub(crate) publisher: (NodeIndex, u64),
    pub(crate) channel: String,
    /// The subscribers that must get it, because it was published while nothing failed.
    pub(crate) owed_to: Vec<usize>,
}

/// A subscriber, from its first attempt to subscribe.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) node: NodeIndex,
    pub(crate) dc: Name,
    pub(crate) channels: Vec<String>,
    pub(crate) received: Vec<usize>,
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
            for &id in &subscriber.received {
                let Some(message) = self.message_for(subscriber, id) else {
                    report(AT_MOST_ONCE, format!("{who} got message {id} of another channel"));
                    continue;
                };
                if !seen.insert(id) {
                    report(AT_MOST_ONCE, format!("{who} got message {id} twice"));
                } else if let Some(later) =
                    latest.insert(message.publisher, id).filter(|last| *last > id)
                {
                    report(IN_ORDER, format!("{who} got message {id} after {later}"));
                }
            }
            for (id, message) in self.messages.iter().enumerate() {
                if message.owed_to.contains(&number) && !seen.contains(&id) {
                    report(ARRIVES, format!("{who} did not get message {id}: {message:?}"));
                }
            }
        }
        for ((id, dc), count) in &self.crossings {
            let mut there = self.subscribers.iter().filter(|subscriber| subscriber.dc == *dc);
            let allowed =
                u32::from(there.any(|subscriber| self.message_for(subscriber, *id).is_some()));
            if *count > allowed {
                report(
                    CROSSES_ONCE,
                    format!("message {id} crossed to {dc} {count} times, not {allowed}"),
                );
            }
        }
        found
    }

    fn message_for(&self, subscriber: &Subscription, id: usize) -> Option<&Published> {
        self.messages.get(id).filter(|message| subscriber.channels.contains(&message.channel))
    }
}

/// The index of the message with this payload.
pub(crate) fn message_id(payload: &[u8]) -> usize {
    String::from_utf8_lossy(payload).trim_end().parse().expect("a payload is a padded number")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two messages of one publisher, both owed to one subscriber.
    fn log(received: &[usize], crossings: u32) -> MessageLog {
        let (node, dc) = (NodeIndex(0), Name::new("eu").unwrap());
        let message = || Published { publisher: (node, 0), channel: "c".into(), owed_to: vec![0] };
        MessageLog {
            messages: vec![message(), message()],
            crossings: [((0, dc.clone()), crossings)].into(),
            subscribers: vec![Subscription {
                node,
                dc,
                channels: vec!["c".into()],
                received: received.to_vec(),
            }],
        }
    }

    fn assert_reported(invariant: &str, log: &MessageLog) {
        assert_eq!(Vec::from_iter(log.violations().into_keys()), [invariant]);
    }

    #[test]
    fn repeated_reordered_and_lost_messages_are_reported() {
        assert!(log(&[0, 1], 1).violations().is_empty());
        assert_reported("I41 a message arrives at most once", &log(&[0, 1, 1], 1));
        assert_reported("I41 a publisher's messages arrive in order", &log(&[1, 0], 1));
        assert_reported("I42 a message crosses once, and only to subscribers", &log(&[0, 1], 2));
        assert_reported("I43 a message arrives when nothing fails", &log(&[0], 1));
    }
}
