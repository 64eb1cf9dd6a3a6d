//! Changes of replication factors that are in progress, as `topology show`, `status` and `keyspace list` show them.

use std::collections::BTreeMap;

use atoll_client::{Client, Topology};
use atoll_protocol::ids::Name;
use atoll_protocol::topology::NextFactors;
use serde::Serialize;

/// A keyspace that gets other replicas. Member names are stable: scripts depend on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(in crate::cli) struct PendingFactors {
    /// Its name; its id if it was dropped.
    pub(in crate::cli) keyspace: String,
    /// Replicas by datacenter once the change is complete.
    pub(in crate::cli) replication_factor: BTreeMap<Name, u8>,
    /// How far it is, for people.
    stage: &'static str,
}

impl PendingFactors {
    /// The line for people.
    pub(in crate::cli) fn line(&self) -> String {
        let factors: Vec<String> =
            self.replication_factor.iter().map(|(dc, factor)| format!("{dc}={factor}")).collect();
        format!(
            "keyspace `{}` is changing its replicas to {}: {}",
            self.keyspace,
            factors.join(","),
            self.stage
        )
    }
}

/// The changes in progress in `topology`.
pub(in crate::cli) async fn pending_factors(
    client: &Client,
    topology: &Topology,
) -> Vec<PendingFactors> {
    if topology.factor_changes().next().is_none() {
        return Vec::new();
    }
    // Without names, ids are shown.
    let keyspaces = client.keyspaces().await.unwrap_or_default();
    let pending = topology.factor_changes().map(|(id, next)| {
        let name = keyspaces
            .iter()
            .find(|keyspace| keyspace.id == id)
            .map(|keyspace| keyspace.name.to_string());
        let factors = next
            .factors
            .iter()
            .filter_map(|(dc, factor)| Some((topology.dc(*dc)?.name.clone(), *factor)));
        PendingFactors {
            keyspace: name.unwrap_or_else(|| format!("{:016x}", id.0)),
            replication_factor: factors.collect(),
            stage: match topology.is_paused() && next.joint.is_none() {
                true => "paused until `atoll topology resume`",
                false => stage(next),
            },
        }
    });
    pending.collect()
}

/// How far a change is.
pub(super) fn stage(next: &NextFactors) -> &'static str {
    match next.joint {
        None => "its new replicas copy the data",
        Some(_) => "for some seconds, its old and its new replicas count",
    }
}
