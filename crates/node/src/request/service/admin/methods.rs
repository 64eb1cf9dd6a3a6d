//! The table of administrative methods, and their handlers. `protocol::wire::methods` defines them.

use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::LinkChange;
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::large::{merge_replication, shorten_links};
use atoll_protocol::wire::methods::{
    AddNode, AlterKeyspace, Build, ClusterIdentity, CreateKeyspace, FinalizeUpgrade, GetAudit,
    GetBuild, GetCertificates, GetClusterIdentity, GetEpochDigest, GetKeyspaceSettings,
    GetKeyspaceSizes, GetNetwork, GetPolicy, GetReplication, GetTablesInUse, GetTraffic,
    GetUpgrade, KeyspaceCreated, LimitRate, PollSync, SetDefaultAccess, SetLocalAddress,
    SetRateLimit, StartSync,
};

use super::alterations::Alteration;
use super::calls::{Context, Handler, NodeHandler, Route};
use crate::build;
use crate::control::topology::ChangeError;
use crate::request::console_logins::UseToken;
use crate::request::grants::right_to;
use crate::request::reports::Reports;

pub(super) const METHODS: &[Route] = &[
    Route::new::<AlterKeyspace>(),
    Route::new::<CreateKeyspace>(),
    Route::new::<GetKeyspaceSettings>(),
    Route::new::<GetKeyspaceSizes>(),
    Route::new::<GetClusterIdentity>(),
    Route::new::<GetUpgrade>(),
    Route::new::<FinalizeUpgrade>(),
    Route::new::<StartSync>(),
    Route::new::<PollSync>(),
    Route::new::<GetNetwork>(),
    Route::new::<LinkChange>(),
    Route::new::<SetLocalAddress>(),
    Route::new::<AddNode>(),
    Route::new::<LimitRate>(),
    Route::new::<GetPolicy>(),
    Route::new::<SetDefaultAccess>(),
    Route::new::<SetRateLimit>(),
    Route::on_every_node::<GetAudit>(),
    Route::on_every_node::<GetTraffic>(),
    Route::on_every_node::<GetBuild>(),
    Route::on_every_node::<GetCertificates>(),
    Route::on_every_node::<GetEpochDigest>(),
    Route::on_every_node::<GetTablesInUse>(),
    Route::on_every_node::<GetReplication>(),
    Route::on_every_node::<UseToken>(),
];

impl Handler for AlterKeyspace {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let Context { admin, caller, deadline } = context;
        let edits = self.settings.released_edits();
        let alteration = Alteration {
            edits: &edits,
            factors: &self.replication_factor,
            settings: Some(&self.settings),
            expected: None,
        };
        let (report, _) = admin.change_keyspace(caller, &self.name, alteration, *deadline).await?;
        Ok(report)
    }
}

impl Handler for CreateKeyspace {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let mut created = KeyspaceCreated::default();
        created.known_by = context.admin.create_keyspace(self.clone(), context.deadline).await?;
        Ok(created)
    }
}

impl Handler for GetKeyspaceSettings {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let view = context.admin.parts.deps.cluster.view();
        let visible = view
            .in_use
            .iter()
            .filter(|keyspace| right_to(&view.topology, keyspace.id, &context.caller).is_some());
        Ok(visible.map(|keyspace| (keyspace.id, keyspace.settings(&view.topology))).collect())
    }
}

impl Handler for GetKeyspaceSizes {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let (deps, sizes) = (&context.admin.parts.deps, &context.admin.reports.sizes);
        let now: MonoTime = deps.env.mono();
        sizes.refresh(now.after(context.deadline.since(now) / 2)).await;
        let view = deps.cluster.view();
        let ids = view.in_use.iter().map(|keyspace| keyspace.id);
        let visible = ids.filter(|id| right_to(&view.topology, *id, &context.caller).is_some());
        Ok(visible.filter_map(|id| Some((id, sizes.get(&view.topology, id)?))).collect())
    }
}

impl Handler for GetClusterIdentity {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let parts = &context.admin.parts;
        let known = parts.directory.directories().into_iter().map(|(_, directory)| directory);
        let mut identity = ClusterIdentity::default();
        identity.directories = known.map(|directory| directory.id.0).collect();
        identity.features = parts.deps.cluster.common_features();
        Ok(identity)
    }
}

impl NodeHandler for GetBuild {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Build {
        Build::new(reports.parts.facts.version.clone(), build::commit().map(str::to_owned))
    }
}

impl NodeHandler for GetCertificates {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        reports.parts.certificates.as_ref().map(|own| own.report()).unwrap_or_default()
    }
}

impl NodeHandler for GetReplication {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        let mut links = reports.parts.coordinator.replication_links();
        if reports.is_large() {
            shorten_links(&mut links, &reports.parts.deps.cluster.view().topology);
        }
        links
    }

    fn merge(&self, reports: &Reports, replies: &mut [NodeReply<Self::Report>]) {
        let parts = &reports.parts;
        // Use this node's untruncated report. The merge needs it to tell which of the nodes that did not reply are only cut off.
        if let Some(own) = replies.iter_mut().find(|reply| reply.node == parts.facts.node) {
            own.result = Ok(parts.coordinator.replication_links());
        }
        merge_replication(replies, &parts.facts.node, &parts.deps.cluster.view().topology);
    }
}

impl NodeHandler for UseToken {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        reports.console.serve(*self)
    }
}

impl NodeHandler for GetEpochDigest {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        reports.parts.epochs.remembered_digest(self.epoch)
    }
}

impl NodeHandler for GetTablesInUse {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        reports.parts.epochs.tables_in_use(self.epoch)
    }
}
