//! The read-modify-write loop.
//!
//! 1. Get the key, pass its values to the resolver and put the result with the context of the get.
//! 2. If the reply reports siblings, another client wrote concurrently. Read again and, if several
//!    values remain, repeat with all of them, including our own.
//! 3. After [`ROUNDS_MAX`] rounds, fail with [`Error::Conflict`]. Every round was written, and the
//!    next read returns the siblings.
//!
//! Invariants
//! - A value that the resolver has not seen is never replaced, if the keyspace keeps siblings.
//! - One deadline covers all rounds.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::quorum::Level;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::PutBody;
use bytes::Bytes;

use super::{RequestFuture, Target, Write};
use crate::context::Context;
use crate::error::Error;
use crate::versions::{Value, Versions};

/// Maximum rounds per update. At two requests of 50 ms each, five rounds use half the default
/// deadline. A key that still conflicts is too contended for merging.
const ROUNDS_MAX: u32 = 5;

/// The decision of an [`Update`] resolver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// Write this value.
    Put(Bytes),
    /// Delete the key.
    Delete,
}

/// A read-modify-write request, created by [`Keyspace::update`](crate::Keyspace::update). Await it
/// to get [`Updated`].
///
/// The resolver receives all current values of the key: none for a missing key, several after
/// concurrent writes. It returns [`Bytes`], a `Vec<u8>`, a `String`, or an `Option` of one of
/// these, where `None` deletes the key. It is called once per round, and one deadline covers all
/// rounds.
///
/// In a `siblings` keyspace the merge must be idempotent and independent of order, like a set union
/// or a maximum. Incrementing a counter is not: if two clients read 4 and write 5, one increment is
/// lost.
///
/// In a merged keyspace, the update starts again if the key was written after its read. But between
/// replicas that have not heard of each other's string, the newer wins, and the other update is
/// lost. Prefer [`Add`](crate::Add) or [`Edit`](crate::Edit) there.
///
/// In a serial keyspace the update is atomic. It uses compare-and-set on the version that it read,
/// and retries until it succeeds or the deadline expires.
///
/// The result has the keyspace's default TTL, unless you call [`keep_ttl`](Self::keep_ttl) or
/// [`ttl`](Self::ttl).
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// use std::collections::BTreeSet;
///
/// let updated = users
///     .update("u:42:tags", |values| {
///         let lists = values.iter().filter_map(|value| value.as_str().ok());
///         let mut tags: BTreeSet<&str> = lists.flat_map(str::lines).collect();
///         tags.insert("early-adopter");
///         tags.into_iter().collect::<Vec<_>>().join("\n")
///     })
///     .await?;
/// println!("after {} round(s)", updated.rounds());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The same as for [`Get`](crate::Get) and [`Put`](crate::Put). Returns [`Error::Conflict`] if
/// siblings remain after 5 rounds, or if a request fails after an earlier round was written.
#[must_use = "a request does nothing until it is awaited"]
pub struct Update {
    target: Target,
    read_level: Level,
    resolve: Resolver,
    ttl: Option<Duration>,
    keeps_ttl: bool,
}

/// The result of a successful [`Update`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    context: Context,
    rounds: u32,
}

pub(super) type Resolver = Box<dyn FnMut(&[Value]) -> Resolution + Send>;

impl Update {
    pub(super) fn new(target: Target, read_level: Level, resolve: Resolver) -> Self {
        Self { target, read_level, resolve, ttl: None, keeps_ttl: false }
    }

    /// Sets the consistency level of both reads and writes. Defaults to the profile's read and
    /// write levels.
    pub fn level(mut self, level: Level) -> Self {
        self.read_level = level;
        self.target.level = level;
        self
    }

    /// Sets the TTL of the result. With [`keep_ttl`](Self::keep_ttl), it applies only to a new key.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Keeps the expiry time that was read, like `KEEPTTL` in Redis. Of siblings, the latest is kept.
    ///
    /// If a value has no expiry, neither has the result, unless the keyspace has a default TTL.
    pub fn keep_ttl(mut self) -> Self {
        self.keeps_ttl = true;
        self
    }

    limits!();

    /// The write that replaces `old` with `value`, without a context.
    fn replacement(&self, old: &[Value], value: Bytes) -> Write {
        let write = Write::value(value, None);
        if !self.keeps_ttl || old.is_empty() {
            return Write { ttl: self.ttl, ..write };
        }
        let latest = old.iter().try_fold(Duration::ZERO, |latest, value| {
            Some(latest.max(value.expires_at()?.duration_since(UNIX_EPOCH).ok()?))
        });
        let expiry = latest.map(|since_epoch| WallTime::default().after(since_epoch));
        Write { body: expiry.map_or(PutBody::Value, PutBody::ValueUntil), ..write }
    }

    async fn run(mut self) -> Result<Updated, Error> {
        let limits = self.target.begin();
        // Admission checks the write at the level of the read.
        let limits =
            if self.read_level == self.target.level { limits.in_two_steps() } else { limits };
        let mut found = self.target.get(self.read_level, limits).await?;
        if found.context().version().is_some() {
            return Box::pin(self.compare_and_set(found, limits)).await;
        }
        let mut rounds: u32 = 1;
        while rounds <= ROUNDS_MAX {
            let write = match (self.resolve)(found.values()) {
                Resolution::Put(value) => Write {
                    context: Some(found.context().clone()),
                    ..self.replacement(found.values(), value)
                },
                Resolution::Delete => match found {
                    Versions::None { context } => return Ok(Updated { context, rounds }),
                    Versions::One { context, .. } | Versions::Many { context, .. } => {
                        Write::tombstone(Some(context))
                    }
                },
            };
            let written = self.target.put(write, limits).await;
            if written.as_ref().is_err_and(Error::is_stale_context) {
                // Nothing was written, so this is not a round. The deadline ends these retries.
                let again = self.target.get(self.target.level, limits).await;
                found = again.map_err(|error| after_rounds(rounds - 1, error))?;
                continue;
            }
            let written = written.map_err(|error| after_rounds(rounds - 1, error))?;
            let context = written.context().clone();
            if written.siblings() <= 1 {
                return Ok(Updated { context, rounds });
            }
            let again = self.target.get(self.read_level, limits).await;
            found = again.map_err(|error| after_rounds(rounds, error))?;
            if !found.is_conflict() {
                // The sibling was a deletion, or another client has merged already.
                return Ok(Updated { context: found.context().clone(), rounds });
            }
            rounds += 1;
        }
        Err(Error::Conflict { rounds: ROUNDS_MAX, last: None })
    }

    async fn compare_and_set(
        mut self,
        mut found: Versions,
        limits: super::Limits,
    ) -> Result<Updated, Error> {
        let mut rounds = 0;
        loop {
            rounds += 1;
            let write = match (self.resolve)(found.values()) {
                Resolution::Put(value) => self.replacement(found.values(), value),
                Resolution::Delete => Write::tombstone(None),
            };
            let condition = crate::Precondition::unchanged(found.version());
            match self.target.put(Write { condition, ..write }, limits).await {
                Err(Error::ConditionFailed { .. }) => {
                    found = self.target.get(Level::Quorum, limits).await?
                }
                written => return Ok(Updated { context: written?.context().clone(), rounds }),
            }
        }
    }
}

/// What `error` means once `rounds` have been written.
fn after_rounds(rounds: u32, error: Error) -> Error {
    match rounds {
        0 => error,
        rounds => Error::Conflict { rounds, last: Some(Box::new(error)) },
    }
}

impl Updated {
    /// Returns the context that covers the result, for use in the next write.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the number of read-modify-write rounds. More than one indicates concurrent writes.
    pub fn rounds(&self) -> u32 {
        self.rounds
    }
}

impl IntoFuture for Update {
    type Output = Result<Updated, Error>;
    type IntoFuture = RequestFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl From<Bytes> for Resolution {
    fn from(value: Bytes) -> Self {
        Self::Put(value)
    }
}

impl From<Vec<u8>> for Resolution {
    fn from(value: Vec<u8>) -> Self {
        Self::Put(value.into())
    }
}

impl From<String> for Resolution {
    fn from(value: String) -> Self {
        Self::Put(value.into())
    }
}

impl From<&'static str> for Resolution {
    fn from(value: &'static str) -> Self {
        Self::Put(value.into())
    }
}

impl<T: Into<Bytes>> From<Option<T>> for Resolution {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Delete, |value| Self::Put(value.into()))
    }
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, read_level, .. } = self;
        f.debug_struct("Update")
            .field("target", target)
            .field("read_level", read_level)
            .finish_non_exhaustive()
    }
}
