//! The control-plane codec, and the only module that uses bincode.
//!
//! Messages are `serde` types; their bytes are bincode 2.0.1 in its fixed-width legacy configuration, which other
//! codecs can read. Frames bound what is decoded; [`decode`] also refuses trailing bytes, while
//! [`decode_prefix`] leaves them to the caller.
//!
//! Invariants
//! - Decoding never panics and never allocates beyond [`META_BYTES_MAX`].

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
    let mut short = [0; SHORT_BYTES];
    let length = bincode::serde::encode_into_slice(message, &mut short, configuration());
    let bytes = match length.ok().and_then(|length| short.get(..length)) {
        Some(encoded) => [encoded, suffix].concat(),
        None => {
            let mut bytes = bincode::serde::encode_to_vec(message, configuration())
                .map_err(|error| CodecError::Malformed { detail: error.to_string() })?;
            bytes.extend_from_slice(suffix);
            bytes
        }
    };
    if bytes.len() > META_BYTES_MAX {
        return Err(CodecError::TooLarge { part: "meta", got: bytes.len(), limit: META_BYTES_MAX });
    }
    Ok(Bytes::from(bytes))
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
    let mut bytes: Vec<u8> = Vec::with_capacity(capacity.min(PAYLOAD_BYTES_MAX));
    bincode::serde::encode_into_std_write(document, &mut bytes, payload_configuration())
        .map_err(|error| CodecError::Malformed { detail: error.to_string() })?;
    match bytes.len() {
        got if got > PAYLOAD_BYTES_MAX => {
            Err(CodecError::TooLarge { part: "payload", got, limit: PAYLOAD_BYTES_MAX })
        }
        _ => Ok(Bytes::from(bytes)),
    }
}

/// Decodes what [`encode_payload`] has produced.
///
/// # Errors
/// [`CodecError`] for anything else.
pub fn decode_payload<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, CodecError> {
    let (document, used) = bincode::serde::borrow_decode_from_slice(bytes, payload_configuration())
        .map_err(|error| CodecError::Malformed { detail: error.to_string() })?;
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
    let (message, used) = bincode::serde::borrow_decode_from_slice(bytes, configuration())
        .map_err(|error| CodecError::Malformed { detail: error.to_string() })?;
    assert!(used <= bytes.len(), "the codec reads what it was given");
    Ok((message, used))
}

#[cfg(test)]
mod tests;
