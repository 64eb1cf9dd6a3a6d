//! A replica's current incarnation and initial state.

use std::collections::BTreeMap;

use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::Incarnation;
use atoll_protocol::token::{Partition, Partitions};
use parking_lot::{Mutex, MutexGuard};

use super::Replica;
use crate::store::meta::{BegunIncarnation, StoredFrontier};

/// A replica's initial state, loaded from the node's metadata.
#[derive(Clone, Debug)]
pub struct ReplicaStart {
    /// The incarnation to mint under.
    pub incarnation: Incarnation,
    /// The incarnation's highest minted counter in each partition; empty for a new incarnation.
    pub minted: BTreeMap<Partition, u64>,
    /// The persisted purge frontiers.
    pub frontiers: Vec<StoredFrontier>,
}

/// The current incarnation and its last counter in each partition.
#[derive(Debug)]
pub(super) struct CurrentIncarnation {
    pub(super) incarnation: Incarnation,
    /// The last counter of each partition, or `None` if nothing was minted there. Separate locks keep stripes from contending.
    counters: Box<[Mutex<Option<u64>>]>,
}

impl CurrentIncarnation {
    pub(super) fn new(
        incarnation: Incarnation,
        mut minted: BTreeMap<Partition, u64>,
        partitions: Partitions,
    ) -> Self {
        Self {
            incarnation,
            counters: partitions
                .iter()
                .map(|partition| Mutex::new(minted.remove(&partition)))
                .collect(),
        }
    }

    pub(super) fn counter(&self, partition: Partition) -> MutexGuard<'_, Option<u64>> {
        self.counters.get(partition.0 as usize).expect("every partition has a counter").lock()
    }

    pub(super) fn minted_in(&self, partition: Partition) -> Option<u64> {
        *self.counters.get(partition.0 as usize)?.lock()
    }

    pub(super) fn minted(&self) -> BTreeMap<Partition, u64> {
        tree_of(
            (0..)
                .map(Partition)
                .zip(&self.counters)
                .filter_map(|(partition, counter)| Some((partition, (*counter.lock())?))),
        )
    }
}

impl From<BegunIncarnation> for ReplicaStart {
    fn from(life: BegunIncarnation) -> Self {
        let BegunIncarnation { incarnation, minted, frontiers, .. } = life;
        Self { incarnation, minted, frontiers }
    }
}

impl Replica {
    /// The current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.inner.current.read().incarnation
    }

    /// Switches to `incarnation`, which must be new.
    ///
    /// Required after a permanent loss of records: a cell minted for a lost key may still be in transit to another node, and a
    /// later counter of the same incarnation would claim to have seen that cell.
    pub fn begin_incarnation(&self, incarnation: Incarnation) {
        self.resume_incarnation(incarnation, BTreeMap::new());
    }

    /// Switches back to an earlier `incarnation` of this node, and continues above the counters in `minted`.
    pub fn resume_incarnation(&self, incarnation: Incarnation, minted: BTreeMap<Partition, u64>) {
        *self.inner.current.write() =
            CurrentIncarnation::new(incarnation, minted, self.inner.partitions);
        self.inner.frontiers.forget(&[]);
    }
}
