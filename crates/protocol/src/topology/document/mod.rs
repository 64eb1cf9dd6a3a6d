//! The topology document: the encoding of a whole topology, for disks and other nodes.
//!
//! ```text
//! offset size
//!      0    1 version
//!      1    8 xxh3_64 of the body
//!      9    … body: positional in versions 1 to 7 (`released.rs`), tagged sections in version 8 (`sections.rs`)
//! ```
//!
//! Invariants
//! - A topology is written in the oldest version that can hold it, and a cluster makes no change that one of its nodes cannot read.
//! - Clients get no version above 2, and operators none above 3.
//! - A decoded topology passes the same checks as one from a client's view (`raw.rs`).

pub mod difference;
mod released;
mod sections;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::member::{Member, Membership};
use super::raw::{RawTopology, TopologyInvalid, broken_rule};
use super::{Node, Topology};
use crate::codec::CodecError;
use crate::limits::{DCS_MAX, NODES_MAX};

/// The size of the version and the checksum.
const HEADER_BYTES: usize = 9;

/// An error from encoding or decoding a topology document.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// The version is unknown, probably from a newer release.
    #[error(
        "version {0} of a topology document is unknown; this release reads {oldest} to {newest}", oldest = released::VERSION, newest = sections::VERSION
    )]
    Version(u8),
    /// The checksum does not match, or the document is truncated or malformed.
    #[error("the topology document is damaged")]
    Damaged,
    /// The body cannot be decoded, or is too large.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The topology violates an invariant.
    #[error(transparent)]
    Invalid(#[from] TopologyInvalid),
}

/// The serialized form of the nodes and their membership, without placeholders.
#[derive(Serialize, Deserialize)]
struct Document {
    topology: RawTopology,
    membership: Membership,
}

impl Document {
    fn of(topology: &Topology) -> Self {
        let (nodes, members) = topology.full_entries();
        let (parent, voters) = (topology.parent(), topology.voters().to_vec());
        let membership = Membership { parent, members, voters, ..Membership::default() };
        Self { topology: RawTopology::with_nodes(topology, nodes), membership }
    }
}

impl Topology {
    /// Encodes the whole topology.
    ///
    /// # Errors
    /// [`DocumentError::Codec`] if it is too long for its version.
    pub fn to_document(&self) -> Result<Bytes, DocumentError> {
        let (version, rest) = if sections::is_needed(self) {
            (sections::VERSION, sections::encode(self)?)
        } else {
            released::encode(self)?
        };
        let mut document = BytesMut::with_capacity(HEADER_BYTES + rest.len());
        document.put_u8(version);
        document.put_u64_le(xxh3_64(&rest));
        document.extend_from_slice(&rest);
        Ok(document.freeze())
    }

    /// Encodes the topology for clients, without scaling state, keyspace changes and later additions. Older clients cannot decode
    /// those, and clients must not see each other's grants.
    ///
    /// # Errors
    /// As [`to_document`](Self::to_document).
    pub fn to_client_document(&self) -> Result<Bytes, DocumentError> {
        Self { scaling: Arc::default(), ..self.for_operators() }.to_document()
    }

    /// Encodes the topology for operators, without keyspace changes and later additions, which older releases cannot decode.
    ///
    /// # Errors
    /// As [`to_document`](Self::to_document).
    pub fn to_operator_document(&self) -> Result<Bytes, DocumentError> {
        self.for_operators().to_document()
    }

    /// Returns a copy reduced to the state that version 3 can hold.
    fn for_operators(&self) -> Self {
        let mut reduced = Self {
            keyspaces: Arc::default(),
            intents: Arc::default(),
            lost_majorities: Arc::default(),
            doubts: Arc::default(),
            residency: Arc::default(),
            definitions: Arc::default(),
            passwords: Arc::default(),
            databases: Arc::default(),
            settings: Arc::default(),
            network: Arc::default(),
            policy: Arc::default(),
            finalization: None,
            agreed: None,
            ..self.clone()
        };
        for (index, dc) in
            self.dc_indices().zip(&mut reduced.dcs).filter(|(dc, _)| self.is_shrinking(*dc))
        {
            let nodes = u8::try_from(self.candidates(index).len()).unwrap_or(u8::MAX);
            dc.replication_factor = dc.replication_factor.min(nodes);
        }
        // Leave room for the placeholder nodes of empty datacenters.
        if reduced.nodes.len() + DCS_MAX > NODES_MAX {
            reduced.drop_removed();
        }
        assert!(!sections::is_needed(&reduced), "released clients read no sections");
        reduced
    }

    /// Encodes only the nodes, in version 1, for clients that predate data moves. They require a node and a replica in every
    /// datacenter, so an empty one gets a placeholder node without an address.
    ///
    /// # Errors
    /// As [`to_document`](Self::to_document).
    pub fn to_document_of_nodes(&self) -> Result<Bytes, DocumentError> {
        let mut nodes = self.for_operators();
        (nodes.owners, nodes.factors, nodes.aims) = Default::default();
        (nodes.scaling, nodes.keyspaces) = Default::default();
        for (index, dc) in self.dc_indices().zip(&mut nodes.dcs) {
            let mut holders = self.candidates(index).len();
            if holders == 0 {
                nodes.nodes.push(Node::standing_for(dc, index));
                nodes.membership.push(Member::default());
                holders = 1;
            }
            let most = u8::try_from(holders).unwrap_or(u8::MAX);
            dc.replication_factor = dc.replication_factor.clamp(1, most);
        }
        assert!(!nodes.has_moved(), "older releases read no owners");
        nodes.to_document()
    }

    /// Decodes and validates `document`.
    ///
    /// # Errors
    /// [`DocumentError`].
    pub fn from_document(document: &[u8]) -> Result<Self, DocumentError> {
        let (&version, rest) = document.split_first().ok_or(DocumentError::Damaged)?;
        if !(released::VERSION..=sections::VERSION).contains(&version) {
            return Err(DocumentError::Version(version));
        }
        let (sum, rest) = rest.split_first_chunk().ok_or(DocumentError::Damaged)?;
        if u64::from_le_bytes(*sum) != xxh3_64(rest) {
            return Err(DocumentError::Damaged);
        }
        let topology = match version {
            sections::VERSION => sections::decode(rest)?,
            _ => released::decode(version, rest)?,
        };
        match broken_rule(&topology) {
            None => Ok(topology),
            Some(rule) => Err(TopologyInvalid { rule }.into()),
        }
    }
}
