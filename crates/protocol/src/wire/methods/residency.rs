//! Reports on residency rules, and what a backup declares to them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{KeyspaceId, Name};
use crate::keyspace::KeyspaceMap;
use crate::topology::{ClusterVersion, Datacenters, Topology, describe_datacenters};
use crate::wire::{Effect, Failure, Invalid, Method, Rule};

/// The payload of [`RecordsUse::Comparison`]. It is not a valid name.
const COMPARISON: &[u8] = b"*";

/// Reports the residency rules that the client may see. Administrators also get those of dropped keyspaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetResidency {}

/// The residency rule of a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ResidencyReport {
    /// The name of the keyspace.
    pub keyspace: Name,
    /// The keyspace that last had this name.
    pub id: KeyspaceId,
    /// The datacenters that may store it.
    pub datacenters: Datacenters,
    /// Whether the rule holds.
    pub state: ResidencyState,
    /// The nodes outside those datacenters whose files may still contain it, or an earlier keyspace of its name.
    pub unclean_nodes: Vec<Name>,
    /// What an operator must do before the rule can hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Whether no keyspace has the name now.
    pub is_dropped: bool,
}

/// Whether a rule holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ResidencyState {
    /// No node outside the datacenters stores the keyspace.
    Holds,
    /// Some of them are still removing it.
    #[serde(other)]
    Adopting,
}

impl ResidencyState {
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::Adopting => "adopting",
        }
    }
}

impl ResidencyReport {
    /// Whether status shows it: a keyspace has the name, or a dropped one is still being removed.
    pub fn is_current(&self) -> bool {
        !self.is_dropped || self.state == ResidencyState::Adopting
    }

    /// The rules in a node's topology.
    #[doc(hidden)]
    pub fn all(topology: &Topology, keyspaces: &KeyspaceMap) -> Vec<Self> {
        let report = |(name, id, datacenters): (&Name, KeyspaceId, &Datacenters)| {
            let (mut unclean, mut remedy) = (topology.unclean_nodes_of_name(name, id), None);
            let abroad = topology
                .node_indices()
                .filter_map(|index| Some((index, topology.node(index)?)))
                .filter(|(_, node)| {
                    topology.dc(node.dc).is_some_and(|dc| !datacenters.contains(&dc.name))
                });
            let abroad: Vec<_> = abroad.map(|(index, node)| (index, node.dc)).collect();
            for earlier in keyspaces.predecessors(name, topology) {
                let nodes = abroad.iter().map(|(node, _)| *node);
                unclean.extend(nodes.filter(|node| !topology.is_clean(earlier, *node)));
                if abroad.iter().any(|(_, dc)| !topology.excludes(earlier, *dc)) {
                    remedy = remedy.or_else(|| remedy_for(name, earlier, topology));
                }
            }
            let unclean_nodes: Vec<Name> = unclean
                .into_iter()
                .filter_map(|node| Some(topology.node(node)?.name.clone()))
                .collect();
            Self {
                keyspace: name.clone(),
                id,
                datacenters: datacenters.clone(),
                state: if unclean_nodes.is_empty() {
                    ResidencyState::Holds
                } else {
                    ResidencyState::Adopting
                },
                unclean_nodes,
                remedy,
                is_dropped: !topology.is_in_use(id)
                    || topology.name_of(id).is_some_and(|now| now != name),
            }
        };
        topology.ruled_names().map(report).collect()
    }
}

/// What the operator must do about an `earlier` keyspace called `name` that does not obey that name's rule.
fn remedy_for(name: &Name, earlier: KeyspaceId, topology: &Topology) -> Option<String> {
    if !topology.is_erased(earlier) {
        return Some(format!(
            "a dropped keyspace of this name may be stored there; delete it permanently: atoll keyspace erase {name} --confirm {name}"
        ));
    }
    (topology.cluster_version() < ClusterVersion::V8).then(|| {
        "an erased keyspace of this name is removed from their files after `atoll upgrade finalize`"
            .to_owned()
    })
}

impl Method for GetResidency {
    const NAME: &'static str = "keyspace.residency_rules";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<ResidencyReport>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

/// What a backup program does with the records that it requests. It is the payload of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub enum RecordsUse {
    /// It stores them in an unknown place.
    Undeclared,
    /// It stores them in this datacenter.
    Storage(Name),
    /// A restore or a verification compares them with a backup, and stores nothing.
    Comparison,
}

impl RecordsUse {
    /// The payload.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Undeclared => Bytes::new(),
            Self::Storage(location) => Bytes::copy_from_slice(location.as_str().as_bytes()),
            Self::Comparison => Bytes::from_static(COMPARISON),
        }
    }

    /// Reads a payload.
    pub fn decode(payload: &[u8]) -> Self {
        match str::from_utf8(payload).ok().and_then(|text| Name::new(text).ok()) {
            _ if payload == COMPARISON => Self::Comparison,
            Some(location) => Self::Storage(location),
            None => Self::Undeclared,
        }
    }

    /// Checks that a keyspace with this `rule` may be used so.
    ///
    /// # Errors
    /// The rule excludes the location, or none was declared.
    pub fn check(&self, rule: &Datacenters) -> Result<(), Failure> {
        let problem = match self {
            Self::Comparison => return Ok(()),
            Self::Storage(location) if rule.contains(location) => return Ok(()),
            Self::Storage(location) => format!("this backup is stored in {location}; back it up to another repository there"),
            Self::Undeclared => "this backup does not say where it is stored; use `atoll backup create --location DC`".to_owned(),
        };
        Err(Invalid::Keyspace {
            detail: format!(
                "its residency rule permits only {}, and {problem}",
                describe_datacenters(rule)
            ),
        }
        .into())
    }
}
