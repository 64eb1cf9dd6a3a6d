//! Certificate revocation lists, signed by a CA and transferred as PEM.

use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// The cluster's certificate revocation lists and their distribution status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    /// The coordinator's lists as PEM, or an empty string if there are none.
    pub lists: String,
    /// The distribution status of each node.
    pub nodes: Vec<RevocationsReport>,
}

/// Whether one node has received the revocation lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationsReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// `Ok` if the node has the lists, or the reason why it does not.
    pub told: Result<(), String>,
}
