//! Gathers the autoscaling status of each datacenter from the node that makes its scaling decisions.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest, Reply, ScaleReply, ScaleRequest};

use super::Reports;

impl Reports {
    /// Queries every node. Only the deciding nodes return a status.
    pub(super) async fn scaling(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Scale(ScaleReply::Status(status)) => Some(status),
            _ => None,
        };
        let own = async { self.parts.scaling.status() };
        let request = PeerRequest::Scale(ScaleRequest::Status);
        let answers = self.everyone(&request, deadline, own, read).await;
        Reply::Scaling(answers.into_iter().filter_map(|of| of.told.ok().flatten()).collect())
    }
}
