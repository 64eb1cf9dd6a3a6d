//! Carries out operator commands, which `protocol::change` plans.
//!
//! 1. The command is planned for the current topology. Nodes that it declares lost must not answer (`probe.rs`).
//! 2. The voters decide on the whole plan, and only if the topology is still that one. Otherwise it is planned again.
//! 3. The first live voter takes the steps that follow once data has moved (`finish.rs`). So does a repeated command.
//!
//! Invariant: a command that is rejected has changed nothing.

mod finish;
mod probe;

use std::sync::Arc;

use atoll_protocol::change::{self, Change, Plan, Reason, Rejection, Removal};
use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::ChangeReport;

use crate::cluster::state::View;
use crate::control::topology::{ChangeError, Epochs};
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::healing::handoff::Handoff;

/// Executes the operator's topology commands on one node. Cheap to clone.
#[derive(Clone)]
pub struct Changes {
    pub(crate) deps: Deps,
    epochs: Epochs,
    directory: Directory,
    handoff: Handoff,
}

impl Changes {
    /// Starts the worker that finishes removals.
    pub fn start(deps: &Deps, epochs: Epochs, directory: Directory, handoff: Handoff) -> Self {
        let changes = Self { deps: deps.clone(), epochs, directory, handoff };
        deps.workers.start(&deps.tasks, "node-remove", finish::Finisher(changes.clone()));
        changes
    }

    /// Executes a topology change, and returns a report and the resulting topology. It fails if an `expected` epoch is given and the
    /// topology is at another one when the voters decide.
    pub(crate) async fn execute(
        &self,
        change: &Change,
        expected: Option<Epoch>,
        deadline: MonoTime,
    ) -> Result<(ChangeReport, Arc<Topology>), ChangeError> {
        let plan = |view: &View| {
            change::check_epoch(expected, &view.topology)?;
            let plan = change::plan(change, &view.topology, &view.keyspaces)?;
            self.check_dc_runs(change, view, &plan)?;
            Ok(plan)
        };
        let (plan, mut topology) = self.decide(plan, deadline).await?;
        if !plan.departing.is_empty() {
            // The command is committed. If these steps fail, they are retried later.
            topology = self.take_due_steps(&plan.departing, deadline).await.unwrap_or(topology);
        }
        let departing = plan.departing.iter().filter(|node| topology.has(**node));
        let departing =
            departing.filter_map(|node| Some(topology.node(*node)?.name.clone())).collect();
        Ok((ChangeReport { actions: plan.actions, departing, keyspace: None }, topology))
    }

    /// Calls `plan` on the current view and proposes the result to the voters. Returns the plan and the resulting topology.
    ///
    /// # Errors
    /// Any error from `plan`, or another [`ChangeError`].
    pub async fn decide(
        &self,
        plan: impl Fn(&View) -> Result<Plan, ChangeError>,
        deadline: MonoTime,
    ) -> Result<(Plan, Arc<Topology>), ChangeError> {
        let Deps { env, cluster, .. } = &self.deps;
        let mut silent: Vec<NodeIndex> = Vec::new();
        loop {
            let view = cluster.view();
            let plan = plan(&view)?;
            if plan.edits.is_empty() {
                return Ok((plan, view.topology.clone()));
            }
            if plan.lost.iter().any(|node| !silent.contains(node)) {
                self.check_silent(&view, &plan.lost, deadline).await?;
                silent = plan.lost;
                continue;
            }
            match self.epochs.change_exactly(&view.topology, plan.edits.clone(), deadline).await {
                Ok(topology) => return Ok((plan, topology)),
                Err(ChangeError::Overtaken) if env.mono() < deadline => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Rejects the graceful removal of a datacenter in which no node is running, because its data could never be handed over.
    fn check_dc_runs(&self, change: &Change, view: &View, plan: &Plan) -> Result<(), Rejection> {
        let Change::RemoveDc { dc, removal: Removal::Leaving } = change else { return Ok(()) };
        let has_data = |node: &NodeIndex| {
            view.topology.holds_data(*node) && !view.topology.member(*node).never_came()
        };
        let runs = |node: &NodeIndex| self.deps.lives(*node);
        if plan.actions.is_empty()
            || plan.departing.iter().any(runs)
            || !plan.departing.iter().any(has_data)
        {
            return Ok(());
        }
        let detail = format!(
            "no node of `{dc}` answers; start them, or if they are permanently gone: atoll topology remove-dc {dc} --lost"
        );
        Err(Rejection::new(Reason::Invalid, detail))
    }
}

/// The names of `nodes`, as a list in a sentence.
fn names(view: &View, nodes: &[NodeIndex]) -> String {
    nodes
        .iter()
        .filter_map(|node| view.node_name(*node))
        .map(Name::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}
