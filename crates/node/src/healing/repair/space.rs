//! Anti-entropy with a replica whose disk is full.
//!
//! 1. A full node says so in its reply to `Roots` and in its `Fetch` requests.
//! 2. It then receives only deletions of keys that it holds. It still supplies all its own records.
//! 3. Such a partial repair is repeated only if a root has changed, and at most once per [`PARTIAL_INTERVAL`].
//!
//! Invariant: a partial repair never counts as a success, so it closes no gap and passes on no purge frontier.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;

use super::owned::MerkleTreeId;
use crate::store::replica::Replica;

/// The minimum interval between repairs of a tree while one side's disk is full. Without it, every refused put would cause a
/// comparison that lists the keys of all differing leaves.
const PARTIAL_INTERVAL: Duration = Duration::from_secs(30);

/// The payload that stands for [`Accepts::Deletions`].
const DELETIONS_ONLY: &[u8] = &[1];

/// The records that a replica can store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accepts {
    Everything,
    Deletions,
}

/// What each side of a repair can store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Intake {
    pub(super) ours: Accepts,
    pub(super) theirs: Accepts,
}

/// This node's root of a tree, and the peer's.
pub(super) type Roots = (u64, u64);

/// For each tree, the last repair with one peer that a full disk restricted: when it ended and, unless it failed, what both sides
/// accepted and their Merkle roots.
#[derive(Default)]
pub(super) struct PartialRepairs(BTreeMap<MerkleTreeId, (MonoTime, Option<(Intake, Roots)>)>);

impl Accepts {
    /// Which records `replica` asks a peer to send: only deletions if its disk is full.
    pub(super) fn of(replica: &Replica) -> Self {
        if replica.is_refusing() { Self::Deletions } else { Self::Everything }
    }

    pub(super) fn decode(payload: &[u8]) -> Self {
        if payload == DELETIONS_ONLY { Self::Deletions } else { Self::Everything }
    }

    pub(super) fn encode(self) -> Bytes {
        match self {
            Self::Everything => Bytes::new(),
            Self::Deletions => Bytes::from_static(DELETIONS_ONLY),
        }
    }

    pub(super) fn includes(self, record: &Bytes) -> bool {
        self == Self::Everything || is_deletion(record)
    }

    /// Replaces the records of a `Records` reply that the receiver cannot store with empty ones, which it skips.
    pub(super) fn filter(self, lengths: &mut [u32], mut payload: Bytes) -> Bytes {
        if self == Self::Everything {
            return payload;
        }
        let mut kept: Vec<u8> = Vec::new();
        for length in lengths {
            let record: Bytes = payload.split_to(payload.len().min(*length as usize));
            if self.includes(&record) {
                kept.extend_from_slice(&record);
            } else {
                *length = 0;
            }
        }
        kept.into()
    }
}

impl Intake {
    pub(super) const EVERYTHING: Self =
        Self { ours: Accepts::Everything, theirs: Accepts::Everything };
}

impl PartialRepairs {
    pub(super) fn is_due(
        &self,
        tree: MerkleTreeId,
        inputs: (Intake, Roots),
        now: MonoTime,
    ) -> bool {
        self.0
            .get(&tree)
            .is_none_or(|(at, last)| *last != Some(inputs) && now.since(*at) >= PARTIAL_INTERVAL)
    }

    pub(super) fn note(
        &mut self,
        tree: MerkleTreeId,
        inputs: Option<(Intake, Roots)>,
        now: MonoTime,
    ) {
        self.0.insert(tree, (now, inputs));
    }
}

/// Whether the newest write of an encoded record is a deletion. A full disk accepts such records.
pub(crate) fn is_deletion(record: &Bytes) -> bool {
    Record::decode(record.clone()).is_ok_and(|record| {
        let newest = record.cells().map(|(_, cell)| cell).max_by_key(|cell| cell.timestamp);
        newest.is_some_and(|cell| cell.body.is_deletion())
    })
}

#[cfg(test)]
mod tests {
    use atoll_protocol::merkle::PlacementGroup;
    use atoll_protocol::token::Partition;

    use super::*;

    #[test]
    fn a_partial_repair_is_repeated_only_after_a_change_or_a_failure() {
        let tree = MerkleTreeId { sets: PlacementGroup(1), partition: Partition(0) };
        let intake = Intake { ours: Accepts::decode(&[]), theirs: Accepts::decode(&[1]) };
        let (same, changed) = ((intake, (1, 2)), (intake, (3, 2)));
        let (start, later) = (MonoTime::ZERO, MonoTime::ZERO.after(PARTIAL_INTERVAL));
        let mut repairs = PartialRepairs::default();
        assert!(repairs.is_due(tree, same, start));
        repairs.note(tree, Some(same), start);
        assert!(!repairs.is_due(tree, same, later) && !repairs.is_due(tree, changed, start));
        assert!(repairs.is_due(tree, changed, later));
        repairs.note(tree, None, start);
        assert!(!repairs.is_due(tree, same, start) && repairs.is_due(tree, same, later));
    }
}
