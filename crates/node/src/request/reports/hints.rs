//! Runs hinted handoff commands on all nodes, and gathers their status.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::large::{HINT_TARGETS_MAX, shorten_hints};
use atoll_protocol::wire::{
    Call, Failure, HintsCommand, HintsReport, Invalid, PeerReply, PeerRequest, Reply,
};

use super::{NodeAnswer, Reports, ShortReport};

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
            PeerReply::Hints(mut status) => {
                shorten_hints(&mut status, HINT_TARGETS_MAX);
                Some(status)
            }
            _ => None,
        };
        let own = self.parts.handoff.command(command.clone());
        let request = PeerRequest::Hints(command.clone());
        let short = ShortReport::Hints(command.clone());
        let short = self.is_large().then(|| PeerRequest::Call(Call::new(&short)));
        let answers = self.everyone_short(&request, short.as_ref(), deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| HintsReport { node, dc, told };
        Reply::Hints(answers.into_iter().map(report).collect())
    }
}
