//! The put request.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::wire::{PutBody, QuorumKind};
use bytes::Bytes;

use super::{RequestFuture, Target, Write};
use crate::context::Context;
use crate::versions::{Versions, Written};

/// A request to write a value, created by [`Keyspace::put`](crate::Keyspace::put). Await it to get
/// [`Written`].
///
/// A put replaces the versions covered by its context. Without a context it is a
/// [blind](Put::blind) write: in a `siblings` keyspace, existing values remain as siblings. To
/// overwrite them, use [`Keyspace::set`](crate::Keyspace::set).
///
/// [`Written::context`] covers the new value and the versions that it replaced. Passing it to the
/// next put replaces your previous value and preserves concurrent writes by other clients.
/// [`Written::siblings`] shows whether there are any.
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let found = users.get("u:42").await?;
/// let written = users.put("u:42", "v2").resolves(&found).await?;
/// let written = users.put("u:42", "v3").after(written.context()).await?;
/// assert_eq!(written.siblings(), 1);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// Fails if the request is invalid or denied, a precondition is not met, or the consistency level
/// cannot be met in time.
///
/// A put that may have been applied is never retried automatically, because the retry could add a
/// sibling. If [`Error::may_have_applied`](crate::Error::may_have_applied) is true, either read the
/// key before writing again or retry with the *same* context, which at worst creates a sibling with
/// an equal value. A serial or merged keyspace refuses that retry if the first put was applied.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Put {
    pub(super) target: Target,
    pub(super) write: Write,
}

impl Put {
    pub(super) fn new(target: Target, value: Bytes) -> Self {
        Self { target, write: Write::value(value, None) }
    }

    /// Replaces the versions covered by `context`, which comes from an earlier read or write of
    /// this key and may have been stored as text.
    ///
    /// In a serial or merged keyspace, the put fails with
    /// [`ErrorCode::StaleContext`](crate::ErrorCode::StaleContext) if the key has changed since. A
    /// precondition replaces that check.
    pub fn after(mut self, context: &Context) -> Self {
        self.write.context = Some(context.clone());
        self
    }

    /// Replaces all values in `versions`. Equivalent to `after(versions.context())`.
    pub fn resolves(self, versions: &Versions) -> Self {
        self.after(versions.context())
    }

    /// Writes without a context, which may create a sibling. This is the default; call it to make
    /// the intent explicit.
    pub fn blind(mut self) -> Self {
        self.write.context = None;
        self
    }

    /// Sets the value's TTL. Defaults to the keyspace's default TTL.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.write.ttl = Some(ttl);
        self
    }

    /// Allows a sloppy quorum: while a replica is down, another node in its datacenter may store
    /// the write as a hint and acknowledge it. Off by default.
    ///
    /// The write is durable and is handed off when the replica returns. Until then, a read at any
    /// level may miss it. [`Written::held`] counts these acknowledgements. Cannot be combined with
    /// a precondition.
    pub fn sloppy(mut self) -> Self {
        self.write.quorum = QuorumKind::Sloppy;
        self
    }

    /// Sets the consistency level: how many replicas must store the write durably. Defaults to the
    /// profile's write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Writes only if the key has no value. Requires a serial keyspace.
    pub fn if_absent(self) -> Self {
        self.only_if(crate::Precondition::Absent)
    }

    value_options!();
    conditions!();
    limits!();
}

impl IntoFuture for Put {
    type Output = Result<Written, crate::Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { target, write } = self;
        Box::pin(async move { target.put(write, target.begin()).await })
    }
}
