//! The reply to a client that already has a view of the cluster.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::keyspace::KeyspaceMap;

/// The payload of the reply to a `Cluster` request with a known topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ViewUpdate {
    /// The node that answers.
    pub answered_by: Name,
    /// The current keyspaces; `None` if the client already has them.
    pub keyspaces: Option<KeyspaceMap>,
    /// The topology document, or its difference from the client's. Empty if the client's document is current.
    pub topology: Bytes,
}

impl ViewUpdate {
    /// Creates the payload.
    pub fn new(answered_by: Name, keyspaces: Option<KeyspaceMap>, topology: Bytes) -> Self {
        Self { answered_by, keyspaces, topology }
    }
}
