//! A topology as a whole, for disks and other nodes.
//!
//! ```text
//! offset size
//!      0    1 version          1, or 2 if owners were written down, or replication factors or shares changed, or 3 if datacenters
//!                              scale by themselves, or 4 if keyspaces were changed, or 5 if there are intents or more than
//!                              1 024 node numbers, or 6 if there are passwords, or 7 if there are Redis databases
//!      1    8 xxh3_64 of the rest
//!      9    4 length of the next part; not in version 1
//!      …    … the topology, as the control-plane codec writes it; from version 2 on with the changed factors
//!                              and the earlier shares of nodes (`weight_history.rs`), from version 3 on with what was agreed about
//!                              scaling (`scale/agreed.rs`) behind them, and in version 4 with what was changed about
//!                              keyspaces (`keyspaces.rs`), and in version 5 with the intents (`intents.rs`) after that;
//!                              version 6 adds the passwords (`passwords`), and version 7 the databases (`databases.rs`)
//!      …    … the owners (`owners/encoding.rs`); not in version 1
//! ```
//!
//! Releases never see a version that they do not know: a cluster makes no such change before all nodes understand it, and clients get no
//! version above 2, operators none above 3.
//!
//! A decoded one is believed after the same checks as one from a client's view (`raw.rs`).

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::databases::Databases;
use super::factors::FactorChanges;
use super::intents::Intents;
use super::keyspaces::KeyspaceChanges;
use super::member::{Member, Membership};
use super::owners::Owners;
use super::passwords::Passwords;
use super::raw::{RawTopology, TopologyInvalid, broken_rule};
use super::weight_history::Aims;
use super::{Node, Topology};
use crate::codec::{self, CodecError};
use crate::limits::{DCS_MAX, NODES_MAX};
use crate::scale::Scaling;

/// The first byte of a document of nodes alone, of one that also says where data is, of one that says how datacenters scale, and of one
/// that says what has changed about keyspaces.
const VERSION: u8 = 1;
const VERSION_WITH_OWNERS: u8 = 2;
const VERSION_WITH_SCALING: u8 = 3;
const VERSION_WITH_KEYSPACES: u8 = 4;

/// The first byte of a document that also says what operators have asked for. It may be longer than a message.
const VERSION_WITH_INTENTS: u8 = 5;

/// The first byte of a document that also has the hashes of passwords.
const VERSION_WITH_PASSWORDS: u8 = 6;

/// The first byte of a document that also has Redis databases.
const VERSION_WITH_DATABASES: u8 = 7;

/// What stands before everything else.
const HEADER_BYTES: usize = 9;

/// Why bytes are no topology.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// A later release has written it.
    #[error(
        "version {0} of a topology document is unknown; this release reads {VERSION} to {VERSION_WITH_DATABASES}"
    )]
    Version(u8),
    /// They have changed since they were written.
    #[error("the topology document is damaged")]
    Damaged,
    /// They do not decode, or it is too large.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// It breaks a rule.
    #[error(transparent)]
    Invalid(#[from] TopologyInvalid),
}

/// The shape that is encoded.
#[derive(Serialize, Deserialize)]
struct Document {
    topology: RawTopology,
    membership: Membership,
}

impl Topology {
    /// The whole topology in bytes.
    ///
    /// # Errors
    /// [`DocumentError::Codec`] if it is too long for its version.
    pub fn to_document(&self) -> Result<Bytes, DocumentError> {
        let nodes =
            Document { topology: RawTopology::whole(self), membership: (*self.membership).clone() };
        let mut rest = BytesMut::new();
        let scales = *self.scaling != Scaling::default();
        let changes = self.has_changed_keyspaces();
        let intends = !self.intents.is_empty()
            || self.nodes.len() > NODES_MAX
            || self.has_passwords()
            || !self.databases.is_empty();
        let version =
            if intends || changes || scales || self.has_moved() || *self.aims != Aims::default() {
                let with_owners = (nodes, &*self.factors, &*self.aims);
                let (encoded, version) = if intends {
                    let all = (((with_owners, &*self.scaling), &*self.keyspaces), &*self.intents);
                    if !self.databases.is_empty() {
                        (
                            codec::encode_payload(&((all, &*self.passwords), &*self.databases))?,
                            VERSION_WITH_DATABASES,
                        )
                    } else if self.has_passwords() {
                        (codec::encode_payload(&(all, &*self.passwords))?, VERSION_WITH_PASSWORDS)
                    } else {
                        (codec::encode_payload(&all)?, VERSION_WITH_INTENTS)
                    }
                } else if changes {
                    let all = ((with_owners, &*self.scaling), &*self.keyspaces);
                    (codec::encode(&all)?, VERSION_WITH_KEYSPACES)
                } else if scales {
                    (codec::encode(&(with_owners, &*self.scaling))?, VERSION_WITH_SCALING)
                } else {
                    (codec::encode(&with_owners)?, VERSION_WITH_OWNERS)
                };
                rest.put_u32_le(u32::try_from(encoded.len()).unwrap_or(u32::MAX));
                rest.extend_from_slice(&encoded);
                self.owners.encode(&mut rest);
                version
            } else {
                rest.extend_from_slice(&codec::encode(&nodes)?);
                VERSION
            };
        let mut document = BytesMut::with_capacity(HEADER_BYTES + rest.len());
        document.put_u8(version);
        document.put_u64_le(xxh3_64(&rest));
        document.extend_from_slice(&rest);
        Ok(document.freeze())
    }

    /// The whole topology but for what was agreed about scaling, and what has changed about keyspaces: clients of earlier releases do not
    /// read that, and who may use a keyspace is no business of others.
    ///
    /// # Errors
    /// As [`to_document`](Self::to_document).
    pub fn to_client_document(&self) -> Result<Bytes, DocumentError> {
        Self { scaling: Arc::default(), ..self.for_operators() }.to_document()
    }

    /// The whole topology but for what has changed about keyspaces, for operators: earlier releases do not read that.
    ///
    /// # Errors
    /// As [`to_document`](Self::to_document).
    pub fn to_operator_document(&self) -> Result<Bytes, DocumentError> {
        self.for_operators().to_document()
    }

    /// What is left in version 3.
    fn for_operators(&self) -> Self {
        let mut told = Self {
            keyspaces: Arc::default(),
            intents: Arc::default(),
            passwords: Arc::default(),
            databases: Arc::default(),
            ..self.clone()
        };
        for (index, dc) in
            self.dc_indices().zip(&mut told.dcs).filter(|(dc, _)| self.is_shrinking(*dc))
        {
            let nodes = u8::try_from(self.candidates(index).len()).unwrap_or(u8::MAX);
            dc.replication_factor = dc.replication_factor.min(nodes);
        }
        // Room for the nodes that stand for empty datacenters.
        if told.nodes.len() + DCS_MAX > NODES_MAX {
            told.drop_removed();
        }
        told
    }

    /// The nodes alone, in version 1, for clients of releases that never move data. These know no datacenter without a node and a
    /// replica: one that has none gets a node without an address.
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
                nodes.membership.members.push(Member::default());
                holders = 1;
            }
            let most = u8::try_from(holders).unwrap_or(u8::MAX);
            dc.replication_factor = dc.replication_factor.clamp(1, most);
        }
        assert!(!nodes.has_moved(), "older releases read no owners");
        nodes.to_document()
    }

    /// The topology in `document`.
    ///
    /// # Errors
    /// [`DocumentError`].
    pub fn from_document(document: &[u8]) -> Result<Self, DocumentError> {
        let (&version, rest) = document.split_first().ok_or(DocumentError::Damaged)?;
        if !(VERSION..=VERSION_WITH_DATABASES).contains(&version) {
            return Err(DocumentError::Version(version));
        }
        let (sum, rest) = rest.split_first_chunk().ok_or(DocumentError::Damaged)?;
        if u64::from_le_bytes(*sum) != xxh3_64(rest) {
            return Err(DocumentError::Damaged);
        }
        let topology = if version == VERSION {
            let Document { topology, membership } = codec::decode(rest)?;
            topology.with(membership)
        } else {
            let (encoded, owners) = split(rest).ok_or(DocumentError::Damaged)?;
            let (((decoded, intents), passwords), databases) = match version {
                VERSION_WITH_DATABASES => codec::decode_payload(encoded)?,
                _ => (decode_without_databases(version, encoded)?, Databases::default()),
            };
            let ((decoded, keyspaces), intents) = (decoded, Arc::new(intents));
            let (decoded, scaling) = decoded;
            let (Document { topology, membership }, factors, aims) = decoded;
            let owners = Owners::decode(owners, topology.partitions);
            let owners = Arc::new(owners.ok_or(DocumentError::Damaged)?);
            let (factors, aims) = (Arc::new(factors), Arc::new(aims));
            let (scaling, keyspaces) = (Arc::new(scaling), Arc::new(keyspaces));
            Topology {
                owners,
                factors,
                aims,
                scaling,
                keyspaces,
                intents,
                passwords: Arc::new(passwords),
                databases: Arc::new(databases),
                ..topology.with(membership)
            }
        };
        match broken_rule(&topology) {
            None => Ok(topology),
            Some(rule) => Err(TopologyInvalid { rule }.into()),
        }
    }
}

/// What comes before the owners.
type WithOwners = (Document, FactorChanges, Aims);

/// The same in version 5.
type WithIntents = (((WithOwners, Scaling), KeyspaceChanges), Intents);

/// The first part of a document of version 2 to 6.
fn decode_without_databases(
    version: u8,
    encoded: &[u8],
) -> Result<(WithIntents, Passwords), CodecError> {
    Ok(match version {
        VERSION_WITH_PASSWORDS => codec::decode_payload(encoded)?,
        VERSION_WITH_INTENTS => (codec::decode_payload(encoded)?, Passwords::default()),
        _ => ((decode_released(version, encoded)?, Intents::default()), Passwords::default()),
    })
}

/// The first part of a document of version 2, 3 or 4.
fn decode_released(
    version: u8,
    encoded: &[u8],
) -> Result<((WithOwners, Scaling), KeyspaceChanges), CodecError> {
    Ok(match version {
        VERSION_WITH_KEYSPACES => codec::decode(encoded)?,
        VERSION_WITH_SCALING => (codec::decode(encoded)?, KeyspaceChanges::default()),
        _ => ((codec::decode(encoded)?, Scaling::default()), KeyspaceChanges::default()),
    })
}

/// The two parts of a document with owners.
fn split(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = rest.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
