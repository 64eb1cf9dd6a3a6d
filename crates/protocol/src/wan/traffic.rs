//! Classifies messages between datacenters by priority and by compression context.

use xxhash_rust::xxh3::xxh3_64;

use crate::ids::KeyspaceId;
use crate::time::MonoTime;
use crate::wire::PeerRequest;

/// The priority of a message, highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Class {
    /// Failure detection, topology changes and reports. Never delayed.
    Control,
    /// A message that a client is waiting for.
    Request,
    /// Asynchronous replication and its acknowledgements.
    Replication,
    /// Catch-up, repair and bulk transfer.
    Bulk,
}

/// Whose data a message contains. Only messages of one scope are compressed together, because the compressed size would otherwise
/// reveal one tenant's data to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Scope {
    /// No keys or values.
    Internal,
    /// Data of one keyspace.
    Keyspace(KeyspaceId),
    /// Possibly data of several keyspaces. Never compressed.
    Mixed,
}

/// How a frame is sent to another datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Its priority.
    pub class: Class,
    /// Whose data the frame contains, which decides what it may be compressed with.
    pub scope: Scope,
    /// If it is still queued at this time, it is discarded.
    pub expires: Option<MonoTime>,
}

impl Scope {
    /// The scope of a message with data of these keyspaces; `None` is an unknown one.
    pub fn of(keyspaces: impl IntoIterator<Item = Option<KeyspaceId>>) -> Self {
        let scopes = keyspaces.into_iter().map(|id| id.map_or(Self::Mixed, Self::Keyspace));
        let common = scopes.reduce(|all, next| if all == next { all } else { Self::Mixed });
        common.unwrap_or(Self::Internal)
    }
}

impl Traffic {
    /// Control traffic.
    pub const CONTROL: Self = Self::new(Class::Control, Scope::Mixed);

    /// Traffic that does not expire.
    pub const fn new(class: Class, scope: Scope) -> Self {
        Self { class, scope, expires: None }
    }

    /// The priority, compression scope and expiry with which `request` and its reply are sent.
    pub fn of_request(request: &PeerRequest, deadline: MonoTime) -> Self {
        let keyspace = match request {
            PeerRequest::Read { keyspace, .. }
            | PeerRequest::Repair { keyspace, .. }
            | PeerRequest::Extend { keyspace, .. }
            | PeerRequest::Propose { keyspace, .. } => *keyspace,
            PeerRequest::Range(range) => range.keyspace,
            PeerRequest::Forward { request, .. } => {
                KeyspaceId(xxh3_64(request.keyspace.as_str().as_bytes()))
            }
            PeerRequest::Tree(_) | PeerRequest::Handoff(_) => {
                return Self::new(Class::Bulk, Scope::Mixed);
            }
            PeerRequest::Call(call)
                if [crate::feed::peer::METHOD, crate::index::LIST_METHOD]
                    .contains(&&*call.method) =>
            {
                return Self {
                    class: Class::Request,
                    scope: Scope::Mixed,
                    expires: Some(deadline),
                };
            }
            _ => return Self::CONTROL,
        };
        Self { class: Class::Request, scope: Scope::Keyspace(keyspace), expires: Some(deadline) }
    }
}
