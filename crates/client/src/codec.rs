//! Conversions between an application's types and stored bytes.

use std::borrow::Borrow;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::BoxError;

/// The encoding of the values of a [`Typed`](crate::Typed) handle. Implement it for formats other
/// than [`Json`] and [`Text`].
pub trait Codec: Send + Sync + 'static {
    /// What a read returns.
    type Value: Borrow<Self::Input> + Send;
    /// What a write borrows: usually the same as `Value`, but `str` for a `String`.
    type Input: ?Sized;

    /// Converts a value to bytes.
    ///
    /// # Errors
    /// An error fails the write with [`Error::Codec`](crate::Error::Codec) before it is sent.
    fn encode(&self, value: &Self::Input) -> Result<Bytes, BoxError>;

    /// Converts stored bytes to a value.
    ///
    /// # Errors
    /// An error fails the read or update with [`Error::Codec`](crate::Error::Codec).
    fn decode(&self, bytes: &[u8]) -> Result<Self::Value, BoxError>;
}

/// Stores a serde type as JSON. See [`Keyspace::json`](crate::Keyspace::json).
#[derive(Debug)]
#[non_exhaustive]
pub struct Json<T>(PhantomData<fn() -> T>);

/// Stores strings as UTF-8. See [`Keyspace::text`](crate::Keyspace::text).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Text;

impl<T> Default for Json<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Codec for Json<T> {
    type Value = T;
    type Input = T;

    fn encode(&self, value: &T) -> Result<Bytes, BoxError> {
        Ok(Bytes::from(serde_json::to_vec(value)?))
    }

    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

impl Codec for Text {
    type Value = String;
    type Input = str;

    fn encode(&self, value: &str) -> Result<Bytes, BoxError> {
        Ok(Bytes::copy_from_slice(value.as_bytes()))
    }

    fn decode(&self, bytes: &[u8]) -> Result<String, BoxError> {
        Ok(std::str::from_utf8(bytes)?.to_owned())
    }
}
