//! The shared state of anti-entropy, split by role.
//!
//! ```text
//! Initiator, with a peer ─┬─▶ Schedule        pending comparisons, progress and pause state
//! Responder, to a peer   ─┤   Claims          which peer each partition is being repaired with
//!                         └─▶ LocalReplica    trees, keys, records and frontiers of this node
//! ```
//!
//! Invariant: a part uses only parts below it, and none holds a lock of its own while it calls another one.

use std::collections::BTreeSet;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::claims::Claims;
use super::divergence::Divergences;
use super::owned::{MerkleTreeId, OwnedIndex};
use super::pending::PendingComparisons;
use super::plan;
use super::progress::RepairProgress;
use super::trees::Trees;
use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::runtime::env::Env;

use crate::store::frontiers::FrontierStore;
use crate::store::replica::Replica;
use crate::telemetry::counters::Counters;

/// What a refill is doing. It means nothing while the node is not being refilled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RefillPhase {
    /// Partitions are copied in bulk. The node neither starts nor answers comparisons.
    #[default]
    Bulk,
    /// The refill compares all trees. The node answers comparisons, but anti-entropy starts none.
    Comparing,
    /// The refill waits for a peer, or is between two passes.
    Waiting,
}

/// The local data that repair reads and writes.
pub(super) struct LocalReplica {
    /// When the process started, if it had no data then.
    pub(super) started_empty: OnceLock<MonoTime>,
    pub(super) refill_phase: Mutex<RefillPhase>,
    pub(super) env: Env,
    pub(super) cluster: Arc<Cluster>,
    pub(super) replica: Replica,
    pub(super) frontiers: FrontierStore,
    pub(super) counters: Counters,
    pub(super) trees: Trees,
    /// A random number that is mixed into the tokens that validate a comparison (`scope.rs`), so that a restart invalidates them.
    pub(super) salt: u64,
    /// Partitions that got records which this node may not own; see [`Repair::take_received`](super::Repair::take_received).
    pub(super) received: Mutex<BTreeSet<Partition>>,
}

/// The repair schedule: pending comparisons, progress and pause state.
pub(super) struct Schedule {
    pub(super) env: Env,
    pub(super) cluster: Arc<Cluster>,
    pub(super) peers: Arc<Peers>,
    /// The period in which every partition is compared once.
    pub(super) cycle: Duration,
    pub(super) pending: PendingComparisons,
    pub(super) progress: RepairProgress,
}

/// Compares this node with peers, and repairs what differs.
pub(super) struct Initiator {
    pub(super) env: Env,
    pub(super) cluster: Arc<Cluster>,
    pub(super) peers: Arc<Peers>,
    pub(super) counters: Counters,
    pub(super) local: Arc<LocalReplica>,
    pub(super) schedule: Arc<Schedule>,
    pub(super) claims: Arc<Claims>,
    pub(super) owned: Arc<OwnedIndex>,
    /// Permits for concurrent partition repairs, other than those of catch-ups.
    pub(super) exchanges: Semaphore,
    /// Permits for the partition repairs of paced catch-ups.
    pub(super) catch_ups: Semaphore,
    /// Permits for the large pages of catch-ups.
    pub(super) pages: Semaphore,
    /// Permits for bulk transfers.
    pub(super) transfers: Semaphore,

    pub(super) divergences: Divergences,
}

/// Answers peers that compare themselves with this node.
pub(super) struct Responder {
    pub(super) peers: Arc<Peers>,
    pub(super) local: Arc<LocalReplica>,
    pub(super) schedule: Arc<Schedule>,
    pub(super) claims: Arc<Claims>,
}

impl Schedule {
    /// Whether comparisons with `peer` wait for its hints.
    pub(super) fn is_deferred(&self, peer: NodeIndex) -> bool {
        self.env.mono() < self.pending.deferred_until(peer) || self.peers.awaits_backlog(peer)
    }

    /// Closes the gaps (missed writes without hints) of `trees`, whose comparison with `peer` has succeeded.
    pub(super) fn close_gaps(&self, peer: NodeIndex, trees: impl Iterator<Item = MerkleTreeId>) {
        self.follow_regrouping(peer);
        trees.for_each(|tree| self.pending.complete(peer, tree));
    }

    /// After a keyspace has changed its placement group, copies each gap (missed writes without hints) to all groups of its
    /// partition. The missed writes may now be in another tree, so comparing the original one no longer covers them.
    fn follow_regrouping(&self, peer: NodeIndex) {
        let view = self.cluster.view();
        if !self.pending.note_regroupings(peer, view.regroupings()) {
            return;
        }
        let groups = view.keyspaces_by_sets();
        for (tree, since) in self.pending.gaps(peer) {
            for &sets in groups.keys() {
                self.pending.add_gap(peer, MerkleTreeId { sets, ..tree }, since);
            }
        }
    }

    /// Reassigns the gaps (missed writes without hints) of trees that this node no longer shares with `peer` to the current
    /// owners in the peer's datacenter.
    pub(super) fn reassign_gaps(&self, peer: NodeIndex) {
        let view = self.cluster.view();
        let own = self.cluster.own();
        let dc = view.topology.node(peer).map(|node| node.dc);
        for (tree, since) in self.pending.gaps(peer) {
            if !plan::still_shared(&view, [own, peer], &[tree]).is_empty() {
                continue;
            }
            for (sets, keyspace) in view.representatives() {
                let owners = view.replicas(keyspace, tree.partition).nodes;
                if owners.iter().any(|(node, _)| *node == own) {
                    let successors = owners.iter().filter(|(_, owner_dc)| Some(*owner_dc) == dc);
                    successors.for_each(|(node, _)| {
                        self.pending.add_gap(*node, MerkleTreeId { sets, ..tree }, since)
                    });
                } else if sets == tree.sets {
                    self.pending.add_orphan(peer, tree.partition, since);
                }
            }
            self.pending.begin(peer, &[tree]);
            self.pending.complete(peer, tree);
        }
    }

    /// After receiving records from another datacenter, schedules comparisons with the local replicas, which probably lack them
    /// too.
    pub(super) fn pass_on(&self, from: NodeIndex, tree: MerkleTreeId) {
        let (view, own_dc) = (self.cluster.view(), self.cluster.own_dc());
        if view.topology.node(from).is_none_or(|node| node.dc == own_dc) {
            return;
        }
        let Some(keyspace) = view.keyspaces.iter().find(|k| view.replica_sets(k) == tree.sets)
        else {
            return;
        };
        let own = self.cluster.own();
        let replicas = view.replicas(keyspace, tree.partition).nodes.into_iter();
        let neighbours = replicas.filter(|(node, dc)| *dc == own_dc && *node != own);
        neighbours.for_each(|(node, _)| self.pending.add(node, tree));
    }
}
