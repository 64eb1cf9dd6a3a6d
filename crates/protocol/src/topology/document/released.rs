//! Encodes and decodes versions 1 to 7 of the topology document, whose fields have no tags and are identified by their order.
//! **This module is frozen**: store new state in a tagged section of version 8 (`sections.rs`).
//!
//! The body of version 1 contains only the nodes and their membership. Later versions have a 4-byte length, then that many bytes
//! of encoded fields, and then the partition owners (`owners/encoding.rs`). Each version appends fields to those of the previous
//! one.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};

use super::{Document, DocumentError};
use crate::codec::{self, CodecError};
use crate::limits::NODES_MAX;
use crate::scale::Scaling;
use crate::topology::{
    Aims, Databases, FactorChanges, Intents, KeyspaceChanges, Owners, Passwords, Topology,
};

pub(super) const VERSION: u8 = 1;
/// Adds the partition owners, changed replication factors, and the history of node capacities.
const VERSION_WITH_OWNERS: u8 = 2;
const VERSION_WITH_SCALING: u8 = 3;
const VERSION_WITH_KEYSPACES: u8 = 4;
/// From this version on, a document may be longer than a message, and have more than 1,024 node numbers.
const VERSION_WITH_INTENTS: u8 = 5;
const VERSION_WITH_PASSWORDS: u8 = 6;
const VERSION_WITH_DATABASES: u8 = 7;

/// The oldest version that can hold `topology`, and the body.
pub(super) fn encode(topology: &Topology) -> Result<(u8, BytesMut), CodecError> {
    assert!(!super::sections::is_needed(topology), "these versions would lose state");
    let nodes = Document::of(topology);
    let mut rest = BytesMut::new();
    let scales = *topology.scaling != Scaling::default();
    let changes = topology.has_changed_keyspaces();
    let intends = !topology.intents.is_empty()
        || topology.nodes.len() > NODES_MAX
        || topology.has_passwords()
        || !topology.databases.is_empty();
    let version = if intends
        || changes
        || scales
        || topology.has_moved()
        || *topology.aims != Aims::default()
    {
        let with_owners = (nodes, &*topology.factors, &*topology.aims);
        let (encoded, version) = if intends {
            let all =
                (((with_owners, &*topology.scaling), &*topology.keyspaces), &*topology.intents);
            if !topology.databases.is_empty() {
                (
                    codec::encode_payload(&((all, &*topology.passwords), &*topology.databases))?,
                    VERSION_WITH_DATABASES,
                )
            } else if topology.has_passwords() {
                (codec::encode_payload(&(all, &*topology.passwords))?, VERSION_WITH_PASSWORDS)
            } else {
                (codec::encode_payload(&all)?, VERSION_WITH_INTENTS)
            }
        } else if changes {
            let all = ((with_owners, &*topology.scaling), &*topology.keyspaces);
            (codec::encode(&all)?, VERSION_WITH_KEYSPACES)
        } else if scales {
            (codec::encode(&(with_owners, &*topology.scaling))?, VERSION_WITH_SCALING)
        } else {
            (codec::encode(&with_owners)?, VERSION_WITH_OWNERS)
        };
        rest.put_u32_le(u32::try_from(encoded.len()).unwrap_or(u32::MAX));
        rest.extend_from_slice(&encoded);
        topology.owners.encode(&mut rest);
        version
    } else {
        rest.extend_from_slice(&codec::encode(&nodes)?);
        VERSION
    };
    Ok((version, rest))
}

pub(super) fn decode(version: u8, rest: &[u8]) -> Result<Topology, DocumentError> {
    assert!((VERSION..=VERSION_WITH_DATABASES).contains(&version), "the caller checks it");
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
    Ok(topology)
}

/// The parts that precede the owners in version 2.
type WithOwners = (Document, FactorChanges, Aims);

/// The parts that precede the owners in version 5.
type WithIntents = (((WithOwners, Scaling), KeyspaceChanges), Intents);

/// Decodes the fields that precede the partition owners in a document of version 2 to 6.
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

/// Decodes the fields that precede the partition owners in a document of version 2, 3 or 4.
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

/// Splits a body into its length-prefixed parts and the encoded owners.
fn split(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = rest.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
