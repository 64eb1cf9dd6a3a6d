//! An index of the trees that this node keeps, and of those that it shares with each peer. It is built once for each placement.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;

use crate::cluster::state::{Cluster, PerReplica, View};
use crate::runtime::env::Env;

/// One tree that two nodes have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MerkleTreeId {
    /// The placement group of the tree's keyspaces.
    pub sets: PlacementGroup,
    /// Its partition.
    pub partition: Partition,
}

/// The replicas of a tree, in preference order within each datacenter.
pub(super) type Owners = PerReplica<(NodeIndex, DcIndex)>;

/// The trees of one node in one placement.
#[derive(Default)]
pub(super) struct OwnedTrees {
    /// The [`View::placement_version`] for which this index was built.
    placement: (Epoch, u64),
    /// All trees of this node with their owners, sorted by tree ID.
    pub(super) all: Vec<(MerkleTreeId, Owners)>,
    /// The positions in `all` of the trees that each node keeps.
    by_node: VecMap<NodeIndex, Vec<u32>>,
}

/// Keeps the [`OwnedTrees`] of the current view.
pub(super) struct OwnedIndex {
    cluster: Arc<Cluster>,
    latest: Mutex<Option<Arc<OwnedTrees>>>,
    /// Held while the index is built, so that the repair workers of all peers share one build.
    building: tokio::sync::Mutex<()>,
}

impl OwnedTrees {
    /// Builds the index of the trees that `own` replicates. It visits every partition of every placement group.
    pub(super) fn new(view: &View, own: NodeIndex) -> Self {
        let mut owned = Self { placement: view.placement_version(), ..Self::default() };
        for (sets, keyspace) in view.representatives() {
            for partition in view.topology.partitions().iter() {
                let owners = view.replicas(keyspace, partition).nodes;
                if owners.iter().any(|(node, _)| *node == own) {
                    owned.all.push((MerkleTreeId { sets, partition }, owners));
                }
            }
        }
        for (position, (_, owners)) in (0..).zip(&owned.all) {
            for (node, _) in owners {
                owned.by_node.entry(*node).or_default().push(position);
            }
        }
        owned
    }

    /// The trees that `peer` keeps too, in ascending order.
    pub(super) fn shared_with(
        &self,
        peer: NodeIndex,
    ) -> impl Iterator<Item = &(MerkleTreeId, Owners)> {
        let positions = self.by_node.get(&peer).into_iter().flatten();
        positions.filter_map(|position| self.all.get(*position as usize))
    }
}

impl OwnedIndex {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, latest: Mutex::default(), building: tokio::sync::Mutex::default() }
    }

    /// The current trees. A large index is built off the request threads.
    pub(super) async fn get(self: &Arc<Self>, env: &Env) -> Arc<OwnedTrees> {
        let _alone = self.building.lock().await;
        let view = self.cluster.view();
        if let Some(owned) = self.cached(&view) {
            return owned;
        }
        let index = self.clone();
        env.walk(view.topology.partitions().count(), move || index.get_now()).await
    }

    /// The current trees, for callers that cannot wait.
    pub(super) fn get_now(&self) -> Arc<OwnedTrees> {
        let view = self.cluster.view();
        self.cached(&view).unwrap_or_else(|| {
            let owned = Arc::new(OwnedTrees::new(&view, self.cluster.own()));
            *self.latest.lock() = Some(owned.clone());
            owned
        })
    }

    fn cached(&self, view: &View) -> Option<Arc<OwnedTrees>> {
        self.latest.lock().clone().filter(|owned| owned.placement == view.placement_version())
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
    use atoll_protocol::topology::{Edit, KeyspaceSettings};

    use super::*;
    use crate::deps::tests::first_of_three;

    #[tokio::test]
    async fn the_index_is_rebuilt_only_when_replicas_change() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = first_of_three(&folder).cluster;
        let index = OwnedIndex::new(cluster.clone());
        let is_kept_after = |edit| {
            let before = index.get_now();
            let view = cluster.change_topology(cluster.view().topology.after(&[edit]).unwrap());
            assert_eq!(index.get_now().all, OwnedTrees::new(&view.unwrap(), cluster.own()).all);
            Arc::ptr_eq(&before, &index.get_now())
        };
        let keyspace = DEFAULT_KEYSPACE_ID;
        for factor in [2, 3] {
            let factors = vec![("eu".parse().unwrap(), factor)];
            assert!(!is_kept_after(Edit::Replicate { keyspace, factors }));
            assert!(!is_kept_after(Edit::JoinKeyspace(keyspace)));
            assert!(!is_kept_after(Edit::SettleKeyspace(
                keyspace,
                cluster.view().topology.epoch()
            )));
        }
        let mut settings = KeyspaceSettings::default();
        settings.keep_deletions = Some(std::time::Duration::from_hours(1));
        assert!(is_kept_after(Edit::for_extended_settings(keyspace, &settings).unwrap()));
    }
}
