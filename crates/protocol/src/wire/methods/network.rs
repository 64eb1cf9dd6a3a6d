//! Link settings, local addresses and emulated rate limits.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use crate::change::NewNode;
use crate::collections::tree_of;
use crate::ids::{DcIndex, Epoch, Name};
use crate::topology::{LinkChange, LinkSettings, Topology};
use crate::wire::{Effect, Method, Rule};

/// Reports the link settings and local addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetNetwork {}

/// The link settings and local addresses of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkSettings {
    /// The topology epoch that they are from.
    pub epoch: Epoch,
    /// One entry per pair of datacenters.
    pub links: Vec<NetworkLink>,
    /// The addresses used within a datacenter, for the nodes that have one.
    pub local_addresses: BTreeMap<Name, String>,
}

/// The link between two datacenters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkLink {
    /// The datacenters.
    pub between: (Name, Name),
    /// Its settings.
    #[serde(flatten)]
    pub settings: LinkSettings,
}

/// Sets or removes the address of a node within its datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetLocalAddress {
    /// The node.
    pub node: Name,
    /// `host:port`, or `None` to remove it.
    pub address: Option<String>,
}

/// Adds a node together with its local address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddNode {
    /// Its name, location and address.
    pub node: NewNode,
    /// Its weight in hundredths.
    pub capacity: u32,
    /// Its address within its datacenter.
    pub local_address: String,
}

/// Injects a bottleneck at the called node, which needs `--allow-faults`. The result lists the node's faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitRate {
    /// The destinations that share the bottleneck.
    pub nodes: Vec<Name>,
    /// Its rate, including IP and UDP headers.
    pub bytes_per_second: NonZeroU64,
}

impl NetworkSettings {
    /// The settings in `topology`. Links to a datacenter without nodes are listed only if they were changed.
    pub fn of(topology: &Topology) -> Self {
        let has_nodes: Vec<_> =
            topology.dc_indices().filter(|dc| topology.nodes_in(*dc).next().is_some()).collect();
        let link = |(a, b): (DcIndex, DcIndex)| {
            assert!(a < b, "each pair is listed once");
            let settings = topology.link_settings(a, b);
            let between = (topology.dc(a)?.name.clone(), topology.dc(b)?.name.clone());
            let is_used = has_nodes.contains(&a) && has_nodes.contains(&b);
            (is_used || settings != LinkSettings::default())
                .then_some(NetworkLink { between, settings })
        };
        let pairs = topology
            .dc_indices()
            .flat_map(|a| topology.dc_indices().filter(move |b| a < *b).map(move |b| (a, b)));
        let local = |node| {
            Some((topology.node(node)?.name.clone(), topology.local_address(node)?.to_owned()))
        };
        Self {
            epoch: topology.epoch(),
            links: pairs.filter_map(link).collect(),
            local_addresses: tree_of(topology.node_indices().filter_map(local)),
        }
    }

    /// The link between two datacenters, in either order.
    pub fn link(&self, a: &Name, b: &Name) -> NetworkLink {
        let listed = self
            .links
            .iter()
            .find(|NetworkLink { between: (x, y), .. }| (x, y) == (a, b) || (y, x) == (a, b));
        NetworkLink {
            between: (a.clone(), b.clone()),
            settings: listed.map(|link| link.settings).unwrap_or_default(),
        }
    }
}

impl SetLocalAddress {
    /// Gives `node` the local `address`.
    pub fn new(node: Name, address: Option<String>) -> Self {
        Self { node, address }
    }
}

impl AddNode {
    /// Adds `node` with this weight and local address.
    pub fn new(node: NewNode, capacity: u32, local_address: String) -> Self {
        Self { node, capacity, local_address }
    }
}

impl LimitRate {
    /// Limits the combined rate to `nodes`.
    pub fn new(nodes: Vec<Name>, bytes_per_second: NonZeroU64) -> Self {
        Self { nodes, bytes_per_second }
    }
}

impl Method for GetNetwork {
    const NAME: &'static str = "network.settings";
    const EFFECT: Effect = Effect::Report;
    type Reply = NetworkSettings;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl Method for LinkChange {
    const NAME: &'static str = "network.link";
    const EFFECT: Effect = Effect::Command;
    type Reply = NetworkSettings;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("changing link settings")
    }
}

impl Method for SetLocalAddress {
    const NAME: &'static str = "network.local_address";
    const EFFECT: Effect = Effect::Command;
    type Reply = NetworkSettings;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("changing a local address")
    }
}

impl Method for AddNode {
    const NAME: &'static str = "topology.add";
    const EFFECT: Effect = Effect::Command;
    type Reply = NetworkSettings;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("adding a node")
    }
}

impl Method for LimitRate {
    const NAME: &'static str = "fault.rate";
    const EFFECT: Effect = Effect::Command;
    type Reply = Vec<String>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("injecting faults")
    }
}
