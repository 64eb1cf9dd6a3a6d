//! Cluster-wide reports. Each node reports on itself, and the node that received the request gathers the results.

mod activity;
mod conditions;
mod hints;
mod listeners;
mod repair;
mod replication;
mod revocations;
mod scaling;
mod status;
mod storage;
mod summary;
mod tombstones;
mod short;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::large::is_large;
use atoll_protocol::wire::{Feature, HintsCommand, PeerReply, PeerRequest, RepairCommand, Reply};
use futures_util::future::{join, join_all};

use super::accounts::Accounts;
use super::console_logins::ConsoleLogins;
use super::parts::ServiceParts;
use super::sizes::Sizes;
use crate::cluster::net::CallError;
use crate::telemetry::audit::AuditLog;
use crate::telemetry::protocols::Protocols;

pub(super) use short::ShortReport;
pub use summary::SummaryAnswer;

/// Reports on this node, and gathers those of others.
pub(crate) struct Reports {
    pub(super) parts: Arc<ServiceParts>,
    /// The number of open client connections.
    pub(super) clients: AtomicU32,
    pub(super) protocols: Protocols,
    pub(super) accounts: Accounts,
    pub(super) audit: AuditLog,
    pub(super) sizes: Arc<Sizes>,
    pub(super) console: ConsoleLogins,
}

/// The cluster-wide reports of wire format 1. A new one is a [`NodeMethod`](atoll_protocol::wire::NodeMethod).
pub(super) enum Report {
    Status,
    Storage,
    Repair(RepairCommand),
    Hints(HintsCommand),
    Tombstones,
    Conditions,
    Activity,
    Listeners,
    Scaling,
    Revocations { lists: String },
}

/// One node's reply, or the reason why there is none.
pub(super) struct NodeAnswer<T> {
    pub(super) node: Name,
    pub(super) dc: Name,
    pub(super) told: Result<T, String>,
}

impl Reports {
    /// Gathers the reports that `request` is for.
    pub(super) async fn gather(&self, request: Report, deadline: MonoTime) -> Reply {
        let deadline = self.gather_deadline(deadline);
        match request {
            Report::Repair(command) => self.repair(command, deadline).await,
            Report::Hints(command) => self.hints(&command, deadline).await,
            Report::Tombstones => self.tombstones(deadline).await,
            Report::Conditions => self.conditions(deadline).await,
            Report::Activity => self.activity(deadline).await,
            Report::Listeners => self.listeners(deadline).await,
            Report::Storage => self.storage(deadline).await,
            Report::Scaling => self.scaling(deadline).await,
            Report::Revocations { lists } => self.revocations(&lists, deadline).await,
            Report::Status => self.status(deadline).await,
        }
    }

    /// Whether the cluster has so many nodes that its reports are summarized.
    pub(super) fn is_large(&self) -> bool {
        is_large(self.parts.deps.cluster.view().topology.node_indices().count())
    }

    /// When to stop waiting for peers. A large cluster keeps a quarter of the time to assemble and send the report.
    pub(super) fn gather_deadline(&self, deadline: MonoTime) -> MonoTime {
        let now = self.parts.deps.env.mono();
        if self.is_large() { now.after(deadline.since(now) * 3 / 4) } else { deadline }
    }

    /// Runs `job`, whose cost grows with the cluster. In a large cluster, it runs on a blocking thread.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.is_large() { self.parts.deps.env.blocking(job).await } else { job() }
    }

    /// Sends `request` to all peers, and awaits `own` for this node. Returns the results in topology order.
    pub(super) async fn everyone<T>(
        &self,
        request: &PeerRequest,
        deadline: MonoTime,
        own: impl Future<Output = T>,
        read: impl Fn(PeerReply) -> Option<T>,
    ) -> Vec<NodeAnswer<T>> {
        self.everyone_short(request, None, deadline, own, read).await
    }

    /// Like `everyone`, but sends the request `short` to the peers that support it.
    async fn everyone_short<T>(
        &self,
        request: &PeerRequest,
        short: Option<&PeerRequest>,
        deadline: MonoTime,
        own: impl Future<Output = T>,
        read: impl Fn(PeerReply) -> Option<T>,
    ) -> Vec<NodeAnswer<T>> {
        let view = self.parts.deps.cluster.view();
        let (own_index, peers) = (self.parts.deps.cluster.own(), &self.parts.deps.peers);
        let others = view.topology.node_indices().filter(|&index| index != own_index);
        let asked = others.map(async |index| match self.check_supports(index, request) {
            Ok(()) => {
                let request = if self.shortens(index) { short.unwrap_or(request) } else { request };
                (index, peers.query(index, request, deadline, &read).await)
            }
            Err(reason) => (index, Err(reason)),
        });
        let (own, mut told) = join(own, join_all(asked)).await;
        told.push((own_index, Ok(own)));
        told.sort_unstable_by_key(|(index, _)| *index);
        let named = |(index, told)| {
            let node = view.topology.node(index)?;
            Some(NodeAnswer { node: node.name.clone(), dc: view.dc_name(node.dc)?.clone(), told })
        };
        told.into_iter().filter_map(named).collect()
    }

    fn shortens(&self, node: NodeIndex) -> bool {
        self.parts.directory.knows(node, Feature::LargeClusters)
    }

    /// Checks that a call is sent only to a node that decodes it.
    fn check_supports(&self, node: NodeIndex, request: &PeerRequest) -> Result<(), String> {
        let directory = &self.parts.directory;
        if !matches!(request, PeerRequest::Call(_)) || directory.knows(node, Feature::Extensions) {
            return Ok(());
        }
        Err(match directory.is_known(node) {
            true => "its release does not support this request".to_owned(),
            false => CallError::NotSent.to_string(),
        })
    }

    /// The number of open client connections.
    pub(crate) fn clients(&self) -> u32 {
        self.clients.load(Ordering::Relaxed)
    }
}
