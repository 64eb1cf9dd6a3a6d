//! Atomic counters.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change, Precondition};
use atoll_protocol::types::{EditAction, KeyEdit};
use atoll_protocol::wire::ErrorCode;
use bytes::Bytes;

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::request_id::RequestId;
use crate::versions::Written;

/// An atomic addition to a counter, created by [`Keyspace::add`](crate::Keyspace::add). Await it to
/// get [`Added`].
///
/// A counter is a signed 64-bit integer stored as decimal text. A missing key counts as 0.
///
/// Requires a serial keyspace, or a merged one. In a merged keyspace, every datacenter can add
/// while it is cut off. The returned sum is then neither unique nor complete, and bounds are refused.
///
/// ```no_run
/// # async fn show(stock: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let left = stock.add("apples", -1).at_least(0).await?.sum();
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// - [`Error::OutOfBounds`] if the sum would overflow or violate a bound. In a merged keyspace, an
///   overflow has the code [`ErrorCode::OutOfRange`] instead.
/// - [`Error::NotAnInteger`] if the key holds another kind of value.
/// - Any error of a [`Put`](crate::Put). If [`Error::may_have_applied`] is true, a retry may count
///   twice, unless the addition uses [`once`](Self::once).
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Add {
    pub(super) target: Target,
    pub(super) addition: Addition,
    condition: Precondition,
    renewal: Option<Duration>,
    pub(super) once: Option<RequestId>,
}

/// The result of a successful [`Add`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Added {
    sum: i64,
    is_repeat: bool,
    written: Written,
}

impl Add {
    pub(super) fn new(target: Target, amount: i64) -> Self {
        let (addition, condition) = (Addition::of(amount), Precondition::Always);
        Self { target, addition, condition, renewal: None, once: None }
    }

    /// Sets an inclusive lower bound for the sum. Defaults to `i64::MIN`.
    pub fn at_least(mut self, min: i64) -> Self {
        self.addition.min = min;
        self
    }

    /// Sets an inclusive upper bound for the sum. Defaults to `i64::MAX`.
    pub fn at_most(mut self, max: i64) -> Self {
        self.addition.max = max;
        self
    }

    /// Sets the TTL of a newly created counter. Defaults to the keyspace's default TTL. An existing
    /// counter keeps its expiry time.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.addition.ttl = Some(ttl);
        self
    }

    /// Adds only if `condition` holds. This requires an [atomic batch](crate::AtomicBatch).
    pub fn only_if(mut self, condition: Precondition) -> Self {
        self.condition = condition;
        self
    }

    /// Also extends the counter's TTL, like [`Edit::renew_ttl`](crate::Edit::renew_ttl).
    pub fn renew_ttl(mut self, ttl: Duration) -> Self {
        self.renewal = Some(ttl);
        self
    }

    /// Makes the addition safe to retry: all attempts with this ID count once. The client then
    /// retries unknown outcomes within the deadline, and you can retry later with the same ID.
    ///
    /// Requires a merged keyspace. A key holds at most 1,024 unexpired IDs, and refuses
    /// more with [`ErrorCode::TooManyTallies`]. After ten minutes a retry fails with
    /// [`ErrorCode::RequestExpired`], whether or not an earlier attempt has counted.
    pub fn once(mut self, id: RequestId) -> Self {
        self.once = Some(id);
        self
    }

    /// Sets the consistency level, which a serial keyspace raises to at least `QUORUM`. Defaults to
    /// the profile's write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();

    /// Its change of a serial key; `None` if it needs an edit.
    pub(super) fn change(&self) -> Option<Change> {
        (self.once.is_none() && self.renewal.is_none())
            .then_some(Change { condition: self.condition, action: Action::Add(self.addition) })
    }

    /// Sends the addition as an edit, because a serial request cannot carry an ID or a renewal.
    async fn run_as_edit(self) -> Result<Added, Error> {
        let Self { target, addition: Addition { amount, min, max, ttl }, renewal, once, .. } = self;
        if once.is_some() && (min, max) != (i64::MIN, i64::MAX) {
            return Err(Error::message(
                &"bounds need a serial keyspace, where only transactions have request IDs; give the ID to an atomic batch with this addition",
            ));
        }
        let action: EditAction = match renewal {
            Some(renewal) => EditAction::RenewingAdd(amount, min..=max, renewal),
            None => EditAction::Add(amount),
        };
        let edited = target.edit(action, ttl, once, target.begin()).await;
        let edited = edited.map_err(|error| match error.code() {
            Some(ErrorCode::WrongType | ErrorCode::NotANumber) => Error::NotAnInteger,
            Some(ErrorCode::OutOfRange) => {
                let current: Option<i64> = error.failure().and_then(KeyEdit::out_of_bounds);
                current.map_or(error, |current| Error::OutOfBounds { current })
            }
            _ => error,
        })?;
        // A repeat succeeds even if the counter has since been replaced by another kind of value.
        let sum: i64 = edited.sums().first().and_then(|sum| sum.parse().ok()).unwrap_or(0);
        Ok(Added { sum, is_repeat: edited.is_repeat(), written: edited.written().clone() })
    }
}

impl Added {
    pub(super) fn new(sum: i64, written: Written) -> Self {
        Self { sum, is_repeat: false, written }
    }

    /// Returns the counter's value after this addition. For a repeated request ID, this is its
    /// current value, or 0 if the key no longer holds an integer.
    pub fn sum(&self) -> i64 {
        self.sum
    }

    /// Returns `true` if the replicas had already counted the request ID. A repeat in a cut-off
    /// datacenter returns `false`, and still counts once.
    pub fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    /// Returns the details of the write, including its version.
    pub fn written(&self) -> &Written {
        &self.written
    }
}

impl IntoFuture for Add {
    type Output = Result<Added, Error>;
    type IntoFuture = RequestFuture<Added>;

    fn into_future(self) -> Self::IntoFuture {
        if self.condition != Precondition::Always {
            let problem =
                "an addition takes a condition only in an atomic batch; use one, or use bounds";
            return Box::pin(std::future::ready(Err(Error::message(&problem))));
        }
        let Some(change) = self.change() else { return Box::pin(self.run_as_edit()) };
        Box::pin(async move {
            let (written, sum) =
                self.target.change(change, Bytes::new(), self.target.begin()).await?;
            Ok(Added::new(sum, written))
        })
    }
}
