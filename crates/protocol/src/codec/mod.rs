//! The control-plane codec, and the only module that uses bincode.
//!
//! Messages are `serde` types; their bytes are bincode 2.0.1 in its fixed-width legacy configuration, which other
//! codecs can read. Frames bound what is decoded; [`decode`] also refuses trailing bytes, while
//! [`decode_prefix`] leaves them to the caller.
//!
//! Invariants
//! - Decoding never panics and never allocates beyond [`META_BYTES_MAX`].

use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::limits::{META_BYTES_MAX, PAYLOAD_BYTES_MAX};

/// Messages up to this length are encoded on the stack, and allocated once: gets and puts with ordinary keys.
const SHORT_BYTES: usize = 256;

/// An error from encoding or decoding a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The bytes do not decode.
    #[error("malformed message: {detail}")]
    Malformed {
        /// The codec's error message.
        detail: String,
    },
    /// There are trailing bytes after the message.
    #[error("malformed message: {extra} bytes after its end")]
    Trailing {
        /// The number of trailing bytes.
        extra: usize,
    },
    /// The message does not fit a frame.
    #[error("message {part} of {got} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// `meta` or `payload`.
        part: &'static str,
        /// Its length in bytes.
        got: usize,
        /// The cap in bytes.
        limit: usize,
    },
}

/// The destination of all encoding. With a single type of writer, the encoder of each message is compiled once.
struct Buffer {
    /// The bytes that have left `recent`.
    earlier: Vec<u8>,
    recent: [u8; SHORT_BYTES],
    recent_length: usize,
    /// What `earlier` reserves at its first use.
    capacity: usize,
}

impl Buffer {
    fn new(capacity: usize) -> Self {
        Self { earlier: Vec::new(), recent: [0; SHORT_BYTES], recent_length: 0, capacity }
    }

    fn encode<M: Serialize + ?Sized>(&mut self, message: &M) -> Result<(), CodecError> {
        // The limit of a configuration applies only to decoding.
        bincode::serde::encode_into_writer(message, self, configuration()).map_err(malformed)
    }

    /// Moves `recent` and then `bytes` to the heap.
    #[inline(never)]
    fn spill(&mut self, bytes: &[u8]) {
        let (recent, _) = self.recent.split_at(std::mem::take(&mut self.recent_length));
        let length = recent.len() + bytes.len();
        if self.earlier.is_empty() {
            self.earlier.reserve_exact(length.max(self.capacity));
        }
        self.earlier.extend_from_slice(recent);
        self.earlier.extend_from_slice(bytes);
    }

    fn finish(
        &mut self,
        suffix: &[u8],
        part: &'static str,
        limit: usize,
    ) -> Result<Bytes, CodecError> {
        self.spill(suffix);
        match self.earlier.len() {
            got if got > limit => Err(CodecError::TooLarge { part, got, limit }),
            _ => Ok(Bytes::from(std::mem::take(&mut self.earlier))),
        }
    }
}

impl Writer for Buffer {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        let end = self.recent_length.wrapping_add(bytes.len());
        match self.recent.get_mut(self.recent_length..end) {
            Some(free) => {
                free.copy_from_slice(bytes);
                self.recent_length = end;
            }
            None => self.spill(bytes),
        }
        Ok(())
    }
}

#[cold]
fn malformed(error: impl ToString) -> CodecError {
    CodecError::Malformed { detail: error.to_string() }
}

fn configuration() -> impl bincode::config::Config {
    bincode::config::legacy().with_limit::<META_BYTES_MAX>()
}

/// Encodes `message`.
///
/// # Errors
/// [`CodecError::TooLarge`] if it does not fit the meta part of a frame.
pub fn encode<M: Serialize>(message: &M) -> Result<Bytes, CodecError> {
    encode_with_suffix(message, &[])
}

/// Encodes `message`, and appends `suffix`.
pub(crate) fn encode_with_suffix<M: Serialize>(
    message: &M,
    suffix: &[u8],
) -> Result<Bytes, CodecError> {
    let mut buffer = Buffer::new(0);
    buffer.encode(message)?;
    buffer.finish(suffix, "meta", META_BYTES_MAX)
}

/// Decodes one message that fills `bytes` exactly.
///
/// # Errors
/// [`CodecError`] for anything that [`encode`] does not produce.
pub fn decode<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, CodecError> {
    let (message, used) = decode_prefix(bytes)?;
    if used != bytes.len() {
        return Err(CodecError::Trailing { extra: bytes.len() - used });
    }
    Ok(message)
}

fn payload_configuration() -> impl bincode::config::Config {
    bincode::config::legacy().with_limit::<PAYLOAD_BYTES_MAX>()
}

/// Encodes a document that travels as a payload, and may be longer than a message.
///
/// # Errors
/// [`CodecError::TooLarge`] if it does not fit the payload of a frame.
pub fn encode_payload<M: Serialize>(document: &M) -> Result<Bytes, CodecError> {
    encode_payload_with_capacity(document, 0)
}

/// [`encode_payload`] with one allocation, if the document has at most `capacity` bytes.
pub(crate) fn encode_payload_with_capacity<M: Serialize + ?Sized>(
    document: &M,
    capacity: usize,
) -> Result<Bytes, CodecError> {
    let mut buffer = Buffer::new(capacity.min(PAYLOAD_BYTES_MAX));
    buffer.encode(document)?;
    buffer.finish(&[], "payload", PAYLOAD_BYTES_MAX)
}

/// Decodes what [`encode_payload`] has produced.
///
/// # Errors
/// [`CodecError`] for anything else.
pub fn decode_payload<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, CodecError> {
    let (document, used) = bincode::serde::borrow_decode_from_slice(bytes, payload_configuration())
        .map_err(malformed)?;
    match bytes.len() - used {
        0 => Ok(document),
        extra => Err(CodecError::Trailing { extra }),
    }
}

/// Decodes one message at the start of `bytes`, and returns it with the number of bytes consumed.
///
/// # Errors
/// [`CodecError`] if they do not begin with such a message.
pub fn decode_prefix<M: DeserializeOwned>(bytes: &[u8]) -> Result<(M, usize), CodecError> {
    let (message, used) =
        bincode::serde::borrow_decode_from_slice(bytes, configuration()).map_err(malformed)?;
    assert!(used <= bytes.len(), "the codec reads what it was given");
    Ok((message, used))
}

#[cfg(test)]
mod tests;
