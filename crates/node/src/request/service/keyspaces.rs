//! Keyspaces: creating one, and keeping all nodes' maps the same.
//!
//! 1. A creation is checked against the topology, stored here, then pushed to every connected peer.
//! 2. Once a second nodes tell each other a digest of their map; a node that sees another digest merges the peer's map and sends
//!    what came of it. Equal definitions of one name are one keyspace. Of different ones the earliest has the name, and each
//!    stays under a name of its own: the client that asked for another one is told which.
//! 3. Where a full disk leaves it open whether a change was stored, a task asks until the metadata can be read again.
//!
//! Other settings, grants, and keyspaces that were dropped are changes of the topology (`service/alterations.rs`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::keyspace::{DEFAULT_RECORD_BYTES_MAX, Keyspace, KeyspaceChange, KeyspaceMap};
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{GROUP_BYTES_MAX, Grouping};
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{
    self, Envelope, Failure, Feature, Gossip, Invalid, KeyspaceRequest, PeerReply, PeerRequest,
    Reply,
};
use bytes::Bytes;
use futures_util::future::join_all;

use super::Service;
use crate::cluster::membership::Input;
use crate::cluster::net::{Greeting, PeerLink};
use crate::cluster::state::ChangeError;
use crate::store::meta::MetaError;
use crate::telemetry::conditions::ConditionKind;

/// Time between two attempts to read the metadata again.
const SETTLE_PAUSE: Duration = Duration::from_secs(1);

/// The subject of a full disk that keeps keyspaces from being stored.
const METADATA: &str = "metadata";

impl Service {
    pub(super) async fn create_keyspace(
        &self,
        request: KeyspaceRequest,
        grouping: Grouping,
        deadline: MonoTime,
    ) -> Result<Reply, Failure> {
        if grouping != Grouping::WholeKey {
            self.check_versions(Feature::Scans)?;
        }
        let name = request.name.clone();
        let wanted = self.definable(self.define(request, grouping)?, grouping)?;
        let (id, defined_as, own_name) = (wanted.id, wanted.name.clone(), wanted.own_name());
        let (cluster, called) = (self.parts.deps.cluster.clone(), name.clone());
        let changed = self.parts.deps.env.blocking(move || {
            cluster.change_keyspaces(|keyspaces| {
                let topology = cluster.view().topology.clone();
                keyspaces.check(&wanted, &topology).map_err(|error| error.to_string())?;
                let is_known = wanted.name != called
                    && keyspaces.by_name(&wanted.name).is_some_and(|known| known.id == wanted.id);
                match is_known {
                    true => Ok(()),
                    false => keyspaces.insert_new(wanted).map_err(|error| error.to_string()),
                }
            })
        });
        match changed.await {
            Ok(_) => self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA),
            Err(ChangeError::Refused(detail)) => return Err(Invalid::Keyspace { detail }.into()),
            Err(ChangeError::Meta(error)) => return Err(self.not_stored(&error)),
        }
        tracing::info!(keyspace = %name, "keyspace created");
        let told = self.push_keyspaces(deadline).await;
        if defined_as != name {
            self.name_keyspace(id, &name, deadline).await?;
            return Ok(Reply::KeyspaceCreated { known_by: 1 + told });
        }
        // Another client may have defined it otherwise earlier, elsewhere; then the caller is told where the own one is.
        let stands = self.parts.deps.cluster.view().keyspace(&name).map(|keyspace| keyspace.id);
        if stands != Some(id) {
            let detail = format!(
                "keyspace `{name}` was created elsewhere at the same time, with another definition, which has the name; \
                 nothing was written to it. Your definition is keyspace `{own_name}`"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        Ok(Reply::KeyspaceCreated { known_by: 1 + told })
    }

    /// Merges a peer's keyspaces into ours; returns what we know then, or nothing if that cannot be stored: a node of commit
    /// `3dc9da8` would forget what it has told us for what we tell it.
    pub(super) async fn merge_keyspaces(&self, theirs: KeyspaceMap) -> KeyspaceMap {
        let cluster = self.parts.deps.cluster.clone();
        let merged = self.parts.deps.env.blocking(move || {
            let mut changes = Vec::new();
            let result = cluster.change_keyspaces(|keyspaces| {
                changes = keyspaces.merge(&theirs);
                Ok::<(), std::convert::Infallible>(())
            });
            (result, changes)
        });
        match merged.await {
            (Ok(view), changes) => {
                if !changes.is_empty() {
                    self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA);
                }
                changes.into_iter().for_each(|change| self.tell_of(change));
                view.keyspaces.clone()
            }
            (Err(ChangeError::Meta(error)), _) => {
                // The next gossip tries again; the condition ends with the first success.
                self.parts.deps.conditions.raise(
                    ConditionKind::DiskFull,
                    METADATA,
                    error.to_string(),
                );
                self.not_stored(&error);
                KeyspaceMap::default()
            }
            (Err(ChangeError::Refused(never)), _) => match never {},
        }
    }

    fn tell_of(&self, change: KeyspaceChange) {
        match change {
            KeyspaceChange::Added { keyspace } => {
                tracing::info!(keyspace = %keyspace.name, "keyspace learned from a peer");
            }
            KeyspaceChange::Backdated { keyspace } => {
                tracing::debug!(keyspace = %keyspace.name, "keyspace was created earlier elsewhere");
            }
            KeyspaceChange::Replaced { lost, .. } => {
                let (name, own) = (&lost.name, lost.own_name());
                let detail = format!(
                    "keyspace `{name}` was defined twice, and the earlier definition has the name. What was written under \
                     the other one is in keyspace `{own}`: read it with `atoll get KEY --keyspace {own}`"
                );
                self.parts.deps.conditions.raise(
                    ConditionKind::KeyspaceDefinedTwice,
                    own.as_str(),
                    detail,
                );
            }
        }
    }

    /// What to tell the client that wanted the change. A full disk passes. After any other error it is not known what the metadata's file
    /// holds: fail-stop, as for the log.
    fn not_stored(&self, error: &MetaError) -> Failure {
        if !error.is_full() {
            self.parts.deps.env.exit(&format!("cannot store keyspaces: {error}"));
        }
        if !error.may_have_applied() {
            return Failure::Storage { detail: format!("{error}; nothing was written") };
        }
        self.parts.deps.conditions.raise(ConditionKind::DiskFull, METADATA, error.to_string());
        let service = self.clone();
        self.parts
            .deps
            .tasks
            .spawn("keyspaces-settle", async move { service.settle_keyspaces().await });
        // One durable copy was wanted, that of this node.
        Failure::Unknown { level: Level::One, dc: None, needed: 1, acked: 0 }
    }

    /// Has the stored keyspaces be read as soon as that is possible.
    async fn settle_keyspaces(&self) {
        while self.parts.deps.cluster.in_doubt() {
            self.parts.deps.env.sleep(SETTLE_PAUSE).await;
            let cluster = self.parts.deps.cluster.clone();
            let read = move || cluster.change_keyspaces(|_| Ok::<(), std::convert::Infallible>(()));
            match self.parts.deps.env.blocking(read).await {
                Err(ChangeError::Meta(error)) if !error.is_full() => {
                    self.parts.deps.env.exit(&format!("cannot read keyspaces: {error}"));
                }
                _ => {}
            }
        }
        self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA);
    }

    /// Says over a new link at once what gossip would say within a second. From then on the peer knows which boot is at
    /// its other end: after a restart it closes this node's dead links instead of sending into them.
    pub(super) fn introduce(&self, to: &PeerLink) {
        let view = self.parts.deps.cluster.view();
        let notice =
            view.gossip(self.parts.facts.boot, self.parts.detection.suspicions().silent.clone());
        let envelope = Envelope { request: 0, epoch: view.topology.epoch(), budget: None };
        if let Ok(frame) = wire::to_frame(&notice, Bytes::new(), envelope) {
            // A link that is gone already needs no introduction.
            let _ = to.link.send(frame);
        }
    }

    /// Compares a peer's digests with ours; on a difference exchanges keyspaces with it.
    pub(super) fn on_gossip(&self, from: &PeerLink, epoch: Epoch, gossip: Gossip) {
        let (view, peer) = (self.parts.deps.cluster.view(), from.peer);
        if self.parts.deps.peers.learn_boot(peer, from.id, gossip.boot) == Greeting::First {
            self.parts.detection.tell(Input::Greeted(peer));
        }
        let is_same_epoch = epoch == view.topology.epoch();
        if is_same_epoch && gossip.topology != view.topology.founding_digest() {
            tracing::error!(
                peer = ?view.node_name(peer),
                "other nodes hold data in the peer's topology; compare the files that both nodes were founded with"
            );
        }
        self.parts.detection.tell(Input::Silence { from: peer, silent: gossip.silent });
        if gossip.keyspaces == view.keyspaces.digest() {
            return;
        }
        let service = self.clone();
        self.exchanges.fetch_add(1, Ordering::Relaxed);
        self.parts.deps.tasks.spawn("keyspace-exchange", async move {
            let deadline = service.parts.deps.env.mono().after(super::BUDGET_DEFAULT);
            service.exchange_keyspaces(peer, deadline).await;
            service.exchanges.fetch_sub(1, Ordering::Relaxed);
        });
    }

    async fn push_keyspaces(&self, deadline: MonoTime) -> u16 {
        let view = self.parts.deps.cluster.view();
        let alive = view
            .topology
            .node_indices()
            .filter(|&node| self.parts.deps.peers.liveness(node) == Liveness::Alive);
        let exchanges = alive.map(|node| self.exchange_keyspaces(node, deadline));
        let told = join_all(exchanges).await.into_iter().filter(Option::is_some).count();
        u16::try_from(told).unwrap_or(u16::MAX)
    }

    /// Has this node and `peer` know the same keyspaces.
    ///
    /// A node of commit `3dc9da8` forgets a definition that loses its name to one that it is sent. While there may be such
    /// nodes, each is asked for what it knows first, with a map that has nothing in it.
    async fn exchange_keyspaces(&self, peer: NodeIndex, deadline: MonoTime) -> Option<()> {
        if !self.parts.deps.cluster.all_know(Feature::Introductions) {
            self.send_keyspaces(peer, KeyspaceMap::default(), deadline).await?;
        }
        let ours = self.parts.deps.cluster.view().keyspaces.clone();
        self.send_keyspaces(peer, ours, deadline).await
    }

    /// Sends keyspaces to `peer`, and merges what it knows then.
    async fn send_keyspaces(
        &self,
        peer: NodeIndex,
        keyspaces: KeyspaceMap,
        deadline: MonoTime,
    ) -> Option<()> {
        let request = PeerRequest::Keyspaces(keyspaces);
        match self.parts.deps.peers.call(peer, &request, Bytes::new(), deadline).await {
            Ok((PeerReply::Keyspaces(theirs), _)) => {
                let known = self.merge_keyspaces(theirs).await;
                (!known.is_empty()).then_some(())
            }
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(?peer, %error, "keyspaces not exchanged");
                None
            }
        }
    }

    /// The definition that a request asks for; datacenters that it does not name take the topology's default.
    fn define(&self, request: KeyspaceRequest, grouping: Grouping) -> Result<Keyspace, Failure> {
        if !grouping.is_legal() {
            let detail = format!(
                "keys are grouped by what stands before an ASCII character, or by 1 to {GROUP_BYTES_MAX} bytes"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        let view = self.parts.deps.cluster.view();
        let mut keyspace = Keyspace::default_for(&view.topology);
        // A shrinking datacenter has fewer nodes than its present factor.
        for (index, dc) in view.topology.dc_indices().zip(view.topology.dcs()) {
            let nodes = u8::try_from(view.topology.candidates(index).len()).unwrap_or(u8::MAX);
            keyspace.replication_factor.insert(dc.name.clone(), dc.replication_factor.min(nodes));
        }
        check_dcs(&view.topology, &request.replication_factor)?;
        for (dc, factor) in request.replication_factor {
            keyspace.replication_factor.insert(dc, factor);
        }
        // A definition names only datacenters with replicas. Unknown names stay, to be refused.
        let is_unknown = |dc: &Name| view.topology.dc_by_name(dc).is_none();
        keyspace.replication_factor.retain(|dc, factor| *factor > 0 || is_unknown(dc));
        keyspace.name = request.name;
        keyspace.created = self.parts.deps.env.wall().as_micros();
        keyspace.conflict = request.conflict;
        keyspace.ttl = request.ttl;
        keyspace.record_bytes_max = request.record_bytes_max.unwrap_or(DEFAULT_RECORD_BYTES_MAX);
        keyspace.id = keyspace.derive_grouped_id(grouping);
        Ok(keyspace)
    }
}

/// Refuses a datacenter that is named twice; everything else is checked on the finished definition.
fn check_dcs(topology: &Topology, wanted: &[(Name, u8)]) -> Result<(), Failure> {
    let mut seen = std::collections::BTreeSet::new();
    for (dc, _) in wanted {
        if !seen.insert(dc) {
            let detail =
                format!("datacenter `{dc}` is named twice (cluster {})", topology.cluster());
            return Err(Invalid::Keyspace { detail }.into());
        }
    }
    Ok(())
}
