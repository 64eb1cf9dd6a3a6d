//! Which serial keys this node refuses, because acknowledged writes may be lost (`protocol::topology::Doubts`).
//!
//! Coordinators refuse the keys that their topology lists, and replicas reject requests that were planned before that. Until the
//! voters have recorded a doubt, only the node that raised it knows it, and its replica takes no part in any request for these keys.

use std::sync::Arc;

use atoll_protocol::directory::Source;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Doubts;

use super::{Cluster, View};

impl Cluster {
    /// The doubts of this node that the voters have not recorded yet.
    pub(crate) fn unrecorded_doubts(&self) -> Option<Arc<Doubts>> {
        self.doubts.load_full()
    }

    pub(crate) fn add_doubts(&self, new: &Doubts) {
        self.doubts.rcu(|before| {
            let mut all = new.clone();
            all.join(before.as_deref().cloned().unwrap_or_default());
            Some(Arc::new(all))
        });
    }

    /// Forgets the doubts that are `recorded` in this node's topology, unless more were added meanwhile.
    pub(crate) fn forget_doubts(&self, recorded: Arc<Doubts>) {
        self.doubts.compare_and_swap(&Some(recorded), None);
    }

    /// Whether `partition` of `keyspace` is in doubt; without a partition, whether any is.
    pub(crate) fn is_in_doubt(&self, keyspace: KeyspaceId, partition: Option<Partition>) -> bool {
        // In this order, because a doubt enters the topology before it is forgotten here.
        keyspace.is_serial()
            && (self.has_unrecorded_doubt(keyspace, partition)
                || self.view.load().topology.doubts().covers(keyspace, partition))
    }

    pub(super) fn has_unrecorded_doubt(
        &self,
        keyspace: KeyspaceId,
        partition: Option<Partition>,
    ) -> bool {
        self.doubts.load().as_ref().is_some_and(|doubts| doubts.covers(keyspace, partition))
    }
}

impl View {
    /// The doubts that arise if node `own` has lost its data in `partitions` of `keyspaces`, which have the same placement, and has
    /// copied that of all intact replicas.
    pub(crate) fn doubts(
        &self,
        own: NodeIndex,
        keyspaces: &[KeyspaceId],
        mut partitions: Vec<Partition>,
        is_intact: impl Fn(NodeIndex) -> bool,
    ) -> Doubts {
        let mut doubts = Doubts::default();
        let serial =
            keyspaces.iter().filter(|id| id.is_serial()).find_map(|id| self.keyspaces.by_id(*id));
        let Some((keyspace, name)) = serial.zip(self.node_name(own)) else { return doubts };
        let source = |owner| Source::copied(owner, &is_intact);
        partitions.retain(|partition| {
            let replicas = self.replicas(keyspace, *partition);
            let others: Vec<_> =
                replicas.complete().filter(|(node, _)| *node != own).map(source).collect();
            replicas.is_complete(own) && !Source::are_enough(&others)
        });
        doubts.add(name, keyspaces, &partitions);
        doubts
    }
}
