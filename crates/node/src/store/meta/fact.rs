//! The encoding of a metadata entry (a *fact*): a version byte followed by the value.

use atoll_protocol::codec::{self, CodecError};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::MetaError;

/// The format version, which is the first byte of every metadata entry.
const FACT_VERSION: u8 = 1;

/// Encodes a value of up to 1 MiB, which every release can read.
pub(super) fn encode<F: Serialize>(value: &F) -> Result<Vec<u8>, MetaError> {
    with_version(std::any::type_name::<F>(), codec::encode(value))
}

/// Encodes a document of up to 16 MiB.
pub(super) fn encode_document(fact: &str, document: &Bytes) -> Result<Vec<u8>, MetaError> {
    with_version(fact, codec::encode_payload(document))
}

fn with_version(fact: &str, encoded: Result<Bytes, CodecError>) -> Result<Vec<u8>, MetaError> {
    let encoded = encoded
        .map_err(|error| MetaError::Damaged { fact: fact.to_owned(), detail: error.to_string() })?;
    let mut bytes = Vec::with_capacity(1 + encoded.len());
    bytes.push(FACT_VERSION);
    bytes.extend_from_slice(&encoded);
    Ok(bytes)
}

/// Decodes a stored value. `fact` names the entry in errors.
pub(super) fn decode<F: DeserializeOwned>(fact: &str, stored: &[u8]) -> Result<F, MetaError> {
    let damaged = |detail: String| MetaError::Damaged { fact: fact.to_owned(), detail };
    match stored.split_first() {
        Some((&FACT_VERSION, bytes)) => {
            codec::decode_payload(bytes).map_err(|error| damaged(error.to_string()))
        }
        Some((version, _)) => Err(damaged(format!("version {version} is unknown"))),
        None => Err(damaged("it is empty".to_owned())),
    }
}
