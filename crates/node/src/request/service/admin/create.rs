//! Creates a keyspace.
//!
//! From cluster version 8, the voters decide its definition, name, settings, grants and residency rule at once. If another change
//! comes first, the request is checked again.
//!
//! Until an upgrade is finalized, the node stores the definition and pushes it to every connected peer:
//! 1. A replication factor above 3 first needs an open placement table.
//! 2. Settings other than the TTL and the size limit are stored afterwards, by a decision of the voters.
//! 3. If an earlier, different definition has the name, the client is told the name that its own keyspace got.

use atoll_protocol::change::{Plan, Reason, Rejection};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Edit, SectionEdit};
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Failure, Invalid};

use super::AdminService;
use super::alterations::check_non_serial;
use super::creation::Creation;
use crate::cluster::state::{ChangeError as StoreError, View};
use crate::control::topology::ChangeError;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::service::keyspace_sync::METADATA;

impl AdminService {
    /// Returns the number of nodes that know the new keyspace.
    pub(super) async fn create_keyspace(
        &self,
        request: CreateKeyspace,
        deadline: MonoTime,
    ) -> Result<u16, ChangeError> {
        if request.settings.is_merged()
            && (request.serial || request.conflict != Conflict::Siblings)
        {
            let detail = "a merged keyspace needs the conflict mode siblings; use --kind merged or --kind serial instead: both \
                          have counters, maps and sets";
            return Err(Failure::from(Invalid::Keyspace { detail: detail.to_owned() }).into());
        }
        if !request.serial {
            check_non_serial(&request.name, &request.settings)?;
        }
        self.check_settings(&request.settings)?;
        let env = &self.env;
        // Give up on the voters shortly before the deadline, so that the client is told the cause.
        let until = env.mono().after(deadline.since(env.mono()) * 9 / 10);
        let version = env.until(until, self.epochs.settled_version(until)).await;
        let version = version.ok_or_else(undecided)??;
        if version < ClusterVersion::V8 || seeded_bug(Mutant::CreatedWithoutVoters) {
            return Ok(self.create_without_voters(&request, deadline).await?);
        }
        let plan = |view: &View| {
            if request.serial
                && view.topology.lost_majorities().iter().any(|loss| loss.keyspaces.is_empty())
            {
                let detail = "most voters have lost their data, so a serial keyspace of this name may have existed, and its counters \
                              would start again. See `atoll status`, and run `atoll topology acknowledge-loss` first";
                return Err(Failure::from(Invalid::Keyspace { detail: detail.to_owned() }).into());
            }
            let creation = Creation::new(&request, view, env.wall())?;
            let mut edits = vec![SectionEdit::Define(creation.definition.clone()).to_edit()];
            if creation.is_numbered() {
                edits.extend(creation.naming(view)?);
            }
            edits.extend(Edit::for_extended_settings(creation.definition.id, &request.settings));
            Ok(Plan { edits, ..Plan::default() })
        };
        let decided = env.until(until, self.changes.decide(plan, deadline)).await;
        let (_, topology) = decided.ok_or_else(undecided)??;
        tracing::info!(keyspace = %request.name, "keyspace created");
        let informed = self.spread(&topology, until).await;
        Ok(u16::try_from(1 + informed).unwrap_or(u16::MAX))
    }

    async fn create_without_voters(
        &self,
        request: &CreateKeyspace,
        deadline: MonoTime,
    ) -> Result<u16, Failure> {
        let (epoch, replica) = (self.cluster.view().topology.epoch(), &self.parts.deps.replica);
        // A node that has lost its metadata starts from the topology file.
        let may_have_forgotten = epoch == Epoch(1) && replica.standing() != ServingState::Serving;
        if may_have_forgotten || self.peers.is_outdated(epoch) {
            return Err(self.parts.not_serving("it may not know the cluster version yet"));
        }
        let (keyspace, known_by) = self.add_definition(request, deadline).await?;
        let Some(edit) = Edit::for_extended_settings(keyspace, &request.settings) else {
            return Ok(known_by);
        };
        let plan = |_: &View| Ok(Plan { edits: vec![edit.clone()], ..Plan::default() });
        let (_, topology) = self.changes.decide(plan, deadline).await.map_err(|error| {
            let name = &request.name;
            let settings = request.settings.extended().members().into_keys().collect::<Vec<_>>().join(", ");
            let fix = if request.settings.is_merged() {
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
        let creation = Creation::new(request, &self.cluster.view(), self.env.wall())?;
        let (name, wanted) = (request.name.clone(), creation.definition.clone());
        self.open_tables(&wanted, deadline).await?;
        let epochs = self.epochs.clone();
        let (id, own_name) = (wanted.id, wanted.own_name());
        let (cluster, called) = (self.cluster.clone(), name.clone());
        let changed = self.env.blocking(move || {
            cluster.change_keyspaces(|keyspaces| {
                let topology = cluster.view().topology.clone();
                keyspaces.check(&wanted, &topology).map_err(|error| error.to_string())?;
                // Check again that the keyspace's placement tables are open, that is, usable by new keyspaces. The lock keeps
                // this node from reporting one as unused meanwhile.
                if !epochs.tables_to_open(&wanted, &topology).is_empty()
                    || (topology.cluster_version() >= ClusterVersion::V8
                        && !seeded_bug(Mutant::CreatedWithoutVoters))
                {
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
            Err(StoreError::Refused(detail)) => return Err(Invalid::Keyspace { detail }.into()),
            Err(StoreError::Meta(error)) => return Err(self.keyspaces.not_stored(&error)),
        }
        tracing::info!(keyspace = %name, "keyspace created");
        let informed = self.keyspaces.announce(id, deadline).await.len();
        let informed = u16::try_from(informed).unwrap_or(u16::MAX);
        if creation.is_numbered() {
            let plan = |view: &View| Ok(Plan { edits: creation.naming(view)?, ..Plan::default() });
            let (_, topology) = self.changes.decide(plan, deadline).await?;
            self.spread(&topology, deadline).await;
            return Ok((id, 1 + informed));
        }
        // An earlier, different definition from another node may have won the name. If so, tell the caller the name of its own
        // keyspace.
        let stands = self.cluster.view().keyspace(&name).map(|keyspace| keyspace.id);
        if stands != Some(id) {
            let detail = format!(
                "keyspace `{name}` was created elsewhere at the same time, with another definition, which has the name; \
                 nothing was written to it. Your definition is keyspace `{own_name}`"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        Ok((id, 1 + informed))
    }

    /// Asks the voters to open the placement tables of `wanted` (make them usable by new keyspaces) if necessary.
    async fn open_tables(&self, wanted: &Keyspace, deadline: MonoTime) -> Result<(), Failure> {
        let now = self.env.mono();
        // Use only half of the remaining time. The rest is needed to create the keyspace, or to report the failure.
        let until = now.after(deadline.since(now) / 2);
        let opened = self.epochs.open_tables(wanted, until).await.map_err(|error| {
            let name = &wanted.name;
            let detail = format!("keyspace `{name}` was not created, because a new replication factor above 3 needs a topology change: {error}");
            Invalid::Keyspace { detail }
        })?;
        if let Some(topology) = opened {
            self.spread(&topology, until).await;
        }
        Ok(())
    }
}

fn undecided() -> Rejection {
    let detail = "no majority of the voters agreed in time. The keyspace may still be created, and the command is safe to repeat. \
                  `atoll status` names the voters that are down or cannot store a vote";
    Rejection::new(Reason::Undecided, detail)
}
