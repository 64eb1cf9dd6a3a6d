//! Clocks, random numbers and progress reports: what the process provides.

use std::pin::pin;
use std::time::Duration;

use atoll_protocol::time::{MonoTime, WallTime};
use bytes::Bytes;
use futures_util::future::{BoxFuture, select};

use crate::error::Error;

/// The process that runs a backup command.
pub trait Host: Send + Sync {
    /// The time of day.
    fn wall(&self) -> WallTime;
    /// The monotonic clock.
    fn mono(&self) -> MonoTime;
    /// Resolves after `span`.
    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()>;
    /// A random number for object names. Encryption does not use it.
    fn random(&self) -> u64;
    /// Reports to the operator.
    fn report(&self, event: Event<'_>);

    /// Compresses an object, on another thread if the process has one.
    fn compress(&self, job: Compression) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async { job() })
    }
}

/// The work of [`Host::compress`].
pub type Compression = Box<dyn FnOnce() -> Result<Bytes, Error> + Send>;

/// What a running command reports.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The work has this many units.
    Begin(u64),
    /// More work is done.
    Advance {
        /// Units of work.
        units: u64,
        /// Bytes transferred.
        bytes: u64,
    },
    /// Something that the operator should know.
    Notice(&'a str),
}

/// The result of whichever future resolves first; `first` wins a tie.
pub(crate) async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    select(pin!(first), pin!(second)).await.factor_first().0
}

/// The result of `work`; `None` if it takes longer than `limit`.
pub(crate) async fn timeout<T>(
    host: &dyn Host,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let expired = async {
        host.sleep(limit).await;
        None
    };
    race(async { Some(work.await) }, expired).await
}
