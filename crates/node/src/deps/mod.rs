//! The shared dependencies of a node's components. Each component receives the whole bundle.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::topology::Topology;

use crate::cluster::leases::Leases;
use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::runtime::workers::{Worker, Workers};
use crate::store::frontiers::FrontierStore;
use crate::store::index::Indexes;
use crate::store::meta::Meta;
use crate::store::replica::Replica;
use crate::telemetry::Tracer;
use crate::telemetry::conditions::Conditions;
use crate::telemetry::counters::Counters;

/// When this node proposes to close new keyspaces to clients without a grant (`control/topology/closing.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// Its topology file has `default_access`, or it belongs to `atoll dev`.
    Never,
    /// When an operator finalizes cluster version 8. Clients may already be using the cluster without grants.
    AtFinalization,
    /// Also in the first decision of a new cluster. The data directory has never served a client without a grant.
    AtFounding,
    /// Its topology file exists, but could not be read at startup. It refuses a finalization that depends on the file.
    Unknown,
}

/// The dependencies of a node's parts. Cheap to clone.
#[derive(Clone)]
pub struct Deps {
    /// Clocks and randomness.
    pub env: Env,
    /// The tasks that stop first at shutdown.
    pub tasks: Tasks,
    /// The tasks that stop after all writes have ended.
    pub storage_tasks: Tasks,
    /// Runs loops of background work.
    pub workers: Workers,
    /// Metric counters.
    pub counters: Counters,
    /// Active problems, which are reported to operators.
    pub conditions: Conditions,
    /// Records spans.
    pub tracer: Tracer,
    /// This node's metadata.
    pub meta: Arc<Meta>,
    /// The other nodes.
    pub peers: Arc<Peers>,
    /// The cluster as this node knows it.
    pub cluster: Arc<Cluster>,
    /// The leases and marks of local reads.
    pub leases: Arc<Leases>,
    /// This node's replica.
    pub replica: Replica,
    /// The replica's purge frontiers.
    pub frontiers: FrontierStore,
    /// The replica's secondary indexes.
    pub indexes: Indexes,
    /// When this node closes new keyspaces.
    pub closing: Closing,
}

impl Deps {
    /// The serving state that other replicas may rely on: a node with an unrecorded doubt still counts as refilling.
    pub(crate) fn standing_for_peers(&self) -> ServingState {
        // In this order, because a refill raises its doubts before it serves.
        let standing = self.replica.standing();
        let is_held =
            self.cluster.unrecorded_doubts().is_some() && !seeded_bug(Mutant::DoubtNotAnnounced);
        if is_held { ServingState::Filling } else { standing }
    }

    /// Whether a peer has a later topology, which may list that peer's doubts, or further serial keyspaces.
    pub(crate) fn may_lack_doubts(&self) -> bool {
        self.peers.is_outdated(self.cluster.view().topology.epoch())
    }

    /// Starts a worker for each other node of the cluster, also for those that join later.
    pub fn start_for_each_peer<W: Worker>(
        &self,
        name: &'static str,
        worker: impl Fn(NodeIndex) -> W + Send + 'static,
    ) {
        let (cluster, tasks) = (self.cluster.clone(), self.tasks.clone());
        let (workers, starting) = (self.workers.clone(), tasks.clone());
        let mut known = BTreeSet::from([cluster.own()]);
        let mut start_new = move |topology: &Topology| {
            let new = topology.node_indices().filter(|&node| known.insert(node));
            new.for_each(|peer| workers.start(&starting, name, worker(peer)));
        };
        let mut epoch = cluster.view().topology.epoch();
        start_new(&cluster.view().topology);
        self.tasks.spawn("new-peers", async move {
            loop {
                tokio::select! {
                    biased;
                    () = tasks.cancelled() => return,
                    later = cluster.later_epoch(epoch) => epoch = later,
                }
                start_new(&cluster.view().topology);
            }
        });
    }

    /// Whether `node` is this node or a live peer.
    pub fn lives(&self, node: NodeIndex) -> bool {
        node == self.cluster.own() || self.peers.liveness(node) == Liveness::Alive
    }

    /// Whether this node is the first live voter, which proposes the cluster's automatic topology changes.
    pub fn is_first_live_voter(&self, topology: &Topology) -> bool {
        topology.voters().iter().find(|voter| self.lives(**voter)) == Some(&self.cluster.own())
    }

    /// Syncs the replica, then switches to a new incarnation.
    ///
    /// Required if the replica may have lost its own writes while other nodes still have them: a later counter of the same
    /// incarnation would claim to have seen them.
    ///
    /// # Errors
    /// A description of the failure. The incarnation in use is unchanged.
    pub async fn renew_incarnation(&self) -> Result<(), String> {
        let (replica, meta) = (self.replica.clone(), self.meta.clone());
        let fresh = Incarnation(self.env.random_u64());
        let renew = move || {
            replica.sync().map_err(|error| error.to_string())?;
            meta.replace_incarnation(fresh).map_err(|error| error.to_string())
        };
        self.env.blocking(renew).await?;
        self.replica.begin_incarnation(fresh);
        tracing::warn!(incarnation = %fresh, "records of this node are elsewhere: new incarnation");
        Ok(())
    }
}
