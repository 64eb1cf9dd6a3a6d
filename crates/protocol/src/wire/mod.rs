//! The messages between clients and nodes, and between nodes.
//!
//! The meta part of a frame holds a message followed by optional [`Extensions`]. The payload holds its value or record. The frame's
//! [`Kind`] identifies the message family.
//!
//! ```text
//! ALPN atoll-client/1   client → node   Request
//!                       node → client   Reply
//! ALPN atoll-peer/1     node → node     PeerRequest, PeerReply
//!                       node → node     PeerNotice (no reply)
//! ```
//!
//! The five enums are frozen. The protocol grows through [`Extensions`] and [`methods`].
//!
//! Invariants
//! - No message identifies its sender: identity comes from the certificate.
//! - A `NodeIndex` is interpreted under the epoch in the frame header.

pub mod large;
pub mod methods;
mod view_update;
mod claim;
mod hello;
mod call;
mod extensions;
mod released;
mod datagram;
mod introduction;

#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::CodecError;
use crate::frame::Frame;
use crate::ids::Epoch;
use crate::limits::META_BYTES_MAX;
use crate::trace::TraceContext;

pub use crate::outcome::ErrorCode;
pub use call::{Call, Effect, Method, NodeMethod, NodeReply, from_json, to_json};
pub use claim::{ClusterClaim, ClusterMismatch};
pub use datagram::{DATAGRAM_HEADER_BYTES, DATAGRAM_VERSION, Datagram, DatagramError, Pool};
pub use extensions::{Extended, Extensions, WanGossip};
pub use hello::{Growth, Hello, Incompatible};
pub use introduction::{Features, Introduction};
// A glob export is safe here: `released` is frozen, so it gains no items that could become public by accident.
pub use released::*;
pub use view_update::ViewUpdate;

/// The family of a message; the `kind` byte of its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// [`Request`].
    Request,
    /// [`Reply`].
    Reply,
    /// [`PeerRequest`].
    PeerRequest,
    /// [`PeerReply`].
    PeerReply,
    /// [`PeerNotice`].
    PeerNotice,
}

impl Kind {
    /// The byte on the wire.
    pub const fn as_byte(self) -> u8 {
        match self {
            Self::Request => 1,
            Self::Reply => 2,
            Self::PeerRequest => 3,
            Self::PeerReply => 4,
            Self::PeerNotice => 5,
        }
    }

    /// Reads the byte on the wire; `None` for a kind that this version does not know.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Request),
            2 => Some(Self::Reply),
            3 => Some(Self::PeerRequest),
            4 => Some(Self::PeerReply),
            5 => Some(Self::PeerNotice),
            _ => None,
        }
    }
}

/// A message type, associated with its frame kind.
pub trait Message: Serialize + DeserializeOwned {
    /// The kind of the frames that carry it.
    const KIND: Kind;

    /// Encodes the message, followed by `extensions`.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if they do not fit the meta part of a frame.
    fn encode_meta(&self, extensions: &Extensions) -> Result<Bytes, CodecError> {
        extensions::encode(self, extensions)
    }

    /// Decodes a message and its extensions.
    ///
    /// # Errors
    /// [`CodecError`] if `meta` is malformed, or has an unknown critical extension.
    fn decode_meta(meta: &[u8]) -> Result<Extended<Self>, CodecError> {
        extensions::decode(meta)
    }

    /// Takes the trace context out of a serial request, which has a field for it.
    fn extract_trace(self) -> (Self, Option<TraceContext>) {
        (self, None)
    }
}

/// The request id of unsolicited messages. A [`Reply`] with this id tells a client that the node is shutting down:
/// [`Failure::NotServing`].
pub const NOTICE: u64 = 0;

/// The frame header fields that the sender chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// Request id; a reply repeats it, a notice has [`NOTICE`].
    pub request: u64,
    /// Topology epoch of the sender.
    pub epoch: Epoch,
    /// Remaining time.
    pub budget: Option<Duration>,
}

/// Frames `message` with its payload.
///
/// # Errors
/// [`CodecError::TooLarge`] if the message or its payload does not fit a frame.
pub fn to_frame<M: Message>(
    message: &M,
    payload: Bytes,
    envelope: Envelope,
) -> Result<Frame, CodecError> {
    Extended::from(message).to_frame(payload, envelope)
}

/// Decodes the message of a frame whose kind the caller has checked, and ignores its optional extensions.
///
/// # Errors
/// [`CodecError`] if the meta part is not such a message, or has a critical extension.
pub fn from_frame<M: Message>(frame: &Frame) -> Result<M, CodecError> {
    Ok(decode_meta::<M>(frame)?.refuse_critical()?.message)
}

/// Decodes a message with its extensions. The caller takes the critical extensions that it implements, and then calls
/// [`Extended::refuse_critical`].
///
/// # Errors
/// [`CodecError`] if the meta part is not such a message, or has an unknown critical extension.
pub fn from_extended_frame<M: Message>(frame: &Frame) -> Result<Extended<M>, CodecError> {
    let Extended { message, mut extensions } = decode_meta::<M>(frame)?;
    let (message, embedded) = message.extract_trace();
    extensions.trace = extensions.trace.or(embedded);
    Ok(Extended { message, extensions })
}

fn decode_meta<M: Message>(frame: &Frame) -> Result<Extended<M>, CodecError> {
    debug_assert_eq!(Kind::from_byte(frame.kind), Some(M::KIND));
    debug_assert!(frame.meta.len() <= META_BYTES_MAX, "the header was checked");
    M::decode_meta(&frame.meta)
}
