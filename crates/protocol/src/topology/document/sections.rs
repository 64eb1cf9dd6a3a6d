//! Topology document 8: one tagged section for each part of the topology.
//!
//! New state gets a new section instead of a new version. A section that affects the digest must be critical, because a node that
//! skipped it would compute a different epoch.
//!
//! Invariant: an empty section is omitted, so a release without it reads the document until the section is used.

use std::sync::Arc;

use bytes::BytesMut;
use serde::Serialize;

use super::{Document, DocumentError, HEADER_BYTES};
use crate::codec::{self, CodecError};
use crate::limits::PAYLOAD_BYTES_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::tagged::{self, CRITICAL, Reader, Writer};
use crate::topology::{
    Aims, ClusterVersion, Finalization, Network, Owners, Policy, StoredSettings, Topology,
};

pub(super) const VERSION: u8 = 8;

const NODES: u16 = 1 | CRITICAL;
const OWNERS: u16 = 2 | CRITICAL;
const FACTORS: u16 = 3 | CRITICAL;
const AIMS: u16 = 4 | CRITICAL;
const SCALING: u16 = 5 | CRITICAL;
const KEYSPACES: u16 = 6 | CRITICAL;
const INTENTS: u16 = 7 | CRITICAL;
const PASSWORDS: u16 = 8 | CRITICAL;
const DATABASES: u16 = 9 | CRITICAL;
const SETTINGS: u16 = 10 | CRITICAL;
const NETWORK: u16 = 11 | CRITICAL;
const POLICY: u16 = 12 | CRITICAL;
const FINALIZATION: u16 = 13 | CRITICAL;
const AGREED_TABLES: u16 = 14 | CRITICAL;
const PLACEHOLDERS: u16 = 15 | CRITICAL;
const SPARSE_AIMS: u16 = 16 | CRITICAL;
const LOST_MAJORITIES: u16 = 17 | CRITICAL;
const RESIDENCY: u16 = 18 | CRITICAL;
const DEFINITIONS: u16 = 19 | CRITICAL;
const DOUBTS: u16 = 20 | CRITICAL;

/// Whether `topology` has state that no older version can hold.
pub(super) fn is_needed(topology: &Topology) -> bool {
    (!topology.settings.is_empty() && !seeded_bug(Mutant::SettingsNotStored))
        || !topology.network.is_empty()
        || !topology.policy.is_empty()
        || topology.finalization.is_some()
        || topology.agreed.is_some()
        || topology.has_placeholders()
        || topology.has_residency()
}

pub(super) fn encode(topology: &Topology) -> Result<BytesMut, CodecError> {
    assert!(is_needed(topology), "the oldest possible version is written");
    let mut sections = Writer::default();
    sections.put(NODES, &codec::encode_payload(&Document::of(topology))?);
    if *topology.owners != Owners::default() {
        let mut owners = BytesMut::new();
        topology.owners.encode(&mut owners);
        sections.put(OWNERS, &owners);
    }
    put(&mut sections, FACTORS, &*topology.factors)?;
    let is_compact = topology.cluster_version() >= ClusterVersion::V3;
    if !is_compact {
        put(&mut sections, AIMS, &*topology.aims)?;
    }
    put(&mut sections, SCALING, &*topology.scaling)?;
    put(&mut sections, KEYSPACES, &*topology.keyspaces)?;
    put(&mut sections, INTENTS, &*topology.intents)?;
    put(&mut sections, PASSWORDS, &*topology.passwords)?;
    put(&mut sections, DATABASES, &*topology.databases)?;
    if !topology.settings.is_empty() {
        sections.put(SETTINGS, topology.settings.encode().as_bytes());
    }
    if !topology.network.is_empty() {
        sections.put(NETWORK, topology.network.encode().as_bytes());
    }
    if !topology.policy.is_empty() {
        sections.put(POLICY, topology.policy.encode().as_bytes());
    }
    if let Some(finalization) = &topology.finalization {
        sections.put(FINALIZATION, &codec::encode_payload(finalization)?);
    }
    if let Some(agreed) = &topology.agreed {
        sections.put(AGREED_TABLES, &codec::encode_payload(agreed)?);
    }
    if topology.has_placeholders() {
        sections.put(PLACEHOLDERS, &topology.placeholder_map());
    }
    if is_compact && *topology.aims != Aims::default() {
        sections.put(SPARSE_AIMS, &topology.aims.encode_sparse()?);
    }
    put(&mut sections, LOST_MAJORITIES, &*topology.lost_majorities)?;
    put(&mut sections, RESIDENCY, &*topology.residency)?;
    put(&mut sections, DEFINITIONS, &*topology.definitions)?;
    put(&mut sections, DOUBTS, &*topology.doubts)?;
    match HEADER_BYTES + sections.as_bytes().len() {
        ..=PAYLOAD_BYTES_MAX => Ok(sections.as_bytes().into()),
        got => Err(CodecError::TooLarge { part: "payload", got, limit: PAYLOAD_BYTES_MAX }),
    }
}

pub(super) fn decode(body: &[u8]) -> Result<Topology, DocumentError> {
    let mut sections = Reader::new(body);
    let Some((NODES, nodes)) = sections.next_field()? else { return Err(DocumentError::Damaged) };
    let Document { topology, membership } = codec::decode_payload(nodes)?;
    let mut topology = topology.with(membership);
    while let Some((tag, section)) = sections.next_field()? {
        match tag {
            OWNERS => {
                let owners = Owners::decode(section, topology.partitions);
                topology.owners = Arc::new(owners.ok_or(DocumentError::Damaged)?);
            }
            FACTORS => topology.factors = codec::decode_payload(section)?,
            AIMS => topology.aims = codec::decode_payload(section)?,
            SCALING => topology.scaling = codec::decode_payload(section)?,
            KEYSPACES => topology.keyspaces = codec::decode_payload(section)?,
            INTENTS => topology.intents = codec::decode_payload(section)?,
            PASSWORDS => topology.passwords = codec::decode_payload(section)?,
            DATABASES => topology.databases = codec::decode_payload(section)?,
            SETTINGS => topology.settings = Arc::new(StoredSettings::decode(section)?),
            NETWORK => topology.network = Arc::new(Network::decode(section)?),
            POLICY => topology.policy = Arc::new(Policy::decode(section)?),
            FINALIZATION => topology.finalization = Some(Finalization::decode(section)?.into()),
            AGREED_TABLES => topology.agreed = Some(codec::decode_payload(section)?),
            PLACEHOLDERS => topology.insert_placeholders(section).ok_or(DocumentError::Damaged)?,
            SPARSE_AIMS => topology.aims = Arc::new(Aims::decode_sparse(section)?),
            LOST_MAJORITIES => topology.lost_majorities = codec::decode_payload(section)?,
            RESIDENCY => topology.residency = codec::decode_payload(section)?,
            DEFINITIONS => topology.definitions = codec::decode_payload(section)?,
            DOUBTS => topology.doubts = codec::decode_payload(section)?,
            unknown => tagged::skip(unknown)?,
        }
    }
    Ok(topology)
}

/// Writes `part` as a section in the binary codec, unless it has its default value.
fn put<T: Serialize + Default + PartialEq>(
    sections: &mut Writer,
    tag: u16,
    part: &T,
) -> Result<(), CodecError> {
    if *part != T::default() {
        sections.put(tag, &codec::encode_payload(part)?);
    }
    Ok(())
}
