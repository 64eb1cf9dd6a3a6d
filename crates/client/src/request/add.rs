//! Atomic counters.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change};
use bytes::Bytes;

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::versions::Written;

/// An atomic addition to a counter, created by [`Keyspace::add`](crate::Keyspace::add). Await it to
/// get [`Added`].
///
/// Requires a serial keyspace. A counter is a signed 64-bit integer stored as decimal text. A
/// missing key counts as 0.
///
/// ```no_run
/// # async fn show(stock: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let left = stock.add("apples", -1).at_least(0).await?.sum();
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// - [`Error::OutOfBounds`] if the sum would overflow or violate a bound.
/// - [`Error::NotAnInteger`] if the key holds another kind of value.
/// - Any error of a [`Put`](crate::Put). If [`Error::may_have_applied`] is true, a retry may count
///   twice.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Add {
    target: Target,
    addition: Addition,
}

/// The result of a successful [`Add`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Added {
    sum: i64,
    written: Written,
}

impl Add {
    pub(super) fn new(target: Target, amount: i64) -> Self {
        Self { target, addition: Addition::of(amount) }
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

    /// Sets the consistency level, which is raised to at least `QUORUM`. Defaults to the profile's
    /// write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();
}

impl Added {
    /// Returns the counter's value after this addition.
    pub fn sum(&self) -> i64 {
        self.sum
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
        Box::pin(async move {
            let change = Change::always(Action::Add(self.addition));
            let (written, sum) =
                self.target.change(change, Bytes::new(), self.target.begin()).await?;
            Ok(Added { sum, written })
        })
    }
}
