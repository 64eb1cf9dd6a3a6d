//! Patches of JSON values. The node applies them.
//!
//! Invariant: a patch with an unknown outcome is retried only in an atomic batch, because it could apply twice.

use atoll_protocol::patch::Patch;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Change, Outcome, Precondition};
use atoll_protocol::time::ExpiryBound;
use bytes::Bytes;

use super::{Keyspace, RequestFuture, Target};
use crate::error::Error;
use crate::versions::Written;

/// An atomic change to fields of a JSON value, created by [`Keyspace::patch`]. Await it to get
/// [`Patched`].
///
/// A serial keyspace accepts both forms of a [`Patch`]. A `siblings` keyspace accepts merge patches
/// of a key with one value, and concurrent patches become siblings. The key keeps its expiry.
/// Requires cluster version 8.
///
/// ```no_run
/// # async fn show(shop: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// use atoll_client::Patch;
///
/// shop.patch("order:91", Patch::json(r#"{"status": "paid", "coupon": null}"#)?).await?;
/// let take = Patch::json(r#"[{"op": "increment", "path": "/stock", "value": -2, "min": 0}]"#)?;
/// println!("{:?}", shop.patch("item:5", take).await?.value());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// - [`Error::ConditionFailed`] if a condition or a `test` operation fails.
/// - [`Error::PatchFailed`] if the key is missing, or the patch does not fit its value.
/// - Any error of a [`Put`](crate::Put). If [`Error::may_have_applied`] is true, a retry may apply
///   the patch twice. An [atomic batch](crate::AtomicBatch) retries it safely.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct ApplyPatch {
    pub(super) target: Target,
    pub(super) patch: Patch,
    condition: Precondition,
}

/// The result of a successful [`ApplyPatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Patched {
    value: Bytes,
    written: Written,
}

impl Keyspace {
    /// Changes fields of a JSON value. See [`ApplyPatch`].
    pub fn patch(&self, key: impl AsRef<[u8]>, patch: Patch) -> ApplyPatch {
        let target = self.target(key.as_ref(), self.profile.write_level);
        ApplyPatch { target, patch, condition: Precondition::Always }
    }
}

impl ApplyPatch {
    /// Starts from `{}` if the key has no value, like [`Patch::create`]. A new key gets the keyspace's default TTL.
    pub fn create(self) -> Self {
        Self { patch: self.patch.create(), ..self }
    }

    /// Patches only if `condition` holds. Requires a serial keyspace.
    pub fn only_if(self, condition: Precondition) -> Self {
        Self { condition, ..self }
    }

    /// Patches only if the key is at `version`, or has no value if that is `None`. Requires a serial keyspace.
    pub fn if_version(self, version: impl Into<Option<crate::Version>>) -> Self {
        self.only_if(Precondition::unchanged(version.into()))
    }

    /// Sets the consistency level, which a serial keyspace raises to at least `QUORUM`. Defaults to
    /// the profile's write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();

    pub(super) fn change(&self) -> Change {
        Change { condition: self.condition, action: Action::from(&self.patch) }
    }

    async fn run(self) -> Result<Patched, Error> {
        let (text, limits) = (self.patch.text().clone(), self.target.begin());
        let sent = self.target.send_change(self.change(), text, ExpiryBound::Exact, limits);
        match sent.await? {
            (Outcome::Applied(_), written, answer) => {
                Ok(Patched { value: answer.payload, written })
            }
            (outcome, _, answer) => Err(answer.error_of(outcome)),
        }
    }
}

impl Patched {
    /// Returns the new value, as JSON text.
    pub fn value(&self) -> &Bytes {
        &self.value
    }

    /// Returns the details of the write. Its context is that of a get of the new value.
    pub fn written(&self) -> &Written {
        &self.written
    }
}

impl IntoFuture for ApplyPatch {
    type Output = Result<Patched, Error>;
    type IntoFuture = RequestFuture<Patched>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
