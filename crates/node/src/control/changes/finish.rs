//! The steps of a removal that wait for data to move, and the records and conditions that report lost data.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{Plan, describe_loss, describe_lost_majority, due_steps};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::report::{ConditionKind, due_before_leaving};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Doubts, Loss, SectionEdit, Topology};

use super::Changes;
use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

/// How often to check for due steps. This is short compared with the duration of a move.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for the voters to commit the next step of a removal.
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for querying the hints of a departing node. A node that does not answer cannot deliver its hints either.
const HINTS_TIMEOUT: Duration = Duration::from_secs(2);

/// The worker that proposes due steps if this node is the first live voter.
pub(super) struct Finisher(pub(super) Changes);

impl Worker for Finisher {
    async fn step(&mut self, report: &Report) -> Next {
        let deps = &self.0.deps;
        if let Err(error) = self.0.record_doubts().await {
            report.error(format!("the voters have not recorded a possible loss: {error}"));
        }
        self.0.report_losses();
        let topology = deps.cluster.view().topology.clone();
        let retiring: Vec<NodeIndex> = topology.retiring().collect();
        report.pending(retiring.len() as u64);
        let is_due =
            !retiring.is_empty() || topology.dc_indices().any(|dc| topology.is_shrinking(dc));
        if is_due
            && deps.is_first_live_voter(&topology)
            && !seeded_bug(Mutant::RemovalNeedsOperator)
        {
            let deadline = deps.env.mono().after(DECISION_TIMEOUT);
            if let Err(error) = self.0.take_due_steps(&retiring, deadline).await {
                report.error(format!("the next step of a removal is not decided: {error}"));
            }
        }
        Next::Wait(POLL_INTERVAL)
    }
}

impl Changes {
    /// Raises or clears the conditions `data-lost`, `majority-lost` and `keys-in-doubt`.
    pub fn report_losses(&self) {
        let (view, conditions) = (self.deps.cluster.view(), &self.deps.conditions);
        let report = |kind,
                      verb,
                      losses: &[Loss],
                      describe: fn(&Loss, &Topology, &KeyspaceMap) -> String| {
            let Some((last, earlier)) = losses.split_last() else {
                return conditions.clear(kind, "");
            };
            let earlier = match earlier.len() {
                0 => String::new(),
                count => format!(" (earlier losses: {count})"),
            };
            let detail = format!(
                "data {verb} lost{earlier}; restore it from a copy if it matters, and run `atoll topology acknowledge-loss`: {}",
                describe(last, &view.topology, &view.keyspaces)
            );
            conditions.raise(kind, "", detail);
        };
        let (losses, majorities) = (view.topology.losses(), view.topology.lost_majorities());
        let mut keyspaces = losses.iter().flat_map(|loss| &loss.keyspaces);
        let verb = if keyspaces.all(|(id, _)| id.is_serial()) { "may be" } else { "is" };
        report(ConditionKind::DataLost, verb, losses, describe_loss);
        report(ConditionKind::MajorityLost, "may be", majorities, describe_lost_majority);
        let unrecorded = self.deps.cluster.unrecorded_doubts();
        let (doubts, fix) = match &unrecorded {
            Some(doubts) => {
                (&**doubts, "the voters must record this; make a majority of them available")
            }
            None => (
                view.topology.doubts(),
                "check them with reads at ONE, and run `atoll topology acknowledge-loss`",
            ),
        };
        match doubts.to_loss() {
            Some(loss) => {
                let lost = describe_loss(&loss, &view.topology, &view.keyspaces);
                let detail =
                    format!("serial keys are refused, because writes may be lost; {fix}: {lost}");
                conditions.raise(ConditionKind::KeysInDoubt, "", detail);
            }
            None => conditions.clear(ConditionKind::KeysInDoubt, ""),
        }
    }

    /// Has the voters record this node's doubts (`healing/data_dir/doubts.rs`).
    async fn record_doubts(&self) -> Result<(), ChangeError> {
        let Deps { env, cluster, replica, .. } = &self.deps;
        let is_filled = replica.standing() == ServingState::Serving;
        let Some(doubts) = cluster.unrecorded_doubts().filter(|_| is_filled) else { return Ok(()) };
        let edits = vec![SectionEdit::Doubts(Doubts::clone(&doubts)).to_edit()];
        let plan = |_: &View| Ok(Plan { edits: edits.clone(), ..Plan::default() });
        let (_, topology) = self.decide(plan, env.mono().after(DECISION_TIMEOUT)).await?;
        if cluster.view().topology.epoch() >= topology.epoch() {
            cluster.forget_doubts(doubts);
            self.directory.note_doubts_recorded();
        }
        Ok(())
    }

    /// Proposes the steps that are due: completes shrinking, and removes `departing` nodes that have neither data nor hints left.
    pub(super) async fn take_due_steps(
        &self,
        departing: &[NodeIndex],
        deadline: MonoTime,
    ) -> Result<Arc<Topology>, ChangeError> {
        let topology = self.deps.cluster.view().topology.clone();
        let mut ready = Vec::new();
        for &node in
            departing.iter().filter(|node| topology.has(**node) && !topology.holds_data(**node))
        {
            let waiting = if self.deps.lives(node) {
                self.handoff.waiting_at(node, HINTS_TIMEOUT).await.unwrap_or_default()
            } else {
                Vec::new()
            };
            if due_before_leaving(&topology, node, &waiting).is_empty() {
                ready.push(node);
            }
        }
        let plan = |view: &View| Ok(due_steps(&view.topology, &view.keyspaces, &ready));
        self.decide(plan, deadline).await.map(|(_, topology)| topology)
    }
}
