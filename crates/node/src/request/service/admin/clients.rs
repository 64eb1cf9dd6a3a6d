//! Handlers for the client policy, the clients' traffic and the audit log.

use atoll_protocol::change::Plan;
use atoll_protocol::identity::Identity;
use atoll_protocol::limits::META_BYTES_MAX;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{DefaultAccess, SectionEdit, Topology};
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::large::{merge_audit, merge_traffic};
use atoll_protocol::wire::methods::{
    AuditPage, ClientPolicy, GetAudit, GetPolicy, GetTraffic, SetDefaultAccess, SetRateLimit,
    Traffic,
};

use super::calls::{Context, Handler, NodeHandler};
use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::request::grants::right_to;
use crate::request::reports::Reports;
use crate::request::service::ServiceParts;
use crate::request::service::audit_gaps::Gaps;

/// The size of a node's report in a large cluster: the ten rows that `atoll top` shows, or about 30 audit records.
const MERGED_REPORT_BYTES: usize = 10_000;

impl Handler for GetPolicy {
    async fn handle(&self, context: &Context) -> Result<ClientPolicy, ChangeError> {
        Ok(policy(context, &context.admin.cluster.view().topology))
    }
}

impl Handler for SetDefaultAccess {
    async fn handle(&self, context: &Context) -> Result<ClientPolicy, ChangeError> {
        // Synchronize the definitions first: a keyspace unknown to this node would get the new default access.
        context.admin.synchronize(Level::Quorum, context.deadline).await?;
        let edit = |view: &View| SectionEdit::DefaultAccess {
            access: self.access,
            existing: view.keyspaces.iter().map(|keyspace| keyspace.id).collect(),
        };
        decide(context, edit).await
    }
}

impl Handler for SetRateLimit {
    async fn handle(&self, context: &Context) -> Result<ClientPolicy, ChangeError> {
        let edit = |_: &View| SectionEdit::RateLimit {
            client: self.client.clone(),
            requests_per_second: self.requests_per_second,
        };
        decide(context, edit).await
    }
}

impl NodeHandler for GetTraffic {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Traffic {
        reports.accounts.recent(reports.env.mono(), report_bytes_max(reports))
    }

    fn merge(&self, _reports: &Reports, replies: &mut [NodeReply<Traffic>]) {
        merge_traffic(replies);
    }
}

impl NodeHandler for GetAudit {
    async fn handle_locally(&self, reports: &Reports, deadline: MonoTime) -> AuditPage {
        let ServiceParts { deps, directory, .. } = &*reports.parts;
        let read = async {
            // After a start, wait for the peers to say whether the data directory is outdated and so may lack audit records.
            reports.parts.wait_for_peers(deadline).await;
            let mut page = reports.audit.read(self.clone(), report_bytes_max(reports)).await;
            let gaps = Gaps::update(deps, directory).await;
            page.problems.extend(gaps.of_directory(deps, directory, &self.filter));
            page
        };
        deps.env.until(deadline, read).await.unwrap_or_else(|| {
            let mut page = AuditPage::default();
            page.problems.push("reading the audit files timed out".to_owned());
            page
        })
    }

    fn merge(&self, _reports: &Reports, replies: &mut [NodeReply<AuditPage>]) {
        merge_audit(replies, self.limit);
    }

    async fn removed_nodes(
        &self,
        reports: &Reports,
        deadline: MonoTime,
    ) -> Vec<NodeReply<AuditPage>> {
        let ServiceParts { deps, directory, .. } = &*reports.parts;
        let gaps = deps.env.until(deadline, Gaps::update(deps, directory)).await;
        gaps.unwrap_or_default().of_removed_nodes(&deps.cluster.view().topology, &self.filter)
    }
}

/// The size limit of this node's report. In a small cluster the reports are not merged, so all must fit one message.
fn report_bytes_max(reports: &Reports) -> usize {
    if reports.is_large() {
        return MERGED_REPORT_BYTES;
    }
    META_BYTES_MAX / 2 / reports.cluster.view().topology.node_indices().count().max(1)
}

async fn decide(
    context: &Context,
    edit: impl Fn(&View) -> SectionEdit,
) -> Result<ClientPolicy, ChangeError> {
    let Context { admin, deadline, .. } = context;
    let plan = |view: &View| {
        let edit: SectionEdit = edit(view);
        Ok(Plan { edits: vec![edit.to_edit()], ..Plan::default() })
    };
    let (_, topology) = admin.changes.decide(plan, *deadline).await?;
    admin.spread(&topology, *deadline).await;
    Ok(policy(context, &topology))
}

fn policy(context: &Context, topology: &Topology) -> ClientPolicy {
    let caller: &Identity = &context.caller;
    let mut policy = ClientPolicy::default();
    policy.is_complete = caller.is_admin();
    let starts_closed = context.admin.epochs.starts_closed(topology);
    policy.default_access =
        if starts_closed { DefaultAccess::Closed } else { topology.default_access() };
    policy.closed =
        context.admin.cluster.view().in_use.iter().map(|keyspace| keyspace.id).collect();
    policy.closed.retain(|id| {
        topology.grants_of(*id).is_some() && right_to(topology, *id, caller).is_some()
    });
    policy.rate_limits = topology.rate_limits().clone();
    policy.rate_limits.retain(|name, _| caller.is_admin() || name == caller.role.name());
    policy
}
