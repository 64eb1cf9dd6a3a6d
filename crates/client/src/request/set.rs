//! The set request: a get at the write level, followed by a put with its context.
//!
//! Invariant: every retry of the put carries the context of the same get. A retry after an unknown
//! outcome therefore cannot overwrite an intervening write. At worst it adds a sibling with an
//! equal value, which reads deduplicate.
//! A merged keyspace refuses such a retry if the key has changed. If the key now has the new value,
//! the retry replaces exactly that; otherwise the outcome stays unknown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::wire::{PutBody, QuorumKind};
use bytes::Bytes;

use super::{Limits, RequestFuture, Target, Write};
use crate::error::Error;
use crate::versions::Written;

/// A request to overwrite a key, created by [`Keyspace::set`](crate::Keyspace::set). Await it to
/// get [`Written`].
///
/// In a `siblings` keyspace, a set reads the key and replaces all values that it found. Sequential
/// sets leave one value, while a write that arrives between the two steps remains as a sibling. A
/// set in an `lww` keyspace, or with a precondition, skips the read. In a merged keyspace, a set also
/// replaces writes that reach its replicas between the two steps.
///
/// Use [`Keyspace::put`](crate::Keyspace::put) with a context if the application must see a value
/// before replacing it.
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// users.set("u:42", "Ada").await?;
/// users.set("u:42", "Ada Lovelace").await?;
/// assert_eq!(users.get("u:42").await?.values().len(), 1);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The same as for [`Put`](crate::Put). Unlike a put, a set that has read the key retries a write
/// whose outcome is unknown, using the same context. If it still fails, check
/// [`Error::may_have_applied`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Set {
    pub(super) target: Target,
    pub(super) write: Write,
}

impl Set {
    pub(super) fn new(target: Target, value: Bytes) -> Self {
        Self { target, write: Write::value(value, None) }
    }

    /// Sets the value's TTL. Defaults to the keyspace's default TTL.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.write.ttl = Some(ttl);
        self
    }

    /// Allows a sloppy quorum for the write. See [`Put::sloppy`](crate::Put::sloppy).
    pub fn sloppy(mut self) -> Self {
        self.write.quorum = QuorumKind::Sloppy;
        self
    }

    /// Sets the consistency level of both the read and the write. Defaults to the profile's write
    /// level.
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

    async fn run(self) -> Result<Written, Error> {
        let limits = self.target.begin();
        if self.write.condition != crate::Precondition::Always {
            return self.target.put(self.write, limits).await;
        }
        if let Some(written) = self.target.put_if_lww(&self.write, limits).await? {
            return Ok(written);
        }
        let limits = limits.in_two_steps();
        loop {
            let found = self.target.get_any(limits).await?;
            let write = Write { context: Some(found.context().clone()), ..self.write.clone() };
            let written = self.put(write, limits).await?;
            if !found.may_have_more() || written.siblings() <= 1 {
                return Ok(written);
            }
        }
    }

    /// Runs the put, retrying unknown outcomes with the same context within the request's limits.
    async fn put(&self, write: Write, limits: Limits) -> Result<Written, Error> {
        let was_sent = AtomicBool::new(false);
        let put = || async {
            let is_retry = was_sent.swap(true, Ordering::Relaxed);
            match self.target.put(write.clone(), limits).await {
                Err(stale) if is_retry && stale.is_stale_context() => {
                    Box::pin(self.put_over_equal(limits)).await.unwrap_or(Err(stale))
                }
                written => written,
            }
        };
        let written = self.target.retry_unknown(limits, put).await;
        if written.as_ref().is_err_and(Error::is_stale_context) {
            return self.target.put_over_changes(write, limits).await;
        }
        written
    }

    /// Writes the value again if the key already has it, because the attempt that stored it may
    /// have missed its quorum.
    async fn put_over_equal(&self, limits: Limits) -> Option<Result<Written, Error>> {
        let found = self.target.get_any(limits).await.ok()?;
        found.bytes().filter(|bytes| **bytes == self.write.value)?;
        let write = Write { context: Some(found.context().clone()), ..self.write.clone() };
        Some(self.target.put(write, limits).await)
    }
}

impl IntoFuture for Set {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
