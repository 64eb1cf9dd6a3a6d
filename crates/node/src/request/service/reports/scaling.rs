//! How datacenters scale with their traffic, each in the words of the node that decides there.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest, Reply, ScaleReply, ScaleRequest};

use super::Reports;

impl Reports {
    /// Asks every node; those that do not decide have nothing to say.
    pub(super) async fn scaling(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Scale(ScaleReply::Status(status)) => Some(status),
            _ => None,
        };
        let own = async { self.parts.scaling.status() };
        let request = PeerRequest::Scale(ScaleRequest::Status);
        let told = self.everyone(&request, deadline, own, read).await;
        Reply::Scaling(told.into_iter().filter_map(|of| of.told.ok().flatten()).collect())
    }
}
