//! The steps of `docs/recover`. The [`Operator`] knows which machines are gone, and learns everything else from the status
//! report and from the answers to its commands.

use std::time::Duration;

use atoll_admin::report::Liveness;
use atoll_admin::status::Status;
use atoll_protocol::change::{Change, Reason, Removal};
use atoll_protocol::ids::Name;
use atoll_protocol::wire::{Condition, Reply, Request};

use super::epochs::RETRY_DELAY;
use super::recovery::Operator;
use super::status::{POLL_INTERVAL, stops_administration};

/// The situation in which a command or the status has told the operator that writes may be lost.
pub(super) const LOSS_REPORTED: &str = "loss reported to the operator";

/// How long two damaged nodes may wait for each other before the operator steps in: twice the longest pause between repairs.
const DAMAGE_WAIT: Duration = Duration::from_secs(32);

/// Work on one machine.
pub(super) enum Remedy {
    Restart,
    ReplaceDisk,
}

impl Operator {
    /// Declares machines lost, with the command that `change` builds. Accepts data loss or replaces the voters if necessary.
    /// `lost` lists all machines that are gone.
    pub(super) async fn give_up(&mut self, lost: &[Name], change: impl Fn(Removal) -> Change) {
        let mut removal = Removal::Lost;
        let actions = loop {
            match self
                .command(&change(removal))
                .await
                .map_err(|error| error.map(|refusal| refusal.reason))
            {
                Ok(report) => break report.actions,
                Err(Some(Reason::LastReplicas)) => removal = Removal::LostWithData,
                Err(Some(Reason::Undecided)) => _ = self.force_if_needed(lost).await,
                Err(_) => {}
            }
            self.admin.env.sleep(RETRY_DELAY).await;
        };
        if actions
            .iter()
            .any(|action| matches!(action.code.as_str(), "data-lost" | "majority-lost"))
        {
            self.recorder.reach(LOSS_REPORTED);
        }
        if removal == Removal::LostWithData {
            self.recorder.reach("loss of data accepted");
        }
    }

    /// Replaces the voters if the status says that they cannot decide, although only `lost` ones are down. Returns whether it
    /// tried.
    pub(super) async fn force_if_needed(&mut self, lost: &[Name]) -> bool {
        let Some(status) = self.status().await else { return false };
        let topology = &status.report.topology;
        let is_missing = |name: &Name| {
            let is_voter = |(node, _)| topology.voters().contains(&node);
            !lost.contains(name) && topology.node_by_name(name).is_some_and(is_voter)
        };
        let mut lost = lost.to_vec();
        lost.retain(|name| topology.node_by_name(name).is_some());
        if lost.is_empty()
            || !stops_administration(&status)
            || status
                .report
                .nodes
                .iter()
                .any(|node| node.liveness != Liveness::Up && is_missing(&node.name))
        {
            return false;
        }
        let is_refilling = topology.voters().iter().any(|voter| self.recorder.is_refilling(*voter));
        let is_declared =
            |name| topology.node_by_name(name).is_some_and(|(node, _)| topology.is_lost(node));
        let is_replacing = lost.iter().all(is_declared);
        if let Some((Reply::Topology, _)) = self.ask(&Request::ReplaceVoters { lost }).await {
            self.recorder.reach("voters replaced by force");
            if is_refilling {
                self.recorder.reach("voters replaced while one refills");
            }
            if is_replacing {
                self.recorder.reach("voters replaced after the loss was declared");
            }
        }
        true
    }

    /// Waits until `atoll status --check` succeeds, and acknowledges reported losses. Returns early if a machine needs
    /// work.
    pub(super) async fn await_health(&mut self, lost: &[Name]) -> Option<(Name, Remedy)> {
        loop {
            let status = self.await_status().await;
            let problems = status.degraded_except(&["data-may-be-lost".to_owned()]);
            if problems.is_empty() {
                let node =
                    reporting(&status, &["data-may-be-lost", "repaired-without-quorum"]).pop()?;
                self.recorder.reach(LOSS_REPORTED);
                return Some((node, Remedy::Restart));
            }
            if let [_, .., node] = waiting_for_damaged_peer(&status).as_slice() {
                self.recorder.reach("damaged disk replaced");
                return Some((node.clone(), Remedy::ReplaceDisk));
            }
            if stops_administration(&status) {
                self.force_if_needed(lost).await;
            } else if problems.iter().any(|line| line.contains("acknowledge-loss")) {
                self.recorder.reach(LOSS_REPORTED);
                if problems.iter().any(|line| line.contains("keys-in-doubt")) {
                    self.recorder.reach("serial keys in doubt");
                }
                _ = self.command(&Change::AcknowledgeLoss).await;
            }
            self.note(problems.join("; "));
            self.admin.env.sleep(POLL_INTERVAL).await;
        }
    }
}

/// The nodes that report a condition with one of these `codes`.
pub(super) fn reporting(status: &Status, codes: &[&str]) -> Vec<Name> {
    nodes_with(status, |condition| codes.contains(&condition.code.as_str()))
}

/// The nodes whose repair keeps failing because a peer cannot read the same keys.
fn waiting_for_damaged_peer(status: &Status) -> Vec<Name> {
    nodes_with(status, |condition| {
        condition.code == "files-damaged"
            && condition.since >= DAMAGE_WAIT
            && condition.detail.contains("is corrupt")
    })
}

fn nodes_with(status: &Status, is_meant: impl Fn(&Condition) -> bool) -> Vec<Name> {
    let mut nodes: Vec<_> = status.report.nodes.iter().collect();
    nodes.retain(|node| node.conditions.iter().any(&is_meant));
    nodes.into_iter().map(|node| node.name.clone()).collect()
}
