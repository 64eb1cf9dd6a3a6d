//! Exact counters.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change};
use bytes::Bytes;

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::versions::Written;

/// An addition to a counter in a serial keyspace; await it to run it. Returns [`Added`].
///
/// A counter is a 64-bit integer in decimal text. A missing key counts as 0.
///
/// ```no_run
/// # async fn show(stock: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let left = stock.add("apples", -1).at_least(0).await?.sum();
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`Error::OutOfBounds`], [`Error::NotAnInteger`], and those of a put. If it [may have applied](Error::may_have_applied),
/// repeating it may count twice.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Add {
    target: Target,
    addition: Addition,
}

/// An addition that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Added {
    sum: i64,
    written: Written,
}

impl Add {
    pub(super) fn new(target: Target, amount: i64) -> Self {
        Self { target, addition: Addition::of(amount) }
    }

    /// Fails if the sum would be below `min`.
    pub fn at_least(mut self, min: i64) -> Self {
        self.addition.min = min;
        self
    }

    /// Fails if the sum would be above `max`.
    pub fn at_most(mut self, max: i64) -> Self {
        self.addition.max = max;
        self
    }

    /// The TTL if this creates the counter; the keyspace's default otherwise. An existing counter keeps its expiry.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.addition.ttl = Some(ttl);
        self
    }

    /// The consistency level, which is raised to at least `QUORUM`.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();
}

impl Added {
    /// The counter after this addition.
    pub fn sum(&self) -> i64 {
        self.sum
    }

    /// The write, with its version.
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
