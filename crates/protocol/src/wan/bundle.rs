//! The bundle: a frame that carries several frames, or a fragment of one, to another datacenter (`docs/internals/formats.md`).
//!
//! Invariant: the decoder never panics, and buffers at most [`PARTIAL_BYTES_MAX`].

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::collections::VecMap;
use crate::frame::{Frame, FrameHeader, HEADER_BYTES};
use crate::ids::Epoch;
use crate::limits::{META_BYTES_MAX, PAYLOAD_BYTES_MAX};

/// The frame kind of a bundle.
pub const BUNDLE_KIND: u8 = 6;

/// The maximum size of a body before compression.
pub const BODY_BYTES_MAX: usize = 128 * 1_024;

/// The maximum size of incomplete frames on one connection: more than the sender can queue.
const PARTIAL_BYTES_MAX: usize = 192 * 1_024 * 1_024;

/// The overhead charged per buffered fragment, in bytes.
const FRAGMENT_OVERHEAD: usize = 256;

/// The largest frame that can be reassembled.
const FRAME_BYTES_MAX: usize = HEADER_BYTES + META_BYTES_MAX + PAYLOAD_BYTES_MAX;

const _: () = assert!(BODY_BYTES_MAX < FRAME_BYTES_MAX && FRAME_BYTES_MAX < PARTIAL_BYTES_MAX);

/// An ordered stream of a connection, with its own flow control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Channel {
    /// Records that a client waits for.
    Request,
    /// Large records that a client waits for. They have their own channel so that they do not delay small ones.
    LargeRequest,
    /// Replication and bulk data.
    Background,
}

/// The compression of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Codec {
    /// One zstd frame.
    Zstd,
}

/// The header of a bundle (a batch of frames for another datacenter). It is sent as the meta part of the enclosing frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BundleHeader {
    /// The channel that carries the bundle, if the peer must confirm its delivery.
    pub channel: Option<Channel>,
    /// How the body is compressed.
    pub codec: Option<Codec>,
    /// The highest sequence number that the sender has received on each channel, if that is new.
    pub(super) receipts: [Option<u64>; 3],
    pub(super) fragment: Option<Fragment>,
    /// The sender had bulk data queued for this connection.
    pub(super) has_bulk: bool,
}

/// Identifies the part of a large frame that a bundle carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fragment {
    pub(super) frame: u64,
    pub(super) offset: usize,
    pub(super) total: usize,
}

/// A batch of frames, or a fragment of one, for another datacenter. An empty one is a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bundle {
    /// Its header.
    pub header: BundleHeader,
    pub(super) sequence: u64,
    /// Encoded frames, or a fragment of one.
    pub body: Bytes,
}

impl Channel {
    pub(super) const ALL: [Self; 3] = [Self::Request, Self::LargeRequest, Self::Background];
}

impl Bundle {
    /// The frame that carries it.
    ///
    /// # Panics
    /// If the body exceeds [`BODY_BYTES_MAX`].
    pub fn into_frame(self) -> Frame {
        assert!(self.body.len() <= BODY_BYTES_MAX, "larger frames are fragmented");
        let meta = codec::encode(&self.header).expect("the header is short");
        Frame {
            kind: BUNDLE_KIND,
            budget: None,
            request: self.sequence,
            epoch: Epoch(0),
            meta,
            payload: self.body,
        }
    }

    /// Decodes a frame of [`BUNDLE_KIND`]. Bytes after the header are reserved and ignored.
    ///
    /// # Errors
    /// The header is malformed.
    pub fn from_frame(frame: Frame) -> Result<Self, CodecError> {
        debug_assert_eq!(frame.kind, BUNDLE_KIND);
        Ok(Self {
            header: codec::decode_prefix(&frame.meta)?.0,
            sequence: frame.request,
            body: frame.payload,
        })
    }
}

/// Extracts the frames from the bundles of one connection, which may arrive in any order.
#[derive(Debug, Default)]
pub struct Reassembler {
    partial: BTreeMap<u64, Partial>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Partial {
    fragments: VecMap<usize, Bytes>,
    received: usize,
}

impl Reassembler {
    /// Returns the frames that a decompressed `bundle` completes.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn unpack(&mut self, bundle: Bundle) -> Result<Vec<Frame>, CodecError> {
        debug_assert_eq!(bundle.header.codec, None, "the caller decompresses");
        let Some(Fragment { frame, offset, total }) = bundle.header.fragment else {
            return split(bundle.body);
        };
        let length = bundle.body.len();
        if total > FRAME_BYTES_MAX || offset.saturating_add(length) > total {
            return Err(malformed("a fragment exceeds its frame"));
        }
        let partial = self.partial.entry(frame).or_default();
        partial.fragments.entry(offset).or_insert_with(|| {
            partial.received += length;
            self.bytes += length + FRAGMENT_OVERHEAD;
            bundle.body
        });
        if partial.received >= total {
            return split(self.remove(frame).concat().into());
        }
        while self.bytes > PARTIAL_BYTES_MAX
            && let Some(oldest) = self.partial.keys().next()
        {
            self.remove(*oldest);
        }
        Ok(Vec::new())
    }

    fn remove(&mut self, frame: u64) -> Vec<Bytes> {
        let partial = self.partial.remove(&frame).unwrap_or_default();
        self.bytes -= partial.received + partial.fragments.len() * FRAGMENT_OVERHEAD;
        debug_assert_eq!(
            self.bytes == 0,
            self.partial.is_empty(),
            "every fragment is counted once"
        );
        partial.fragments.into_values().collect()
    }
}

fn split(mut body: Bytes) -> Result<Vec<Frame>, CodecError> {
    let mut frames = Vec::new();
    while !body.is_empty() {
        let header =
            body.first_chunk().ok_or_else(|| malformed("a bundled header is truncated"))?;
        let header = FrameHeader::decode(header).map_err(|error| malformed(&error.to_string()))?;
        body.advance(HEADER_BYTES);
        if body.len() < header.body_length() {
            return Err(malformed("a bundled frame is truncated"));
        }
        frames.push(Frame::from_parts(header, body.split_to(header.body_length())));
    }
    Ok(frames)
}

fn malformed(detail: &str) -> CodecError {
    CodecError::Malformed { detail: detail.to_owned() }
}
