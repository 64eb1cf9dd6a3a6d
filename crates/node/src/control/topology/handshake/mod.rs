//! The handshake on every new peer link: it decides whether the two nodes are members of the same cluster.
//!
//! 1. Both send a [`Hello`]. A node of another cluster, or with a release that is too old, is refused.
//! 2. A node whose topology cannot decide the question fetches the peer's later one. It may have only its topology file, or have
//!    been down while all nodes that it knows were replaced.
//! 3. The peer must be a member under the index that it uses.
//!
//! Invariant: until the handshake has succeeded, the two exchange nothing but topologies.

mod exchange;
mod refusals;

use std::time::Duration;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{Growth, Hello};

use super::Epochs;
use crate::cluster::net::{AdmittedPeer, Link};
use crate::cluster::state::{admit_peer, removal_reason};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};

use exchange::Exchange;

/// The delay before an incompatible peer's link is closed. Closing at once could discard this node's hello, and older releases
/// would reconnect without a pause.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

const OTHER_FILE: &str = "this node started from a topology file that the running cluster was not founded with: stop it, empty its \
                          data directory, and start it with `join = true`";

impl Epochs {
    /// Runs the handshake on `link`.
    ///
    /// # Errors
    /// The reason for closing the link.
    pub(crate) async fn handshake(&self, link: &dyn Link) -> Result<AdmittedPeer, String> {
        let Deps { env, cluster, conditions, peers, .. } = &self.inner.deps;
        let identity = link.identity();
        let is_node = identity.cluster == *cluster.view().topology.cluster()
            && matches!(identity.role, Role::Node { .. });
        if !is_node {
            admit_peer(cluster, identity)?;
        }
        let mut exchange = Exchange::new(&self.inner.deps, link);
        // A refused peer connects again within seconds, and then learns the size and age of this cluster.
        let ours = if conditions.has(ConditionKind::OtherCluster) {
            self.detailed_hello()
        } else {
            self.hello()
        };
        let theirs = exchange.greet(&ours).await?;
        let epoch = theirs.ancestry.epoch;
        let cannot_decide = peers.epoch() == Epoch(1) || self.member(link, &theirs).is_err();
        if cannot_decide && epoch > peers.epoch() && self.hello().check(&theirs).is_ok() {
            self.learn_topology(&mut exchange, epoch).await?;
        }
        if let Err(reason) = self.check_peer(identity, &theirs).await {
            env.sleep(REFUSAL_DELAY).await;
            return Err(reason);
        }
        let member = self.member(link, &theirs);
        if member.is_err() && epoch < ours.ancestry.epoch {
            exchange.offer_topology().await;
        }
        let peer = member?;
        self.note_admitted(peer, identity.role.name(), theirs);
        Ok(AdmittedPeer { peer, frames: exchange.kept })
    }

    fn hello(&self) -> Hello {
        let Deps { env, cluster, .. } = &self.inner.deps;
        let view = cluster.view();
        let mut hello = Hello::new(&view.topology, env.features());
        let live = view.topology.voters().iter().filter(|voter| self.inner.deps.lives(**voter));
        if hello.growth == Growth::Grown && live.count() >= view.topology.votes_needed() {
            hello.growth = Growth::GrownAndLive;
        }
        hello.index = Some(cluster.own());
        hello.is_founding = self.inner.directory.is_founding();
        hello
    }

    /// The hello, with the details by which an operator tells two clusters apart.
    fn detailed_hello(&self) -> Hello {
        let mut hello = self.hello();
        hello.nodes = Some(self.inner.deps.cluster.view().topology.node_indices().count());
        hello.age_seconds = self.inner.directory.cluster_age().map(|age| age.as_secs());
        hello
    }

    /// The peer's index, if both nodes are members.
    fn member(&self, link: &dyn Link, theirs: &Hello) -> Result<NodeIndex, String> {
        let cluster = &self.inner.deps.cluster;
        let peer = self.admit(link.identity(), theirs)?;
        let (topology, name) = (&cluster.view().topology, link.identity().role.name());
        if let Some(index) = theirs.index.filter(|index| *index != peer) {
            let is_former = topology.node(index).is_some_and(|node| node.name == *name);
            return Err(match topology.member(index).removed.filter(|_| is_former) {
                Some(epoch) => removal_reason(name, epoch),
                None => format!(
                    "the topology of node {name} lists other nodes; compare the topology files"
                ),
            });
        }
        // A removed node still admits a peer with an older topology, which may have no other way to learn the newer one.
        if cluster.is_removed() && theirs.ancestry.epoch >= topology.epoch() {
            return Err("the node at this address was removed from the cluster; its log says how it can return".to_owned());
        }
        Ok(peer)
    }

    /// Like [`admit_peer`], but also reports the removal of a node whose name the topology no longer keeps.
    fn admit(&self, peer: &Identity, theirs: &Hello) -> Result<NodeIndex, String> {
        let cluster = &self.inner.deps.cluster;
        let (topology, name) = (&cluster.view().topology, peer.role.name());
        let is_retired = match theirs.index {
            Some(index) => topology.member(index).is_placeholder(),
            None => topology.node_by_name(name).is_none() && topology.has_placeholders(),
        };
        if is_retired {
            Err(removal_reason(name, topology.epoch()))
        } else {
            admit_peer(cluster, peer)
        }
    }

    async fn learn_topology(
        &self,
        exchange: &mut Exchange<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        let Deps { cluster, conditions, .. } = &self.inner.deps;
        let is_stranger = admit_peer(cluster, exchange.link.identity()).is_err();
        if is_stranger && seeded_bug(Mutant::StrangerNeverHeard) {
            return Ok(());
        }
        if is_stranger && self.inner.directory.note_grown_cluster() {
            // Wait for any proposal by which this node is founding its own cluster. If it succeeded after the conflict check
            // below, this node would try to refill its data from that new cluster instead of the peer's.
            drop(self.inner.proposing.lock().await);
        }
        let document = exchange.fetch_topology().await?;
        let later = self.read_topology(&document, epoch).ok_or("the topology cannot be read")?;
        let own = cluster.view().topology.clone();
        if later.epoch() <= own.epoch() || later.ancestry().conflicts_with(own.ancestry()) {
            return Ok(());
        }
        let name = |topology: &Topology| topology.node(cluster.own()).map(|node| node.name.clone());
        let is_renamed =
            name(&later) != name(&own) && !later.member(cluster.own()).is_placeholder();
        if (is_stranger && is_renamed) || later.partitions() != own.partitions() {
            conditions.raise(ConditionKind::Removed, "", OTHER_FILE);
            cluster.note_foreign(later.epoch());
            return Ok(());
        }
        // Check the recorded data directory only if the peer is unknown and this node is still a member: a known peer reports
        // itself whether our directory is outdated, and a removed node is not refilled.
        let named = later.member(cluster.own()).directory;
        let named = named.filter(|_| is_stranger && later.has(cluster.own()));
        if let Some(Err(error)) = self.inner.directory.rejoin(named, self.install(later)).await {
            tracing::warn!(%error, "the newest topology is not stored");
        }
        Ok(())
    }
}
