//! Reports incompatible peers as conditions, and disconnects peers that a new topology has made incompatible.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::{ClusterVersion, DocumentError, Topology};
use atoll_protocol::wire::{Hello, Incompatible};

use crate::cluster::net::LinkClose;
use crate::control::topology::Epochs;
use crate::deps::Deps;

/// How long a refusal is reported. A peer that still runs is refused again within 4 s.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// The ways to upgrade a cluster from which no rolling upgrade works. With a node's name, they must fit the 256 bytes of a condition.
const BOTH_WAYS: &str =
    "stop all nodes, upgrade all and start them, or first upgrade all to 0.1.4 and finalize";

const SELF_TOO_OLD: &str =
    "this node's release cannot read the cluster's topology, so it serves no clients; upgrade it";

impl Epochs {
    /// Checks that `peer` is compatible, and raises a condition if not. Its detail starts with `node NAME` or
    /// `nodes NAME`, by which the cluster report merges the refusals of one peer.
    pub(super) async fn check_peer(&self, peer: &Identity, theirs: &Hello) -> Result<(), String> {
        let Deps { env, cluster, conditions, .. } = &self.inner.deps;
        let (name, checked) = (peer.role.name(), self.hello().check(theirs));
        if checked == Err(Incompatible::PeerTooOld) {
            // If the peer was removed, report that instead: it needs no upgrade, and has no other way to learn that it must stop.
            let admitted = self.admit(peer, theirs);
            self.inner.directory.note_too_old(name, theirs).await;
            if admitted.is_err() && theirs.ancestry.epoch <= cluster.view().topology.epoch() {
                admitted?;
            }
        }
        let (kind, reason) = match checked {
            Ok(()) => return Ok(()),
            Err(Incompatible::SelfTooOld) => {
                self.note_unreadable(theirs.ancestry.epoch);
                return Err(SELF_TOO_OLD.to_owned());
            }
            Err(Incompatible::PeerTooOld) => {
                let is_ahead = cluster.view().topology.cluster_version() < ClusterVersion::PEER_MIN;
                let fix = if is_ahead { BOTH_WAYS } else { "upgrade it" };
                (
                    ConditionKind::ReleaseTooOld,
                    format!("node {name} runs a release that is too old, and is refused; {fix}"),
                )
            }
            Err(_) => (
                ConditionKind::OtherCluster,
                format!(
                    "nodes {name} and {} belong to different clusters. Export both before you empty either. The former: {}. The latter: {}",
                    cluster.view().label(cluster.own()),
                    describe_cluster(theirs),
                    describe_cluster(&self.detailed_hello())
                ),
            ),
        };
        let mut refused = self.inner.refused.lock();
        refused.insert((kind, name.clone()), env.mono());
        conditions.raise(kind, name.as_str(), &reason);
        if self.hello().yields_to(theirs) {
            cluster.is_duplicate.store(true, Ordering::Relaxed);
        }
        Err(reason)
    }

    pub(super) fn note_admitted(&self, peer: NodeIndex, name: &Name, theirs: Hello) {
        self.inner.hellos.lock().insert(peer, theirs);
        self.end_refusals(|refused, _| refused == name);
    }

    /// Decodes a peer's topology of `epoch`. An intact topology that this release cannot read takes this node out of service.
    pub(in crate::control::topology) fn read_topology(
        &self,
        document: &[u8],
        epoch: Epoch,
    ) -> Option<Topology> {
        let decoded = Topology::from_document(document).inspect_err(|error| {
            tracing::error!(%error, "the topology of another node cannot be read");
            if *error != DocumentError::Damaged {
                self.note_unreadable(epoch);
            }
        });
        decoded.ok()
    }

    /// Checks the connected peers against the current topology, and clears the conditions that have ended.
    pub(in crate::control::topology) fn recheck_peers(&self) {
        let Deps { cluster, conditions, .. } = &self.inner.deps;
        self.end_refusals(|_, age| age > REPORTED_FOR);
        if !cluster.is_release_too_old() {
            conditions.clear(ConditionKind::ReleaseTooOld, "");
        }
        if !conditions.has(ConditionKind::OtherCluster) {
            cluster.is_duplicate.store(false, Ordering::Relaxed);
        }
        let ours = self.hello();
        let hellos = self.inner.hellos.lock().clone();
        for (peer, _) in hellos.iter().filter(|(_, theirs)| ours.check(theirs).is_err()) {
            self.disconnect(*peer);
        }
    }

    /// Closes the links to `peer`, so that a new handshake decides on it.
    pub(in crate::control::topology) fn disconnect(&self, peer: NodeIndex) {
        let reason = "the topologies of the two nodes have become incompatible".to_owned();
        self.inner.deps.peers.close(peer, &LinkClose::Denied(reason));
    }

    fn note_unreadable(&self, epoch: Epoch) {
        let Deps { cluster, conditions, .. } = &self.inner.deps;
        cluster.note_unreadable(epoch);
        conditions.raise(ConditionKind::ReleaseTooOld, "", SELF_TOO_OLD);
    }

    fn end_refusals(&self, has_ended: impl Fn(&Name, Duration) -> bool) {
        let Deps { env, conditions, .. } = &self.inner.deps;
        let mut refused = self.inner.refused.lock();
        let ended = refused.extract_if(|(_, name), at| has_ended(name, env.mono().since(*at)));
        ended.for_each(|((kind, name), _)| conditions.clear(kind, name.as_str()));
    }
}

/// The ID, size and age of the sender's cluster. Two descriptions must fit into the 256 bytes of a condition.
fn describe_cluster(hello: &Hello) -> String {
    let id = hello.ancestry.id.map_or_else(|| "no ID".to_owned(), |(id, _)| format!("ID {id}"));
    let nodes = match hello.nodes {
        None => String::new(),
        Some(1) => ", 1 node".to_owned(),
        Some(count) => format!(", {count} nodes"),
    };
    let Some(seconds) = hello.age_seconds else { return format!("{id}{nodes}, age unknown") };
    let mut units = [(86_400, "d"), (3_600, "h"), (60, "min")].into_iter();
    let (length, unit) = units.find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "s"));
    format!("{id}{nodes}, at least {} {unit} old", seconds / length)
}

#[cfg(test)]
mod tests {
    use atoll_protocol::wire::to_json;

    use super::*;

    #[test]
    fn size_and_age_are_optional() {
        let mut hello = Hello::unsent(Epoch(2));
        assert!(to_json(&hello).ends_with(r#""growth":"none"}"#));
        assert_eq!(describe_cluster(&hello), "no ID, age unknown");
        for (seconds, age) in [(119, "119 s"), (120, "2 min"), (86_400, "24 h"), (300_000, "3 d")] {
            (hello.nodes, hello.age_seconds) = (Some(3), Some(seconds));
            assert_eq!(describe_cluster(&hello), format!("no ID, 3 nodes, at least {age} old"));
        }
    }
}
