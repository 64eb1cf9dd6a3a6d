//! The compression scope of repair messages. A message with keys of several keyspaces is not compressed.

use atoll_protocol::wan::Scope;
use atoll_protocol::wire::{RepairReply, RepairRequest, decode_piece};
use bytes::Bytes;

use crate::store::replica::StoredKey;

/// The scope of a message with these stored keys.
pub(crate) fn scope_of_keys<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Scope {
    Scope::of(keys.into_iter().map(|key| StoredKey::keyspace_in(key)))
}

pub(crate) fn scope_of_request(request: &RepairRequest) -> Scope {
    match request {
        RepairRequest::Fetch { keys }
        | RepairRequest::Store { keys, .. }
        | RepairRequest::Restore { keys, .. } => scope_of_keys(keys),
        _ => Scope::Mixed,
    }
}

/// The scope of the reply to a request whose scope is `asked`.
pub(crate) fn scope_of_reply(asked: Scope, reply: &RepairReply, payload: &Bytes) -> Scope {
    match reply {
        RepairReply::Records { .. } => asked,
        RepairReply::Everything { keys, .. } => scope_of_keys(keys),
        RepairReply::Holdings { holdings, .. } => {
            scope_of_keys(holdings.iter().map(|holding| &holding.key))
        }
        RepairReply::Piece { next } => decode_piece(payload.clone())
            .map_or(Scope::Mixed, |records| {
                scope_of_keys(records.iter().map(|(key, _)| key).chain(next))
            }),
        RepairReply::Leaves { .. } | RepairReply::KeyCounts(_) => Scope::Internal,
        _ => Scope::Mixed,
    }
}
