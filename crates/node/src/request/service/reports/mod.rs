//! What operators ask of a cluster: each node reports on itself, and the one that is asked gathers the reports of all.

mod activity;
mod conditions;
mod hints;
mod listeners;
mod metrics;
mod repair;
mod revocations;
mod scaling;
mod status;
mod storage;
mod summary;
mod tombstones;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest, Reply, Request};
use futures_util::future::{join, join_all};

use super::ServiceParts;
use crate::telemetry::protocols::Protocols;

pub use metrics::metric_definitions;
pub use summary::SummaryAnswer;

/// Reports on this node, and gathers those of others.
pub(super) struct Reports {
    pub(super) parts: Arc<ServiceParts>,
    /// Connections of clients.
    pub(super) clients: AtomicU32,
    pub(super) protocols: Protocols,
}

/// What one node said, or why it said nothing.
struct NodeAnswer<T> {
    node: Name,
    dc: Name,
    told: Result<T, String>,
}

impl Reports {
    /// Gathers the reports that `request` is for.
    pub(super) async fn gather(&self, request: Request, deadline: MonoTime) -> Reply {
        match request {
            Request::Repair(command) => self.repair(command, deadline).await,
            Request::Hints(command) => self.hints(&command, deadline).await,
            Request::Tombstones => self.tombstones(deadline).await,
            Request::Conditions => self.conditions(deadline).await,
            Request::Activity => self.activity(deadline).await,
            Request::Listeners => self.listeners(deadline).await,
            Request::Storage => self.storage(deadline).await,
            Request::Scaling => self.scaling(deadline).await,
            Request::Revocations { lists } => self.revocations(&lists, deadline).await,
            _ => self.status(deadline).await,
        }
    }

    /// What every node says to `request`, this one in its `own` words, in the order of the topology.
    async fn everyone<T>(
        &self,
        request: &PeerRequest,
        deadline: MonoTime,
        own: impl Future<Output = T>,
        read: impl Fn(PeerReply) -> Option<T>,
    ) -> Vec<NodeAnswer<T>> {
        let view = self.parts.deps.cluster.view();
        let (own_index, peers) = (self.parts.deps.cluster.own(), &self.parts.deps.peers);
        let others = view.topology.node_indices().filter(|&index| index != own_index);
        let asked =
            others.map(async |index| (index, peers.query(index, request, deadline, &read).await));
        let (own, mut told) = join(own, join_all(asked)).await;
        told.push((own_index, Ok(own)));
        told.sort_unstable_by_key(|(index, _)| *index);
        let named = |(index, told)| {
            let node = view.topology.node(index)?;
            Some(NodeAnswer { node: node.name.clone(), dc: view.dc_name(node.dc)?.clone(), told })
        };
        told.into_iter().filter_map(named).collect()
    }

    /// Connections of clients.
    pub(in crate::request::service) fn clients(&self) -> u32 {
        self.clients.load(Ordering::Relaxed)
    }
}
