//! How nodes reach each other: the settings of links between datacenters, and the addresses used within one.
//!
//! Invariants
//! - Defaults are never stored, so a cluster that
//!   uses neither keeps the digest and the document of older releases.
//! - Link settings are deleted with the last node of a datacenter, and a local address with its node.
//! - No two nodes of a datacenter share an address. Different datacenters may use the same private range.

mod links;
mod local_addresses;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Topology;
use super::digest::Canonical;
use crate::codec::CodecError;
use crate::collections::VecMap;
use crate::ids::NodeIndex;

use links::StoredLink;

pub use links::{Bandwidth, LinkChange, LinkSettings};

/// The network section. Its JSON is part of the digest, so a new member must be omitted while it has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Network {
    /// Sorted by datacenters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    links: Vec<StoredLink>,
    #[serde(skip_serializing_if = "VecMap::is_empty")]
    local_addresses: VecMap<NodeIndex, String>,
}

impl Network {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            canonical.text(&self.encode());
        }
    }

    /// Adds the local addresses to a digest. It covers only what a topology file can set, so that founding nodes notice when
    /// their files differ.
    pub(super) fn describe_local_addresses(&self, canonical: &mut Canonical) {
        for (node, address) in &self.local_addresses {
            canonical.number(u64::from(node.0)).text(address);
        }
    }

    pub(super) fn encode(&self) -> String {
        assert!(!self.is_empty(), "an empty section is omitted");
        serde_json::to_string(self).expect("its keys are numbers and strings")
    }

    pub(super) fn decode(json: &[u8]) -> Result<Self, CodecError> {
        serde_json::from_slice(json)
            .map_err(|error| CodecError::Malformed { detail: error.to_string() })
    }
}

impl Topology {
    /// Deletes the local address of a removed node, and the link settings of its datacenter if it was the last one there.
    pub(super) fn remove_from_network(&mut self, node: NodeIndex) {
        assert!(!self.has(node), "the node is already removed");
        Arc::make_mut(&mut self.network).local_addresses.remove(&node);
        if let Some(dc) = self.node(node).map(|node| node.dc)
            && self.nodes_in(dc).next().is_none()
        {
            self.remove_link_settings(dc);
        }
    }
}
