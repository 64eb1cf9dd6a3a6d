//! The get request.

use atoll_protocol::quorum::Level;

use super::{RequestFuture, Target};
use crate::versions::Versions;

/// A request to read a key, created by [`Keyspace::get`](crate::Keyspace::get). Await it to get
/// [`Versions`].
///
/// A missing key is not an error: it returns [`Versions::None`].
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// use atoll_client::Level;
///
/// let found = users.get("u:42").level(Level::LocalOne).await?;
/// if let Some(bytes) = found.bytes() {
///     println!("{} bytes", bytes.len());
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// Fails if the request is invalid or denied, or the consistency level cannot be met in time.
/// Transient failures are retried on other replicas, within the deadline and the retry budget.
/// [`Error::may_have_applied`](crate::Error::may_have_applied) is always false.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Get {
    pub(super) target: Target,
    pub(super) has_types: bool,
}

impl Get {
    pub(super) fn new(target: Target) -> Self {
        Self { target, has_types: false }
    }

    /// Sets the consistency level. Defaults to the profile's read level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Includes Redis collections and memcached flags in the result; see
    /// [`Value::value_type`](crate::Value::value_type). By default, reading a collection is an
    /// error.
    pub fn with_types(mut self) -> Self {
        self.has_types = true;
        self
    }

    limits!();
}

impl IntoFuture for Get {
    type Output = Result<Versions, crate::Error>;
    type IntoFuture = RequestFuture<Versions>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let limits = self.target.begin();
            if self.has_types {
                return Box::pin(self.target.get_typed(limits)).await;
            }
            self.target.get(self.target.level, limits).await
        })
    }
}
