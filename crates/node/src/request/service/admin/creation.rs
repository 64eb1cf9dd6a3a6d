//! Turns a request to create a keyspace into a checked definition, and the topology edits that go with it.
//!
//! The name of a dropped keyspace can be reused. Definitions are never deleted, so the new keyspace is defined with a numeric suffix
//! and then renamed.

use std::sync::Arc;

use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX, Keyspace, KeyspaceExists};
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{GROUP_BYTES_MAX, Grouping};
use atoll_protocol::topology::{
    ClusterVersion, Datacenters, Edit, KeyspaceEdit, Refusal, ResidencyEdit, Right, RuleChange,
    Topology, check_residency, describe_datacenters,
};
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Failure, Invalid};

use crate::cluster::state::View;
use crate::control::topology::ChangeError;
use crate::mutants::{Mutant, seeded_bug};

/// A new keyspace that is valid in one view.
pub(super) struct Creation {
    pub(super) definition: Keyspace,
    /// The name that clients use.
    name: Name,
    rule: Option<Datacenters>,
}

impl Creation {
    pub(super) fn new(
        request: &CreateKeyspace,
        view: &View,
        now: WallTime,
    ) -> Result<Self, Failure> {
        let rule = rule_for(request, &view.topology)?;
        let mut wanted = define(request.clone(), &view.topology, rule.as_ref())?;
        wanted.created = now.as_micros();
        let definition = definable(view, wanted, request.grouping, rule.as_ref())?;
        let checked = view.keyspaces.check(&definition, &view.topology);
        checked.map_err(|error| Invalid::Keyspace { detail: error.to_string() })?;
        check_named(request, &definition)?;
        Ok(Self { definition, name: request.name.clone(), rule })
    }

    /// Whether the keyspace is defined under another name than the requested one.
    pub(super) fn is_numbered(&self) -> bool {
        self.definition.name != self.name
    }

    /// The edits that give a numbered keyspace its name, its residency rule, and the grants of a dropped keyspace of that name.
    pub(super) fn naming(&self, view: &View) -> Result<Vec<Edit>, ChangeError> {
        let (keyspace, name) = (self.definition.id, &self.name);
        let mut edits = vec![KeyspaceEdit::Name(name.clone())];
        match view.keyspace(name) {
            Some(other) if other.id != keyspace => return Err(exists(other).into()),
            Some(_) => {}
            None if is_unnamed(&view.topology, keyspace) => {
                edits.extend(inherited_grants(view, name))
            }
            // An earlier keyspace has already used this definition. Fail, because naming it would bring back the old data.
            None => return Err(ChangeError::Overtaken),
        }
        let rule = self.rule.clone().map(|rule| {
            ResidencyEdit::Create(RuleChange::new(keyspace, name.clone(), rule)).into()
        });
        let edits = edits.into_iter().map(|edit| Edit::Keyspace { keyspace, edit });
        Ok(rule.into_iter().chain(edits).collect())
    }
}

/// The residency rule of a new keyspace: the requested one, or else that of its name. An empty one lifts the latter.
fn rule_for(request: &CreateKeyspace, topology: &Topology) -> Result<Option<Datacenters>, Failure> {
    let inherited = topology.residency_of_name(&request.name);
    let Some(rule) = request.settings.residency.clone() else {
        return Ok(inherited.map(|rule| {
            if seeded_bug(Mutant::RuleNotInherited) { Datacenters::new() } else { rule.clone() }
        }));
    };
    // Validate it now, because a definition is permanent.
    let change = RuleChange::new(KeyspaceId(u64::MAX), request.name.clone(), rule.clone());
    topology.edited(&[ResidencyEdit::Create(change).into()]).map_err(refused)?;
    Ok((!rule.is_empty() || inherited.is_some()).then_some(rule))
}

/// The definition that a request asks for. Datacenters that it does not name take the topology's default, if `rule` permits them.
fn define(
    request: CreateKeyspace,
    topology: &Topology,
    rule: Option<&Datacenters>,
) -> Result<Keyspace, Failure> {
    let grouping = request.grouping;
    if !grouping.is_legal() {
        let detail = format!(
            "keys are grouped by what stands before an ASCII character, or by 1 to {GROUP_BYTES_MAX} bytes"
        );
        return Err(Invalid::Keyspace { detail }.into());
    }
    let mut keyspace = Keyspace::default_for(topology);
    // Cap the default replication factor at the node count, which can be lower in a datacenter that is shrinking.
    for (index, dc) in topology.dc_indices().zip(topology.dcs()) {
        let nodes = u8::try_from(topology.candidates(index).len()).unwrap_or(u8::MAX);
        keyspace.replication_factor.insert(dc.name.clone(), dc.replication_factor.min(nodes));
    }
    if let Some(rule) = rule.filter(|rule| !rule.is_empty()) {
        check_residency(rule, request.replication_factor.iter().map(|(dc, factor)| (dc, *factor)))
            .map_err(refused)?;
        keyspace.replication_factor.retain(|dc, _| rule.contains(dc));
        if request.replication_factor.is_empty()
            && keyspace.replication_factor.values().all(|factor| *factor == 0)
        {
            let (name, permitted) = (&request.name, describe_datacenters(rule));
            let detail = format!(
                "the residency rule of `{name}` permits only {permitted}, where `default` has no replicas; give some with --rf DC=N, or another rule with --residency"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
    }
    check_dcs(topology, &request.replication_factor)?;
    for (dc, factor) in request.replication_factor {
        keyspace.replication_factor.insert(dc, factor);
    }
    // Omit datacenters without replicas, but keep unknown names so that validation rejects them.
    let is_unknown = |dc: &Name| topology.dc_by_name(dc).is_none();
    keyspace.replication_factor.retain(|dc, factor| *factor > 0 || is_unknown(dc));
    keyspace.name = request.name;
    keyspace.conflict = if request.serial { Conflict::Lww } else { request.conflict };
    keyspace.ttl = request.settings.ttl.flatten();
    keyspace.record_bytes_max =
        request.settings.record_bytes_max.unwrap_or(DEFAULT_RECORD_BYTES_MAX);
    keyspace.id = keyspace.derive_grouped_id(grouping);
    if request.serial {
        keyspace.id = keyspace.id.to_serial();
    }
    Ok(keyspace)
}

/// Returns `wanted`, with a numeric suffix on its name if a dropped or renamed keyspace was defined under that name. With a
/// residency `rule` it always gets one, so that one vote assigns both the name and the rule.
fn definable(
    view: &View,
    wanted: Keyspace,
    grouping: Grouping,
    rule: Option<&Datacenters>,
) -> Result<Keyspace, Failure> {
    if let Some(existing) = view.keyspace(&wanted.name) {
        return Err(exists(existing));
    }
    if rule.is_none()
        && view.keyspaces.by_name(&wanted.name).is_none()
        && view.dropped_keyspace(&wanted.name).is_none()
        && view.keyspaces.by_id(wanted.id).is_none()
    {
        return Ok(wanted);
    }
    let is_free = |definition: &Keyspace| match view.keyspaces.by_name(&definition.name) {
        None => view.keyspaces.by_id(definition.id).is_none(),
        // Reuse a definition that an earlier attempt created but did not rename. A decided creation leaves none.
        Some(known) => {
            view.topology.cluster_version() < ClusterVersion::V8
                && known.id == definition.id
                && is_unnamed(&view.topology, known.id)
        }
    };
    let mut numbered = (2..u16::MAX).map(|number| wanted.numbered(number, grouping));
    numbered.find(is_free).ok_or_else(|| {
        let detail = format!("`{}` was dropped too often; use another name", wanted.name);
        Invalid::Keyspace { detail }.into()
    })
}

/// The edits that give a new keyspace `name` the grants of the dropped one.
fn inherited_grants(view: &View, name: &Name) -> Vec<KeyspaceEdit> {
    let Some(grants) = view.dropped_keyspace(name).and_then(|id| view.topology.grants_of(id))
    else {
        return Vec::new();
    };
    // Add a dummy grant and revoke it. That makes the keyspace closed even if there are no grants to inherit.
    let close =
        [KeyspaceEdit::Grant(name.clone(), Right::Read), KeyspaceEdit::Revoke(name.clone())];
    close
        .into_iter()
        .chain(grants.iter().map(|(client, right)| KeyspaceEdit::Grant(client.clone(), *right)))
        .collect()
}

/// Whether a definition is in use, and was never given another name.
fn is_unnamed(topology: &Topology, keyspace: KeyspaceId) -> bool {
    topology.is_in_use(keyspace) && topology.name_of(keyspace).is_none()
}

fn exists(existing: &Arc<Keyspace>) -> Failure {
    Invalid::Keyspace { detail: KeyspaceExists { existing: existing.clone() }.to_string() }.into()
}

fn refused(Refusal { found, fix }: Refusal) -> Failure {
    Invalid::Keyspace { detail: format!("{found}; {fix}") }.into()
}

/// Refuses a datacenter that is named twice; everything else is checked on the finished definition.
fn check_dcs(topology: &Topology, wanted: &[(Name, u8)]) -> Result<(), Failure> {
    let mut seen = VecSet::new();
    for (dc, _) in wanted {
        if !seen.insert(dc) {
            let detail =
                format!("datacenter `{dc}` is named twice (cluster {})", topology.cluster());
            return Err(Invalid::Keyspace { detail }.into());
        }
    }
    Ok(())
}

/// Refuses factors that leave replicas to a datacenter which the request does not name. Reading the omission as 0 instead would make
/// the keyspaces of older scripts less durable.
fn check_named(request: &CreateKeyspace, definition: &Keyspace) -> Result<(), Failure> {
    let is_named = |dc: &Name| {
        request.replication_factor.iter().any(|(named, _)| named == dc)
            || request.settings.residency.as_ref().is_some_and(|rule| rule.contains(dc))
    };
    let unnamed: Vec<_> =
        definition.replication_factor.iter().filter(|(dc, _)| !is_named(dc)).collect();
    if request.replication_factor.is_empty() || unnamed.is_empty() {
        return Ok(());
    }
    let given = request.replication_factor.iter().map(|(dc, factor)| format!("{dc}={factor}"));
    let completed = |factor_of: fn(u8) -> u8| {
        let added = unnamed.iter().map(|(dc, default)| format!("{dc}={}", factor_of(**default)));
        given.clone().chain(added).collect::<Vec<_>>().join(",")
    };
    let names: Vec<String> = unnamed.iter().map(|(dc, _)| format!("`{dc}`")).collect();
    let mut detail = format!(
        "keyspace `{}` was not created, because its replication factors omit {}; for the default replicas there, write --rf {}",
        request.name,
        names.join(", "),
        completed(|default| default)
    );
    if request.replication_factor.iter().any(|(_, factor)| *factor > 0) {
        detail += &format!(" and for none, --rf {}", completed(|_| 0));
    }
    Err(Invalid::Keyspace { detail }.into())
}
