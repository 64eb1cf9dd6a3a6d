//! The connection state of one node.
//!
//! Part of the snapshot, which is immutable; the link in it is not. Routing reads [`Peer::condition`], dispatch asks
//! for [`Peer::link`].
//!
//! ```text
//!   Idle ── asked for ──► Dialing ── admitted ──► Up ── ended or released ──► Idle
//!                            │                      └─ ended and never heard, or rejected ──► Down
//!                            └── failed ──► Down ── backoff over, asked for ──► Dialing
//! ```
//!
//! Invariants
//! - At most one dial per node is in flight. It runs in its own task and survives request
//!   cancellation.
//! - During the backoff of a `Down` node, requests for its link fail immediately with the last dial
//!   error.
//!
//! No lock is held across an await.

use std::sync::Arc;
use std::time::Instant;

use atoll_protocol::dispatch::{Condition, redial_backoff};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Dialer, Link, STOPPING, Target};
use crate::error::Error;
use crate::runtime;

type Dialed = Option<Result<Arc<Link>, Error>>;

/// A node of the cluster. Shared by all snapshots that have it.
#[derive(Debug)]
pub(crate) struct Peer {
    target: Target,
    slot: Mutex<Slot>,
}

#[derive(Debug)]
struct Slot {
    phase: Phase,
    /// Dials that failed in a row.
    failures: u32,
    /// What became of the last connection.
    last: Last,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Last {
    /// There was none, or it is to be renewed.
    Fine,
    /// It broke, or could not be made.
    Broken,
}

#[derive(Debug)]
enum Phase {
    Idle,
    Dialing(watch::Receiver<Dialed>),
    Up(Arc<Link>),
    Down { until: Instant, error: Error },
}

impl Peer {
    /// A node that no request has asked for.
    pub(crate) fn new(target: Target) -> Self {
        let slot = Slot { phase: Phase::Idle, failures: 0, last: Last::Fine };
        Self { target, slot: Mutex::new(slot) }
    }

    /// Its address, and the identity that it must have.
    pub(crate) fn target(&self) -> &Target {
        &self.target
    }

    /// Uses `link`, which was made through a seed's address, unless there is one already.
    pub(crate) fn adopt(&self, link: &Arc<Link>) {
        assert_eq!(*link.node(), self.target.node, "a link belongs to the node that it names");
        let mut slot = self.slot.lock();
        let connected = matches!(&slot.phase, Phase::Up(known) if !known.is_closed());
        if !connected {
            *slot = Slot { phase: Phase::Up(Arc::clone(link)), failures: 0, last: Last::Fine };
        }
    }

    /// Drops `link`, whose node is too old or not part of the cluster, and treats that as a failed dial.
    pub(crate) fn reject(&self, link: &Arc<Link>, error: Error) {
        let mut slot = self.slot.lock();
        if slot.link().is_some_and(|current| Arc::ptr_eq(&current, link)) {
            slot.fail(runtime::now(), error);
        }
    }

    /// Stops using `link`, which closes once no request holds it. The node does not count as failed.
    pub(crate) fn release(&self, link: &Arc<Link>) {
        let mut slot = self.slot.lock();
        if slot.link().is_some_and(|current| Arc::ptr_eq(&current, link)) {
            *slot = Slot { phase: Phase::Idle, failures: 0, last: Last::Fine };
        }
    }

    /// Returns the connection state for routing.
    pub(crate) fn condition(&self, now: Instant) -> Condition {
        let mut slot = self.slot.lock();
        slot.settle(now);
        match &slot.phase {
            Phase::Idle | Phase::Dialing(_) if slot.last == Last::Broken => Condition::Away,
            Phase::Idle => Condition::Idle,
            Phase::Dialing(_) => Condition::Dialing,
            Phase::Up(link) => link.condition(now),
            Phase::Down { .. } => Condition::Down,
        }
    }

    /// Its link, which is dialled if need be.
    ///
    /// # Cancellation
    /// The dial goes on without the caller.
    pub(crate) async fn link(self: &Arc<Self>, dialer: &Dialer) -> Result<Arc<Link>, Error> {
        let mut dialed = match self.link_or_dial(dialer) {
            Ok(link) => return Ok(link),
            Err(Waiting::For(dialed)) => dialed,
            Err(Waiting::InVain(error)) => return Err(error),
        };
        let given_up = || Error::unreachable(self.target.node.as_str(), &"the dial was given up");
        match dialed.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or_else(|| Err(given_up())),
            Err(_) => Err(given_up()),
        }
    }

    /// Its link, if a request can use it now.
    pub(crate) fn usable_link(&self, now: Instant) -> Option<Arc<Link>> {
        let mut slot = self.slot.lock();
        slot.settle(now);
        slot.link()
    }

    /// Its link, if there is one.
    pub(crate) fn open_link(&self) -> Option<Arc<Link>> {
        self.slot.lock().link()
    }

    /// Starts a dial if the node is idle; does not wait.
    pub(crate) fn warm(self: &Arc<Self>, dialer: &Dialer) {
        // No request is waiting for the result.
        let _ = self.link_or_dial(dialer);
    }

    fn link_or_dial(self: &Arc<Self>, dialer: &Dialer) -> Result<Arc<Link>, Waiting> {
        let mut slot = self.slot.lock();
        slot.settle(runtime::now());
        match &slot.phase {
            Phase::Up(link) => Ok(Arc::clone(link)),
            Phase::Dialing(dialed) => Err(Waiting::For(dialed.clone())),
            Phase::Down { error, .. } => Err(Waiting::InVain(error.clone())),
            Phase::Idle => {
                let (done, dialed) = watch::channel(None);
                slot.phase = Phase::Dialing(dialed.clone());
                runtime::spawn(dial(Arc::clone(self), dialer.clone(), done));
                Err(Waiting::For(dialed))
            }
        }
    }
}

/// Why no link is available.
enum Waiting {
    For(watch::Receiver<Dialed>),
    InVain(Error),
}

impl Slot {
    fn link(&self) -> Option<Arc<Link>> {
        match &self.phase {
            Phase::Up(link) => Some(Arc::clone(link)),
            Phase::Idle | Phase::Dialing(_) | Phase::Down { .. } => None,
        }
    }

    /// Applies the state transitions caused by timers and closed connections.
    fn settle(&mut self, now: Instant) {
        let is_usable = |link: &Link| !(link.is_stopping() || link.is_closed() || link.is_due(now));
        if !matches!(&self.phase, Phase::Up(link) if is_usable(link)) {
            self.change_phase(now);
        }
    }

    #[cold]
    fn change_phase(&mut self, now: Instant) {
        match &self.phase {
            // Requests in flight keep the link until they complete.
            Phase::Up(link) if link.is_stopping() => {
                let error = Error::unreachable(link.node().as_str(), &STOPPING);
                self.fail(now, error);
            }
            Phase::Up(link) if link.is_closed() && link.was_heard() => {
                *self = Self { phase: Phase::Idle, failures: 0, last: Last::Broken };
            }
            // Requests in flight complete on the old link.
            Phase::Up(link) if !link.is_closed() && link.is_due(now) => {
                *self = Self { phase: Phase::Idle, failures: 0, last: Last::Fine };
            }
            Phase::Up(link) if link.is_closed() => {
                let reason = "it ended the connection without an answer";
                let error = Error::unreachable(link.node().as_str(), &reason);
                self.fail(now, error);
            }
            Phase::Down { until, .. } if *until <= now => self.phase = Phase::Idle,
            Phase::Dialing(dialed)
                if dialed.has_changed().is_err() && dialed.borrow().is_none() =>
            {
                self.phase = Phase::Idle;
            }
            Phase::Idle | Phase::Dialing(_) | Phase::Up(_) | Phase::Down { .. } => {}
        }
    }

    fn fail(&mut self, now: Instant, error: Error) {
        let backoff = redial_backoff(self.failures);
        self.failures = self.failures.saturating_add(1);
        (self.phase, self.last) = (Phase::Down { until: now + backoff, error }, Last::Broken);
    }
}

async fn dial(peer: Arc<Peer>, dialer: Dialer, done: watch::Sender<Dialed>) {
    let outcome = dialer.dial_node(&peer.target).await;
    {
        let mut slot = peer.slot.lock();
        match &outcome {
            // A seed's link may have been adopted meanwhile; the newer one is as good.
            Ok(link) => (slot.phase, slot.last) = (Phase::Up(Arc::clone(link)), Last::Fine),
            Err(_) if matches!(&slot.phase, Phase::Up(known) if !known.is_closed()) => {}
            Err(error) => {
                tracing::debug!(node = %peer.target.node, %error, "dial failed");
                slot.fail(runtime::now(), error.clone());
            }
        }
    }
    done.send_replace(Some(outcome));
}
