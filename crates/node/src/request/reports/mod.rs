//! Cluster-wide reports. Each node reports on itself, and the node that received the request gathers the results.

mod activity;
mod conditions;
mod hints;
mod listeners;
mod replication;
mod revocations;
mod status;
mod storage;
mod summary;
mod round_trips;
mod short;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::large::is_large;
use atoll_protocol::wire::{
    self, HintsCommand, PeerReply, PeerRequest, RepairCommand, Reply, ScaleReply, ScaleRequest,
};
use futures_util::future::join;

use super::accounts::Accounts;
use super::console_logins::ConsoleLogins;
use super::parts::ServiceParts;
use super::sizes::Sizes;
use crate::cluster::net::{Peers, variant};
use crate::cluster::state::Cluster;
use crate::request::coordinator::Coordinator;
use crate::runtime::env::Env;
use crate::runtime::join::join_all;
use crate::store::replica::Replica;
use crate::telemetry::audit::AuditLog;
use crate::telemetry::protocols::Protocols;

pub(super) use round_trips::RoundTrips;
pub(super) use short::ShortReport;

/// Reports on this node, and gathers those of others.
pub(crate) struct Reports {
    pub(super) env: Env,
    pub(super) cluster: Arc<Cluster>,
    pub(super) peers: Arc<Peers>,
    pub(super) replica: Replica,
    pub(super) coordinator: Coordinator,
    pub(super) parts: Arc<ServiceParts>,
    /// The number of open client connections.
    pub(super) clients: AtomicU32,
    pub(super) protocols: Protocols,
    pub(super) accounts: Arc<Accounts>,
    pub(super) audit: AuditLog,
    pub(super) sizes: Arc<Sizes>,
    pub(super) console: ConsoleLogins,
    pub(super) round_trips: RoundTrips,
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
        /// Gathers the replies of one variant, as a `$report` for each node.
        macro_rules! each {
            ($variant:ident $(($command:expr))?, $report:ident, $own:expr) => {{
                let request = PeerRequest::$variant$(($command))?;
                let read = variant!(PeerReply::$variant(report) => report);
                let answers = self.everyone(&request, deadline, async { $own }, read).await;
                let report = |NodeAnswer { node, dc, told }| wire::$report { node, dc, told };
                answers.into_iter().map(report).collect()
            }};
        }
        let ServiceParts { repair, purge, scaling, .. } = &*self.parts;
        match request {
            Report::Repair(command) => {
                Reply::Repair(each!(Repairs(command), RepairReport, repair.command(command)))
            }
            Report::Tombstones => {
                Reply::Tombstones(each!(Tombstones, TombstonesReport, purge.status()))
            }
            Report::Conditions => {
                let own = self.own_conditions(deadline);
                Reply::Conditions(each!(Conditions, ConditionsReport, own.await))
            }
            Report::Activity => {
                Reply::Activity(each!(Activity, ActivityReport, self.own_activity()))
            }
            Report::Listeners => {
                Reply::Listeners(each!(Listeners, ListenersReport, self.own_listeners()))
            }
            Report::Storage => {
                Reply::Storage(each!(Storage, StorageReport, self.own_storage().await))
            }
            Report::Hints(command) => self.hints(&command, deadline).await,
            Report::Scaling => {
                // Only the node that makes a datacenter's scaling decisions returns a status.
                let read = variant!(PeerReply::Scale(ScaleReply::Status(status)) => status);
                let request = PeerRequest::Scale(ScaleRequest::Status);
                let all = self.everyone(&request, deadline, async { scaling.status() }, read).await;
                Reply::Scaling(
                    all.into_iter().filter_map(|report| report.told.ok().flatten()).collect(),
                )
            }
            Report::Revocations { lists } => self.revocations(&lists, deadline).await,
            Report::Status => self.status(deadline).await,
        }
    }

    /// Whether the cluster has so many nodes that its reports are summarized.
    pub(super) fn is_large(&self) -> bool {
        is_large(self.cluster.view().topology.node_indices().count())
    }

    /// When to stop waiting for peers. A large cluster keeps a quarter of the time to assemble and send the report.
    pub(super) fn gather_deadline(&self, deadline: MonoTime) -> MonoTime {
        let now = self.env.mono();
        if self.is_large() { now.after(deadline.since(now) * 3 / 4) } else { deadline }
    }

    /// Runs `job`, whose cost grows with the cluster. In a large cluster, it runs on a blocking thread.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.is_large() { self.env.blocking(job).await } else { job() }
    }

    /// Sends `request` to all peers, and awaits `own` for this node. Returns the results in topology order.
    pub(super) async fn everyone<T: Send + 'static>(
        &self,
        request: &PeerRequest,
        deadline: MonoTime,
        own: impl Future<Output = T>,
        read: impl Fn(PeerReply) -> Option<T> + Sync,
    ) -> Vec<NodeAnswer<T>> {
        let peers = &self.peers;
        self.ask_each(own, |node| peers.invoke(node, request, deadline).read(&read)).await
    }

    /// Like `everyone`, with any call.
    pub(super) async fn ask_each<
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send,
    >(
        &self,
        own: impl Future<Output = T>,
        ask: impl Fn(NodeIndex) -> F + Sync,
    ) -> Vec<NodeAnswer<T>> {
        let (view, own_index) = (self.cluster.view(), self.cluster.own());
        let others = view.topology.node_indices().filter(|&index| index != own_index);
        let asked = others.map(|index| {
            let ask = &ask;
            async move { (index, ask(index).await) }
        });
        let (own, mut told) = join(own, join_all(asked)).await;
        told.push((own_index, Ok(own)));
        sort::by_key(&mut told, |(index, _)| *index);
        let named = |(index, told)| {
            let node = view.topology.node(index)?;
            Some(NodeAnswer { node: node.name.clone(), dc: view.dc_name(node.dc)?.clone(), told })
        };
        told.into_iter().filter_map(named).collect()
    }

    /// The number of open client connections.
    pub(crate) fn clients(&self) -> u32 {
        self.clients.load(Ordering::Relaxed)
    }
}
