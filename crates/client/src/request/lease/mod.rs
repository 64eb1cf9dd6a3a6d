//! Leases: drives `protocol::serial::lease` with the SDK's clock, and renews in a background task.
//!
//! Invariants
//! - Whether a lease is held follows from the clock and the last renewal, so neither a stalled task nor a suspension prolongs it.
//! - One task sends all requests of a lease. Cancelling the caller never interrupts a write, so the task can undo it.

use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_protocol::serial::lease::{LeaseMachine, LeaseRequest, Occupant, Tenure};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::{Limits, RequestFuture, Target};
use crate::dispatch::Purpose;
use crate::error::Error;
use crate::runtime::{self, Stopwatch};

#[cfg(test)]
mod tests;

/// A renewal needs a round trip within the TTL, and a crashed holder blocks the lease for as long.
const TTL: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3_600);

/// Attempts to release a lease before it is left to expire: one for each of three replicas.
const RELEASE_ATTEMPTS: u32 = 3;

/// A request to acquire a lease, created by [`Keyspace::lease`](crate::Keyspace::lease). Awaiting
/// it waits until the lease is available and returns a [`Lease`].
///
/// Requires a serial keyspace. The future is cancel safe: if it is dropped, a lease that it has
/// already taken is released in the background. [`Client::close`](crate::Client::close) waits for that.
///
/// ```no_run
/// # async fn deploy(fence: u64) {}
/// # async fn show(locks: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let lease = locks.lease("deploy", std::time::Duration::from_secs(30)).await?;
/// tokio::select! {
///     () = deploy(lease.fence()) => lease.release().await?,
///     () = lease.lost() => eprintln!("the lease could not be renewed"),
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// Returns [`Error::LeaseHeld`], or the last transient error, when the [`wait`](Self::wait) time
/// expires. Non-retryable errors are returned immediately, including [`Error::Invalid`] if the TTL
/// is outside 1 second to 7 days or the key holds a value that is not a lease.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Acquire {
    target: Target,
    ttl: Duration,
    wait: Duration,
    label: String,
}

/// An acquired lease. It is renewed in the background and released on drop.
///
/// Time in which the machine is suspended counts against the lease. A paused process or a frozen
/// virtual machine can still act after its lease has expired. The protected resource should therefore
/// reject any [fencing token](Self::fence) lower than the highest that it has seen.
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    clock: Stopwatch,
    tenure: watch::Receiver<Tenure>,
    handle: Handle,
}

/// The caller's end of a [`Driver`]. Dropping it requests a release.
#[derive(Debug)]
struct Handle {
    requests: mpsc::Sender<Release>,
    releases: watch::Sender<()>,
}

/// A request to release the lease.
struct Release {
    result: Option<oneshot::Sender<Result<(), Error>>>,
    /// Delays `Client::close` until it is dropped.
    _pending: watch::Receiver<()>,
}

struct Driver {
    target: Target,
    machine: LeaseMachine,
    clock: Stopwatch,
    requests: mpsc::Receiver<Release>,
}

/// The result of an acquisition: the tenure, which each renewal updates.
type Acquired = Result<watch::Receiver<Tenure>, Error>;

impl Acquire {
    pub(super) fn new(target: Target, ttl: Duration) -> Self {
        Self { target, ttl, wait: Duration::MAX, label: format!("process {}", std::process::id()) }
    }

    /// Sets how long to wait for the lease to become available. Defaults to no limit. Zero tries
    /// once.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Sets the holder label that other clients see in [`Error::LeaseHeld`], such as a host name.
    /// Defaults to `process <pid>`.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.label = label.into();
        self
    }

    async fn run(self) -> Result<Lease, Error> {
        let Self { target, ttl, wait, label } = self;
        if !TTL.contains(&ttl) {
            return Err(Error::message(&format!(
                "the TTL of a lease must be from 1 second to 7 days, not {ttl:?}"
            )));
        }
        let machine = LeaseMachine::new(ttl, runtime::prng().bits(), &label);
        let clock = Stopwatch::start();
        let (sender, requests) = mpsc::channel(1);
        let handle =
            Handle { requests: sender, releases: target.keyspace.dispatcher.releases.clone() };
        let (acquired, result) = oneshot::channel();
        runtime::spawn(Driver { target, machine, clock, requests }.run(wait, acquired));
        let tenure = result.await.unwrap_or(Err(Error::Closed))?;
        Ok(Lease { clock, tenure, handle })
    }
}

impl IntoFuture for Acquire {
    type Output = Result<Lease, Error>;
    type IntoFuture = RequestFuture<Lease>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Lease {
    /// Returns the fencing token, which is greater than that of every earlier holder.
    pub fn fence(&self) -> u64 {
        self.tenure.borrow().fence.0
    }

    /// Returns the time until the lease expires unless renewed, or zero if it was lost or released.
    pub fn remaining(&self) -> Duration {
        self.tenure.borrow().until.since(self.clock.now())
    }

    /// Waits until the lease is lost or released.
    pub async fn lost(&self) {
        self.expiring(Duration::ZERO).await;
    }

    /// Waits until at most `margin` remains on the lease.
    ///
    /// Renewal starts when two thirds of the TTL remain, so choose a smaller margin.
    pub async fn expiring(&self, margin: Duration) {
        let mut tenure = self.tenure.clone();
        while self.remaining() > margin {
            tokio::select! {
                Ok(()) = tenure.changed() => {}
                () = runtime::count_down(|| self.remaining().saturating_sub(margin)) => {}
            }
        }
    }

    /// Releases the lease. Does nothing if it is no longer held.
    ///
    /// # Errors
    /// The same as for [`Delete`](crate::Delete). After a failure, the lease becomes available when
    /// its TTL expires.
    pub async fn release(&self) -> Result<(), Error> {
        let (released, result) = oneshot::channel();
        let release =
            Release { result: Some(released), _pending: self.handle.releases.subscribe() };
        _ = self.handle.requests.send(release).await;
        result.await.unwrap_or(Ok(()))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        _ = self.requests.try_send(Release { result: None, _pending: self.releases.subscribe() });
    }
}

impl Driver {
    async fn run(mut self, wait: Duration, mut acquired: oneshot::Sender<Acquired>) {
        let release = match self.acquire(wait, &mut acquired).await {
            Ok(tenure) => {
                let (renewed, tenure) = watch::channel(tenure);
                _ = acquired.send(Ok(tenure));
                self.renew(renewed).await
            }
            Err(error) => {
                _ = acquired.send(Err(error));
                self.requests.recv().await
            }
        };
        let Some(mut release) = release else { return };
        let result = self.release().await;
        _ = release.result.take().map(|released| released.send(result));
    }

    async fn acquire(
        &mut self,
        wait: Duration,
        caller: &mut oneshot::Sender<Acquired>,
    ) -> Result<Tenure, Error> {
        while tokio::time::timeout(self.pause(), caller.closed()).await.is_err() {
            if let Err(error) = self.step().await {
                let may_pass = error.is_retryable() || matches!(error, Error::LeaseHeld { .. });
                if !may_pass || self.clock.elapsed() >= wait {
                    return Err(error);
                }
            }
            if let Some(tenure) = self.machine.tenure() {
                return Ok(tenure);
            }
        }
        Err(Error::Closed)
    }

    fn limits(&self) -> Limits {
        let allowed: Duration = self.target.deadline.min(self.machine.timeout());
        let is_held = self.machine.tenure().is_some();
        let purpose = if is_held { Purpose::Renewal } else { Purpose::Single };
        Limits { purpose, ..Limits::begin(&self.target.keyspace.profile, allowed) }
    }

    fn pause(&self) -> Duration {
        self.machine.request().0.since(self.clock.now())
    }

    /// Sends the machine's next request, and hands it the answer.
    async fn step(&mut self) -> Result<(), Error> {
        let limits = self.limits();
        let sent = self.clock.now();
        let Self { target, machine, clock, .. } = self;
        let LeaseRequest::Write(change) = machine.request().1 else {
            let found = target
                .get(target.level, limits)
                .await
                .inspect_err(|_| machine.on_failed(clock.now()))?;
            return match machine
                .on_read(clock.now(), found.version().zip(found.bytes().map(|value| &value[..])))
            {
                Occupant::None => Ok(()),
                Occupant::Holder(holder) => Err(Error::LeaseHeld { holder }),
                Occupant::OtherValue => Err(Error::message(
                    &"the key has a value that is not a lease; use another name, or delete it",
                )),
            };
        };
        let written = target.change(change, machine.value().clone(), limits).await;
        match written.map(|(written, _)| written.version()) {
            Ok(Some(version)) => machine.on_written(sent, clock.now(), version),
            Ok(None) | Err(Error::ConditionFailed { .. }) => machine.on_refused(),
            Err(error) => {
                machine.on_failed(clock.now());
                return Err(error);
            }
        }
        Ok(())
    }

    /// Renews until a release is requested. Returns `None` if the lease is lost first.
    async fn renew(&mut self, renewed: watch::Sender<Tenure>) -> Option<Release> {
        loop {
            let (clock, due) = (self.clock, self.machine.request().0);
            tokio::select! {
                biased;
                release = self.requests.recv() => {
                    renewed.send_modify(|tenure| tenure.until = MonoTime::ZERO);
                    return release;
                }
                () = runtime::count_down(move || due.since(clock.now())) => {}
            }
            if renewed.borrow().until <= self.clock.now() {
                return None;
            }
            if let Err(error) = self.step().await {
                tracing::debug!(%error, "the lease is not renewed yet");
            }
            renewed.send_modify(|tenure| *tenure = self.machine.tenure().unwrap_or(*tenure));
        }
    }

    async fn release(&mut self) -> Result<(), Error> {
        for _ in 1..RELEASE_ATTEMPTS {
            let result = self.try_release().await;
            let now = self.clock.now();
            let has_expired = self.machine.tenure().is_some_and(|tenure| tenure.until <= now);
            match result {
                // A renewal with an unknown outcome may have changed the version.
                Err(Error::ConditionFailed { .. }) => self.machine.on_refused(),
                Err(error) if error.is_retryable() && !has_expired => {
                    self.machine.on_failed(now);
                    tokio::time::sleep(self.pause()).await;
                }
                result => return result,
            }
        }
        match self.try_release().await {
            Err(Error::ConditionFailed { .. }) => Ok(()),
            result => result,
        }
    }

    async fn try_release(&mut self) -> Result<(), Error> {
        if self.machine.needs_release() && self.machine.release().is_none() {
            let read = self.step().await;
            // Finding another holder is no error here.
            if self.machine.needs_release() {
                read?;
            }
        }
        let Some(change) = self.machine.release() else { return Ok(()) };
        self.target.change(change, Bytes::new(), self.limits()).await.map(drop)
    }
}
