//! Letting a key live longer.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::Request;

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::versions::Versions;

/// A longer life for the values of a key; await it to run it. Returns [`Versions`]: what a get would return then.
///
/// It only extends: a value that lives longer, or for ever, stays as it is. It is no write of a value, and so conflicts with none; a
/// key without a value still has none.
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
/// Those of a get. If it fails, some replicas may keep the values longer; it may be repeated.
/// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) while any node runs a version that cannot do it.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Touch {
    target: Target,
    ttl: Duration,
}

impl Touch {
    pub(super) fn new(target: Target, ttl: Duration) -> Self {
        Self { target, ttl }
    }

    /// How many replicas must hold the longer life durably; the profile's write level by default.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();
}

impl IntoFuture for Touch {
    type Output = Result<Versions, Error>;
    type IntoFuture = RequestFuture<Versions>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { target, ttl } = self;
            target.find(target.level, target.begin(), |get| Request::Touch(get, ttl)).await
        })
    }
}
