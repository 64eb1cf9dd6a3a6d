//! Creates and drops secondary indexes, and reports their builds.
//!
//! Invariant: a change is planned again if another one comes first, so concurrent changes lose no definition.

use atoll_protocol::change::Plan;
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Edit, IndexDefinitions, KeyspaceSettings, Right};
use atoll_protocol::wire::methods::{
    CreateIndex, DropIndex, GetIndexes, IndexProgress, NodeIndexes,
};
use atoll_protocol::wire::{Failure, Invalid};

use super::calls::{Context, Handler, NodeHandler};
use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::request::check::no_such_index;
use crate::request::grants::{check_right, is_visible};
use crate::request::reports::Reports;

/// A change of the indexes of a keyspace.
type Change<'a> = &'a (dyn Fn(&mut IndexDefinitions) -> Result<(), Failure> + Sync);

impl Handler for CreateIndex {
    async fn handle(&self, context: &Context) -> Result<bool, ChangeError> {
        let Self { keyspace, index, definition, .. } = self;
        let create = |indexes: &mut IndexDefinitions| match indexes
            .insert(index.clone(), definition.clone())
        {
            Some(old) if old != *definition => Err(invalid(format!(
                "keyspace `{keyspace}` already has an index `{index}` with another definition; use another name, or drop it first"
            ))),
            _ => Ok(()),
        };
        change(context, keyspace, &create).await
    }
}

impl Handler for DropIndex {
    async fn handle(&self, context: &Context) -> Result<(), ChangeError> {
        let Self { keyspace, index, .. } = self;
        let remove = |indexes: &mut IndexDefinitions| {
            indexes.remove(index).map(drop).ok_or_else(|| no_such_index(keyspace, index))
        };
        change(context, keyspace, &remove).await.map(drop)
    }
}

impl NodeHandler for GetIndexes {
    async fn handle_locally(&self, reports: &Reports, _deadline: MonoTime) -> NodeIndexes {
        let (view, indexes) = (reports.cluster.view(), reports.parts.deps.indexes.clone());
        let partitions = view.topology.partitions().count();
        let progress = indexes.progress().into_iter().filter_map(|(index, built)| {
            let keyspace = view.in_use.by_id(index.keyspace)?;
            Some(IndexProgress::new(keyspace.name.clone(), index.name.clone(), built, partitions))
        });
        let progress = progress.collect();
        let bytes =
            if indexes.has_files() { reports.compute(move || indexes.bytes()).await } else { 0 };
        NodeIndexes::new(progress, bytes)
    }

    fn restrict(Context { admin, caller, .. }: &Context, report: &mut NodeIndexes) {
        let view = admin.cluster.view();
        report.indexes.retain(|progress| is_visible(&view, &progress.keyspace, caller));
    }
}

/// Applies `change` to the indexes of the keyspace `name`. Returns whether they were different before.
async fn change(context: &Context, name: &Name, change: Change<'_>) -> Result<bool, ChangeError> {
    let Context { admin, caller, deadline } = context;
    let plan = |view: &View| {
        let topology = &view.topology;
        admin
            .epochs
            .require_version(topology, ClusterVersion::V8, "an index")
            .map_err(Failure::from)?;
        let unknown = || Failure::from(Invalid::UnknownKeyspace { name: name.clone() });
        let id = view.keyspace(name).ok_or_else(unknown)?.id;
        check_right(topology, (id, name), caller, Right::Administer)?;
        let before =
            topology.extended_settings(id).and_then(|its| its.indexes.clone()).unwrap_or_default();
        let mut settings = KeyspaceSettings::default();
        change(settings.indexes.insert(before.clone()))?;
        if settings.indexes == Some(before) {
            return Ok(Plan::default());
        }
        let edits: Vec<Edit> = Edit::for_extended_settings(id, &settings).into_iter().collect();
        topology.edited(&edits).map_err(|refusal| invalid(refusal.to_string()))?;
        Ok(Plan { edits, ..Plan::default() })
    };
    let (plan, topology) = admin.changes.decide(plan, *deadline).await?;
    admin.spread(&topology, *deadline).await;
    Ok(!plan.edits.is_empty())
}

fn invalid(detail: String) -> Failure {
    Invalid::Keyspace { detail }.into()
}
