//! Runs hinted handoff commands on all nodes, and gathers their status.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    Failure, HintsCommand, HintsReport, Invalid, PeerReply, PeerRequest, Reply,
};

use super::{NodeAnswer, Reports};

impl Reports {
    /// Runs `command` on every node.
    pub(super) async fn hints(&self, command: &HintsCommand, deadline: MonoTime) -> Reply {
        let view = self.parts.deps.cluster.view();
        if let HintsCommand::Drop { target: Some(name) } = command
            && view.topology.node_by_name(name).is_none()
        {
            let detail =
                format!("node {name} is not in the topology; `atoll status` lists the nodes");
            return Reply::Failed(Failure::from(Invalid::Message { detail }));
        }
        let read = |reply| match reply {
            PeerReply::Hints(status) => Some(status),
            _ => None,
        };
        let own = self.parts.handoff.command(command.clone());
        let told = self.everyone(&PeerRequest::Hints(command.clone()), deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| HintsReport { node, dc, told };
        Reply::Hints(told.into_iter().map(report).collect())
    }
}
