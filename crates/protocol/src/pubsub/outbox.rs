//! Queues the messages of one keyspace for one datacenter, and forms batches.
//!
//! Several batches are in flight at once. Each names its predecessor at every recipient, so the recipients can restore the order
//! whichever node relays it.
//!
//! Invariant: a message leaves the queue once, and in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::Publication;
use crate::ids::{KeyspaceId, NodeIndex};
use crate::wire::{Effect, Method, Rule};

/// The maximum number of batches in flight. At a round trip of 160 ms, this allows one batch every 5 ms.
pub const BATCHES_IN_FLIGHT_MAX: u32 = 32;

/// No batch is formed while this many bytes are in flight: 25 MiB/s at a round trip of 160 ms.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// No more messages are added to a batch once it has reached this size.
const BATCH_BYTES: usize = 256 << 10;

/// The source of an ordered stream of batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Origin {
    /// The publishers' node.
    pub node: NodeIndex,
    /// The boot ID of that node's process.
    pub boot: u64,
    /// The keyspace of the channels.
    pub keyspace: KeyspaceId,
}

/// The call that carries a list of [`Publication`]s in its payload. Only peers make it. The receiver forwards it to the other
/// recipients, and the result lists those that have not confirmed it. The origin sends it to them again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Batch {
    /// The node, process and keyspace that the messages come from.
    pub origin: Origin,
    /// Its position in the stream. Numbers are positive and increase, with gaps.
    pub sequence: u64,
    /// The batches up to this number have been delivered or given up.
    pub settled: u64,
    /// The nodes with subscribers, all in one datacenter.
    pub recipients: Vec<Recipient>,
}

/// A node that gets a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recipient {
    /// The node.
    pub node: NodeIndex,
    /// The sequence number of the batch that this node must deliver before this one, or 0 if there is none.
    pub after: u64,
}

/// The messages that are queued or in flight.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: VecDeque<(Publication, Vec<NodeIndex>)>,
    in_flight: BTreeMap<u64, InFlight>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct InFlight {
    nodes: BTreeSet<NodeIndex>,
    bytes: usize,
}

impl Origin {
    /// The stream of `keyspace` from the process `boot` of `node`.
    pub fn new(node: NodeIndex, boot: u64, keyspace: KeyspaceId) -> Self {
        Self { node, boot, keyspace }
    }
}

impl Method for Batch {
    const NAME: &'static str = "pubsub.deliver";
    const EFFECT: Effect = Effect::Command;
    type Reply = BTreeSet<NodeIndex>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("forwarding published messages")
    }
}

impl Batch {
    /// The nodes of its recipients.
    pub fn nodes(&self) -> impl Iterator<Item = NodeIndex> {
        self.recipients.iter().map(|recipient| recipient.node)
    }

    /// The copy for one recipient, which does not forward it.
    #[must_use]
    pub fn only_for(&self, recipient: Recipient) -> Self {
        Self { recipients: vec![recipient], ..*self }
    }
}

impl Outbox {
    /// Queues a message for `nodes`. The caller bounds [`Self::bytes`].
    pub fn push(&mut self, publication: Publication, nodes: Vec<NodeIndex>) {
        debug_assert!(!nodes.is_empty(), "only datacenters with subscribers get a message");
        self.bytes += publication.charged_bytes();
        self.queue.push_back((publication, nodes));
    }

    /// Whether messages are queued, and the limits on batches and bytes in flight allow another batch.
    pub fn is_ready(&self) -> bool {
        !self.queue.is_empty()
            && self.in_flight.len() < BATCHES_IN_FLIGHT_MAX as usize
            && self.in_flight.values().map(|batch| batch.bytes).sum::<usize>() < IN_FLIGHT_BYTES_MAX
    }

    /// Forms the batch `sequence`, if the outbox [is ready](Self::is_ready).
    pub fn next_batch(
        &mut self,
        origin: Origin,
        sequence: u64,
    ) -> Option<(Batch, Vec<Publication>)> {
        debug_assert!(self.in_flight.keys().all(|earlier| *earlier < sequence), "numbers increase");
        if !self.is_ready() {
            return None;
        }
        let mut new = InFlight::default();
        let mut publications = Vec::new();
        while new.bytes < BATCH_BYTES
            && let Some((publication, nodes)) = self.queue.pop_front()
        {
            new.bytes += publication.charged_bytes();
            new.nodes.extend(nodes);
            publications.push(publication);
        }
        let recipient = |&node: &NodeIndex| {
            let previous = self.in_flight.iter().rfind(|(_, batch)| batch.nodes.contains(&node));
            Recipient { node, after: previous.map_or(0, |(sequence, _)| *sequence) }
        };
        let recipients = new.nodes.iter().map(recipient).collect();
        let settled = self.in_flight.keys().next().unwrap_or(&sequence) - 1;
        self.in_flight.insert(sequence, new);
        Some((Batch { origin, sequence, settled, recipients }, publications))
    }

    /// Stops counting the batch `sequence` as in flight, which makes room for further batches.
    pub fn settle(&mut self, sequence: u64) {
        self.bytes -= self.in_flight.remove(&sequence).map_or(0, |batch| batch.bytes);
        debug_assert_eq!(self.bytes == 0, self.queue.is_empty() && self.in_flight.is_empty());
    }

    /// The bytes that the outbox's messages count against memory limits.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
