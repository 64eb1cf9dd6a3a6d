//! I36: nothing of cluster version 8 is sent before finalization, when a receiver may run the previous release.
//!
//! The tables come from the sources of `f64c48b9`. Anything that they do not list needs version 8.

use atoll_protocol::ballot::{BallotReply, BallotRequest};
use atoll_protocol::codec;
use atoll_protocol::frame::Frame;
use atoll_protocol::topology::{ClusterVersion, Edit, InternalEdit, SectionEdit};
use atoll_protocol::wan::BUNDLE_KIND;
use atoll_protocol::wire::{self, Kind, PeerNotice, PeerReply, PeerRequest, Reply};
use serde::de::DeserializeOwned;

/// A node of the previous release receives no message, method, step, record version, critical
/// extension or topology section that it does not know; no client receives an extension that it did
/// not accept.
pub(crate) const DECODABLE: &str = "I36 the previous release can decode what it is sent";

/// The first request ID of the simulated SDK. Other clients count from 1, so the ID shows whether a reply is for the SDK.
pub(crate) const SDK_REQUEST_IDS: u64 = 1 << 48;

/// The bit of an extension's tag that forbids a receiver to skip it.
const CRITICAL: u16 = 1 << 15;

/// The size of a topology document's version and checksum.
const DOCUMENT_HEADER_BYTES: usize = 9;

/// The calls that a node accepts from a peer.
const METHODS: &[&str] = &[
    "audit.read",
    "client.limit",
    "client.policy",
    "client.traffic",
    "cluster.identity",
    "console.token",
    "fault.rate",
    "feed.cancel",
    "feed.read",
    "feed.replica",
    "hints.barrier",
    "keyspace.alter",
    "keyspace.create",
    "keyspace.default_access",
    "keyspace.settings",
    "keyspace.sizes",
    "network.link",
    "network.local_address",
    "network.settings",
    "node.build",
    "node.certificates",
    "node.handover",
    "node.hello",
    "node.short_report",
    "node.sizes",
    "pubsub.deliver",
    "pubsub.interest",
    "pubsub.relay_interest",
    "repair.accept_loss",
    "repair.orphans",
    "repair.sync",
    "repair.sync_lead",
    "repair.sync_poll",
    "repair.sync_probe",
    "replica.read",
    "replication.status",
    "topology.add",
    "topology.digest",
    "topology.may_vote",
    "topology.tables",
    "transaction.drive",
    "upgrade.finalize",
    "upgrade.status",
];

/// The critical extensions, without their [`CRITICAL`] bit.
const EXTENSIONS: [u16; 5] = [4, DELTA, 39, 41, 42];
const DELTA: u16 = 6;

/// The tag of the topology section that starts with the cluster version, and of the last one.
const VERSION_SECTION: u16 = 13 | CRITICAL;
const LAST_SECTION: u16 = 18 | CRITICAL;

/// The newest format versions.
const DOCUMENT_VERSION: u8 = 8;
const RECORD_VERSION: u8 = 4;

/// The variant of the last step of a transaction, `Forget`.
const LAST_STEP: u8 = 3;

/// Whether the previous release decodes `frame`, which a peer has sent.
pub(crate) fn is_known(frame: &Frame) -> bool {
    match Kind::from_byte(frame.kind) {
        Some(Kind::PeerRequest) if has_later_step(frame) => false,
        Some(Kind::PeerRequest) => check(frame, |request, payload| match request {
            PeerRequest::Repair { .. } | PeerRequest::Extend { .. } => is_known_record(payload),
            PeerRequest::Call(call) => METHODS.contains(&&*call.method),
            PeerRequest::Ballot(BallotRequest::Accept { accepted, .. }) => {
                accepted.edits.iter().all(is_known_edit)
            }
            _ => true,
        }),
        Some(Kind::PeerReply) => check(frame, |reply, payload| match reply {
            PeerReply::Record => is_known_record(payload),
            PeerReply::Topology => is_known_document(payload),
            PeerReply::Ballot(BallotReply::Promised { accepted: Some(accepted) }) => {
                accepted.edits.iter().all(is_known_edit)
            }
            _ => true,
        }),
        Some(Kind::PeerNotice) => check(frame, |_: PeerNotice, payload| is_known_record(payload)),
        // The frames in a bundle are checked when they are unpacked.
        _ => frame.kind == BUNDLE_KIND,
    }
}

/// Whether a reply to a client has extensions.
pub(crate) fn has_extensions(frame: &Frame) -> bool {
    codec::decode_prefix::<Reply>(&frame.meta).is_ok_and(|(_, used)| used < frame.meta.len())
}

/// The method of a call between nodes.
pub(crate) fn method_of(frame: &Frame) -> Option<String> {
    if Kind::from_byte(frame.kind) != Some(Kind::PeerRequest) {
        return None;
    }
    match wire::from_frame(frame) {
        Ok(PeerRequest::Call(call)) => Some(call.method),
        _ => None,
    }
}

/// The cluster version that `edit` sets.
pub(crate) fn finalized_by(edit: &Edit) -> Option<ClusterVersion> {
    let Edit::Internal(InternalEdit::Section { json }) = edit else { return None };
    match serde_json::from_str(json) {
        Ok(SectionEdit::Finalize { version }) => Some(version),
        _ => None,
    }
}

/// The message of `frame`, for the report of a violation.
pub(crate) fn describe(frame: &Frame) -> String {
    fn text<M: DeserializeOwned + std::fmt::Debug>(meta: &[u8]) -> Option<String> {
        let (message, used) = codec::decode_prefix::<M>(meta).ok()?;
        let message = format!("{message:?}");
        Some(format!("{message:.300} with {} bytes of extensions", meta.len() - used))
    }
    let message = match Kind::from_byte(frame.kind) {
        Some(Kind::Reply) => text::<Reply>(&frame.meta),
        Some(Kind::PeerRequest) => text::<PeerRequest>(&frame.meta),
        Some(Kind::PeerReply) => text::<PeerReply>(&frame.meta),
        Some(Kind::PeerNotice) => text::<PeerNotice>(&frame.meta),
        _ => None,
    };
    message.unwrap_or_else(|| format!("a frame of kind {}", frame.kind))
}

/// Removes the first tagged field, and returns its tag and value.
fn take_field<'a>(fields: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (tag, rest) = fields.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *fields = rest;
    Some((u16::from_le_bytes(*tag), value))
}

fn check<M: DeserializeOwned>(frame: &Frame, is_known: fn(M, &[u8]) -> bool) -> bool {
    let Ok((message, used)) = codec::decode_prefix(&frame.meta) else { return false };
    let (mut fields, mut payload) = (frame.meta.split_at(used).1, &*frame.payload);
    while let Some((tag, _)) = take_field(&mut fields) {
        if tag & CRITICAL != 0 && !EXTENSIONS.contains(&(tag & !CRITICAL)) {
            return false;
        }
        if tag == DELTA | CRITICAL {
            payload = &[];
        }
    }
    is_known(message, payload)
}

fn has_later_step(frame: &Frame) -> bool {
    frame.payload.first().is_some_and(|variant| *variant > LAST_STEP)
        && wire::from_extended_frame::<PeerRequest>(frame)
            .is_ok_and(|request| request.extensions.is_transaction_step)
}

fn is_known_edit(edit: &Edit) -> bool {
    use SectionEdit::{
        DefaultAccess, Finalize, Link, LocalAddress, LostMajority, RateLimit, Residency, Tables,
    };
    let Edit::Internal(InternalEdit::Section { json }) = edit else { return true };
    match serde_json::from_str(json) {
        Ok(Finalize { version }) => version <= ClusterVersion::V7,
        Ok(Link(_) | LocalAddress { .. } | DefaultAccess { .. } | RateLimit { .. }) => true,
        Ok(Tables(_) | LostMajority(_) | Residency(_)) => true,
        _ => false,
    }
}

/// A difference between two topologies starts with `0xff`, and passes unchecked.
fn is_known_document(document: &[u8]) -> bool {
    let mut sections = document.get(DOCUMENT_HEADER_BYTES..).unwrap_or_default();
    match document.first().copied() {
        None | Some(..DOCUMENT_VERSION | 0xff) => true,
        Some(DOCUMENT_VERSION) => std::iter::from_fn(|| take_field(&mut sections)).all(|section| {
            matches!(section, (VERSION_SECTION, [..=7, ..]))
                || (section.0 != VERSION_SECTION && section.0 <= LAST_SECTION)
        }),
        Some(_) => false,
    }
}

fn is_known_record(record: &[u8]) -> bool {
    record.first().is_none_or(|version| *version <= RECORD_VERSION)
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Epoch;
    use atoll_protocol::wire::methods::GetBuild;
    use atoll_protocol::wire::{Call, Envelope, Message};
    use bytes::Bytes;

    use super::*;

    fn frame(message: &impl Message, payload: &[u8]) -> Frame {
        let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
        wire::to_frame(message, Bytes::copy_from_slice(payload), envelope).unwrap()
    }

    #[test]
    fn later_frames_methods_and_critical_extensions_are_unknown() {
        let plain = frame(&PeerRequest::Probe, &[]);
        assert!(is_known(&Frame { kind: BUNDLE_KIND, ..plain.clone() }));
        assert!(!is_known(&Frame { kind: BUNDLE_KIND + 1, ..plain.clone() }));
        for (tag, expected) in [(99, true), (42 | CRITICAL, true), (99 | CRITICAL, false)] {
            let meta = [&plain.meta[..], &tag.to_le_bytes(), &[0; 4]].concat().into();
            assert_eq!(is_known(&Frame { meta, ..plain.clone() }), expected, "{tag}");
        }
        for (method, expected) in [
            ("transaction.drive", true),
            ("transaction.outcome", false),
            ("repair.orphans", true),
            ("node.later", false),
        ] {
            let call = PeerRequest::Call(Call::named(method, &GetBuild::default()));
            assert_eq!(is_known(&frame(&call, &[])), expected, "{method}");
        }
    }

    #[test]
    fn later_records_edits_and_documents_are_unknown() {
        assert_eq!(
            [4, 5].map(|version| is_known(&frame(&PeerReply::Record, &[version]))),
            [true, false]
        );
        let finalize = |version| SectionEdit::Finalize { version }.to_edit();
        assert_eq!(
            [7, 8].map(|version| is_known_edit(&finalize(ClusterVersion(version)))),
            [true, false]
        );
        for (section, version, expected) in
            [(13, 7, true), (13, 8, false), (18, 9, true), (19, 0, false)]
        {
            let field = [section, 0x80, 4, 0, 0, 0, version, 0, 0, 0];
            let document = [&[8; DOCUMENT_HEADER_BYTES][..], &field].concat();
            assert_eq!(is_known(&frame(&PeerReply::Topology, &document)), expected, "{section}");
        }
    }
}
