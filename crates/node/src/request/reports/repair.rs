//! Runs anti-entropy commands on all nodes, and gathers their status.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest, RepairCommand, RepairReport, Reply};

use super::{NodeAnswer, Reports};

impl Reports {
    /// Runs `command` on every node.
    pub(super) async fn repair(&self, command: RepairCommand, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Repairs(status) => Some(status),
            _ => None,
        };
        let own = async { self.parts.repair.command(command) };
        let answers = self.everyone(&PeerRequest::Repairs(command), deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| RepairReport { node, dc, told };
        Reply::Repair(answers.into_iter().map(report).collect())
    }
}
