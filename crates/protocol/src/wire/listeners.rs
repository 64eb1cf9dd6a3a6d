//! Where a node listens beside its QUIC socket.

use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// The name of the HTTP server for monitoring and operators.
pub const ADMIN_LISTENER: &str = "admin";

/// The name of the HTTP gateway without TLS.
pub const HTTP_LISTENER: &str = "http";

/// The name of the HTTP gateway with TLS.
pub const HTTPS_LISTENER: &str = "https";

/// The name of the Redis gateway without TLS.
pub const REDIS_LISTENER: &str = "redis";

/// The name of the Redis gateway with TLS.
pub const REDIS_TLS_LISTENER: &str = "rediss";

/// The name of the memcached gateway without TLS.
pub const MEMCACHED_LISTENER: &str = "memcached";

/// The name of the memcached gateway with TLS.
pub const MEMCACHED_TLS_LISTENER: &str = "memcached+tls";

/// One socket of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerStatus {
    /// What it is for, such as [`ADMIN_LISTENER`]. New ones may come with any release.
    pub name: String,
    /// `IP:port`, as the node has bound it.
    pub address: String,
}

impl ListenerStatus {
    /// Its URL, if it is the HTTP gateway.
    pub fn http_url(&self) -> Option<String> {
        let Self { name, address } = self;
        [HTTP_LISTENER, HTTPS_LISTENER]
            .contains(&name.as_str())
            .then(|| format!("{name}://{address}"))
    }
}

/// The sockets of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenersReport {
    /// The node.
    pub node: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its own words, or why there are none; at most [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes.
    pub told: Result<Vec<ListenerStatus>, String>,
}
