//! Reports the tombstones that each node is responsible for purging.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest, Reply, TombstonesReport};

use super::{NodeAnswer, Reports};

impl Reports {
    /// The deletions that wait to be purged, by node.
    pub(super) async fn tombstones(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Tombstones(status) => Some(status),
            _ => None,
        };
        let own = async { self.parts.purge.status() };
        let answers = self.everyone(&PeerRequest::Tombstones, deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| TombstonesReport { node, dc, told };
        Reply::Tombstones(answers.into_iter().map(report).collect())
    }
}
