//! Reading a key.

use atoll_protocol::quorum::Level;

use super::{RequestFuture, Target};
use crate::versions::Versions;

/// A get; await it to run it. Returns [`Versions`].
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
/// A get changes nothing, so it is repeated at other replicas within its deadline and the retry budget;
/// [`may_have_applied`](crate::Error::may_have_applied) is always false.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Get {
    target: Target,
    has_types: bool,
}

impl Get {
    pub(super) fn new(target: Target) -> Self {
        Self { target, has_types: false }
    }

    /// How many replicas must answer; the profile's read level by default.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Also returns Redis collections and memcached flags; see [`Value::value_type`](crate::Value::value_type). Without this, a
    /// collection is an error.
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
