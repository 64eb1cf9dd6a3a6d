//! Samples of the messages for keyspace changes and TTL extension.

use std::time::Duration;

use super::{bytes, name};
use crate::ids::KeyspaceId;
use crate::keyspace::Keyspace;
use crate::quorum::Level;
use crate::time::WallTime;
use crate::topology::{Edit, KeyspaceEdit, Right};
use crate::wire::{GetRequest, KeyspaceReport, PeerRequest, Reply, Request};

pub(super) fn edits() -> [KeyspaceEdit; 9] {
    [
        KeyspaceEdit::Ttl(Some(Duration::from_secs(3))),
        KeyspaceEdit::Ttl(None),
        KeyspaceEdit::RecordBytesMax(9),
        KeyspaceEdit::Grant(name("shop"), Right::Read),
        KeyspaceEdit::Revoke(name("shop")),
        KeyspaceEdit::Open,
        KeyspaceEdit::Drop(WallTime::from_micros(9)),
        KeyspaceEdit::Name(name("carts")),
        KeyspaceEdit::Erase,
    ]
}

pub(super) fn topology_edits() -> [Edit; 9] {
    edits().map(|edit| Edit::Keyspace { keyspace: KeyspaceId(7), edit })
}

pub(super) fn requests() -> Vec<Request> {
    let keyspace = || name("carts");
    let change = |edit| Request::ChangeKeyspace { keyspace: keyspace(), edit };
    let get =
        GetRequest { keyspace: keyspace(), key: bytes("k"), level: Level::One, at_least: None };
    let others = [
        Request::Keyspaces,
        Request::DropKeyspace { keyspace: keyspace(), keep: Duration::from_secs(9) },
        Request::Touch(get, Duration::from_secs(9)),
        Request::EditTopologyWithScaling(topology_edits().into()),
    ];
    edits().map(change).into_iter().chain(others).collect()
}

pub(super) fn reply() -> Reply {
    let definition = Keyspace::default_for(&super::topology());
    let grants = Some([(name("shop"), Right::Administer)].into());
    let dropped_until = Some(WallTime::from_micros(9));
    Reply::Keyspaces(vec![KeyspaceReport { definition, grants, dropped_until }])
}

pub(super) fn peer_request() -> PeerRequest {
    let before = WallTime::from_micros(9);
    PeerRequest::Extend { keyspace: KeyspaceId(7), key: bytes("k"), before }
}
