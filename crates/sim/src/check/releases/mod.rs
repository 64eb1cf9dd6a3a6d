//! I36: a node is sent only frames that its release can decode, apart from probes.
//!
//! The tables here come from the sources of the releases, not from the feature bits that the nodes consult. Anything that they do
//! not list needs the current release: other frame kinds, later variants and versions, methods and critical extensions.

#[cfg(test)]
mod tests;

use atoll_protocol::ballot::{BallotReply, BallotRequest};
use atoll_protocol::codec;
use atoll_protocol::frame::Frame;
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::{ClusterVersion, Edit, InternalEdit, SectionEdit};
use atoll_protocol::wan::BUNDLE_KIND;
use atoll_protocol::wire::{
    self, Hello, Kind, PeerNotice, PeerReply, PeerRequest, RepairRequest, Reply,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::plan::Release;

/// The name of the invariant.
pub(crate) const DECODABLE: &str = "I36 older releases can decode what they are sent";

/// The first request ID of the simulated SDK. Other clients count from 1, so the ID shows whether a reply is for the SDK.
pub(crate) const SDK_REQUEST_IDS: u64 = 1 << 48;

/// The number of variants of an enum in each of [`RELEASES`].
type Variants = [u32; 4];

/// The releases that index a `Variants` table. Later ones have the same variants as the last entry.
const RELEASES: [Release; 4] = [Release::First, Release::Second, Release::Third, Release::Sixth];
const PEER_REQUESTS: Variants = [12, 28, 33, 34];
const PEER_REPLIES: Variants = [16, 27, 31, 32];
const PEER_NOTICES: Variants = [5, 6, 7, 7];
const PUT_BODIES: Variants = [2, 3, 4, 4];
const REPAIR_REQUESTS: Variants = [9, 9, 14, 14];
const REPAIR_REPLIES: Variants = [9, 9, 13, 13];
const REPAIR_COMMANDS: Variants = [3, 3, 4, 4];
const EDITS: Variants = [0, 20, 21, 21];
const INTERNAL_EDITS: Variants = [0, 0, 11, 13];

/// The names of the remote calls that [`Release::Sixth`] supports.
const SIXTH_METHODS: &[&str] = &[
    "audit.read",
    "client.limit",
    "client.policy",
    "client.traffic",
    "cluster.identity",
    "console.token",
    "fault.rate",
    "feed.read",
    "feed.replica",
    "hints.barrier",
    "keyspace.alter",
    "keyspace.create",
    "keyspace.default_access",
    "keyspace.settings",
    "network.link",
    "network.local_address",
    "network.settings",
    "node.build",
    "node.handover",
    "pubsub.interest",
    "pubsub.publish",
    "repair.sync",
    "repair.sync_lead",
    "repair.sync_poll",
    "repair.sync_probe",
    "replica.read",
    "replication.status",
    "topology.add",
    "topology.digest",
];

/// The methods that [`Release::Seventh`] added.
const SEVENTH_METHODS: &[&str] =
    &["node.certificates", "node.hello", "upgrade.finalize", "upgrade.status"];

/// The methods that [`Release::Eighth`] added.
const EIGHTH_METHODS: &[&str] = &[
    "feed.cancel",
    "node.short_report",
    "pubsub.deliver",
    "pubsub.relay_interest",
    "topology.tables",
];

/// The methods that [`Release::Ninth`] added.
const NINTH_METHODS: &[&str] = &["keyspace.sizes", "node.sizes"];

/// The methods that [`Release::Eleventh`] added.
const ELEVENTH_METHODS: &[&str] = &["repair.accept_loss", "repair.orphans", "topology.may_vote"];

/// The bit of an extension's tag that forbids a receiver to skip it.
const CRITICAL: u16 = 1 << 15;

/// The tags of the critical extensions (those that a receiver must not skip) that [`Release::Sixth`] supports.
const EXPECTED_EPOCH: u16 = 4 | CRITICAL;
const DELTA: u16 = 6 | CRITICAL;

/// The tags of the critical extensions that [`Release::Eleventh`] added.
const REVERSE: u16 = 39 | CRITICAL;
const LOOKUP: u16 = 41 | CRITICAL;

/// The tag of the gossip extension that replaces the list of silent peers. An older release would skip it, and conclude that no
/// node is silent.
const SILENCE_DIGEST: u16 = 17;

/// The extension of a grouped acknowledgement. A release that skipped it would miss acknowledgements.
const OTHER_OPERATIONS: u16 = 35;

/// The last critical section of a topology document in [`Release::Sixth`].
const POLICY_SECTION: u16 = 12 | CRITICAL;

/// The tag of the topology section that [`Release::Seventh`] added. The section starts with the cluster version.
const FINALIZATION_SECTION: u16 = 13 | CRITICAL;

/// The first and last tags of the topology sections that [`Release::Eighth`] added.
const TABLES_SECTION: u16 = 14 | CRITICAL;
const SHARES_SECTION: u16 = 16 | CRITICAL;

/// The tag of the topology section that [`Release::Eleventh`] added.
const LOST_MAJORITIES_SECTION: u16 = 17 | CRITICAL;

/// The first byte of a topology difference, which [`Release::Eighth`] added. An empty update means that nothing has changed.
const DIFFERENCE: u8 = 0xff;

/// The size of a topology document's version and checksum.
const DOCUMENT_HEADER_BYTES: usize = 9;

/// The oldest release that decodes `frame`, which a node has sent.
pub(crate) fn required_by(frame: &Frame) -> Release {
    let required = match Kind::from_byte(frame.kind) {
        Some(Kind::Reply) => of_frame(frame, of_client_reply),
        Some(Kind::PeerRequest) => of_frame(frame, of_request),
        Some(Kind::PeerReply) => of_frame(frame, of_reply),
        Some(Kind::PeerNotice) => of_frame(frame, of_notice),
        // The frames in a bundle are checked when they are unpacked.
        _ => (frame.kind == BUNDLE_KIND).then_some(Release::Sixth),
    };
    required.unwrap_or(Release::Current)
}

/// Whether `frame` needs a release after [`Release::Fourth`]. Optional extensions do not count, because that release skips those
/// that it does not know.
pub(crate) fn needs_wan(frame: &Frame) -> bool {
    match Kind::from_byte(frame.kind) {
        Some(Kind::PeerNotice) => wire::from_frame::<PeerNotice>(frame).is_err(),
        Some(Kind::PeerRequest) => wire::from_extended_frame(frame).is_ok_and(|request| {
            let methods = ["hints.barrier", "node.handover"];
            let is_new_call = match &request.message {
                PeerRequest::Call(call) => methods.contains(&&*call.method),
                _ => false,
            };
            is_new_call || request.extensions.is_delta || request.extensions.replicas.is_some()
        }),
        kind => kind.is_none(),
    }
}

/// Whether `frame` is a call that [`Release::Fifth`] lacks.
pub(crate) fn is_after_fifth(frame: &Frame) -> bool {
    method_of(frame).is_some_and(|method| {
        method.starts_with("pubsub.") || method == atoll_protocol::get::batch::METHOD
    })
}

/// Whether `frame` is a request whose payload releases before [`Release::Eighth`] ignore. The sender must notice that from the reply.
pub(crate) fn has_ignored_payload(frame: &Frame) -> bool {
    Kind::from_byte(frame.kind) == Some(Kind::PeerRequest)
        && matches!(wire::from_frame(frame), Ok(PeerRequest::Range(_) | PeerRequest::Keyspaces(_)))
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

/// Whether `frame` is a request that the protocol sends without negotiation, because the sender handles its rejection.
pub(crate) fn is_probe(frame: &Frame) -> bool {
    Kind::from_byte(frame.kind) == Some(Kind::PeerRequest)
        && codec::decode(&frame.meta).is_ok_and(|request| match request {
            PeerRequest::Introduce(_)
            | PeerRequest::Probe
            | PeerRequest::Tree(RepairRequest::Open { .. }) => true,
            PeerRequest::Call(call) => call.method == Hello::METHOD,
            _ => false,
        })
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

/// The release that a message and its extensions need; `None` if no release decodes them.
fn of_frame<M: DeserializeOwned>(
    frame: &Frame,
    of_message: fn(&M, &[u8]) -> Release,
) -> Option<Release> {
    let (message, used) = codec::decode_prefix(&frame.meta).ok()?;
    let mut extensions = frame.meta.get(used..)?;
    let mut payload: &[u8] = &frame.payload;
    let mut oldest = if extensions.is_empty() { Release::First } else { Release::Sixth };
    while !extensions.is_empty() {
        match take_field(&mut extensions)?.0 {
            // The payload is a delta, so it must not be checked as if it were a record.
            DELTA => payload = &[],
            SILENCE_DIGEST => oldest = oldest.max(Release::Eighth),
            OTHER_OPERATIONS => oldest = oldest.max(Release::Tenth),
            REVERSE | LOOKUP => oldest = oldest.max(Release::Eleventh),
            0..CRITICAL | EXPECTED_EPOCH => {}
            _ => return None,
        }
    }
    Some(oldest.max(of_message(&message, payload)))
}

/// Removes the first tagged field, and returns its tag and value.
fn take_field<'a>(fields: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (tag, rest) = fields.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *fields = rest;
    Some((u16::from_le_bytes(*tag), value))
}

fn of_client_reply(reply: &Reply, payload: &[u8]) -> Release {
    match reply {
        Reply::Topology => of_document(payload),
        // Other replies need no particular release: a client that was able to send the request can also decode its reply.
        _ => Release::First,
    }
}

fn of_request(request: &PeerRequest, payload: &[u8]) -> Release {
    variant(request, PEER_REQUESTS).max(match request {
        PeerRequest::Repair { .. } | PeerRequest::Extend { .. } => of_record(payload),
        PeerRequest::Forward { request, .. } | PeerRequest::TracedForward { request, .. } => {
            variant(&request.body, PUT_BODIES)
        }
        PeerRequest::Call(call) if SEVENTH_METHODS.contains(&&*call.method) => Release::Seventh,
        PeerRequest::Call(call) if EIGHTH_METHODS.contains(&&*call.method) => Release::Eighth,
        PeerRequest::Call(call) if NINTH_METHODS.contains(&&*call.method) => Release::Ninth,
        PeerRequest::Call(call) if ELEVENTH_METHODS.contains(&&*call.method) => Release::Eleventh,
        PeerRequest::Call(call) if !SIXTH_METHODS.contains(&&*call.method) => Release::Current,
        PeerRequest::Keyspaces(keyspaces) => of_keyspaces(keyspaces),
        PeerRequest::Tree(request) => variant(request, REPAIR_REQUESTS),
        PeerRequest::Repairs(command) => variant(command, REPAIR_COMMANDS),
        PeerRequest::Ballot(BallotRequest::Accept { accepted, .. }) => of_edits(&accepted.edits),
        _ => Release::First,
    })
}

fn of_reply(reply: &PeerReply, payload: &[u8]) -> Release {
    variant(reply, PEER_REPLIES).max(match reply {
        PeerReply::Record => of_record(payload),
        PeerReply::Topology if matches!(payload, [] | [DIFFERENCE, ..]) => Release::Eighth,
        PeerReply::Topology => of_document(payload),
        PeerReply::Keyspaces(keyspaces) => of_keyspaces(keyspaces),
        PeerReply::Tree(reply) => variant(reply, REPAIR_REPLIES),
        PeerReply::Ballot(BallotReply::Promised { accepted: Some(accepted) }) => {
            of_edits(&accepted.edits)
        }
        _ => Release::First,
    })
}

fn of_notice(notice: &PeerNotice, payload: &[u8]) -> Release {
    variant(notice, PEER_NOTICES).max(of_record(payload))
}

/// The oldest release that can apply `edits`.
fn of_edits(edits: &[Edit]) -> Release {
    let required = |edit: &Edit| match edit {
        Edit::Internal(InternalEdit::Section { json }) => of_section_edit(json),
        Edit::Internal(internal) => variant(internal, INTERNAL_EDITS),
        _ => variant(edit, EDITS),
    };
    edits.iter().map(required).fold(Release::First, Release::max)
}

fn of_section_edit(json: &str) -> Release {
    use SectionEdit::{DefaultAccess, Link, LocalAddress, RateLimit};
    match serde_json::from_str(json) {
        Ok(Link(_) | LocalAddress { .. } | DefaultAccess { .. } | RateLimit { .. }) => {
            Release::Sixth
        }
        Ok(SectionEdit::Finalize { version: ClusterVersion::V2 }) => Release::Seventh,
        Ok(SectionEdit::Finalize { version: ClusterVersion::V3 } | SectionEdit::Tables(_)) => {
            Release::Eighth
        }
        Ok(SectionEdit::Finalize { version: ClusterVersion::V4 }) => Release::Ninth,
        Ok(SectionEdit::Finalize { version: ClusterVersion::V5 }) => Release::Tenth,
        Ok(
            SectionEdit::Finalize { version: ClusterVersion::V6 } | SectionEdit::LostMajority(_),
        ) => Release::Eleventh,
        _ => Release::Current,
    }
}

/// The oldest release that understands all `keyspaces`. An older one would decode their IDs, but ignore the serial and grouping
/// modes that are packed into them.
fn of_keyspaces(keyspaces: &KeyspaceMap) -> Release {
    if keyspaces.iter().any(|keyspace| keyspace.id.is_serial()) {
        Release::Third
    } else if keyspaces
        .iter()
        .all(|keyspace| matches!(keyspace.id.grouping(), Ok(Grouping::WholeKey)))
    {
        Release::First
    } else {
        Release::Second
    }
}

/// The oldest release that can decode a topology document, judging by its format version (the first byte) and its sections.
fn of_document(document: &[u8]) -> Release {
    let mut sections = document.get(DOCUMENT_HEADER_BYTES..).unwrap_or_default();
    let sections = std::iter::from_fn(|| take_field(&mut sections));
    let required = sections.map(|section| match section {
        (0..=POLICY_SECTION, _) => Release::Sixth,
        (FINALIZATION_SECTION, [2, 0, 0, 0, ..]) => Release::Seventh,
        (FINALIZATION_SECTION, [3, 0, 0, 0, ..]) | (TABLES_SECTION..=SHARES_SECTION, _) => {
            Release::Eighth
        }
        (FINALIZATION_SECTION, [4, 0, 0, 0, ..]) => Release::Ninth,
        (FINALIZATION_SECTION, [5, 0, 0, 0, ..]) => Release::Tenth,
        (FINALIZATION_SECTION, [6, 0, 0, 0, ..]) | (LOST_MAJORITIES_SECTION, _) => {
            Release::Eleventh
        }
        _ => Release::Current,
    });
    match document.first() {
        Some(1..=4) => Release::Second,
        Some(5..=7) => Release::Third,
        Some(8) => required.fold(Release::Sixth, Release::max),
        _ => Release::Current,
    }
}

/// The oldest release that can decode `record`, judging by its first two bytes: the format version and the conflict mode.
fn of_record(record: &[u8]) -> Release {
    match record {
        [] | [1, 0 | 1, ..] => Release::First,
        [1 | 2, 0..=2, ..] => Release::Third,
        [3, 0..=2, ..] => Release::Tenth,
        _ => Release::Current,
    }
}

/// The oldest release that has the variant of `value`. An encoded enum starts with the index of its variant.
fn variant(value: &impl Serialize, counts: Variants) -> Release {
    let encoded = codec::encode(value).unwrap_or_default();
    let index = encoded.first_chunk().map_or(u32::MAX, |bytes| u32::from_le_bytes(*bytes));
    let oldest = RELEASES.into_iter().zip(counts).find(|(_, count)| index < *count);
    oldest.map_or(Release::Current, |(release, _)| release)
}
