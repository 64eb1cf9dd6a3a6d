//! Serial keys in doubt: a replica has lost data, and the intact replicas do not intersect every majority.
//!
//! An acknowledged write of such a key may be missing everywhere, so a counter could go back. The keys are refused, except for reads
//! at `ONE`, until an operator acknowledges the loss. The doubt belongs to the partition, not to a replica, so it outlasts moves.
//!
//! Invariant: [`InternalEdit::AcknowledgeLosses`](super::InternalEdit::AcknowledgeLosses) clears exactly the doubts of the epoch that it
//! was planned for.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{ClusterVersion, Loss, Refusal, Topology};
use crate::codec;
use crate::collections::VecMap;
use crate::ids::{Epoch, KeyspaceId, Name};
use crate::token::Partition;

/// A set of partitions of serial keyspaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubts {
    /// The nodes that have lost data.
    nodes: Vec<Name>,
    parts: Vec<Part>,
}

/// The same partitions of several keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    keyspaces: Vec<KeyspaceId>,
    /// One bit for each partition.
    partitions: Vec<u64>,
}

/// The section of the topology document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedDoubts {
    /// The epoch that has last added to them.
    since: Epoch,
    doubts: Doubts,
}

impl Doubts {
    /// Adds the `partitions` of those `keyspaces` that are serial, after a loss at `node`.
    pub fn add(&mut self, node: &Name, keyspaces: &[KeyspaceId], partitions: &[Partition]) {
        let keyspaces: Vec<_> = keyspaces.iter().copied().filter(|id| id.is_serial()).collect();
        let Some(last) = partitions.iter().max().filter(|_| !keyspaces.is_empty()) else { return };
        let mut words = vec![0; position(*last).0 + 1];
        for (word, bit) in partitions.iter().copied().map(position) {
            *words.get_mut(word).expect("the last partition fits") |= bit;
        }
        let parts = vec![Part { keyspaces, partitions: words }];
        self.join(Self { nodes: vec![node.clone()], parts });
    }

    /// Adds all of `other`.
    pub fn join(&mut self, other: Self) {
        extend_distinct(&mut self.nodes, other.nodes);
        for new in other.parts {
            match self.parts.iter_mut().find(|part| part.partitions == new.partitions) {
                Some(part) => extend_distinct(&mut part.keyspaces, new.keyspaces),
                None => self.parts.push(new),
            }
        }
    }

    /// Whether no key is in doubt.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether `partition` of `keyspace` is in doubt; without a partition, whether any is.
    pub fn covers(&self, keyspace: KeyspaceId, partition: Option<Partition>) -> bool {
        let has_partition = |part: &&Part| {
            partition.map(position).is_none_or(|(word, bit)| {
                part.partitions.get(word).is_some_and(|word| word & bit != 0)
            })
        };
        self.parts.iter().filter(has_partition).any(|part| part.keyspaces.contains(&keyspace))
    }

    /// The nodes, and the number of partitions of each keyspace; `None` if there are none.
    pub fn to_loss(&self) -> Option<Loss> {
        let mut words = VecMap::<KeyspaceId, Vec<u64>>::new();
        for part in &self.parts {
            for keyspace in &part.keyspaces {
                let all = words.entry(*keyspace).or_default();
                all.resize(all.len().max(part.partitions.len()), 0);
                all.iter_mut().zip(&part.partitions).for_each(|(all, word)| *all |= word);
            }
        }
        let count = |words: Vec<u64>| words.into_iter().map(u64::count_ones).sum();
        let keyspaces = words.into_iter().map(|(id, words)| (id, count(words))).collect();
        (!self.is_empty()).then(|| Loss { nodes: self.nodes.clone(), keyspaces })
    }
}

impl Topology {
    /// The serial keys that wait for `atoll topology acknowledge-loss`.
    #[doc(hidden)]
    pub fn doubts(&self) -> &Doubts {
        &self.doubts.doubts
    }

    /// Whether a request for these keys was `planned` by a coordinator that may not know of their doubt.
    #[doc(hidden)]
    pub fn is_doubted_since(
        &self,
        keyspace: KeyspaceId,
        partition: Partition,
        planned: Epoch,
    ) -> bool {
        planned < self.doubts.since && self.doubts().covers(keyspace, Some(partition))
    }

    pub(super) fn record_doubts(&mut self, doubts: Doubts) -> Result<(), Refusal> {
        self.require_version(ClusterVersion::V8, "recording serial keys in doubt")?;
        let recorded = Arc::make_mut(&mut self.doubts);
        recorded.doubts.join(doubts);
        recorded.since = self.epoch;
        Ok(())
    }

    pub(super) fn describe_doubts(&self, canonical: &mut Canonical) {
        if !self.doubts().is_empty() {
            canonical.bytes(&codec::encode_payload(&*self.doubts).unwrap_or_default());
        }
    }
}

/// The word and the bit of `partition`.
fn position(partition: Partition) -> (usize, u64) {
    (partition.0 as usize / 64, 1 << (partition.0 % 64))
}

fn extend_distinct<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    for item in more {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}
