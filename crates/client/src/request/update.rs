//! Read, resolve, write: the loop that every application of a `siblings` keyspace needs.
//!
//! 1. Get the key; hand its values to the resolver; put the result with the context of the get.
//! 2. If the reply says that there are siblings, another client wrote between the two. Get again: if there is more than one
//!    value, the resolver sees them all, our own among them, and step 1 is repeated.
//! 3. After [`ROUNDS_MAX`] rounds it gives up with [`Error::Conflict`]. Nothing is lost then: every round was written,
//!    and the siblings wait for the next reader.
//!
//! Invariants
//! - A value that the resolver has not seen is never superseded.
//! - One deadline holds for all rounds.

use std::fmt;

use atoll_protocol::quorum::Level;
use bytes::Bytes;

use super::{RequestFuture, Target, Write};
use crate::context::Context;
use crate::error::Error;
use crate::versions::{Value, Versions};

/// Rounds of one update. A round is two requests: at 50 ms each, five fill half of the default deadline, and a key on
/// which another client still overtakes has more writers than merging can serve.
const ROUNDS_MAX: u32 = 5;

/// What a resolver decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// This is the value now.
    Put(Bytes),
    /// There is to be no value.
    Delete,
}

/// An update; await it to run it. Returns [`Updated`].
///
/// The resolver gets all values of the key: none for a new key, several when writes were concurrent. It returns
/// [`Bytes`], a `Vec<u8>` or a `String`, or an `Option` of one where `None` deletes. It may be called several times,
/// each time with all values that are there.
///
/// Its result must be right however often and in whatever order values are merged. That is so for a union of sets or the
/// greater of two numbers, and not for a counter: of two clients that read 4 and write 5, one would be forgotten.
///
/// In a serial keyspace it is atomic instead: the write has the version of the read as its condition, and both are repeated until
/// that holds or the deadline passes.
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
/// Those of get and put, and [`Error::Conflict`] when other writers keep overtaking.
#[must_use = "a request does nothing until it is awaited"]
pub struct Update {
    target: Target,
    read_level: Level,
    resolve: Resolver,
}

/// What an update did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    context: Context,
    rounds: u32,
}

pub(super) type Resolver = Box<dyn FnMut(&[Value]) -> Resolution + Send>;

impl Update {
    pub(super) fn new(target: Target, read_level: Level, resolve: Resolver) -> Self {
        Self { target, read_level, resolve }
    }

    /// Level of the reads and the writes.
    pub fn level(mut self, level: Level) -> Self {
        self.read_level = level;
        self.target.level = level;
        self
    }

    limits!();

    async fn run(mut self) -> Result<Updated, Error> {
        let limits = self.target.begin();
        let mut found = self.target.get(self.read_level, limits).await?;
        if found.context().version().is_some() {
            return Box::pin(self.compare_and_set(found, limits)).await;
        }
        for rounds in 1..=ROUNDS_MAX {
            let write = match (self.resolve)(found.values()) {
                Resolution::Put(value) => Write::value(value, Some(found.context().clone())),
                Resolution::Delete => match found {
                    Versions::None { context } => return Ok(Updated { context, rounds }),
                    Versions::One { context, .. } | Versions::Many { context, .. } => {
                        Write::tombstone(Some(context))
                    }
                },
            };
            let written = self.target.put(write, limits).await;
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
                Resolution::Put(value) => Write::value(value, None),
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
    /// Covers the result: pass it to the write that follows.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Rounds of get, resolve and put that it took; more than one means that other writers came between.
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
