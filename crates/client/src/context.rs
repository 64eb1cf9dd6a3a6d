//! Causal contexts and their text encoding.
//!
//! Invariant: the client passes the bytes through unchanged and checks only their integrity. The
//! node checks that a context belongs to its key.

use std::fmt;
use std::str::FromStr;

use atoll_protocol::limits::VERSION_ENTRIES_MAX;
use atoll_protocol::serial::Version;
use atoll_protocol::version::{self, ContextError};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

/// Maximum context size in bytes: 16 per incarnation plus 23 of overhead.
const CONTEXT_BYTES_MAX: usize = 16 * VERSION_ENTRIES_MAX + 23;

/// Maximum length as text: base64 encodes 3 bytes as 4 characters.
const CONTEXT_TEXT_MAX: usize = CONTEXT_BYTES_MAX.div_ceil(3) * 4;

/// An opaque causal context that identifies the versions of one key that a client has seen. Cheap
/// to clone.
///
/// Every get and put returns a context. A write that passes it to [`Put::after`](crate::Put::after)
/// replaces those versions and preserves concurrent ones. A context does not expire, and can be
/// stored as text and used by another process.
///
/// ```
/// use atoll_client::Context;
///
/// let text = "AQcAAAAAAAAAAAEAAAAAAAABAKoAAAAAAAAAAwAAAAAAAAB75wHv";
/// let context = Context::from_base64url(text)?;
/// assert_eq!(context.to_base64url(), text);
///
/// let damaged = text.replace('w', "x");
/// assert!(Context::from_base64url(&damaged).is_err());
/// # Ok::<(), atoll_client::ContextParseError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Context(Bytes);

/// An error from parsing a [`Context`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContextParseError {
    /// The input exceeds the maximum length of a context.
    #[error("the context has {got} characters, the longest has {CONTEXT_TEXT_MAX}")]
    TooLong {
        /// The input length in bytes.
        got: usize,
    },
    /// The input is not unpadded base64url.
    #[error(
        "the context is not base64url without padding ({detail}); pass it exactly as it was printed"
    )]
    Text {
        /// The base64 decoder's error message.
        detail: String,
    },
    /// The decoded context is corrupt or truncated.
    #[error(transparent)]
    Damaged(ContextError),
}

impl Context {
    /// Returns the version of the latest write covered, which may be a delete. Returns `None`
    /// unless the keyspace is serial.
    pub fn version(&self) -> Option<Version> {
        let context = version::Context::decode_any(&self.0).ok()?;
        context.is_serial().then(|| Version(context.timestamp().0))
    }

    /// Encodes the context as unpadded base64url (`[A-Za-z0-9_-]`), for use in URLs, command lines
    /// and text columns.
    pub fn to_base64url(&self) -> String {
        URL_SAFE_NO_PAD.encode(&self.0)
    }

    /// Parses the output of [`Self::to_base64url`].
    ///
    /// # Errors
    /// Returns [`ContextParseError`] if `text` is not a valid context. A context for a different
    /// key parses successfully, but the node rejects it.
    pub fn from_base64url(text: &str) -> Result<Self, ContextParseError> {
        if text.len() > CONTEXT_TEXT_MAX {
            return Err(ContextParseError::TooLong { got: text.len() });
        }
        let bytes = URL_SAFE_NO_PAD
            .decode(text)
            .map_err(|error| ContextParseError::Text { detail: error.to_string() })?;
        // The token is not known here; every other check of the protocol comes before it.
        match version::Context::decode(&bytes, 0) {
            Ok(_) | Err(ContextError::OtherKey) => Ok(Self(Bytes::from(bytes))),
            Err(damaged @ ContextError::Damaged { .. }) => Err(ContextParseError::Damaged(damaged)),
        }
    }

    /// A context that a node returned.
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// A context that covers nothing, but is still bound to this key and keyspace.
    pub(crate) fn emptied(&self) -> Option<Self> {
        let token = version::Context::decode_any(&self.0).ok()?.token();
        Some(Self(version::Context::new(token).encode()))
    }

    /// The bytes that a put carries.
    pub(crate) fn to_bytes(&self) -> Bytes {
        self.0.clone()
    }
}

impl FromStr for Context {
    type Err = ContextParseError;
    fn from_str(text: &str) -> Result<Self, ContextParseError> {
        Self::from_base64url(text)
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.to_base64url())
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({} bytes)", self.0.len())
    }
}
