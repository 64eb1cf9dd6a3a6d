//! The touch request, which extends a key's TTL.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::Request;

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::versions::Versions;

/// A request to extend a key's TTL, created by [`Keyspace::touch`](crate::Keyspace::touch). Await
/// it to get the key's [`Versions`] after the extension.
///
/// A touch never shortens a TTL: values that expire later, or never, are unchanged. It writes no
/// value, so it neither conflicts with writes nor creates a missing key. A collection is returned
/// with its type; see [`Value::collection`](crate::Value::collection).
///
/// ```no_run
/// # async fn show(sessions: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// use std::time::Duration;
///
/// let session = sessions.touch("s:7f3a", Duration::from_secs(1_800)).await?;
/// println!("signed in: {}", !session.values().is_empty());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The same as for [`Get`](crate::Get). A failed touch may have extended the TTL on some replicas,
/// and is safe to retry.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Touch {
    pub(super) target: Target,
    ttl: Duration,
    has_types: bool,
}

impl Touch {
    pub(super) fn new(target: Target, ttl: Duration) -> Self {
        Self { target, ttl, has_types: false }
    }

    /// Sets the consistency level: how many replicas must store the new expiry time durably.
    /// Defaults to the profile's write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Includes memcached flags in the result, at the cost of a second read.
    pub fn with_types(mut self) -> Self {
        self.has_types = true;
        self
    }

    limits!();
}

impl IntoFuture for Touch {
    type Output = Result<Versions, Error>;
    type IntoFuture = RequestFuture<Versions>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { target, ttl, has_types } = self;
            let limits = target.begin();
            let touched = target.find(target.level, limits, |get| Request::Touch(get, ttl)).await;
            let needs_types = touched
                .as_ref()
                .map_or_else(Error::is_typed_value, |found| has_types && !found.is_none());
            if needs_types {
                return Box::pin(target.get_typed(limits)).await;
            }
            touched
        })
    }
}
