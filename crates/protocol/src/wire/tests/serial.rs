//! Samples of the messages for serial keyspaces.

use super::{SECOND, bytes, keyspace_request, name};
use crate::ids::KeyspaceId;
use crate::quorum::Level;
use crate::serial::{Action, Change, Outcome, Precondition, Version};
use crate::token::Grouping;
use crate::wire::{Acknowledged, PeerRequest, Request, SerialReply, SerialRequest};

fn request() -> SerialRequest {
    let change =
        Change { condition: Precondition::Version(Version(7)), action: Action::Put(Some(SECOND)) };
    SerialRequest {
        keyspace: name("ks"),
        key: bytes("k"),
        level: Level::Quorum,
        change,
        trace: None,
    }
}

pub(super) fn requests() -> [Request; 2] {
    [
        Request::CreateSerialKeyspace(keyspace_request(), Grouping::WholeKey),
        Request::Serial(request()),
    ]
}

pub(super) fn peer_request() -> PeerRequest {
    PeerRequest::Propose { request: request(), keyspace: KeyspaceId(7), hops: 1 }
}

pub(super) fn reply() -> SerialReply {
    let acknowledged = Acknowledged { context: bytes("c"), siblings: 1, acked: 2, held: 0 };
    SerialReply { outcome: Outcome::Sum(Version(8), -3), acknowledged }
}
