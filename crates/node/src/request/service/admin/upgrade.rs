//! Handlers for the cluster version.

use atoll_protocol::change::{Plan, Reason, Rejection};
use atoll_protocol::topology::{SectionEdit, Topology};
use atoll_protocol::wire::methods::{FinalizeUpgrade, GetUpgrade, UpgradeStatus};

use super::calls::{Context, Handler};
use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::deps::{Closing, Deps};
use crate::mutants::{Mutant, seeded_bug};

/// The maximum number of nodes that are listed by name in an error message.
const NAMED_MAX: usize = 5;

impl Handler for GetUpgrade {
    async fn handle(&self, context: &Context) -> Result<UpgradeStatus, ChangeError> {
        context.admin.parts.wait_for_peers(context.deadline).await;
        Ok(status(context, &context.admin.cluster.view().topology))
    }
}

impl Handler for FinalizeUpgrade {
    async fn handle(&self, context: &Context) -> Result<UpgradeStatus, ChangeError> {
        let Context { admin, deadline, .. } = context;
        admin.parts.wait_for_peers(*deadline).await;
        let closing = |view: &View| {
            let latest = status(context, &view.topology).latest;
            admin.epochs.closing_at_finalization(view, latest)
        };
        let view = admin.cluster.view();
        if closing(&view).is_some() {
            check_members(&status(context, &view.topology))?;
            check_topology_file(&admin.parts.deps)?;
            learn_all_keyspaces(context, &view.topology).await?;
        }
        let plan = |view: &View| {
            let status = status(context, &view.topology);
            check_members(&status)?;
            let edit = SectionEdit::Finalize { version: status.latest }.to_edit();
            let edits = [(!status.is_finalized()).then_some(edit), closing(view)];
            Ok(Plan { edits: edits.into_iter().flatten().collect(), ..Plan::default() })
        };
        let (_, topology) = admin.changes.decide(plan, *deadline).await?;
        admin.spread(&topology, *deadline).await;
        Ok(status(context, &topology))
    }
}

fn status(context: &Context, topology: &Topology) -> UpgradeStatus {
    context.admin.epochs.upgrade_status(topology)
}

/// Fetches the definitions of every member. A keyspace that this node does not know would be closed like a new one.
async fn learn_all_keyspaces(context: &Context, topology: &Topology) -> Result<(), Rejection> {
    let Context { admin, deadline, .. } = context;
    let (now, own) = (admin.env.mono(), admin.cluster.own());
    let heard = admin.keyspaces.exchange_with_all(now.after(deadline.since(now) / 2)).await;
    let mut silent = topology.node_indices().filter(|node| *node != own && !heard.contains(node));
    let Some(node) = silent.find_map(|node| topology.node(node)) else { return Ok(()) };
    let detail = format!(
        "the upgrade was not finalized: {} did not list its keyspaces in time. Repeat the command with a longer --deadline",
        node.name
    );
    Err(Rejection::new(Reason::NeedsUpgrade, detail))
}

/// Fails unless this node knows whether its topology file has `default_access`, which decides whether new keyspaces are closed.
fn check_topology_file(deps: &Deps) -> Result<(), Rejection> {
    if deps.closing != Closing::Unknown {
        return Ok(());
    }
    let detail = format!(
        "the upgrade was not finalized: {} could not read its topology file at startup, and needs to know whether it has \
         `default_access`. Run `atoll config check` there, repair or delete the file, and restart the node",
        deps.cluster.view().label(deps.cluster.own())
    );
    Err(Rejection::new(Reason::NeedsUpgrade, detail))
}

fn check_members(status: &UpgradeStatus) -> Result<(), Rejection> {
    let blockers = status.blockers().take(NAMED_MAX).map(|member| match member.supports {
        Some(_) => format!("{} runs an older release", member.node),
        None => format!("{} is not connected", member.node),
    });
    let blockers = blockers.collect::<Vec<_>>().join(", ");
    if blockers.is_empty() || seeded_bug(Mutant::FinalizedWithOldMember) {
        return Ok(());
    }
    let detail = format!(
        "the upgrade cannot be finalized: {blockers}. Upgrade, start or remove the nodes that `atoll upgrade status` names"
    );
    Err(Rejection::new(Reason::NeedsUpgrade, detail))
}
