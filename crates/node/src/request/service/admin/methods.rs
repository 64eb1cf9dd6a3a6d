//! The table of named methods, and the handlers of the administrative ones, which `protocol::wire::methods` defines.

use atoll_protocol::codec::decode_payload;
use atoll_protocol::pubsub::{Batch, InterestUpdate, RelayedInterest};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, LinkChange};
use atoll_protocol::wire::large::{merge_replication, shorten_links};
use atoll_protocol::wire::methods::{
    AcceptLoss, AddNode, AlterKeyspace, Build, CheckEdits, ClusterIdentity, CreateIndex,
    CreateKeyspace, DropIndex, FinalizeUpgrade, GetAudit, GetBuild, GetCertificates,
    GetClusterIdentity, GetEpochDigest, GetIndexes, GetKeyspaceSettings, GetKeyspaceSizes,
    GetLocalReads, GetNetwork, GetPolicy, GetReplication, GetResidency, GetTablesInUse, GetTraffic,
    GetUpgrade, KeyspaceCreated, LimitRate, PollSync, ResidencyReport, SetDefaultAccess,
    SetLocalAddress, SetRateLimit, StartSync,
};
use atoll_protocol::wire::{Invalid, NodeReply};

use super::alterations::Alteration;
use super::calls::{Context, Handler, NodeHandler, Route, call_params, from_peer};
use crate::build;
use crate::cluster::leases::{Exclude, Forget, Renew, Stop};
use crate::cluster::net::PeerMethod;
use crate::control::handover::{Handover, answer_handover};
use crate::control::topology::{ChangeError, MayVote};
use crate::healing::handoff::{GetUndelivered, RepairOrphans};
use crate::healing::repair::{Lead, Probe};
use crate::request::changes::{AskDriver, DriveTransaction, NoteReader, StorePart};
use crate::request::console_logins::UseToken;
use crate::request::coordinator::{AskHolder, ForwardedGet, ReadDigest};
use crate::request::feed::AskReplica;
use crate::request::grants::{is_visible, right_to};
use crate::request::reports::{Reports, ShortReport};
use crate::request::scan::ListEntries;
use crate::request::service::transaction;
use crate::request::sizes::PollSizes;
use atoll_protocol::transaction::GetLock;
use bytes::Bytes;

pub(super) const METHODS: &[Route] = &[
    Route::new::<AlterKeyspace>(),
    Route::new::<CreateKeyspace>(),
    Route::new::<CreateIndex>(),
    Route::new::<DropIndex>(),
    Route::new::<GetKeyspaceSettings>(),
    Route::new::<GetKeyspaceSizes>(),
    Route::new::<GetLock>(),
    Route::new::<GetResidency>(),
    Route::new::<GetClusterIdentity>(),
    Route::new::<GetUpgrade>(),
    Route::new::<FinalizeUpgrade>(),
    Route::new::<StartSync>(),
    Route::new::<PollSync>(),
    Route::new::<GetNetwork>(),
    Route::new::<LinkChange>(),
    Route::new::<SetLocalAddress>(),
    Route::new::<AddNode>(),
    Route::new::<CheckEdits>(),
    Route::new::<LimitRate>(),
    Route::new::<GetPolicy>(),
    Route::new::<SetDefaultAccess>(),
    Route::new::<SetRateLimit>(),
    Route::on_every_node::<AcceptLoss>(),
    Route::on_every_node::<GetAudit>(),
    Route::on_every_node::<GetTraffic>(),
    Route::on_every_node::<GetBuild>(),
    Route::on_every_node::<GetCertificates>(),
    Route::on_every_node::<GetEpochDigest>(),
    Route::on_every_node::<GetTablesInUse>(),
    Route::on_every_node::<GetReplication>(),
    Route::on_every_node::<UseToken>(),
    Route::on_every_node::<GetLocalReads>(),
    Route::on_every_node::<GetIndexes>(),
    from_peer!(|_: ListEntries, call| {
        call.reports.parts.scans().list_for_peer(&call.payload, call.planned, call.deadline).await
    }),
    from_peer!(|renew: Renew, call| {
        call.reports.parts.deps.leases.grant(call.from, call.planned, &renew)
    }),
    from_peer!(|stop: Stop, call| call.reports.parts.deps.leases.stop(&stop)),
    from_peer!(|exclude: Exclude, call| call.reports.parts.deps.leases.exclude(&exclude)),
    from_peer!(|_: Forget, call| {
        let keys: Vec<_> = decode_payload(&call.payload)
            .map_err(|error| Invalid::Message { detail: error.to_string() })?;
        call.reports.parts.deps.leases.forget(&keys);
    }),
    from_peer!(|_: ReadDigest, call| {
        call.reports.coordinator.own_digest(call.payload, call.deadline).await
    }),
    from_peer!(|ask: AskHolder, call| {
        call.reports.coordinator.get_for_peer(ask, call.payload, call.deadline).await?
    }),
    from_peer!(|get: ForwardedGet, call| {
        call.reports.coordinator.coordinate_forwarded(get, call.payload, call.deadline).await
    }),
    from_peer!(|report: ShortReport, call| call.reports.own_short(report).await),
    from_peer!(|poll: PollSizes, call| call.reports.sizes.exchange.serve(poll).await),
    from_peer!(|get: GetUndelivered, call| call.reports.parts.handoff.undelivered(get.until)),
    from_peer!(|ask: RepairOrphans, call| call.reports.parts.handoff.repair_orphans(&ask)),
    from_peer!(|probe: Probe, call| call.reports.parts.repair.syncs().answer_probe(&probe).await),
    from_peer!(|lead: Lead, call| call.reports.parts.repair.syncs().lead(&lead).await),
    from_peer!(|question: MayVote, call| call.reports.parts.epochs.could_vote(&question)),
    from_peer!(|_: Handover, call| {
        answer_handover(&call.reports.parts.deps, call.from, call.deadline).await
    }),
    from_peer!(|drive: DriveTransaction, call| {
        transaction::drive(call.reports, call.from, drive, call.payload, call.deadline).await
    }),
    from_peer!(|store: StorePart, call| {
        call.reports.parts.key_changes.store_for_peer(store, call.payload, call.deadline).await
    }),
    from_peer!(|_: AskDriver, call| {
        call.reports.parts.key_changes.answer_peer(call.from, &call.payload).await
    }),
    from_peer!(|_: AskReplica, call| {
        call.reports.parts.feeds().answer_peer(&call.payload, call.planned, call.deadline).await?
    }),
    from_peer!(|note: NoteReader, call| call.reports.parts.key_changes.note_reader(note)),
    from_peer!(|batch: Batch, call| call.pubsub.on_batch(&batch, &call.payload).await),
    from_peer!(|update: InterestUpdate, call| {
        call.pubsub.on_interest(call.from, update, &call.payload)?
    }),
    from_peer!(|relayed: RelayedInterest, call| {
        call.pubsub.relay_interest(&relayed, &call.payload).await
    }),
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
        let view = context.admin.cluster.view();
        let visible = view
            .in_use
            .iter()
            .filter(|keyspace| right_to(&view.topology, keyspace.id, &context.caller).is_some());
        Ok(visible.map(|keyspace| (keyspace.id, keyspace.settings(&view.topology))).collect())
    }
}

impl Handler for GetResidency {
    async fn handle(
        &self,
        Context { admin, caller, .. }: &Context,
    ) -> Result<Self::Reply, ChangeError> {
        let view = admin.cluster.view();
        let topology = &view.topology;
        let mut rules = ResidencyReport::all(topology, &view.keyspaces);
        rules.retain(|rule| {
            caller.is_admin() || !rule.is_dropped && right_to(topology, rule.id, caller).is_some()
        });
        Ok(rules)
    }
}

impl Handler for GetLock {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let key = Bytes::copy_from_slice(&self.key);
        Ok(context.admin.reports.lock_of(&self.keyspace, key, context.deadline).await?)
    }
}

impl Handler for GetKeyspaceSizes {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let (admin, sizes) = (&context.admin, &context.admin.reports.sizes);
        let now = admin.env.mono();
        sizes.refresh(now.after(context.deadline.since(now) / 2)).await;
        let view = admin.cluster.view();
        let ids = view.in_use.iter().map(|keyspace| keyspace.id);
        let visible = ids.filter(|id| right_to(&view.topology, *id, &context.caller).is_some());
        Ok(visible.filter_map(|id| Some((id, sizes.get(&view.topology, id)?))).collect())
    }
}

impl Handler for GetClusterIdentity {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let known = context.admin.parts.directory.directories().into_iter();
        let mut identity = ClusterIdentity::default();
        identity.directories = known.map(|(_, directory)| directory.id.0).collect();
        let version = context.admin.cluster.view().topology.cluster_version();
        identity.features = version.max(ClusterVersion::PEER_MIN).features();
        Ok(identity)
    }
}

impl NodeHandler for AcceptLoss {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        let parts = &reports.parts;
        if parts.facts.node == self.node { parts.scrub.accept_loss() } else { Self::Report::new() }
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
        let mut links = reports.coordinator.replication_links();
        if reports.is_large() {
            shorten_links(&mut links, &reports.cluster.view().topology);
        }
        links
    }

    fn merge(&self, reports: &Reports, replies: &mut [NodeReply<Self::Report>]) {
        let parts = &reports.parts;
        // Use this node's untruncated report. The merge needs it to tell which of the nodes that did not reply are only cut off.
        if let Some(own) = replies.iter_mut().find(|reply| reply.node == parts.facts.node) {
            own.result = Ok(reports.coordinator.replication_links());
        }
        merge_replication(replies, &parts.facts.node, &reports.cluster.view().topology);
    }
}

impl NodeHandler for GetLocalReads {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> Self::Report {
        let leases = reports.parts.deps.leases.clone();
        reports.compute(move || leases.report()).await
    }

    fn restrict(Context { admin, caller, .. }: &Context, report: &mut Self::Report) {
        let view = admin.cluster.view();
        report.retain(|reads| is_visible(&view, &reads.keyspace, caller));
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
