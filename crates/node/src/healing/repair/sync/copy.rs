//! A leader's pass over its trees: repair with a majority of the source, then with a majority of the target.

use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::cut_reason;
use futures_util::stream::{self, StreamExt};

use super::jobs::SharedJob;
use super::plan::{PlacedTree, Plan, Runs};
use super::probe::{Probe, Ready};
use super::{OTHER_TOPOLOGY, Syncs};
use crate::healing::repair::error::RepairError;
use crate::healing::repair::exchange::Compared;
use crate::healing::repair::pace::Purpose;
use crate::healing::repair::reconcile::describe;
use crate::healing::repair::scope::Scope;
use crate::healing::repair::state::Initiator;
use crate::healing::repair::{EXCHANGES_MAX, MerkleTreeId};

use crate::telemetry::counters::Counter;

/// The number of trees per batch. A batch needs one comparison of roots and one confirmation per peer.
const BATCH_TREES: usize = 16;

/// The timeout for a peer to confirm a repair. It must first sync its log, possibly on a busy disk.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// One attempt at each unfinished tree. The next poll starts another pass for those that fail.
pub(super) struct Pass<'a> {
    pub(super) syncs: &'a Syncs,
    pub(super) plan: Plan,
    pub(super) job: SharedJob,
}

impl Pass<'_> {
    pub(super) async fn run(&self, trees: &[PlacedTree]) {
        let groups = trees.chunk_by(|left, right| left.id.sets == right.id.sets);
        let batches: Vec<&[PlacedTree]> =
            groups.flat_map(|group| group.chunks(BATCH_TREES)).collect();
        stream::iter(batches).for_each_concurrent(EXCHANGES_MAX, |batch| self.copy(batch)).await;
        self.job.lock().is_copying = false;
    }

    async fn copy(&self, batch: &[PlacedTree]) {
        let fetched: Vec<(&PlacedTree, Runs)> =
            self.repair_majority(self.plan.source, batch.iter().collect()).await;
        let fetched: Vec<&PlacedTree> = fetched.into_iter().map(|(tree, _)| tree).collect();
        let copied: Vec<(&PlacedTree, Runs)> =
            self.repair_majority(self.plan.target, fetched).await;
        let Some(group) = copied.first().map(|(tree, _)| tree.id.sets) else { return };
        // The writes reached the target through this node, so confirm that it has not lost or handed over any meanwhile.
        let partitions: Vec<Partition> = copied.iter().map(|(tree, _)| tree.id.partition).collect();
        let kept: Vec<Partition> =
            self.repair_with(self.syncs.deps.cluster.own(), group, partitions).await;
        let mut job = self.job.lock();
        if job.regroupings == self.plan.view.regroupings() {
            let copied = copied.into_iter().filter(|(tree, _)| kept.contains(&tree.id.partition));
            job.copied.extend(copied.map(|(tree, nodes)| (tree.id, nodes)));
        }
    }

    /// Repairs `trees` with one owner in `dc` after another. Returns the trees that were repaired with a majority of their
    /// owners, each with the nodes that took part.
    async fn repair_majority<'t>(
        &self,
        dc: DcIndex,
        trees: Vec<&'t PlacedTree>,
    ) -> Vec<(&'t PlacedTree, Runs)> {
        let Some(group) = trees.first().map(|tree| tree.id.sets) else { return Vec::new() };
        let own = self.syncs.deps.cluster.own();
        let leader: Runs = self.plan.ready.get(&own).map(|run| (own, *run)).into_iter().collect();
        let mut trees: Vec<(&PlacedTree, Runs)> =
            trees.into_iter().map(|tree| (tree, leader.clone())).collect();
        let mut peers: Vec<(NodeIndex, u64)> =
            self.plan.ready.clone().into_iter().filter(|(node, _)| *node != own).collect();
        // A node that has failed may cost a timeout, so it comes last.
        sort::by_cached_key(&mut peers, |(node, _)| self.job.lock().obstacles.contains_key(node));
        for (peer, run) in peers {
            let wanted: Vec<Partition> = trees
                .iter()
                .filter(|(tree, nodes)| {
                    tree.replicas.nodes.contains(&(peer, dc))
                        && !self.plan.is_majority(tree, dc, nodes)
                })
                .map(|(tree, _)| tree.id.partition)
                .collect();
            let repaired: Vec<Partition> = self.repair_with(peer, group, wanted).await;
            for (_, nodes) in
                trees.iter_mut().filter(|(tree, _)| repaired.contains(&tree.id.partition))
            {
                nodes.insert(peer, run);
            }
        }
        trees.retain(|(tree, nodes)| self.plan.is_majority(tree, dc, nodes));
        trees
    }

    /// Repairs `partitions` with `node`, unless that is the local node. Returns the partitions that `node` confirms, and records
    /// why the others failed.
    async fn repair_with(
        &self,
        node: NodeIndex,
        group: PlacementGroup,
        mut partitions: Vec<Partition>,
    ) -> Vec<Partition> {
        if partitions.is_empty() || self.is_obsolete() {
            return Vec::new();
        }
        let wanted = partitions.len();
        let confirmed = async move {
            if node != self.syncs.deps.cluster.own() {
                partitions = self.compare(node, group, partitions).await.map_err(describe)?;
            }
            self.confirm(node, group, partitions).await
        };
        let confirmed: Vec<Partition> =
            confirmed.await.map_err(|reason| self.blame(node, reason)).unwrap_or_default();
        if confirmed.len() == wanted {
            self.job.lock().obstacles.remove(&node);
        }
        confirmed
    }

    /// The partitions in which both nodes now have everything that either had before.
    async fn compare(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Vec<Partition>, RepairError> {
        let initiator: &Initiator = &self.syncs.initiator;
        let scope: Scope = initiator.open_scope(peer, group, partitions.clone()).await?;
        let Compared { differing, mut equal, .. } =
            initiator.differing(peer, group, partitions).await?;
        for partition in differing {
            if self.is_obsolete() {
                break;
            }
            initiator.counters.increment(Counter::PartitionsDiffered);
            let mut repaired = initiator.begin_repair(Purpose::Transfer);
            let tree = MerkleTreeId { sets: group, partition };
            match initiator.repair_soon(peer, tree, &mut repaired).await {
                // Leave the partition for the next pass. If a replica had only missed a purge, that pass finds no difference.
                Ok(()) if repaired.has_purged() => {
                    self.blame(peer, "a replica rejects values as purged; if this persists, see `atoll repair restore --help`".to_owned());
                }
                Ok(()) => equal.push(partition),
                Err(RepairError::Gone) => return Err(RepairError::Gone),
                Err(error) => self.blame(peer, describe(error)),
            }
            initiator.rest(peer, &mut repaired.step).await;
        }
        initiator.close_scope(scope, equal).await
    }

    async fn confirm(
        &self,
        node: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Vec<Partition>, String> {
        let wanted = partitions.len();
        let probe =
            Probe { planned: self.plan.view.topology.epoch(), repaired: Some((group, partitions)) };
        let ready: Ready = self
            .syncs
            .probe(node, &probe, self.syncs.deps.env.mono().after(CONFIRM_TIMEOUT))
            .await?;
        if self.plan.ready.get(&node) != Some(&ready.run) {
            return Err("it has restarted or lost records".to_owned());
        }
        if ready.keyspaces != self.plan.view.sets_digest() {
            return Err(OTHER_TOPOLOGY.to_owned());
        }
        if ready.confirmed.len() < wanted {
            self.blame(node, "it is handing partitions over".to_owned());
        }
        Ok(ready.confirmed)
    }

    /// Whether the client has gone, or the trees now cover other keyspaces.
    fn is_obsolete(&self) -> bool {
        self.syncs.deps.cluster.view().regroupings() != self.plan.view.regroupings()
            || self.job.lock().is_abandoned(self.syncs.deps.env.mono())
    }

    fn blame(&self, node: NodeIndex, reason: String) {
        self.job.lock().obstacles.insert(node, cut_reason(reason));
    }
}
