//! Changes existing keyspaces: settings, grants, drop and restore.
//!
//! 1. The voters decide on each change, as a part of the topology. If another change comes first, the name and the
//!    client's grant are looked up again.
//! 2. The answer waits a moment until all connected nodes have the new topology.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{Plan, check_epoch, plan_keyspace, plan_residency};
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{Epoch, KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::local_reads::all_leases_end;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{
    ClusterVersion, Edit, KeyspaceEdit, KeyspaceSettings, Reads, Right, Topology,
};
use atoll_protocol::wire::{ChangeReport, Failure, Invalid, KeyspaceReport, PeerRequest, Reply};
use parking_lot::Mutex;

use super::AdminService;
use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::request::grants::{check_right, right_to};
use crate::runtime::join::join_all;

/// The longest wait for a change to propagate: two round trips of 300 ms and a sync. Slower nodes learn of it through gossip.
const SPREAD_MAX: Duration = Duration::from_secs(1);

/// A change of one keyspace.
#[derive(Clone, Copy, Default)]
pub(super) struct Alteration<'a> {
    pub(super) edits: &'a [KeyspaceEdit],
    pub(super) factors: &'a [(Name, u8)],
    /// The new settings, except for the TTL and the size limit, which are taken from `edits`.
    pub(super) settings: Option<&'a KeyspaceSettings>,
    /// The epoch that the change was planned for.
    pub(super) expected: Option<Epoch>,
}

impl AdminService {
    /// Checks that `settings`, other than the TTL and the size limit, are valid, and that the cluster version allows them.
    pub(super) fn check_settings(&self, settings: &KeyspaceSettings) -> Result<(), Failure> {
        settings
            .check_extended()
            .map_err(|refusal| Invalid::Keyspace { detail: refusal.to_string() })?;
        let view = self.cluster.view();
        let versions: [Option<(ClusterVersion, &str)>; 5] = [
            settings.indexes.is_some().then_some((ClusterVersion::V8, "an index")),
            settings.reads.is_some().then_some((ClusterVersion::V8, "the setting `reads`")),
            settings.residency.is_some().then_some((ClusterVersion::V7, "a residency rule")),
            (settings.data_types == Some(true))
                .then_some((ClusterVersion::V5, "a merged keyspace")),
            (settings.quota_bytes > Some(0)).then_some((ClusterVersion::V4, "a storage quota")),
        ];
        for (version, setting) in versions.into_iter().flatten() {
            self.epochs.require_version(&view.topology, version, setting)?;
        }
        Ok(())
    }

    /// Atomically alters, drops, restores or erases the keyspace `name` for `client`.
    pub(super) async fn change_keyspace(
        &self,
        client: &Identity,
        name: &Name,
        alteration: Alteration<'_>,
        deadline: MonoTime,
    ) -> Result<(ChangeReport, Arc<Topology>), ChangeError> {
        let Alteration { edits, factors, settings, expected } = alteration;
        settings.map_or(Ok(()), |settings| self.check_settings(settings))?;
        let changed = Mutex::new(None);
        let plan = |view: &View| {
            check_epoch(expected, &view.topology)?;
            let mut meant =
                edits.iter().map(|edit| keyspace_to_change(view, client, name, Some(edit)));
            let id =
                meant.next().unwrap_or_else(|| keyspace_to_change(view, client, name, None))?;
            if meant.any(|other| other != Ok(id)) {
                let detail =
                    "these edits are about different keyspaces; make them one by one".to_owned();
                return Err(Failure::from(Invalid::Keyspace { detail }).into());
            }
            let data_types: Option<bool> = settings.and_then(|settings| settings.data_types);
            if data_types.is_some_and(|wanted| wanted != view.topology.is_merged(id)) {
                let detail = format!(
                    "the setting `data_types` of keyspace `{name}` cannot be changed; create a new keyspace, and copy the data \
                     with `atoll export` and `atoll load`"
                );
                return Err(Failure::from(Invalid::Keyspace { detail }).into());
            }
            if !id.is_serial() {
                settings.map_or(Ok(()), |settings| check_non_serial(name, settings))?;
            }
            let (topology, definition) = (&view.topology, view.keyspaces.by_id(id));
            *changed.lock() = definition.cloned();
            let mut plan =
                match definition.zip(settings.and_then(|settings| settings.residency.as_ref())) {
                    Some((keyspace, rule)) => {
                        plan_residency((keyspace, rule), edits, factors, topology, &view.keyspaces)?
                    }
                    None => plan_keyspace(id, edits, factors, topology, &view.keyspaces)?,
                };
            plan.edits
                .extend(settings.and_then(|settings| Edit::for_extended_settings(id, settings)));
            Ok(plan)
        };
        let (Plan { actions, .. }, topology) = self.changes.decide(plan, deadline).await?;
        self.spread(&topology, deadline).await;
        let changed = changed.into_inner();
        // A holder that has not heard of a drop would return old values after the name has been used again.
        let is_drop = edits.iter().any(|edit| matches!(edit, KeyspaceEdit::Drop(_)));
        if is_drop && changed.as_ref().is_some_and(|it| self.cluster.ever_had_local_reads(it.id)) {
            self.env.sleep(all_leases_end()).await;
        }
        let keyspace = changed.map(|defined| report(defined.as_changed(&topology), &topology));
        Ok((ChangeReport { actions, departing: Vec::new(), keyspace }, topology))
    }

    /// Asks the live nodes to fetch `topology`, so that the client's next request sees the change at any of them. Returns
    /// how many have answered.
    pub(super) async fn spread(&self, topology: &Topology, deadline: MonoTime) -> usize {
        let until = deadline.min(self.env.mono().after(SPREAD_MAX));
        let alive =
            topology.node_indices().filter(|&node| self.peers.liveness(node) == Liveness::Alive);
        let request = PeerRequest::FetchTopology;
        let ask =
            |node| self.peers.invoke(node, &request, until).planned(topology.epoch()).into_future();
        join_all(alive.map(ask)).await.into_iter().flatten().count()
    }

    /// The keyspaces visible to `identity`. Dropped ones are listed only if it may restore them.
    pub(super) fn keyspaces_for(&self, identity: &Identity) -> Reply {
        let view = self.cluster.view();
        let topology = &view.topology;
        if self.parts.hides_all_keyspaces(topology, identity) {
            return Reply::Keyspaces(Vec::new());
        }
        let starts_closed = self.epochs.starts_closed(topology);
        let dropped = topology.dropped_keyspaces();
        let dropped = dropped.filter_map(|(id, _)| view.keyspaces.by_id(id));
        let dropped = dropped.map(|definition| definition.as_changed(topology));
        let all = view.in_use.iter().map(|keyspace| Keyspace::clone(keyspace)).chain(dropped);
        let seen = all.filter_map(|keyspace| {
            let right = right_to(topology, keyspace.id, identity)?;
            let mut report = report(keyspace, topology);
            if starts_closed {
                report.grants.get_or_insert_default();
            }
            let is_dropped = report.dropped_until.is_some();
            if right < Right::Administer {
                // Hide the grants of other clients.
                report.grants = None;
            }
            (right == Right::Administer || !is_dropped).then_some(report)
        });
        Reply::Keyspaces(seen.collect())
    }
}

/// Refuses the settings that only a serial keyspace can have.
pub(super) fn check_non_serial(name: &Name, settings: &KeyspaceSettings) -> Result<(), Failure> {
    if settings.reads != Some(Reads::Local) {
        return Ok(());
    }
    let detail = format!(
        "local reads need a serial keyspace, and `{name}` is of another kind; get its keys at LOCAL_QUORUM or LOCAL_ONE, or \
         create a keyspace with --kind serial"
    );
    Err(Invalid::Keyspace { detail }.into())
}

/// Resolves `name` for `edit` (`None` for a change of replication factors only), and checks that `client` may change that
/// keyspace. An active and a dropped keyspace can share a name but have different grants.
fn keyspace_to_change(
    view: &View,
    client: &Identity,
    name: &Name,
    edit: Option<&KeyspaceEdit>,
) -> Result<KeyspaceId, Failure> {
    let invalid = |detail| Failure::from(Invalid::Keyspace { detail });
    let administers = |id| right_to(&view.topology, id, client) == Some(Right::Administer);
    let in_use = view.keyspace(name).map(|keyspace| keyspace.id);
    let dropped = view.dropped_keyspace(name).filter(|id| administers(*id));
    // A change of replication factors applies to the active keyspace, like a change of settings.
    let keyspace = match edit.unwrap_or(&KeyspaceEdit::Open) {
        KeyspaceEdit::Name(_) | KeyspaceEdit::Erase if dropped.is_none() => {
            return Err(invalid(format!(
                "there is no dropped keyspace `{name}`; `atoll keyspace list --dropped` names those that there are"
            )));
        }
        KeyspaceEdit::Name(wanted) if wanted != name && !client.is_admin() => {
            let operation = "restoring a keyspace under another name".to_owned();
            return Err(Failure::Denied { operation, needed: "an admin certificate".to_owned() });
        }
        KeyspaceEdit::Name(wanted) if view.keyspace(wanted).is_some() => {
            return Err(invalid(format!(
                "`{wanted}` is the name of another keyspace now; restore this one under a free name: atoll keyspace restore \
                 {name} --as NAME"
            )));
        }
        KeyspaceEdit::Name(_) | KeyspaceEdit::Erase => dropped,
        KeyspaceEdit::Drop(_) => in_use.or(dropped),
        KeyspaceEdit::Ttl(_)
        | KeyspaceEdit::RecordBytesMax(_)
        | KeyspaceEdit::Grant(..)
        | KeyspaceEdit::Revoke(_)
        | KeyspaceEdit::Open => in_use,
    };
    let keyspace = keyspace.ok_or_else(|| Invalid::UnknownKeyspace { name: name.clone() })?;
    check_right(&view.topology, (keyspace, name), client, Right::Administer)?;
    Ok(keyspace)
}

/// Builds the report of a keyspace. `definition` must already include the changes recorded in the topology.
pub(super) fn report(definition: Keyspace, topology: &Topology) -> KeyspaceReport {
    let mut dropped = topology.dropped_keyspaces();
    let dropped = dropped.find(|(id, _)| *id == definition.id);
    KeyspaceReport {
        grants: topology.grants_of(definition.id).cloned(),
        dropped_until: dropped.map(|(_, dropped)| dropped.until),
        definition,
    }
}
