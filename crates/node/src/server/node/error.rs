//! Why a node does not start, or did not stop cleanly.

use atoll_protocol::identity::Identity;
use atoll_protocol::topology::Problems;
use atoll_quic::{BindError, CredentialsError};

use crate::store::meta::MetaError;

/// Why a node does not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Credentials that cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The certificate is not this node's.
    #[error(
        "the certificate says {found}, the configuration says {expected}; use this node's certificate, or correct [node]"
    )]
    Identity {
        /// The identity in the certificate.
        found: Box<Identity>,
        /// The identity in the configuration.
        expected: Box<Identity>,
    },
    /// The topology file cannot be read.
    #[error("cannot read topology {path}: {detail}")]
    TopologyUnreadable {
        /// The file.
        path: String,
        /// The I/O error.
        detail: String,
    },
    /// The topology file has problems.
    #[error("topology {path}:\n{problems}")]
    Topology {
        /// The file.
        path: String,
        /// All problems found.
        problems: Problems,
    },
    /// This node is missing from the topology, or is listed in another datacenter or rack.
    #[error("topology {path}: {detail}")]
    NotMember {
        /// The file.
        path: String,
        /// A description of the mismatch.
        detail: String,
    },
    /// The data directory cannot be made or read.
    #[error("data directory {path}: {detail}")]
    DataDirectory {
        /// The directory.
        path: String,
        /// The I/O error.
        detail: String,
    },
    /// The metadata store failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The storage engine failed.
    #[error("storage: {0}")]
    Storage(#[from] atoll_storage::Error),
    /// The socket could not be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
}
