//! Idempotency keys for additions.

use std::fmt;
use std::str::FromStr;

use atoll_protocol::types::{self, RequestIdError};

use crate::runtime;

/// An idempotency key: additions to one key that carry the same ID count once, in whichever
/// datacenters they arrive. See [`Add::once`](crate::Add::once) and [`Edit::once`](crate::Edit::once).
///
/// An ID is a version 7 UUID, and is valid for ten minutes from its creation. Create one for each
/// logical operation, and reuse it only to retry that operation.
///
/// ```
/// use atoll_client::RequestId;
///
/// let id = RequestId::new();
/// assert_eq!(id.to_string().parse::<RequestId>()?, id);
/// # Ok::<(), atoll_client::RequestIdError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct RequestId(pub(crate) types::RequestId);

impl RequestId {
    /// Creates a unique ID from this machine's clock and a secure random number.
    #[expect(clippy::new_without_default, reason = "every call returns a different value")]
    pub fn new() -> Self {
        // A seeded generator would repeat its IDs in a forked process, which would lose additions.
        let secret: [u8; 32] = atoll_quic::random_secret();
        let random = u128::from_le_bytes(*secret.first_chunk().expect("a secret has 32 bytes"));
        Self(types::RequestId::from_parts(runtime::wall(), random))
    }
}

impl From<types::RequestId> for RequestId {
    fn from(id: types::RequestId) -> Self {
        Self(id)
    }
}

impl From<RequestId> for types::RequestId {
    fn from(id: RequestId) -> Self {
        id.0
    }
}

impl FromStr for RequestId {
    type Err = RequestIdError;

    fn from_str(text: &str) -> Result<Self, RequestIdError> {
        text.parse().map(Self)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
