//! Splits a byte stream into frames.
//!
//! Pure: it is fed the chunks of one lane as they come, in any sizes, and owns no stream. `reader.rs` drives it:
//!
//! 1. Collect the 32 bytes of a header and decode it, which checks version, flags and lengths.
//! 2. Return [`Assembled::Announced`], so that the caller can reserve memory for the body before it is allocated.
//! 3. If the chunk has the whole body, copy at most the payload. Otherwise collect the body in one allocation of exactly its size.
//!
//! Invariants
//! - A body is allocated only after its length was checked against `limits` and the caller has reserved the memory.
//! - A payload keeps no packet alive, because applications store values. Only short-lived parts may: the meta part, which is
//!   dropped once it is decoded, and the record in a peer's notice, which is dropped once it is written.
//! - Never panics, whatever the bytes are.

use atoll_protocol::frame::{Frame, FrameError, FrameHeader, HEADER_BYTES};
use atoll_protocol::wire::Kind;
use bytes::{Buf, Bytes};

/// The result of feeding a chunk to the assembler.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Assembled {
    /// The chunk is consumed, and more bytes are needed.
    Incomplete,
    /// A header announced a body of this length. Call again after reserving the memory.
    Announced(usize),
    /// A whole frame.
    Complete(Frame),
}

/// Reassembles the frames of one stream, and holds a partly received frame until the next chunk arrives.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    state: State,
}

#[derive(Debug)]
enum State {
    /// Fewer than [`HEADER_BYTES`] bytes of a header.
    Header(Vec<u8>),
    /// A decoded header whose body is not allocated yet.
    Announced(FrameHeader),
    /// A header and the beginning of its body.
    Body(FrameHeader, Vec<u8>),
}

impl Assembler {
    /// Consumes bytes from the front of `chunk` until it is empty, or a header or frame is complete.
    ///
    /// # Errors
    /// [`FrameError`] when a header is not acceptable; the lane cannot be read any further.
    pub(crate) fn advance(&mut self, chunk: &mut Bytes) -> Result<Assembled, FrameError> {
        match std::mem::take(&mut self.state) {
            State::Header(begun) => self.advance_header(begun, chunk),
            State::Announced(header) if header.body_length() <= chunk.len() => {
                let FrameHeader { kind, budget, request, epoch, .. } = header;
                let meta: Bytes = chunk.split_to(header.meta_length as usize);
                let payload: Bytes = take_payload(header, chunk);
                Ok(Assembled::Complete(Frame { kind, budget, request, epoch, meta, payload }))
            }
            State::Announced(header) => {
                let body = Vec::with_capacity(header.body_length());
                Ok(self.advance_body(header, body, chunk))
            }
            State::Body(header, body) => Ok(self.advance_body(header, body, chunk)),
        }
    }

    /// True at a frame boundary, where a lane may end.
    pub(crate) fn is_between_frames(&self) -> bool {
        matches!(&self.state, State::Header(begun) if begun.is_empty())
    }

    fn advance_header(
        &mut self,
        mut begun: Vec<u8>,
        chunk: &mut Bytes,
    ) -> Result<Assembled, FrameError> {
        let header = match chunk.first_chunk::<HEADER_BYTES>() {
            Some(whole) if begun.is_empty() => {
                let header = FrameHeader::decode(whole)?;
                chunk.advance(HEADER_BYTES);
                header
            }
            Some(_) | None => {
                let missing = HEADER_BYTES - begun.len();
                begun.extend_from_slice(&chunk.split_to(missing.min(chunk.len())));
                let Some(whole) = begun.first_chunk::<HEADER_BYTES>() else {
                    self.state = State::Header(begun);
                    return Ok(Assembled::Incomplete);
                };
                FrameHeader::decode(whole)?
            }
        };
        self.state = State::Announced(header);
        Ok(Assembled::Announced(header.body_length()))
    }

    fn advance_body(
        &mut self,
        header: FrameHeader,
        mut body: Vec<u8>,
        chunk: &mut Bytes,
    ) -> Assembled {
        let missing = header.body_length() - body.len();
        let part = chunk.get(..missing).unwrap_or(chunk);
        body.extend_from_slice(part);
        chunk.advance(part.len());
        if body.len() < header.body_length() {
            self.state = State::Body(header, body);
            return Assembled::Incomplete;
        }
        Assembled::Complete(Frame::from_parts(header, Bytes::from(body)))
    }
}

/// Takes the payload that `header` announces from the front of `chunk`.
fn take_payload(header: FrameHeader, chunk: &mut Bytes) -> Bytes {
    let length = header.payload_length as usize;
    if length == 0 {
        return Bytes::new();
    }
    if header.kind == Kind::PeerNotice.as_byte() {
        return chunk.split_to(length);
    }
    let payload = Bytes::copy_from_slice(chunk.split_at(length).0);
    chunk.advance(length);
    payload
}

impl Default for State {
    fn default() -> Self {
        Self::Header(Vec::new())
    }
}
