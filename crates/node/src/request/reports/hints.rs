//! Runs hinted handoff commands on all nodes, and gathers their status.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::large::{HINT_TARGETS_MAX, shorten_hints};
use atoll_protocol::wire::{
    Failure, HintsCommand, HintsReport, Invalid, PeerReply, PeerRequest, Reply,
};

use super::{NodeAnswer, Reports, ShortReport};
use crate::cluster::net::InvokeError;

impl Reports {
    /// Runs `command` on every node.
    pub(super) async fn hints(&self, command: &HintsCommand, deadline: MonoTime) -> Reply {
        let view = self.cluster.view();
        if let HintsCommand::Drop { target: Some(name) } = command
            && view.topology.node_by_name(name).is_none()
        {
            let detail =
                format!("node {name} is not in the topology; `atoll status` lists the nodes");
            return Reply::Failed(Failure::from(Invalid::Message { detail }));
        }
        let own = self.parts.handoff.command(command.clone());
        let full = &PeerRequest::Hints(command.clone());
        let short = &self.is_large().then(|| ShortReport::Hints(command.clone()));
        let ask = |node| async move {
            let reply = self.short_or_full(node, short.as_ref(), full, deadline).await?;
            let PeerReply::Hints(mut status) = reply else {
                return Err(InvokeError::OtherReply.into());
            };
            shorten_hints(&mut status, HINT_TARGETS_MAX);
            Ok(status)
        };
        let answers = self.ask_each(own, ask).await;
        let report = |NodeAnswer { node, dc, told }| HintsReport { node, dc, told };
        Reply::Hints(answers.into_iter().map(report).collect())
    }
}
