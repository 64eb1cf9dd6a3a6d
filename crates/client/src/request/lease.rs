//! Leases: drives `protocol::serial::lease` with the SDK's clock, and renews in a background task.
//!
//! Invariant: whether a lease is held follows from the clock and the last renewal, so a stalled task cannot prolong it.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use atoll_protocol::serial::lease::{LeaseMachine, LeaseRequest, Occupant, Tenure};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::{RequestFuture, Target};
use crate::error::Error;
use crate::runtime;

/// A renewal needs a round trip within the TTL, and a crashed holder blocks the lease for as long.
const TTL: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3_600);

/// Receives the result of a release.
type Released = oneshot::Sender<Result<(), Error>>;

/// A request to acquire a lease, created by [`Keyspace::lease`](crate::Keyspace::lease). Awaiting
/// it waits until the lease is available and returns a [`Lease`].
///
/// Requires a serial keyspace.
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
/// A paused process can resume after its lease has expired. The protected resource should therefore
/// reject any [fencing token](Self::fence) lower than the highest that it has seen.
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    origin: Instant,
    tenure: watch::Receiver<Tenure>,
    release: mpsc::Sender<Released>,
}

struct Driver {
    target: Target,
    machine: LeaseMachine,
    origin: Instant,
}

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
        let Self { mut target, ttl, wait, label } = self;
        if !TTL.contains(&ttl) {
            return Err(Error::message(&format!(
                "the TTL of a lease must be from 1 second to 7 days, not {ttl:?}"
            )));
        }
        // Leaves time to renew at another node.
        target.deadline = target.deadline.min((ttl / 3).max(*TTL.start()));
        let (machine, origin) =
            (LeaseMachine::new(ttl, runtime::prng().bits(), &label), runtime::now());
        let mut driver = Driver { target, machine, origin };
        loop {
            tokio::time::sleep(driver.pause()).await;
            match driver.step().await {
                Err(error) if now(origin).since(MonoTime::ZERO) >= wait => return Err(error),
                Err(error)
                    if !error.is_retryable() && !matches!(error, Error::LeaseHeld { .. }) =>
                {
                    return Err(error);
                }
                Ok(()) | Err(_) => {}
            }
            if let Some(tenure) = driver.machine.tenure() {
                let ((renewed, tenure), (release, asked)) =
                    (watch::channel(tenure), mpsc::channel(1));
                runtime::spawn(driver.renew(renewed, asked));
                return Ok(Lease { origin, tenure, release });
            }
        }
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
        self.tenure.borrow().until.since(now(self.origin))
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
        while let Some(left) = self.remaining().checked_sub(margin).filter(|left| !left.is_zero()) {
            tokio::select! {
                Ok(()) = tenure.changed() => {}
                () = tokio::time::sleep(left) => {}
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
        _ = self.release.send(released).await;
        result.await.unwrap_or(Ok(()))
    }
}

impl Driver {
    fn pause(&self) -> Duration {
        self.machine.request().0.since(now(self.origin))
    }

    /// Sends the machine's next request, and hands it the answer.
    async fn step(&mut self) -> Result<(), Error> {
        let (Self { target, machine, origin }, sent) = (&mut *self, runtime::now());
        let LeaseRequest::Write(change) = machine.request().1 else {
            let found = target
                .get(target.level, target.begin())
                .await
                .inspect_err(|_| machine.on_failed(now(*origin)))?;
            return match machine
                .on_read(now(*origin), found.version().zip(found.bytes().map(|value| &value[..])))
            {
                Occupant::None => Ok(()),
                Occupant::Holder(holder) => Err(Error::LeaseHeld { holder }),
                Occupant::OtherValue => Err(Error::message(
                    &"the key has a value that is not a lease; use another name, or delete it",
                )),
            };
        };
        let written = target.change(change, machine.value().clone(), target.begin()).await;
        match written.map(|(written, _)| written.version()) {
            Ok(Some(version)) => {
                machine.on_written(MonoTime::ZERO.after(sent - *origin), now(*origin), version)
            }
            Ok(None) | Err(Error::ConditionFailed { .. }) => machine.on_refused(),
            Err(error) => {
                machine.on_failed(now(*origin));
                return Err(error);
            }
        }
        Ok(())
    }

    async fn renew(mut self, renewed: watch::Sender<Tenure>, mut asked: mpsc::Receiver<Released>) {
        let released = loop {
            if let Ok(released) = tokio::time::timeout(self.pause(), asked.recv()).await {
                break released;
            }
            if renewed.borrow().until <= now(self.origin) {
                return;
            }
            if let Err(error) = self.step().await {
                tracing::debug!(%error, "the lease is not renewed yet");
            }
            renewed.send_modify(|tenure| *tenure = self.machine.tenure().unwrap_or(*tenure));
        };
        renewed.send_modify(|tenure| tenure.until = MonoTime::ZERO);
        let result = self.release().await;
        _ = released.map(|released| released.send(result));
    }

    async fn release(&mut self) -> Result<(), Error> {
        if self.machine.release().is_none() {
            self.step().await?;
        }
        let Some(change) = self.machine.release() else { return Ok(()) };
        match self.target.change(change, Bytes::new(), self.target.begin()).await {
            Ok(_) | Err(Error::ConditionFailed { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn now(origin: Instant) -> MonoTime {
    MonoTime::ZERO.after(runtime::now() - origin)
}
