//! Conditions on keys that a batch does not write.

use atoll_protocol::serial::{Action, Change, Precondition, Version};
use bytes::Bytes;

use super::{Keyspace, RequestFuture, Target};
use crate::error::Error;

/// A condition on a key of a serial keyspace, created by [`Keyspace::check`]. It writes nothing.
///
/// In an [atomic batch](super::Batch::atomic), it keeps the key unchanged until the batch has
/// committed. Awaited alone, it fails with [`Error::ConditionFailed`] unless the condition holds.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct Check {
    pub(super) target: Target,
    pub(super) condition: Precondition,
}

impl Keyspace {
    /// Creates a [`Check`] that `key` meets `condition`.
    pub fn check(&self, key: impl AsRef<[u8]>, condition: Precondition) -> Check {
        Check { target: self.target(key.as_ref(), self.profile.write_level), condition }
    }

    /// Creates a [`Check`] that `key` still has `version`, or is still missing if that is `None`.
    pub fn check_version(
        &self,
        key: impl AsRef<[u8]>,
        version: impl Into<Option<Version>>,
    ) -> Check {
        self.check(key, Precondition::unchanged(version.into()))
    }
}

impl Check {
    /// Sets the consistency level. Defaults to the profile's write level.
    pub fn level(mut self, level: crate::Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();

    pub(super) fn change(&self) -> Change {
        Change { condition: self.condition, action: Action::Read }
    }
}

impl IntoFuture for Check {
    type Output = Result<(), Error>;
    type IntoFuture = RequestFuture<()>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.target.change(self.change(), Bytes::new(), self.target.begin()).await.map(drop)
        })
    }
}
