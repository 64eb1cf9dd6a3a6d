//! Writing over whatever is there, as other stores do.
//!
//! 1. Get the key at the level of the write.
//! 2. Put the value with the context of that get: it supersedes exactly what the get saw.
//!
//! So writers that follow each other leave one value, and a value that another client writes between the two steps stays as
//! a sibling. In an `lww` keyspace the last write wins without a read.
//!
//! Invariant: every attempt of one set carries the context of its first get. An attempt that is repeated because its
//! outcome is unknown can therefore not write over what came in between; at worst it adds a sibling of an equal value,
//! and readers get equal values as one.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::QuorumKind;
use bytes::Bytes;

use super::{Limits, RequestFuture, Target, Write};
use crate::error::Error;
use crate::versions::Written;

/// A set; await it to run it. Returns [`Written`].
///
/// It writes over what a get at its level sees, siblings included. Use [`put`](super::Keyspace::put) with a context where a
/// value must not be replaced before the application has seen it.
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
/// Like a put: see [`may_have_applied`](crate::Error::may_have_applied).
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Set {
    target: Target,
    write: Write,
}

impl Set {
    pub(super) fn new(target: Target, value: Bytes) -> Self {
        Self { target, write: Write::value(value, None) }
    }

    /// Time until the value expires; the keyspace's default otherwise.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.write.ttl = Some(ttl);
        self
    }

    /// Lets other nodes of a replica's datacenter keep the value while the replica is away: see
    /// [`Put::sloppy`](super::Put::sloppy).
    pub fn sloppy(mut self) -> Self {
        self.write.quorum = QuorumKind::Sloppy;
        self
    }

    /// How many replicas must answer the read, and hold the value durably; the profile's write level by default.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Writes only if the key has no value. Needs a serial keyspace.
    pub fn if_absent(self) -> Self {
        self.only_if(crate::Precondition::Absent)
    }

    conditions!();
    limits!();

    async fn run(self) -> Result<Written, Error> {
        let limits = self.target.begin();
        if self.write.condition != crate::Precondition::Always
            || self.target.is_last_write_winning(&limits).await?
        {
            return self.target.put(self.write, limits).await;
        }
        loop {
            let found = self.target.get_any(limits).await?;
            let write = Write { context: Some(found.context().clone()), ..self.write.clone() };
            let written = self.put(write, limits).await?;
            if !found.may_have_more() || written.siblings() <= 1 {
                return Ok(written);
            }
        }
    }

    /// Runs one put, and again with the same context while its outcome is unknown and there is time.
    async fn put(&self, write: Write, limits: Limits) -> Result<Written, Error> {
        let (mut attempts, mut unknown) = (1, None);
        loop {
            let error = match self.target.put(write.clone(), limits).await {
                Ok(written) => return Ok(written),
                Err(error) => error,
            };
            let may_repeat = error.may_have_applied()
                && attempts < limits.attempts_max
                && !limits.left().is_zero()
                && self.target.keyspace.dispatcher.take_retry();
            if !may_repeat {
                // A retry that is refused does not undo an earlier attempt.
                return Err(unknown.unwrap_or(error));
            }
            unknown = Some(error);
            attempts += 1;
        }
    }
}

impl IntoFuture for Set {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
