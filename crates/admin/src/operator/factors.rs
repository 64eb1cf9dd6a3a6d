//! Changes of replication factors that are in progress, as `topology show`, `status` and `keyspace list` show them.

use std::collections::BTreeMap;

use atoll_client::admin::Topology;
use atoll_client::{Client, KeyspaceDefinition};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::topology::NextFactors;
use schemars::JsonSchema;
use serde::Serialize;

use super::waiting::{obstacle, wait_until_known};
use super::{POLL_INTERVAL, refresh};
use crate::Error;

/// A replication factor change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PendingFactors {
    /// Keyspace name, or its id if it was dropped.
    pub keyspace: String,
    /// Replicas by datacenter once the change is complete.
    #[schemars(with = "BTreeMap<String, u8>")]
    pub replication_factor: BTreeMap<Name, u8>,
    /// A description of the current stage.
    pub stage: &'static str,
}

impl PendingFactors {
    /// The line for people.
    pub fn line(&self) -> String {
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
pub async fn pending_factors(client: &Client, topology: &Topology) -> Vec<PendingFactors> {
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
            stage: if topology.is_paused() && next.joint.is_none() {
                "paused until `atoll topology resume`"
            } else {
                stage(next)
            },
        }
    });
    pending.collect()
}

/// Waits until the new replicas of keyspace `name` count toward quorums, and reports each stage. Fails as soon as `check` rejects a
/// topology.
pub(crate) async fn await_factors(
    client: &Client,
    name: &Name,
    id: KeyspaceId,
    mut topology: Topology,
    check: impl Fn(&Topology) -> Result<(), Error>,
    report: &mut impl FnMut(&str),
) -> Result<(), Error> {
    let mut reported = String::new();
    loop {
        check(&topology)?;
        let Some(next) = topology.next_factors(id) else { break };
        let obstacle = obstacle(client, &topology).await.map(|obstacle| format!("; {obstacle}"));
        let line = format!("`{name}`: {}{}", stage(next), obstacle.unwrap_or_default());
        if reported != line {
            report(&line);
            reported = line;
        }
        tokio::time::sleep(POLL_INTERVAL / 2).await;
        refresh(client, &mut topology).await?;
    }
    if let Some(warning) = wait_until_known(client, topology.epoch()).await {
        report(&warning);
    }
    Ok(())
}

/// Checks that `keyspace` has the `wanted` factors, or is getting them. Other datacenters may change freely.
pub(crate) fn check_target(
    keyspace: &KeyspaceDefinition,
    wanted: &[(Name, u8)],
    topology: &Topology,
) -> Result<(), Error> {
    // As on the node, the last factor for a datacenter counts.
    for (dc, wanted) in BTreeMap::from_iter(wanted.iter().cloned()) {
        let actual = topology.dc_by_name(&dc).map_or(0, |(index, _)| {
            match topology.next_factors(keyspace.id) {
                Some(next) => next.factors.get(&index).copied().unwrap_or(0),
                None => keyspace.replicas_in(topology, index),
            }
        });
        if actual != wanted {
            return Err(Error::cancelled(format!(
                "another change has replaced {dc}={wanted} with {dc}={actual} for keyspace `{}`; repeat this command to override it",
                keyspace.name
            )));
        }
    }
    Ok(())
}

/// How far a change is.
fn stage(next: &NextFactors) -> &'static str {
    match next.joint {
        None => "its new replicas copy the data",
        Some(_) => "for a few seconds, requests need both the old and the new replicas",
    }
}
