//! Decides when a received batch is delivered, and discards duplicates.
//!
//! Invariant: the sequence numbers of the accepted batches of a stream strictly increase.

use std::collections::{BTreeMap, VecDeque};

use super::{Batch, Origin, Recipient};
use crate::ids::{KeyspaceId, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};

/// For how many of a peer's latest processes the stream position is kept. A relayed batch can arrive after its sender has
/// restarted, but only seconds later.
const BOOTS_MAX: usize = 8;

/// Tracks the last batch of published messages that this node has accepted from each sender and keyspace.
#[derive(Debug, Default)]
pub struct Inbox {
    streams: BTreeMap<(NodeIndex, KeyspaceId), VecDeque<Position>>,
}

#[derive(Debug)]
struct Position {
    boot: u64,
    /// No batch up to this number is accepted any more.
    passed: u64,
}

impl Inbox {
    /// Whether `batch` is next in order for `recipient`, because the preceding batch was accepted or abandoned. The call also
    /// skips the batches that the sender reports as finished, which may unblock other waiting batches.
    pub fn is_due(&mut self, batch: &Batch, recipient: Recipient) -> bool {
        let passed = self.passed(batch.origin);
        *passed = batch.settled.max(*passed);
        recipient.after <= *passed || seeded_bug(Mutant::PubSubGapIgnored)
    }

    /// Marks `batch` as received, and returns whether it is new and should be delivered. If it is not [due](Self::is_due), the
    /// missing earlier batches are skipped permanently.
    pub fn accept(&mut self, batch: &Batch) -> bool {
        let passed = self.passed(batch.origin);
        let is_new = batch.sequence > *passed;
        *passed = batch.sequence.max(*passed);
        is_new || seeded_bug(Mutant::PubSubStaleBatchDelivered)
    }

    /// Forgets the streams of removed nodes.
    pub fn retain(&mut self, is_member: impl Fn(NodeIndex) -> bool) {
        self.streams.retain(|(node, _), _| is_member(*node));
    }

    fn passed(&mut self, Origin { node, boot, keyspace }: Origin) -> &mut u64 {
        let positions = self.streams.entry((node, keyspace)).or_default();
        if positions.iter().all(|position| position.boot != boot) {
            positions.truncate(BOOTS_MAX - 1);
            positions.push_front(Position { boot, passed: 0 });
        }
        debug_assert!(positions.len() <= BOOTS_MAX, "the oldest process is forgotten");
        let position = positions.iter_mut().find(|position| position.boot == boot);
        &mut position.expect("it was just added").passed
    }
}
