//! The delete request.
//!
//! A delete writes a tombstone. In a `siblings` keyspace, a tombstone without a context would only
//! become a sibling of the existing values. Such a delete therefore reads first and deletes exactly
//! what it read, so a concurrent write survives (promise P2). If the key has no value it writes
//! nothing, which saves storing, repairing and purging a useless tombstone.
//!
//! In an `lww` keyspace the latest write wins, so a tombstone needs neither a context nor a read.

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::QuorumKind;

use super::{Limits, RequestFuture, Target, Write};
use crate::context::Context;
use crate::error::Error;
use crate::versions::{Deleted, Versions};

/// A request to delete a key, created by [`Keyspace::delete`](crate::Keyspace::delete). Await it to
/// get [`Deleted`].
///
/// With a context, it deletes the versions that the context covers. Without one, it reads the key
/// and deletes the values that it found, or succeeds without writing if there are none. A delete in
/// an `lww` keyspace, or with a precondition, skips the read. In a merged keyspace, a delete also removes
/// writes that reach its replicas between the two steps.
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// users.delete("u:42").await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The same as for [`Put`](crate::Put). A delete that has read the key retries a write whose outcome
/// is unknown, using the same context. If it still fails, check [`Error::may_have_applied`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Delete {
    pub(super) target: Target,
    pub(super) write: Write,
}

impl Delete {
    pub(super) fn new(target: Target) -> Self {
        Self { target, write: Write::tombstone(None) }
    }

    /// Deletes the versions covered by `context`, without reading first. It can be stale, as for
    /// [`Put::after`](crate::Put::after).
    pub fn after(mut self, context: &Context) -> Self {
        self.write.context = Some(context.clone());
        self
    }

    /// Deletes all values in `versions`, without reading first.
    pub fn resolves(self, versions: &Versions) -> Self {
        self.after(versions.context())
    }

    /// Allows a sloppy quorum for the tombstone. See [`Put::sloppy`](crate::Put::sloppy).
    pub fn sloppy(mut self) -> Self {
        self.write.quorum = QuorumKind::Sloppy;
        self
    }

    /// Sets the consistency level of the write and of any preceding read. Defaults to the profile's
    /// write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    conditions!();
    limits!();

    async fn run(self) -> Result<Deleted, Error> {
        let limits = self.target.begin();
        let is_blind =
            self.write.context.is_none() && self.write.condition == crate::Precondition::Always;
        if !is_blind {
            return self.target.put(self.write, limits).await.map(Deleted::Marked);
        }
        if let Some(written) = self.target.put_if_lww(&self.write, limits).await? {
            return Ok(Deleted::Marked(written));
        }
        self.read_and_delete(limits.in_two_steps()).await
    }

    /// Reads and deletes, repeating if the siblings do not fit in one reply.
    async fn read_and_delete(&self, limits: Limits) -> Result<Deleted, Error> {
        let mut deleted = None;
        loop {
            let found = self.target.get_any(limits).await?;
            if let Versions::None { context } = found {
                return Ok(deleted.unwrap_or(Deleted::Nothing { context }));
            }
            let write = Write { context: Some(found.context().clone()), ..self.write.clone() };
            // A retry has the same context, so it cannot remove a later write.
            let put = || self.target.put(write.clone(), limits);
            let written = self.target.retry_unknown(limits, put).await;
            if written.as_ref().is_err_and(Error::is_stale_context) {
                return self.target.put_over_changes(write, limits).await.map(Deleted::Marked);
            }
            let written = Deleted::Marked(written?);
            if !found.may_have_more() {
                return Ok(written);
            }
            deleted = Some(written);
        }
    }
}

impl IntoFuture for Delete {
    type Output = Result<Deleted, Error>;
    type IntoFuture = RequestFuture<Deleted>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
