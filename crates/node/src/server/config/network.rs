//! The `[network]` section.

use atoll_quic::Offload;
use serde::{Deserialize, Serialize};

/// How the node uses its UDP sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// Whether one system call may send several datagrams. Some drivers and tunnels lose such sends.
    pub segmentation_offload: bool,
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self { segmentation_offload: true }
    }
}

impl NetworkConfig {
    /// The offload setting for a QUIC endpoint.
    pub fn offload(self) -> Offload {
        if self.segmentation_offload { Offload::On } else { Offload::Off }
    }
}
