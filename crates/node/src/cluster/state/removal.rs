//! Detects that this node was removed while it was offline. Peers refuse its connections, so it cannot fetch the new topology,
//! and learns of its removal from their close reason instead.
//!
//! A node whose release cannot read the current topology is out of service in a similar way.

use std::sync::atomic::Ordering;

use atoll_protocol::ids::{Epoch, Name};

use super::Cluster;
use crate::mutants::{Mutant, seeded_bug};

/// The close reason for connections from `node`, which was removed in `epoch`.
///
/// The text up to the epoch must not change: other releases produce and parse it.
pub fn removal_reason(node: &Name, epoch: Epoch) -> String {
    format!("{}{epoch}; to have it back, empty its data directory and add it again", start(node))
}

fn start(node: &Name) -> String {
    format!("node {node} was removed from the cluster in epoch ")
}

/// Parses the epoch in which `node` was removed from a close reason.
fn removal_in(reason: &str, node: &Name) -> Option<Epoch> {
    let (_, rest) = reason.split_once(&start(node))?;
    rest.split_once(';')?.0.parse().ok().map(Epoch)
}

impl Cluster {
    /// Notes that this release cannot read the topology of `epoch`.
    pub(crate) fn note_unreadable(&self, epoch: Epoch) {
        self.unreadable.fetch_max(epoch.0, Ordering::Relaxed);
    }

    /// Whether the cluster has a later topology that this release cannot read. Grants and owners may have changed in it.
    pub(crate) fn is_release_too_old(&self) -> bool {
        self.unreadable.load(Ordering::Relaxed) > self.epoch.load(Ordering::Acquire)
            && !seeded_bug(Mutant::UnreadableTopologyIgnored)
    }

    /// Checks the close reason of a peer connection. Returns true if it is the first report of this node's removal.
    pub fn hear_of_removal(&self, reason: &str) -> bool {
        let view = self.view.load();
        let reported = view.node_name(self.own).and_then(|own| removal_in(reason, own));
        let was_removed = self.is_removed();
        self.removed_in.fetch_max(reported.unwrap_or_default().0, Ordering::Relaxed);
        self.is_removed() && !was_removed
    }

    /// Records that the cluster has reached `epoch` with a topology that this node cannot adopt. The node then behaves as if
    /// removed.
    pub fn note_foreign(&self, epoch: Epoch) {
        self.removed_in.fetch_max(epoch.0, Ordering::Relaxed);
    }

    /// Whether this node was removed from the cluster. A refusal counts only if it names a later epoch than this node has: the name
    /// may have been added again.
    pub fn is_removed(&self) -> bool {
        let topology = &self.view.load().topology;
        !topology.has(self.own) || topology.epoch().0 < self.removed_in.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::topology::Edit;

    use super::*;
    use crate::deps::tests::first_of_three;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_a_later_removal_of_this_node_counts() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = first_of_three(&folder).cluster;
        let refusal = |node: &str, epoch| {
            format!("closed by peer: {}", removal_reason(&node.parse().unwrap(), Epoch(epoch)))
        };
        for reason in ["timed out".to_owned(), refusal("eu-2", 7), refusal("eu-1", 1)] {
            assert!(!cluster.hear_of_removal(&reason) && !cluster.is_removed(), "{reason}");
        }
        assert!(cluster.hear_of_removal(&refusal("eu-1", 7)));
        assert!(!cluster.hear_of_removal(&refusal("eu-1", 7)), "that is no news");
        assert!(cluster.is_removed());
    }

    #[tokio::test]
    async fn a_release_is_too_old_while_an_unreadable_topology_is_the_latest() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = first_of_three(&folder).cluster;
        let next = cluster.view().topology.after(&[Edit::Pause]).unwrap();
        cluster.note_unreadable(next.epoch());
        assert!(cluster.is_release_too_old());
        cluster.change_topology(next).unwrap();
        assert!(!cluster.is_release_too_old());
    }
}
