use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::wire::methods::GetBuild;
use atoll_protocol::wire::{self, Call, Envelope, Message, RepairCommand};
use bytes::Bytes;

use super::*;

fn frame(message: &impl Message, payload: &[u8]) -> Frame {
    let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
    wire::to_frame(message, Bytes::copy_from_slice(payload), envelope).unwrap()
}

#[test]
fn a_request_needs_the_release_that_added_it() {
    for (request, release) in [
        (PeerRequest::Tombstones, Release::First),
        (PeerRequest::Conditions, Release::Second),
        (PeerRequest::FetchTopology, Release::Second),
        (PeerRequest::Reach(NodeIndex(0)), Release::Third),
        (PeerRequest::Summary, Release::Third),
        (PeerRequest::Call(Call::new(&GetBuild::default())), Release::Sixth),
        (PeerRequest::Repairs(RepairCommand::Pause), Release::First),
        (PeerRequest::Repairs(RepairCommand::Restore), Release::Third),
    ] {
        assert_eq!(required_by(&frame(&request, &[])), release, "{request:?}");
    }
}

#[test]
fn documents_and_records_need_the_release_of_their_version() {
    let documents =
        [4, 5, 7, 8, 9].map(|version| required_by(&frame(&PeerReply::Topology, &[version])));
    assert_eq!(
        documents,
        [Release::Second, Release::Third, Release::Third, Release::Sixth, Release::Current]
    );
    let records = [[1, 1], [1, 2], [2, 0], [3, 0], [4, 0]]
        .map(|head| required_by(&frame(&PeerReply::Record, &head)));
    assert_eq!(
        records,
        [Release::First, Release::Third, Release::Third, Release::Tenth, Release::Current]
    );
}

#[test]
fn extensions_and_new_frame_kinds_need_the_current_release_and_are_no_probes() {
    let plain = frame(&PeerRequest::Probe, &[]);
    assert!(is_probe(&plain));
    let extended =
        Frame { meta: [&plain.meta[..], &[1, 0, 0, 0]].concat().into(), ..plain.clone() };
    for frame in (7..=u8::MAX).map(|kind| Frame { kind, ..plain.clone() }).chain([extended]) {
        assert_eq!(required_by(&frame), Release::Current);
        assert!(!is_probe(&frame));
    }
}

#[test]
fn the_sixth_release_decodes_bundles_but_no_later_method_or_critical_extension() {
    let plain = frame(&PeerRequest::Probe, &[]);
    let bundle = Frame { kind: 6, ..plain.clone() };
    assert_eq!(required_by(&bundle), Release::Sixth);
    assert!(!is_probe(&bundle));
    for (tag, release) in [
        (99, Release::Sixth),
        (DELTA, Release::Sixth),
        (REVERSE, Release::Eleventh),
        (LOOKUP, Release::Eleventh),
        (99 | CRITICAL, Release::Current),
    ] {
        let meta = [&plain.meta[..], &tag.to_le_bytes(), &[0; 4]].concat().into();
        assert_eq!(required_by(&Frame { meta, ..plain.clone() }), release, "{tag}");
    }
    for (method, release) in
        [("repair.orphans", Release::Eleventh), ("node.later", Release::Current)]
    {
        let mut call = Call::new(&GetBuild::default());
        call.method = method.to_owned();
        assert_eq!(required_by(&frame(&PeerRequest::Call(call), &[])), release);
    }
}

#[test]
fn the_hello_is_a_probe_but_each_cluster_version_needs_its_release() {
    let hello = Hello::of_older_release(Epoch(1), Release::Current.features());
    assert!(is_probe(&frame(&hello.to_request(), &[])));
    for (version, release) in [
        (ClusterVersion::V2, Release::Seventh),
        (ClusterVersion::V3, Release::Eighth),
        (ClusterVersion::V4, Release::Ninth),
        (ClusterVersion::V5, Release::Tenth),
        (ClusterVersion::V6, Release::Eleventh),
        (ClusterVersion::V7, Release::Current),
    ] {
        let edit = SectionEdit::Finalize { version }.to_edit();
        assert_eq!((finalized_by(&edit), release.cluster_version()), (Some(version), version));
        assert_eq!(of_edits(&[edit]), release);
    }
    for (section, version, release) in [
        (12, 0, Release::Sixth),
        (13, 2, Release::Seventh),
        (13, 3, Release::Eighth),
        (13, 4, Release::Ninth),
        (13, 5, Release::Tenth),
        (13, 6, Release::Eleventh),
        (13, 7, Release::Current),
        (14, 2, Release::Eighth),
        (17, 2, Release::Eleventh),
        (18, 2, Release::Current),
    ] {
        let field = [section, 0x80, 4, 0, 0, 0, version, 0, 0, 0];
        let document = [&[8; DOCUMENT_HEADER_BYTES][..], &field].concat();
        assert_eq!(of_document(&document), release);
    }
}

#[test]
fn a_topology_difference_needs_the_eighth_release() {
    assert_eq!(required_by(&frame(&PeerReply::Topology, &[])), Release::Eighth);
    assert_eq!(required_by(&frame(&PeerReply::Topology, &[DIFFERENCE, 0])), Release::Eighth);
}
