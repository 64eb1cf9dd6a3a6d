//! Creates a keyspace: checks the definition against the topology, stores it, and pushes it to every connected peer.
//!
//! If an earlier, different definition has the name, the client is told the name that its own keyspace got.

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX, Keyspace};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{GROUP_BYTES_MAX, Grouping};
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{Failure, Feature, Invalid, KeyspaceRequest, Reply};

use super::AdminService;
use crate::cluster::state::ChangeError;
use crate::request::service::keyspace_sync::METADATA;
use crate::telemetry::conditions::ConditionKind;

/// Whether a new keyspace is serial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Ordinary,
    Serial,
}

impl AdminService {
    pub(super) async fn create_keyspace(
        &self,
        request: KeyspaceRequest,
        grouping: Grouping,
        kind: Kind,
        deadline: MonoTime,
    ) -> Result<Reply, Failure> {
        if grouping != Grouping::WholeKey {
            self.parts.check_versions(Feature::Scans)?;
        }
        let name = request.name.clone();
        let mut wanted = self.define(request, grouping)?;
        if kind == Kind::Serial {
            self.parts.check_versions(Feature::Serial)?;
            wanted.conflict = Conflict::Lww;
            wanted.id = wanted.derive_grouped_id(grouping).to_serial();
        }
        let wanted = self.definable(wanted, grouping)?;
        let (id, defined_as, own_name) = (wanted.id, wanted.name.clone(), wanted.own_name());
        let (cluster, called) = (self.parts.deps.cluster.clone(), name.clone());
        let changed = self.parts.deps.env.blocking(move || {
            cluster.change_keyspaces(|keyspaces| {
                let topology = cluster.view().topology.clone();
                keyspaces.check(&wanted, &topology).map_err(|error| error.to_string())?;
                let is_known = wanted.name != called
                    && keyspaces.by_name(&wanted.name).is_some_and(|known| known.id == wanted.id);
                match is_known {
                    true => Ok(()),
                    false => keyspaces.insert_new(wanted).map_err(|error| error.to_string()),
                }
            })
        });
        match changed.await {
            Ok(_) => self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA),
            Err(ChangeError::Refused(detail)) => return Err(Invalid::Keyspace { detail }.into()),
            Err(ChangeError::Meta(error)) => return Err(self.keyspaces.not_stored(&error)),
        }
        tracing::info!(keyspace = %name, "keyspace created");
        let told = self.keyspaces.exchange_with_all(deadline).await.len();
        let told = u16::try_from(told).unwrap_or(u16::MAX);
        if defined_as != name {
            self.name_keyspace(id, &name, deadline).await?;
            return Ok(Reply::KeyspaceCreated { known_by: 1 + told });
        }
        // Another client may have defined it otherwise earlier, elsewhere; then the caller is told where the own one is.
        let stands = self.parts.deps.cluster.view().keyspace(&name).map(|keyspace| keyspace.id);
        if stands != Some(id) {
            let detail = format!(
                "keyspace `{name}` was created elsewhere at the same time, with another definition, which has the name; \
                 nothing was written to it. Your definition is keyspace `{own_name}`"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        Ok(Reply::KeyspaceCreated { known_by: 1 + told })
    }

    /// The definition that a request asks for; datacenters that it does not name take the topology's default.
    fn define(&self, request: KeyspaceRequest, grouping: Grouping) -> Result<Keyspace, Failure> {
        if !grouping.is_legal() {
            let detail = format!(
                "keys are grouped by what stands before an ASCII character, or by 1 to {GROUP_BYTES_MAX} bytes"
            );
            return Err(Invalid::Keyspace { detail }.into());
        }
        let view = self.parts.deps.cluster.view();
        let mut keyspace = Keyspace::default_for(&view.topology);
        // A shrinking datacenter has fewer nodes than its present factor.
        for (index, dc) in view.topology.dc_indices().zip(view.topology.dcs()) {
            let nodes = u8::try_from(view.topology.candidates(index).len()).unwrap_or(u8::MAX);
            keyspace.replication_factor.insert(dc.name.clone(), dc.replication_factor.min(nodes));
        }
        check_dcs(&view.topology, &request.replication_factor)?;
        for (dc, factor) in request.replication_factor {
            keyspace.replication_factor.insert(dc, factor);
        }
        // A definition names only datacenters with replicas. Unknown names stay, to be refused.
        let is_unknown = |dc: &Name| view.topology.dc_by_name(dc).is_none();
        keyspace.replication_factor.retain(|dc, factor| *factor > 0 || is_unknown(dc));
        keyspace.name = request.name;
        keyspace.created = self.parts.deps.env.wall().as_micros();
        keyspace.conflict = request.conflict;
        keyspace.ttl = request.ttl;
        keyspace.record_bytes_max = request.record_bytes_max.unwrap_or(DEFAULT_RECORD_BYTES_MAX);
        keyspace.id = keyspace.derive_grouped_id(grouping);
        Ok(keyspace)
    }
}

/// Refuses a datacenter that is named twice; everything else is checked on the finished definition.
fn check_dcs(topology: &Topology, wanted: &[(Name, u8)]) -> Result<(), Failure> {
    let mut seen = std::collections::BTreeSet::new();
    for (dc, _) in wanted {
        if !seen.insert(dc) {
            let detail =
                format!("datacenter `{dc}` is named twice (cluster {})", topology.cluster());
            return Err(Invalid::Keyspace { detail }.into());
        }
    }
    Ok(())
}
