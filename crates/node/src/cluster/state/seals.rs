//! Seals: fence off stale requests to the partitions and keyspaces that this node is handing over.
//!
//! A coordinator may not know yet that a key's replicas are changing. The new replica therefore asks the old one to *seal* the
//! partition or keyspace, which rejects requests planned before the joint phase. It then fetches the remaining records.
//!
//! Invariant: after a restart, everything that is joint in the stored topology counts as sealed.

use std::collections::BTreeMap;

use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use parking_lot::RwLock;

/// The seals of one node: the epochs before which it rejects requests for data that is changing owners.
#[derive(Debug)]
pub(super) struct Seals {
    pub(super) partitions: Sealed<Partition>,
    pub(super) keyspaces: Sealed<KeyspaceId>,
    /// The oldest epoch whose requests are accepted, for each partition that has had a lost owner replaced in another datacenter.
    pub(super) floors: Sealed<Partition>,
}

/// For each partition or keyspace whose owners are changing, the epoch before which requests are rejected.
#[derive(Debug)]
pub(super) struct Sealed<K>(RwLock<BTreeMap<K, Epoch>>);

impl Seals {
    /// Derives the minimum request epochs of a node in `dc` from the ownership changes in `topology`, with which it starts.
    pub(super) fn of(topology: &Topology, dc: DcIndex) -> Self {
        let here = topology.moves().filter(|((move_dc, _), _)| *move_dc == dc);
        let partitions = here.filter_map(|((_, partition), next)| Some((partition, next.joint()?)));
        let keyspaces = topology.factor_changes().filter_map(|(id, next)| Some((id, next.joint?)));
        let floors = Sealed(RwLock::default());
        for (place, next) in topology.moves().filter(|((move_dc, _), _)| *move_dc != dc) {
            if let Some(since) = next.joint().filter(|_| topology.replaces_lost(place)) {
                floors.raise(place.1, since);
            }
        }
        Self {
            floors,
            partitions: Sealed(RwLock::new(tree_of(partitions))),
            keyspaces: Sealed(RwLock::new(tree_of(keyspaces))),
        }
    }
}

impl<K: Ord> Sealed<K> {
    pub(super) fn seal(&self, what: K, since: Epoch) {
        self.0.write().insert(what, since);
    }

    /// Starts rejecting requests for `what` that were planned before epoch `since`. An existing later epoch is kept.
    pub(super) fn raise(&self, what: K, since: Epoch) {
        let mut sealed = self.0.write();
        let latest = sealed.entry(what).or_insert(since);
        *latest = since.max(*latest);
    }

    pub(super) fn since(&self, what: K) -> Option<Epoch> {
        self.0.read().get(&what).copied()
    }

    pub(super) fn forget(&self, what: K) {
        self.0.write().remove(&what);
    }
}
