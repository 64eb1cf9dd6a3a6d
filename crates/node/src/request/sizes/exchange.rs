//! Fetches the sizes of keyspaces from the *collector*: the one node that asks every node how much it stores.
//!
//! Invariant: a node collects at most twice per period, however many nodes ask. So messages grow linearly with the cluster.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::quota::{Collector, SizeCursor, SizeUpdate};
use atoll_protocol::time::MonoTime;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::local::LocalSizes;
use crate::cluster::net::PeerMethod;
use crate::request::parts::ServiceParts;
use crate::runtime::join::join_all;

/// The time between measurements in a cluster of up to 100 nodes.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// The time between measurements grows by this much per node, which limits the collector to 300 calls per second.
const PERIOD_PER_NODE: Duration = Duration::from_millis(10);

/// How long the collector waits for a node. Other nodes wait twice as long for the collector.
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks a peer  for the keyspace sizes that have changed since a cursor.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PollSizes {
    /// Asks for changes in the sizes that the peer itself stores.
    Share(SizeCursor),
    /// Asks for changes in the cluster-wide totals.
    Totals(SizeCursor),
}

pub(crate) struct Exchange {
    parts: Arc<ServiceParts>,
    local: Arc<Mutex<LocalSizes>>,
    /// The state that this node uses as the collector, and the earliest time at which it may poll the nodes again.
    collector: Arc<Mutex<(Collector, MonoTime)>>,
}

impl PeerMethod for PollSizes {
    const NAME: &'static str = "node.sizes";
    type Reply = Option<SizeUpdate>;
}

impl Exchange {
    pub(super) fn new(parts: Arc<ServiceParts>) -> Self {
        let boot = parts.facts.boot;
        Self {
            parts,
            local: Arc::new(Mutex::new(LocalSizes::new(boot))),
            collector: Arc::new(Mutex::new((Collector::new(boot), MonoTime::default()))),
        }
    }

    pub(crate) async fn serve(&self, poll: PollSizes) -> Option<SizeUpdate> {
        match poll {
            PollSizes::Share(known) => self.own_share(known).await,
            PollSizes::Totals(known) => Some(self.collect(known).await),
        }
    }

    pub(crate) fn is_collector(&self) -> bool {
        self.participants().first() == Some(&self.parts.deps.cluster.own())
    }

    pub(super) fn period(&self) -> Duration {
        let nodes = self.parts.deps.cluster.view().topology.node_indices().count();
        PERIOD_MIN.max(PERIOD_PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX))
    }

    /// Fetches the cluster-wide sizes that have changed since `known` from the node that collects them. If it does not answer,
    /// the next node is asked instead.
    pub(super) async fn totals(&self, known: SizeCursor) -> Option<SizeUpdate> {
        let deps = &self.parts.deps;
        for node in self.participants().into_iter().take(2) {
            if node == deps.cluster.own() {
                return Some(self.collect(known).await);
            }
            let deadline = deps.env.mono().after(2 * SHARE_TIMEOUT);
            let poll = PollSizes::Totals(known);
            if let Ok(Some(update)) = self.parts.deps.peers.invoke(node, &poll, deadline).await {
                return Some(update);
            }
        }
        None
    }

    /// The live nodes. The first one collects the results of all.
    fn participants(&self) -> Vec<NodeIndex> {
        let deps = &self.parts.deps;
        let view = deps.cluster.view();
        let measures = |node: &NodeIndex| *node == deps.cluster.own() || deps.lives(*node);
        view.topology.node_indices().filter(measures).collect()
    }

    async fn collect(&self, known: SizeCursor) -> SizeUpdate {
        let deps = &self.parts.deps;
        let mut state = self.collector.clone().lock_owned().await;
        if deps.env.mono() < state.1 {
            return state.0.totals().since(known);
        }
        let (view, deadline) = (deps.cluster.view(), deps.env.mono().after(SHARE_TIMEOUT));
        let nodes: Vec<NodeIndex> = self.participants();
        let mut calls = Vec::with_capacity(nodes.len());
        for &node in &nodes {
            calls.push(self.share_of(node, state.0.cursor(node), deadline));
        }
        let updates: Vec<Option<SizeUpdate>> = join_all(calls).await;
        let partitions = deps.replica.partitions();
        state.1 = deps.env.mono().after(self.period() / 2);
        let combine = move || {
            let answers = nodes
                .into_iter()
                .zip(updates)
                .filter_map(|(node, update)| Some((node, view.topology.node(node)?.dc, update?)));
            state.0.apply(answers.collect(), partitions);
            state.0.totals().since(known)
        };
        deps.env.blocking(combine).await
    }

    async fn share_of(
        &self,
        node: NodeIndex,
        known: SizeCursor,
        deadline: MonoTime,
    ) -> Option<SizeUpdate> {
        let deps = &self.parts.deps;
        if node == deps.cluster.own() {
            return deps.env.until(deadline, self.own_share(known)).await.flatten();
        }
        self.parts.deps.peers.invoke(node, &PollSizes::Share(known), deadline).await.ok().flatten()
    }

    async fn own_share(&self, known: SizeCursor) -> Option<SizeUpdate> {
        let (env, deps) = (&self.parts.deps.env, self.parts.deps.clone());
        // Wait for the lock with a timeout, so that calls do not pile up behind a stalled disk.
        let deadline = env.mono().after(SHARE_TIMEOUT);
        let mut local = env.until(deadline, self.local.clone().lock_owned()).await?;
        env.blocking(move || local.measure(&deps, known)).await
    }
}
