//! The datagram format for failure detection (SWIM) between nodes.
//!
//! ```text
//! offset size field
//!      0    1 version      DATAGRAM_VERSION
//!      1    1 pool         0 LAN, 1 WAN
//!      2    8 known        little endian: the receiver's generation, as known to the sender
//!     10    … packet       SWIM packet, decoded by `crates/node/src/cluster/membership`
//! ```
//!
//! The sender is identified by the connection's certificate, not by the datagram.
//!
//! Invariant: decoding never panics or copies.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The format version, which is the first byte of every datagram.
pub const DATAGRAM_VERSION: u8 = 1;

/// The header size in bytes.
pub const DATAGRAM_HEADER_BYTES: usize = 10;

/// A group of nodes that monitor each other, with its own timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pool {
    /// The nodes of one datacenter.
    Lan,
    /// All nodes of the cluster.
    Wan,
}

/// A failure detection packet and its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The pool that the packet belongs to.
    pub pool: Pool,
    /// The receiver's generation in that pool, as known to the sender.
    pub known: u64,
    /// The opaque SWIM packet.
    pub packet: Bytes,
}

/// An error from decoding a [`Datagram`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DatagramError {
    /// The input is shorter than the header.
    #[error("a datagram of {got} bytes has no room for its header of {DATAGRAM_HEADER_BYTES}")]
    Short {
        /// Its length in bytes.
        got: usize,
    },
    /// The format version is unsupported.
    #[error("datagram version {got}, this node knows {DATAGRAM_VERSION}")]
    Version {
        /// The version received.
        got: u8,
    },
    /// The pool number is unknown.
    #[error("datagram of pool {got}, there are 0 and 1")]
    Pool {
        /// The pool number received.
        got: u8,
    },
}

impl Datagram {
    /// Encodes the datagram.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(DATAGRAM_HEADER_BYTES + self.packet.len());
        bytes.put_u8(DATAGRAM_VERSION);
        bytes.put_u8(match self.pool {
            Pool::Lan => 0,
            Pool::Wan => 1,
        });
        bytes.put_u64_le(self.known);
        assert_eq!(bytes.len(), DATAGRAM_HEADER_BYTES, "the header is as long as drawn");
        bytes.extend_from_slice(&self.packet);
        bytes.freeze()
    }

    /// Decodes the output of [`Self::encode`].
    ///
    /// # Errors
    /// Returns [`DatagramError`] if the header is truncated or invalid.
    pub fn decode(mut bytes: Bytes) -> Result<Self, DatagramError> {
        if bytes.len() < DATAGRAM_HEADER_BYTES {
            return Err(DatagramError::Short { got: bytes.len() });
        }
        let version = bytes.get_u8();
        if version != DATAGRAM_VERSION {
            return Err(DatagramError::Version { got: version });
        }
        let pool = match bytes.get_u8() {
            0 => Pool::Lan,
            1 => Pool::Wan,
            got => return Err(DatagramError::Pool { got }),
        };
        let known = bytes.get_u64_le();
        Ok(Self { pool, known, packet: bytes })
    }
}
