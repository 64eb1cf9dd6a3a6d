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
    /// `None` if the client's keyspaces are current.
    pub keyspaces: Option<KeyspaceMap>,
    /// The update of the client's document.
    pub topology: Bytes,
}

impl ViewUpdate {
    /// Creates the payload.
    pub fn new(answered_by: Name, keyspaces: Option<KeyspaceMap>, topology: Bytes) -> Self {
        Self { answered_by, keyspaces, topology }
    }
}
