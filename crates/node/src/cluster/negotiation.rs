//! Learns the features of the members that this node has never met, by asking the peers that have.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{Feature, Features, PeerReply, PeerRequest};
use parking_lot::Mutex;

use super::features::Party;
use super::net::Peers;
use super::state::Cluster;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::runtime::join::join_all;

/// How many peers a node in a large cluster asks at once. Replies are large: they list every node.
const ASKED_MAX: usize = 2;
/// The interval between such requests in a large cluster, and between requests to all peers in a small one.
const ASK_SOME_EVERY: Duration = Duration::from_secs(2);
const ASK_ALL_EVERY: Duration = Duration::from_secs(30);
/// The timeout of a request: many round trips between regions.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting command checks again: about one round trip between regions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long after its start a node expects to learn the features of all peers, also on a busy machine.
const LEARNING_PERIOD: Duration = Duration::from_secs(15);

/// The reported features of disconnected nodes, which the caller stores. A connected node is about to announce its own.
pub(crate) type Reported = Vec<(NodeIndex, Features)>;

pub(crate) struct Negotiation {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    started: MonoTime,
    /// When a new peer was last asked.
    asked: Mutex<Option<MonoTime>>,
}

impl Negotiation {
    pub(crate) fn new(env: Env, cluster: Arc<Cluster>, peers: Arc<Peers>) -> Self {
        Self { started: env.mono(), env, cluster, peers, asked: Mutex::default() }
    }

    /// Whether this node has just started in an existing cluster, and may yet learn that a command is supported.
    pub(crate) fn is_pending(&self) -> bool {
        let topology = &self.cluster.view().topology;
        self.env.mono().since(self.started) < LEARNING_PERIOD
            && topology.epoch() > Epoch(1)
            && topology.cluster_version() < ClusterVersion::LATEST
            && self.cluster.features.has_unknown_member()
    }

    /// Waits while the negotiation [is pending](Self::is_pending), for at most half the time until `deadline`.
    pub(crate) async fn wait(&self, deadline: MonoTime) {
        let env = &self.env;
        let limit = env.mono().after(deadline.since(env.mono()) / 2);
        while self.is_pending() && env.mono() < limit {
            env.sleep_until(limit.min(env.mono().after(POLL_INTERVAL))).await;
        }
    }

    /// Asks a peer that has just connected.
    pub(crate) async fn ask_new_peer(&self, peer: NodeIndex) -> Reported {
        if self.env.thresholds().is_large(&self.cluster.view().topology) {
            let (mut asked, now) = (self.asked.lock(), self.env.mono());
            if asked.is_some_and(|asked| now.since(asked) < ASK_SOME_EVERY) {
                return Vec::new();
            }
            *asked = Some(now);
        }
        self.ask(peer).await
    }

    /// Keeps asking while a member is unknown. Never returns.
    pub(crate) async fn watch<F: Future<Output: Send + 'static> + Send>(
        &self,
        store: impl Fn(Reported) -> F + Sync,
    ) {
        let (Self { env, cluster, .. }, store) = (self, &store);
        loop {
            let topology = cluster.view().topology.clone();
            let mut pause = ASK_ALL_EVERY;
            if cluster.features.has_unknown_member() {
                let mut peers: Vec<_> = topology.node_indices().collect();
                peers.retain(|node| self.peers.is_connected(*node));
                if env.thresholds().is_large(&topology) {
                    sort::by_cached_key(&mut peers, |_| env.random_u64());
                    peers.truncate(ASKED_MAX);
                    pause = ASK_SOME_EVERY;
                }
                let learn = |peer| async move { store(self.ask(peer).await).await };
                join_all(peers.into_iter().map(learn)).await;
            }
            env.until(env.mono().after(pause), cluster.later_epoch(topology.epoch())).await;
        }
    }

    async fn ask(&self, peer: NodeIndex) -> Reported {
        let Self { env, cluster, peers, .. } = self;
        if cluster.others().all(|node| node == peer || cluster.features.has_announced(node))
            || !peers.supports(Party::Node(peer), Feature::Changes).is_yes()
            || seeded_bug(Mutant::UnmetNodeCountsAsOld)
        {
            return Vec::new();
        }
        let call = peers.invoke(peer, &PeerRequest::Features, env.mono().after(REPLY_TIMEOUT));
        let Ok((PeerReply::Features(mut reported), _)) = call.await else { return Vec::new() };
        reported.retain(|(node, _)| cluster.view().topology.has(*node));
        cluster.features.report(&reported);
        reported.retain(|(node, _)| !peers.is_connected(*node));
        reported
    }
}
