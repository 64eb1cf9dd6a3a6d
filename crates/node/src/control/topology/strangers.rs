//! Calls from nodes of this cluster that this node's topology does not admit.
//!
//! The caller may have been removed. Or this node is behind: it was down while every node that it knows was replaced, or its data
//! directory was emptied and it has started from the founding file. The caller's first frame tells which, by its epoch.
//!
//! Invariant: nothing but its topology is taken from such a caller, and its link is closed afterwards. If the new topology admits it,
//! it connects again.

use std::time::Duration;

use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{self, Envelope, Kind, PeerReply, PeerRequest};
use bytes::Bytes;

use super::Epochs;
use crate::cluster::net::Link;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::conditions::ConditionKind;

/// Longest wait for the caller's first frame and its topology: two round trips of 300 ms, and the time to send some megabytes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The message for a node that started from a different topology file than the cluster was founded with.
const OTHER_FILE: &str = "this node started from a topology file that the running cluster was not founded with: stop it, empty its \
                          data directory, and start it with `join = true`";

impl Epochs {
    /// Adopts the topology of the node at the other end of `link`, if that is later than this node's.
    pub async fn learn_from_stranger(&self, link: &dyn Link) {
        let Deps { env, cluster, conditions, .. } = &self.inner.deps;
        if seeded_bug(Mutant::StrangerNeverHeard) {
            return;
        }
        let fetched = env.until(env.mono().after(REPLY_TIMEOUT), self.later_topology(link)).await;
        let Some(later) = fetched.flatten() else { return };
        let own = cluster.view().topology.clone();
        let name = |topology: &Topology| topology.node(cluster.own()).map(|node| node.name.clone());
        if name(&later) != name(&own) || later.partitions() != own.partitions() {
            conditions.raise(ConditionKind::Removed, "", OTHER_FILE);
            return cluster.note_foreign(later.epoch());
        }
        let named = later.member(cluster.own()).directory;
        let installed = self.inner.directory.rejoin(named, self.install(later)).await;
        if let Some(Err(error)) = installed {
            tracing::warn!(%error, "the newest topology is not stored");
        }
    }

    async fn later_topology(&self, link: &dyn Link) -> Option<Topology> {
        let peers = &self.inner.deps.peers;
        if link.recv().await?.epoch <= peers.epoch() {
            return None;
        }
        let envelope = Envelope { request: 1, epoch: peers.epoch(), budget: Some(REPLY_TIMEOUT) };
        link.send(wire::to_frame(&PeerRequest::Topology, Bytes::new(), envelope).ok()?).ok()?;
        loop {
            let frame = link.recv().await?;
            if Kind::from_byte(frame.kind) == Some(Kind::PeerReply) {
                let is_topology = wire::from_frame(&frame) == Ok(PeerReply::Topology);
                let topology =
                    Topology::from_document(&frame.payload).ok().filter(|_| is_topology)?;
                return (topology.epoch() > peers.epoch()).then_some(topology);
            }
        }
    }
}
