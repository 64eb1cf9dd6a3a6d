//! Reports on a node's listening sockets other than QUIC.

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

/// A listening socket of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerStatus {
    /// The service name, such as [`ADMIN_LISTENER`]. Any release may add new names.
    pub name: String,
    /// The bound address, as `IP:port`.
    pub address: String,
}

impl ListenerStatus {
    /// Returns the URL if this is an HTTP or HTTPS gateway listener.
    pub fn http_url(&self) -> Option<String> {
        let Self { name, address } = self;
        [HTTP_LISTENER, HTTPS_LISTENER]
            .contains(&name.as_str())
            .then(|| format!("{name}://{address}"))
    }
}

/// The listeners of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenersReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's list of listeners, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<Vec<ListenerStatus>, String>,
}
