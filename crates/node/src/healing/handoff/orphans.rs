//! Has the current owners repair *orphans*: writes that a remote node has missed, in partitions that this node has handed over.
//!
//! Such a write has no hint, and this node can no longer compare its partition. It counts as replication lag until every owner in
//! this datacenter has compared the partition with the target. A topology change starts that over.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;
use serde::{Deserialize, Serialize};

use super::Handoff;
use crate::cluster::net::PeerMethod;
use crate::cluster::state::View;
use crate::healing::repair::{MerkleTreeId, Orphans};
use crate::runtime::join::join_all;

/// The timeout of the call, which stays within a datacenter and does no I/O.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks an owner to compare `partitions` with `target`, or with the nodes that have replaced it.
#[derive(Serialize, Deserialize)]
pub(crate) struct RepairOrphans {
    epoch: Epoch,
    target: NodeIndex,
    partitions: BTreeSet<Partition>,
    /// From the previous reply. With it, the call only asks for the result.
    ticket: Option<WallTime>,
}

/// The state of those comparisons.
#[derive(Serialize, Deserialize)]
pub(crate) struct OrphanRepair {
    /// When they were scheduled, in the owner's stamps.
    ticket: Option<WallTime>,
    is_done: bool,
}

impl PeerMethod for RepairOrphans {
    const NAME: &'static str = "repair.orphans";
    type Reply = OrphanRepair;
}

impl Handoff {
    /// Asks the owners about the orphans of each target that is up or gone, and forgets those that are repaired.
    pub(super) async fn follow_orphans(&self) {
        for (target, before) in self.inner.repair.orphans() {
            let view = self.inner.cluster.view();
            if self.is_alive(target) || !view.topology.has(target) || view.topology.is_lost(target)
            {
                let after = self.poll_owners(&view, target, before.clone()).await;
                self.inner.repair.replace_orphans(target, &before, after);
            }
        }
    }

    /// Returns `None` if all owners have finished.
    async fn poll_owners(
        &self,
        view: &View,
        target: NodeIndex,
        mut orphans: Orphans,
    ) -> Option<Orphans> {
        let epoch = view.topology.epoch();
        orphans.tickets.retain(|(ticket_epoch, _), _| *ticket_epoch == epoch);
        let owners = trees(view, &orphans.partitions).flat_map(|(_, owners)| owners);
        let owners = BTreeSet::from_iter(owners.filter(|node| !self.is_remote(*node)));
        let calls = owners.iter().map(|&owner| {
            let ticket = orphans.tickets.get(&(epoch, owner)).copied();
            let partitions = orphans.partitions.clone();
            self.ask_owner(owner, RepairOrphans { epoch, target, partitions, ticket })
        });
        let replies = join_all(calls.collect::<Vec<_>>()).await;
        let tickets = owners.iter().zip(&replies);
        orphans
            .tickets
            .extend(tickets.filter_map(|(node, reply)| Some(((epoch, *node), reply.ticket?))));
        replies.iter().any(|reply| !reply.is_done).then_some(orphans)
    }

    async fn ask_owner(&self, owner: NodeIndex, request: RepairOrphans) -> OrphanRepair {
        let inner = &self.inner;
        if owner == inner.cluster.own() {
            return self.repair_orphans(&request);
        }
        let call = inner.peers.invoke(owner, &request, inner.env.mono().after(REPLY_TIMEOUT));
        call.await.unwrap_or(OrphanRepair { ticket: None, is_done: false })
    }

    /// Answers a former owner.
    pub(crate) fn repair_orphans(&self, request: &RepairOrphans) -> OrphanRepair {
        let (view, repair) = (self.inner.cluster.view(), &self.inner.repair);
        if view.topology.epoch() != request.epoch {
            return OrphanRepair { ticket: None, is_done: false };
        }
        let (ticket, mut is_done) = (request.ticket.unwrap_or_else(|| self.stamp()), true);
        for (tree, owners) in trees(&view, &request.partitions) {
            if !owners.contains(&self.inner.cluster.own()) {
                continue;
            }
            let is_meant = |node: &&NodeIndex| {
                if owners.contains(&request.target) {
                    **node == request.target
                } else {
                    self.dc_of(**node) == self.dc_of(request.target)
                }
            };
            for &peer in owners.iter().filter(is_meant) {
                if request.ticket.is_none() {
                    repair.compare_since(peer, Some(tree), ticket);
                }
                is_done &= repair.gap_since(peer, tree).is_none_or(|since| since > ticket);
            }
        }
        OrphanRepair { ticket: Some(ticket), is_done }
    }
}

/// The trees of `partitions`, each with its owners that are not lost.
fn trees<'a>(
    view: &'a View,
    partitions: &'a BTreeSet<Partition>,
) -> impl Iterator<Item = (MerkleTreeId, Vec<NodeIndex>)> + 'a {
    view.representatives().flat_map(move |(sets, keyspace)| {
        let existing =
            view.topology.partitions().iter().filter(|partition| partitions.contains(partition));
        existing.map(move |partition| {
            let owners = view.replicas(keyspace, partition).nodes.into_iter().map(|(node, _)| node);
            let owners = owners.filter(|node| !view.topology.is_lost(*node)).collect();
            (MerkleTreeId { sets, partition }, owners)
        })
    })
}
