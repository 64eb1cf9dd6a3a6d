//! Keeps the messages of one keyspace for one datacenter until each recipient has confirmed them or is given up.
//!
//! 1. The [`Outbox`] forms batches, and one relay carries them. It is kept while batches are in flight, so they arrive in order.
//! 2. If the relay fails, another recipient relays its batches.
//! 3. A failed relay, and a recipient that a relay has missed, are called directly for a while. Each has its own window and
//!    backlog, so that it delays no other.
//!
//! Invariants
//! - A recipient gets a message under one sequence number, however often it is sent.
//! - A batch names the latest earlier one that its recipient has not confirmed.
//! - A message is charged once, until no recipient waits for it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::chunks::{Chunks, Finished};
use super::outbox::IN_FLIGHT_BYTES_MAX;
use super::{BATCHES_IN_FLIGHT_MAX, Batch, Origin, Outbox, Publication, Recipient};
use crate::collections::VecMap;
use crate::ids::NodeIndex;
use crate::time::MonoTime;

/// How long after a failure a recipient gets its batches directly instead of through the relay. This is longer than the 4 s in
/// which a dead node's connection times out.
const DIRECT_FOR: Duration = Duration::from_secs(5);

/// The maximum size to which a slow recipient's backlog is merged into one batch, so that it catches up. Merging copies the
/// messages, which takes up to 2 MiB for a full window of 32 batches.
const MERGED_BYTES_MAX: usize = 64 << 10;

/// The messages that are queued or unconfirmed.
#[derive(Debug)]
pub struct Sender {
    origin: Origin,
    outbox: Outbox,
    /// The bytes that the messages still queued in `outbox` count against memory limits.
    queued_bytes: usize,
    chunks: Chunks,
    relay: Option<NodeIndex>,
    /// The state of each batch that is sent through the relay, by sequence number. Its messages are in `chunks` under the same
    /// number.
    relayed: BTreeMap<u64, Stage>,
    lanes: VecMap<NodeIndex, Lane>,
    /// The recipients that may need a direct call.
    ready: BTreeSet<NodeIndex>,
}

/// A call to make. The caller reports its end with [`Sender::on_finished`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Transmission {
    /// The node to call.
    pub to: NodeIndex,
    /// Whether that node is the relay, which another one can replace.
    pub is_relayed: bool,
    /// The batch's origin, sequence number and recipients, which are the parameters of the call.
    pub batch: Batch,
    /// The encoded messages.
    pub payload: Bytes,
    /// The bytes in flight to that node, including these.
    pub window_bytes: usize,
}

/// How a [`Transmission`] has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// All recipients have delivered the batch, except perhaps these.
    Answered(BTreeSet<NodeIndex>),
    /// The connection did not accept the frame.
    NotSent,
    /// There is no answer.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Due,
    Sent,
    /// The connection's outbox is full. Later batches wait, so that they do not overtake this batch.
    Blocked,
}

/// The unconfirmed batches and the backlog of one recipient.
#[derive(Debug, Default)]
struct Lane {
    unconfirmed: BTreeMap<u64, Unconfirmed>,
    /// The numbers of the chunks (groups of encoded messages) that wait to be put into a batch for this recipient.
    backlog: VecDeque<u64>,
    direct_until: MonoTime,
}

#[derive(Debug)]
struct Unconfirmed {
    chunks: Vec<u64>,
    bytes: usize,
    /// The state of the direct call that carries the batch; `None` while the relay is responsible for delivering it.
    direct: Option<Stage>,
}

impl Sender {
    /// An empty sender for the stream `origin`.
    pub fn new(origin: Origin) -> Self {
        Self {
            origin,
            outbox: Outbox::default(),
            queued_bytes: 0,
            chunks: Chunks::default(),
            relay: None,
            relayed: BTreeMap::new(),
            lanes: VecMap::new(),
            ready: BTreeSet::new(),
        }
    }

    /// Queues a message for `nodes`. The caller bounds [`Self::bytes`].
    pub fn push(&mut self, publication: Publication, nodes: Vec<NodeIndex>) {
        self.queued_bytes += publication.charged_bytes();
        self.outbox.push(publication, nodes);
    }

    /// Whether [`Self::next`] may have something to send.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.can_relay()
    }

    /// The next call. `sequence` is the number of this process's latest batch. `choose_relay` gets the recipients of a batch.
    pub fn next(
        &mut self,
        now: MonoTime,
        sequence: &mut u64,
        choose_relay: impl Fn(&[NodeIndex]) -> NodeIndex,
    ) -> Option<Transmission> {
        loop {
            while let Some(node) = self.ready.pop_first() {
                if let Some(direct) = self.next_direct(node, sequence) {
                    self.ready.insert(node);
                    return Some(direct);
                }
            }
            if !self.can_relay() {
                return None;
            }
            let number = self.first(Stage::Due).or_else(|| self.form_batch(now, sequence))?;
            let nodes = self.relay_recipients(now, number);
            if nodes.is_empty() {
                self.end_relaying(number);
                continue;
            }
            self.relayed.insert(number, Stage::Sent);
            return Some(Transmission {
                to: *self.relay.get_or_insert_with(|| choose_relay(&nodes)),
                is_relayed: true,
                batch: self.batch(number, &nodes),
                payload: self.chunks.payload(&[number]),
                window_bytes: self.outbox.bytes() - self.queued_bytes,
            });
        }
    }

    /// Records that the send queue for `sent` is full. Later batches wait until this call has finished.
    pub fn on_blocked(&mut self, sent: &Transmission) {
        if let Some(stage) = self.stage_of(sent) {
            *stage = Stage::Blocked;
        }
    }

    /// Records the end of a call. Whatever it leaves unconfirmed is sent again.
    pub fn on_finished(&mut self, now: MonoTime, sent: &Transmission, outcome: &Outcome) {
        let number = sent.batch.sequence;
        if let Outcome::Answered(missed) = outcome {
            for node in sent.batch.nodes().filter(|node| !missed.contains(node)) {
                self.confirm(node, number);
            }
        }
        let Some(stage) = self.stage_of(sent) else { return };
        *stage = Stage::Due;
        match outcome {
            _ if !sent.is_relayed => self.call_directly(now, sent.to),
            Outcome::NotSent => {}
            Outcome::Failed => {
                self.relay = None;
                self.relayed.values_mut().for_each(|stage| *stage = Stage::Due);
                self.call_directly(now, sent.to);
            }
            Outcome::Answered(missed) => {
                missed.iter().for_each(|node| self.call_directly(now, *node));
                let left = self.relay_recipients(now, number);
                if left.is_empty() {
                    self.end_relaying(number);
                }
            }
        }
    }

    /// Discards what `node` has not confirmed, because it is unreachable or has restarted.
    pub fn give_up(&mut self, node: NodeIndex) {
        let Some(Lane { unconfirmed, backlog, .. }) = self.lanes.remove(&node) else { return };
        for chunk in unconfirmed.into_values().flat_map(|batch| batch.chunks).chain(backlog) {
            self.chunks.give_up(chunk);
        }
    }

    /// The bytes that the sender's messages count against memory limits. At 0 the sender can be dropped.
    pub fn bytes(&self) -> usize {
        self.queued_bytes + self.chunks.bytes()
    }

    /// The messages that have left the sender since the last call.
    pub fn take_finished(&mut self) -> Finished {
        std::mem::take(&mut self.chunks.finished)
    }

    fn can_relay(&self) -> bool {
        self.first(Stage::Blocked).is_none()
            && (self.outbox.is_ready() || self.first(Stage::Due).is_some())
    }

    fn first(&self, stage: Stage) -> Option<u64> {
        self.relayed.iter().find(|(_, relayed)| **relayed == stage).map(|(number, _)| *number)
    }

    fn form_batch(&mut self, now: MonoTime, sequence: &mut u64) -> Option<u64> {
        *sequence += 1;
        let number = *sequence;
        let (batch, publications) = self.outbox.next_batch(self.origin, number)?;
        self.chunks.insert(number, &publications, batch.recipients.len());
        let bytes = self.chunks.bytes_of(number);
        self.queued_bytes -= bytes;
        for node in batch.nodes() {
            let lane = self.lanes.entry(node).or_default();
            if now < lane.direct_until || !lane.backlog.is_empty() {
                lane.backlog.push_back(number);
                self.ready.insert(node);
            } else {
                let unconfirmed = Unconfirmed { chunks: vec![number], bytes, direct: None };
                lane.unconfirmed.insert(number, unconfirmed);
            }
        }
        Some(number)
    }

    /// The recipients that still expect batch `number` from the relay. Those with a recent failure are left out, and are
    /// scheduled to get the batch directly.
    fn relay_recipients(&mut self, now: MonoTime, number: u64) -> Vec<NodeIndex> {
        let mut nodes = Vec::new();
        for (node, lane) in self.lanes.iter_mut() {
            match lane.unconfirmed.get_mut(&number).filter(|batch| batch.direct.is_none()) {
                Some(batch) if now < lane.direct_until => {
                    batch.direct = Some(Stage::Due);
                    self.ready.insert(*node);
                }
                Some(_) => nodes.push(*node),
                None => {}
            }
        }
        nodes
    }

    fn end_relaying(&mut self, number: u64) {
        self.outbox.settle(number);
        self.relayed.remove(&number);
        if self.relayed.is_empty() {
            self.relay = None;
        }
    }

    fn call_directly(&mut self, now: MonoTime, node: NodeIndex) {
        self.lanes.entry(node).or_default().direct_until = now.after(DIRECT_FOR);
        self.ready.insert(node);
    }

    fn next_direct(&mut self, to: NodeIndex, sequence: &mut u64) -> Option<Transmission> {
        let lane = self.lanes.get_mut(&to).filter(|lane| lane.first(Stage::Blocked).is_none())?;
        let number = lane.first(Stage::Due).or_else(|| lane.form_batch(&self.chunks, sequence))?;
        let window_bytes = lane.window_bytes();
        let unconfirmed = lane.unconfirmed.get_mut(&number)?;
        unconfirmed.direct = Some(Stage::Sent);
        let payload = self.chunks.payload(&unconfirmed.chunks);
        let batch = self.batch(number, &[to]);
        Some(Transmission { to, is_relayed: false, batch, payload, window_bytes })
    }

    fn batch(&self, sequence: u64, nodes: &[NodeIndex]) -> Batch {
        let mut oldest = sequence;
        let recipients: Vec<_> = nodes
            .iter()
            .map(|&node| {
                let lane = self.lanes.get(&node).expect("a recipient has a lane");
                let earlier = || lane.unconfirmed.range(..sequence).map(|(number, _)| *number);
                oldest = oldest.min(earlier().next().unwrap_or(sequence));
                Recipient { node, after: earlier().next_back().unwrap_or(0) }
            })
            .collect();
        Batch { origin: self.origin, sequence, settled: oldest - 1, recipients }
    }

    fn confirm(&mut self, node: NodeIndex, number: u64) {
        let Some(lane) = self.lanes.get_mut(&node) else { return };
        let Some(batch) = lane.unconfirmed.remove(&number) else { return };
        batch.chunks.into_iter().for_each(|chunk| self.chunks.release(chunk));
        if batch.direct.is_some() || !lane.backlog.is_empty() {
            self.ready.insert(node);
        }
    }

    /// The stage of a call; `None` if nothing depends on the call any more.
    fn stage_of(&mut self, sent: &Transmission) -> Option<&mut Stage> {
        let number = sent.batch.sequence;
        if sent.is_relayed {
            return self.relayed.get_mut(&number).filter(|_| self.relay == Some(sent.to));
        }
        self.lanes.get_mut(&sent.to)?.unconfirmed.get_mut(&number)?.direct.as_mut()
    }
}

impl Lane {
    fn first(&self, stage: Stage) -> Option<u64> {
        self.unconfirmed
            .iter()
            .find(|(_, unconfirmed)| unconfirmed.direct == Some(stage))
            .map(|(number, _)| *number)
    }

    fn window_bytes(&self) -> usize {
        self.unconfirmed.values().map(|batch| batch.bytes).sum()
    }

    /// Forms a direct batch from the backlog, if the in-flight limits allow it. Forms none while a relayed batch is unconfirmed,
    /// because the relay may still fail to deliver that one, and it must not be overtaken.
    fn form_batch(&mut self, all: &Chunks, sequence: &mut u64) -> Option<u64> {
        if self.unconfirmed.len() >= BATCHES_IN_FLIGHT_MAX as usize
            || self.window_bytes() >= IN_FLIGHT_BYTES_MAX
            || self.unconfirmed.values().any(|batch| batch.direct.is_none())
        {
            return None;
        }
        let first = self.backlog.pop_front()?;
        let mut chunks = vec![first];
        let mut bytes = all.bytes_of(first);
        while let Some(&next) = self.backlog.front()
            && bytes + all.bytes_of(next) <= MERGED_BYTES_MAX
        {
            bytes += all.bytes_of(next);
            chunks.extend(self.backlog.pop_front());
        }
        *sequence += 1;
        self.unconfirmed.insert(*sequence, Unconfirmed { chunks, bytes, direct: Some(Stage::Due) });
        Some(*sequence)
    }
}
