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
//! - In a serial keyspace, a decision not to write rests on a linearizable read.

use std::fmt;
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::time::{ExpiryBound, WallTime};
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wire::PutBody;
use bytes::Bytes;

use super::{Keyspace, Limits, RequestFuture, Target, Write};
use crate::context::Context;
use crate::error::{BoxError, Error};
use crate::versions::{Value, Versions, wall_time};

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

/// What a [`TryUpdate`] does with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision<T = Bytes> {
    /// Replace the values with this one.
    Put(T),
    /// Delete the values.
    Delete,
    /// Write nothing. The values, including any siblings, keep their TTL.
    Keep,
}

/// A read-modify-write request, created by [`Keyspace::try_update`] or
/// [`Typed::try_update`](crate::Typed::try_update). Await it to get [`Updated`].
///
/// The closure receives all current values of the key: none for a missing key, several after
/// concurrent writes. It returns a [`Decision`] or an error, and may borrow from its caller. It is
/// called once per round, and one deadline covers all rounds.
///
/// In a `siblings` keyspace the merge must be idempotent and independent of order, like a set union
/// or a maximum. Incrementing a counter is not: if two clients read 4 and write 5, one increment is
/// lost.
///
/// In a merged keyspace, the update starts again if the key was written after its read. But
/// concurrent string writes are last-write-wins, so an update in another datacenter can be
/// lost. Prefer [`Add`](crate::Add) or [`Edit`](crate::Edit) there.
///
/// In a serial keyspace the update is atomic. It uses compare-and-set on the version that it read,
/// and retries until it succeeds or the deadline expires.
///
/// The result keeps the expiry time that was read, or gets the keyspace's default TTL if there is
/// one. [`ttl`](Self::ttl), [`keep_ttl`](Self::keep_ttl) and [`remove_ttl`](Self::remove_ttl) change
/// that. A kept expiry includes a touch since the read, if the coordinating replica has it; in a
/// serial keyspace, always. The result keeps the memcached flags of the newest value.
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace, score: u64) -> Result<(), atoll_client::Error> {
/// use atoll_client::Decision;
///
/// users
///     .try_update("u:42:best", |values| {
///         for value in values {
///             if value.as_str()?.parse::<u64>()? > score {
///                 return Ok(Decision::Keep);
///             }
///         }
///         Ok(Decision::Put(score.to_string().into()))
///     })
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// - [`Error::Aborted`] with the closure's error.
/// - Those of [`Get`](crate::Get) and [`Put`](crate::Put). A collection cannot be updated.
/// - [`Error::Conflict`] if siblings remain after 5 rounds. It also wraps any other error once a
///   round has been written.
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct TryUpdate<'a> {
    plan: Plan,
    decide: Decider<'a>,
}

/// A read-modify-write request, created by [`Keyspace::update`]. Await it to get [`Updated`].
///
/// Prefer [`TryUpdate`], which describes the rounds and errors of both. This request drops memcached
/// flags, and its resolver cannot fail or keep the value. The resolver returns [`Bytes`], a
/// `Vec<u8>`, a `String`, or an `Option` of one of these, where **`None` deletes the key**.
#[must_use = "a request does nothing until it is awaited"]
pub struct Update {
    plan: Plan,
    decide: Decider<'static>,
}

/// The result of a successful [`TryUpdate`] or [`Update`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    context: Context,
    rounds: u32,
    has_written: bool,
}

type Decider<'a> = Box<dyn FnMut(&[Value]) -> Result<Decision, Error> + Send + 'a>;

/// An update without its closure.
#[derive(Debug)]
struct Plan {
    target: Target,
    read_level: Level,
    ttl: Option<Duration>,
    expiry: Expiry,
    flags: Flags,
}

/// What happens to the expiry time that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    /// It is kept, unless the update or the keyspace has a TTL.
    Default,
    Keep,
    Remove,
    /// Both of these were asked for.
    Contradictory,
}

/// What happens to memcached flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flags {
    Keep,
    Drop,
}

/// The options of both kinds of update.
macro_rules! options {
    () => {
        /// Sets the consistency level of both reads and writes. Defaults to the profile's read and
        /// write levels.
        pub fn level(mut self, level: Level) -> Self {
            self.plan.read_level = level;
            self.plan.target.level = level;
            self
        }

        /// Sets the TTL of the result. With [`keep_ttl`](Self::keep_ttl), it applies only to a new key.
        pub fn ttl(mut self, ttl: Duration) -> Self {
            self.plan.ttl = Some(ttl);
            self
        }

        /// Keeps the expiry time that was read, even if the keyspace has a default TTL. Of siblings,
        /// the latest is kept.
        ///
        /// If a value has no expiry, neither has the result, unless the keyspace has a default TTL.
        pub fn keep_ttl(mut self) -> Self {
            self.plan.expiry = self.plan.expiry.and(Expiry::Keep);
            self
        }

        /// Makes the result permanent, even if the keyspace has a default TTL. Cannot be combined
        /// with [`ttl`](Self::ttl) or [`keep_ttl`](Self::keep_ttl).
        pub fn remove_ttl(mut self) -> Self {
            self.plan.expiry = self.plan.expiry.and(Expiry::Remove);
            self
        }

        /// Sets the total time allowed for all rounds. Defaults to the profile's deadline.
        pub fn deadline(mut self, deadline: Duration) -> Self {
            self.plan.target.deadline = deadline;
            self
        }

        /// Attaches all rounds to a trace. See [`Get::trace`](crate::Get::trace).
        pub fn trace(mut self, trace: TraceContext) -> Self {
            self.plan.target.trace = Some(trace);
            self
        }
    };
}

impl Keyspace {
    /// Performs a read-modify-write: passes the key's values to `decide`, which can replace,
    /// delete or keep them, or fail. See [`TryUpdate`].
    pub fn try_update<'a>(
        &self,
        key: impl AsRef<[u8]>,
        mut decide: impl FnMut(&[Value]) -> Result<Decision, BoxError> + Send + 'a,
    ) -> TryUpdate<'a> {
        let decide = move |values: &[Value]| decide(values).map_err(Error::aborted);
        TryUpdate::new(self, key.as_ref(), Box::new(decide))
    }

    /// Like [`try_update`](Self::try_update), but `resolve` can only replace or delete the values.
    /// See [`Update`].
    pub fn update<R: Into<Resolution>>(
        &self,
        key: impl AsRef<[u8]>,
        mut resolve: impl FnMut(&[Value]) -> R + Send + 'static,
    ) -> Update {
        let decide = move |values: &[Value]| -> Result<Decision, Error> {
            let resolution: Resolution = resolve(values).into();
            Ok(match resolution {
                Resolution::Put(value) => Decision::Put(value),
                Resolution::Delete => Decision::Delete,
            })
        };
        Update { plan: Plan::new(self, key.as_ref(), Flags::Drop), decide: Box::new(decide) }
    }
}

impl<'a> TryUpdate<'a> {
    pub(super) fn new(keyspace: &Keyspace, key: &[u8], decide: Decider<'a>) -> Self {
        Self { plan: Plan::new(keyspace, key, Flags::Keep), decide }
    }

    options!();
}

impl Update {
    options!();
}

impl Expiry {
    fn and(self, other: Self) -> Self {
        if self == Self::Default || self == other { other } else { Self::Contradictory }
    }
}

impl Plan {
    fn new(keyspace: &Keyspace, key: &[u8], flags: Flags) -> Self {
        let target: Target = keyspace.target(key, keyspace.profile.write_level);
        Self {
            target,
            read_level: keyspace.profile.read_level,
            ttl: None,
            expiry: Expiry::Default,
            flags,
        }
    }

    async fn run(self, mut decide: Decider<'_>) -> Result<Updated, Error> {
        if matches!((self.expiry, self.ttl), (Expiry::Contradictory, _) | (Expiry::Remove, Some(_)))
        {
            return Err(Error::message(
                &"`remove_ttl` excludes `ttl` and `keep_ttl`; omit one of them",
            ));
        }
        let limits = self.target.begin();
        // Admission checks the write at the level of the read.
        let limits =
            if self.read_level == self.target.level { limits.in_two_steps() } else { limits };
        let mut found = self.read(self.read_level, limits).await?;
        if found.context().version().is_some() {
            return Box::pin(self.compare_and_set(decide, found, limits)).await;
        }
        let mut rounds: u32 = 1;
        while rounds <= ROUNDS_MAX {
            let decision: Decision =
                decide(found.values()).map_err(|error| after_rounds(rounds - 1, error))?;
            let context: Context = found.context().clone();
            // Any value that is left after deleting a partial reply needs a round of its own.
            let values_max = u16::from(decision != Decision::Delete || !found.may_have_more());
            let write: Write = match decision {
                Decision::Put(value) => self.replacement(&found, value, limits).await,
                Decision::Delete if !found.is_none() => Write::tombstone(None),
                Decision::Delete | Decision::Keep => {
                    return Ok(Updated { context, rounds, has_written: rounds > 1 });
                }
            };
            let written = self.target.put(Write { context: Some(context), ..write }, limits).await;
            if written.as_ref().is_err_and(Error::is_stale_context) {
                // Nothing was written, so this is not a round. The deadline ends these retries.
                let again = self.read(self.target.level, limits).await;
                found = again.map_err(|error| after_rounds(rounds - 1, error))?;
                continue;
            }
            let written = written.map_err(|error| after_rounds(rounds - 1, error))?;
            if written.siblings() <= values_max {
                return Ok(Updated::after_write(written.context(), rounds));
            }
            let again = self.read(self.read_level, limits).await;
            found = again.map_err(|error| after_rounds(rounds, error))?;
            if found.values().len() <= usize::from(values_max) {
                // The sibling was a deletion, or another client has merged already.
                return Ok(Updated::after_write(found.context(), rounds));
            }
            rounds += 1;
        }
        Err(Error::Conflict { rounds: ROUNDS_MAX, last: None })
    }

    async fn compare_and_set(
        &self,
        mut decide: Decider<'_>,
        mut found: Versions,
        limits: Limits,
    ) -> Result<Updated, Error> {
        let mut rounds: u32 = 0;
        loop {
            rounds += 1;
            let decision: Result<Decision, Error> = decide(found.values());
            let may_be_stale =
                rounds == 1 && matches!(self.read_level, Level::One | Level::LocalOne);
            if may_be_stale && matches!(decision, Ok(Decision::Keep) | Err(_)) {
                let current: Versions = self.read(Level::Quorum, limits).await?;
                if current.version() != found.version() {
                    found = current;
                    continue;
                }
            }
            let write: Write = match decision? {
                Decision::Put(value) => self.replacement(&found, value, limits).await,
                Decision::Delete => Write::tombstone(None),
                Decision::Keep => {
                    let context: Context = found.context().clone();
                    return Ok(Updated { context, rounds, has_written: false });
                }
            };
            let condition = crate::Precondition::unchanged(found.version());
            match self.target.put(Write { condition, ..write }, limits).await {
                Err(Error::ConditionFailed { .. }) => {
                    found = self.read(Level::Quorum, limits).await?
                }
                written => return Ok(Updated::after_write(written?.context(), rounds)),
            }
        }
    }

    /// Reads the key's strings, and fails for a collection.
    async fn read(&self, level: Level, limits: Limits) -> Result<Versions, Error> {
        if self.flags == Flags::Drop {
            return self.target.get(level, limits).await;
        }
        let target = Target { level, ..self.target.clone() };
        loop {
            let found: Versions = Box::pin(target.get_typed(limits)).await?;
            if !found.values().iter().any(|value| value.value_type().is_collection()) {
                return Ok(found);
            }
            // The node refuses this with its usual error, unless the key has changed again.
            target.get(level, limits).await?;
        }
    }

    /// The write that replaces `old` with `value`, without a context.
    async fn replacement(&self, old: &Versions, value: Bytes, limits: Limits) -> Write {
        let value_type: ValueType = old.newest().map_or(ValueType::PLAIN, Value::value_type);
        let expiries: Option<Vec<SystemTime>> =
            old.values().iter().map(Value::expires_at).collect();
        let latest: Option<WallTime> = expiries.into_iter().flatten().max().map(wall_time);
        let is_renewed = || self.target.keyspace.has_default_ttl(limits.left());
        let (expires_at, ttl) = match self.expiry {
            Expiry::Remove => (Some(WallTime::MAX), None),
            Expiry::Keep if !old.is_none() => (latest, None),
            Expiry::Default if self.ttl.is_none() && latest.is_some() && !is_renewed().await => {
                (latest, None)
            }
            _ => (None, self.ttl),
        };
        // A touch since the read has changed neither the context nor the version.
        let expiry_bound = expires_at.map_or(ExpiryBound::Exact, |_| ExpiryBound::AtLeast);
        let body = PutBody::value(value_type, expires_at);
        Write { body, ttl, expiry_bound, ..Write::value(value, None) }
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

    /// Returns `false` if no round wrote anything, for example because of [`Decision::Keep`].
    pub fn has_written(&self) -> bool {
        self.has_written
    }

    fn after_write(context: &Context, rounds: u32) -> Self {
        Self { context: context.clone(), rounds, has_written: true }
    }
}

impl<'a> IntoFuture for TryUpdate<'a> {
    type Output = Result<Updated, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<Updated, Error>> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.plan.run(self.decide))
    }
}

impl IntoFuture for Update {
    type Output = Result<Updated, Error>;
    type IntoFuture = RequestFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.plan.run(self.decide))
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
        f.debug_struct("Update").field("plan", &self.plan).finish_non_exhaustive()
    }
}

impl fmt::Debug for TryUpdate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TryUpdate").field("plan", &self.plan).finish_non_exhaustive()
    }
}
