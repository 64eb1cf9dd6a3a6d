//! Creates a keyspace: checks the definition against the topology, stores it, and pushes it to every connected peer.
//!
//! A replication factor above 3 first needs an open placement table. Settings other than the TTL and the size limit are stored
//! afterwards, by a decision of the voters.
//!
//! If an earlier, different definition has the name, the client is told the name that its own keyspace got.

use atoll_protocol::change::Plan;
use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX, Keyspace};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::GROUP_BYTES_MAX;
use atoll_protocol::topology::{
    Datacenters, Edit, Refusal, ResidencyEdit, RuleChange, Topology, check_residency,
    describe_datacenters,
};
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Failure, Invalid};

use super::AdminService;
use crate::cluster::state::{ChangeError, View};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::service::keyspace_sync::METADATA;

impl AdminService {
    /// Returns the number of nodes that know the new keyspace.
    pub(super) async fn create_keyspace(
        &self,
        request: CreateKeyspace,
        deadline: MonoTime,
    ) -> Result<u16, Failure> {
        let is_merged = request.settings.is_merged();
        if is_merged && (request.serial || request.conflict != Conflict::Siblings) {
            let detail = "a merged keyspace needs the conflict mode siblings; use --kind merged or --kind serial instead: both \
                          have counters, maps and sets";
            return Err(Invalid::Keyspace { detail: detail.to_owned() }.into());
        }
        self.check_settings(&request.settings)?;
        let (keyspace, known_by) = self.add_definition(&request, deadline).await?;
        let Some(edit) = Edit::for_extended_settings(keyspace, &request.settings) else {
            return Ok(known_by);
        };
        let plan = |_: &View| Ok(Plan { edits: vec![edit.clone()], ..Plan::default() });
        let (_, topology) = self.parts.changes.decide(plan, deadline).await.map_err(|error| {
            let name = &request.name;
            let settings = request.settings.extended().members().into_keys().collect::<Vec<_>>().join(", ");
            let fix = if is_merged {
                format!("If `atoll keyspace show {name}` does not list them, drop the keyspace and create it again")
            } else {
                format!("Set them with `atoll keyspace alter {name}`")
            };
            let detail = format!("keyspace `{name}` was created, but may lack these settings: {settings}. {fix}. Cause: {error}");
            // Use `Internal`, because it is the only failure that both means an unknown outcome and carries a message.
            Failure::Internal { detail }
        })?;
        self.spread(&topology, deadline).await;
        Ok(known_by)
    }

    async fn add_definition(
        &self,
        request: &CreateKeyspace,
        deadline: MonoTime,
    ) -> Result<(KeyspaceId, u16), Failure> {
        let grouping = request.grouping;
        let name = request.name.clone();
        let rule = self.rule_for(request)?;
        let mut wanted = self.define(request.clone(), rule.as_ref())?;
        if request.serial {
            wanted.conflict = Conflict::Lww;
            wanted.id = wanted.derive_grouped_id(grouping).to_serial();
        }
        let wanted = self.definable(wanted, grouping, rule.as_ref())?;
        self.open_tables(&wanted, deadline).await?;
        let epochs = self.parts.epochs.clone();
        let (id, defined_as, own_name) = (wanted.id, wanted.name.clone(), wanted.own_name());
        let (cluster, called) = (self.parts.deps.cluster.clone(), name.clone());
        let changed = self.parts.deps.env.blocking(move || {
            cluster.change_keyspaces(|keyspaces| {
                let topology = cluster.view().topology.clone();
                keyspaces.check(&wanted, &topology).map_err(|error| error.to_string())?;
                // Check again that the keyspace's placement tables are open, that is, usable by new keyspaces. The lock keeps
                // this node from reporting one as unused meanwhile.
                if !epochs.tables_to_open(&wanted, &topology).is_empty() {
                    return Err(
                        "the topology has changed, and nothing was created; repeat the command"
                            .to_owned(),
                    );
                }
                let is_known = wanted.name != called
                    && keyspaces.by_name(&wanted.name).is_some_and(|known| known.id == wanted.id);
                if is_known {
                    Ok(())
                } else {
                    keyspaces.insert_new(wanted).map_err(|error| error.to_string())
                }
            })
        });
        match changed.await {
            Ok(_) => self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA),
            Err(ChangeError::Refused(detail)) => return Err(Invalid::Keyspace { detail }.into()),
            Err(ChangeError::Meta(error)) => return Err(self.keyspaces.not_stored(&error)),
        }
        tracing::info!(keyspace = %name, "keyspace created");
        let informed = self.keyspaces.announce(id, deadline).await.len();
        let informed = u16::try_from(informed).unwrap_or(u16::MAX);
        if defined_as != name {
            self.name_keyspace(id, &name, rule.as_ref(), deadline).await?;
            return Ok((id, 1 + informed));
        }
        // An earlier, different definition from another node may have won the name. If so, tell the caller the name of its own
        // keyspace.
        let stands = self.parts.deps.cluster.view().keyspace(&name).map(|keyspace| keyspace.id);
        if stands != Some(id) {
            let detail = format!(
                "keyspace `{name}` was created elsewhere at the same time, with another definition, which has the name; \
                 nothing was written to it. Your definition is keyspace `{own_name}`"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        Ok((id, 1 + informed))
    }

    /// Validates `wanted`, and asks the voters to open its placement tables (make them usable by new keyspaces) if necessary.
    async fn open_tables(&self, wanted: &Keyspace, deadline: MonoTime) -> Result<(), Failure> {
        let (view, now) = (self.parts.deps.cluster.view(), self.parts.deps.env.mono());
        let checked = view.keyspaces.check(wanted, &view.topology);
        checked.map_err(|error| Invalid::Keyspace { detail: error.to_string() })?;
        // Use only half of the remaining time. The rest is needed to create the keyspace, or to report the failure.
        let until = now.after(deadline.since(now) / 2);
        let opened = self.parts.epochs.open_tables(wanted, until).await.map_err(|error| {
            let name = &wanted.name;
            let detail = format!("keyspace `{name}` was not created, because a new replication factor above 3 needs a topology change: {error}");
            Invalid::Keyspace { detail }
        })?;
        if let Some(topology) = opened {
            self.spread(&topology, until).await;
        }
        Ok(())
    }

    /// The residency rule of a new keyspace: the requested one, or else that of its name. An empty one lifts the latter.
    fn rule_for(&self, request: &CreateKeyspace) -> Result<Option<Datacenters>, Failure> {
        let topology = self.parts.deps.cluster.view().topology.clone();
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
        &self,
        request: CreateKeyspace,
        rule: Option<&Datacenters>,
    ) -> Result<Keyspace, Failure> {
        let grouping = request.grouping;
        if !grouping.is_legal() {
            let detail = format!(
                "keys are grouped by what stands before an ASCII character, or by 1 to {GROUP_BYTES_MAX} bytes"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        let view = self.parts.deps.cluster.view();
        let mut keyspace = Keyspace::default_for(&view.topology);
        // Cap the default replication factor at the node count, which can be lower in a datacenter that is shrinking.
        for (index, dc) in view.topology.dc_indices().zip(view.topology.dcs()) {
            let nodes = u8::try_from(view.topology.candidates(index).len()).unwrap_or(u8::MAX);
            keyspace.replication_factor.insert(dc.name.clone(), dc.replication_factor.min(nodes));
        }
        if let Some(rule) = rule.filter(|rule| !rule.is_empty()) {
            check_residency(
                rule,
                request.replication_factor.iter().map(|(dc, factor)| (dc, *factor)),
            )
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
        check_dcs(&view.topology, &request.replication_factor)?;
        for (dc, factor) in request.replication_factor {
            keyspace.replication_factor.insert(dc, factor);
        }
        // Omit datacenters without replicas, but keep unknown names so that validation rejects them.
        let is_unknown = |dc: &Name| view.topology.dc_by_name(dc).is_none();
        keyspace.replication_factor.retain(|dc, factor| *factor > 0 || is_unknown(dc));
        keyspace.name = request.name;
        keyspace.created = self.parts.deps.env.wall().as_micros();
        keyspace.conflict = request.conflict;
        keyspace.ttl = request.settings.ttl.flatten();
        keyspace.record_bytes_max =
            request.settings.record_bytes_max.unwrap_or(DEFAULT_RECORD_BYTES_MAX);
        keyspace.id = keyspace.derive_grouped_id(grouping);
        Ok(keyspace)
    }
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
