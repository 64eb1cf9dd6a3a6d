//! This node's part in the pending moves and factor changes. It is computed once per view, and shared by all workers.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::KeyspaceId;

use super::Moves;
use super::factors::{Share, shares};
use super::plan::{Incoming, incoming, is_handing_over};
use crate::cluster::state::{Cluster, View};

pub(super) struct Transfers {
    pub(super) view: Arc<View>,
    /// The partitions that this node takes over.
    pub(super) incoming: Vec<Incoming>,
    /// The incoming moves that are in the joint phase.
    pub(super) joint: Vec<Incoming>,
    /// This node's future partitions of each known keyspace whose factors change. Equal changes have one allocation.
    pub(super) shares: VecMap<KeyspaceId, Arc<[Share]>>,
    /// Whether other nodes are taking partitions over from this one.
    pub(super) is_handing_over: bool,
}

impl Transfers {
    fn new(cluster: &Cluster, view: Arc<View>) -> Self {
        let incoming = incoming(cluster, &view);
        let joint = incoming.iter().filter(|incoming| incoming.joint.is_some()).cloned().collect();
        let mut computed = VecMap::<_, Option<Arc<[Share]>>>::new();
        let shares = view
            .topology
            .factor_changes()
            .filter_map(|(id, next)| {
                let current: Vec<_> = view.keyspaces.by_id(id)?.pairs(&view.topology).collect();
                let change =
                    (view.replica_sets_by_id(id), current, next.factors.clone(), next.joint);
                let compute = || shares(cluster, &view, id).map(Arc::from);
                Some((id, computed.entry(change).or_insert_with(compute).clone()?))
            })
            .collect();
        Self { is_handing_over: is_handing_over(cluster, &view), view, incoming, joint, shares }
    }
}

impl Moves {
    /// The transfers of the current view.
    pub(super) async fn transfers(&self) -> Arc<Transfers> {
        let mut cached = self.inner.transfers.lock().await;
        let cluster = self.inner.deps.cluster.clone();
        let view = cluster.view();
        if let Some(current) =
            cached.as_ref().filter(|transfers| Arc::ptr_eq(&transfers.view, &view))
        {
            return current.clone();
        }
        let changing =
            view.topology.factor_changes().count() * view.topology.partitions().count() as usize;
        let size = view.topology.moves().len() + changing;
        let transfers =
            self.inner.deps.env.walk(size, move || Transfers::new(&cluster, view)).await;
        cached.insert(Arc::new(transfers)).clone()
    }

    /// Runs `job` on the current transfers, on a blocking thread if they are many.
    pub(super) async fn with_transfers<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Self, &Transfers) -> T + Send + 'static,
    ) -> T {
        let transfers = self.transfers().await;
        let size = transfers.incoming.len()
            + transfers.shares.values().map(|shares| shares.len()).sum::<usize>();
        let moves = self.clone();
        self.inner.deps.env.walk(size, move || job(&moves, &transfers)).await
    }
}
