//! Messages about scans.

use super::bytes;
use crate::ids::KeyspaceId;
use crate::quorum::Level;
use crate::scan::{KeyFilter, Segment};
use crate::token::Grouping;
use crate::wire::{
    Pace, PeerReply, PeerRequest, RangeEntry, RangeReply, RangeRequest, Reply, Request, ScanItem,
    ScanRequest, Told, Wanted,
};

fn keys() -> KeyFilter {
    KeyFilter { prefix: bytes("a"), from: bytes("ab"), to: bytes("") }
}

fn scan(wanted: Wanted, cursor: Option<&'static str>) -> Request {
    Request::Scan(ScanRequest {
        keyspace: super::name("ks"),
        keys: keys(),
        segment: Segment { index: 2, of: 3 },
        level: Level::Quorum,
        cursor: cursor.map(bytes),
        items_max: 7,
        wanted,
        pace: Pace::Resting,
    })
}

pub(super) fn requests() -> [Request; 4] {
    let grouped = |by| Request::CreateGroupedKeyspace(super::keyspace_request(), by);
    [
        scan(Wanted::Values, None),
        scan(Wanted::Keys, Some("c")),
        grouped(Grouping::Before(b'/')),
        grouped(Grouping::First(16)),
    ]
}

pub(super) fn reply() -> Reply {
    let item = ScanItem {
        key: bytes("k"),
        context: bytes("c"),
        cells: vec![super::cell(None)],
        value_bytes: 7,
    };
    Reply::Page { items: vec![item], cursor: Some(bytes("next")), examined: 9 }
}

pub(super) fn peer_requests() -> Vec<PeerRequest> {
    let range = |told, pace| {
        PeerRequest::Range(RangeRequest {
            keyspace: KeyspaceId(7),
            start: bytes("a"),
            end: bytes("b"),
            keys: keys(),
            told,
            keys_max: 3,
            bytes_max: 9,
            pace,
        })
    };
    vec![
        range(Told::Digests, Pace::Prompt),
        range(Told::Sizes, Pace::Resting),
        range(Told::Records, Pace::Prompt),
    ]
}

pub(super) fn peer_reply() -> PeerReply {
    let entries = vec![RangeEntry { key: bytes("k"), digest: u64::MAX, bytes: Some(4) }];
    PeerReply::Range(RangeReply { entries, next: None, examined: 3 })
}
