//! A timer on virtual time.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::Exec;
use super::process::{Event, Owner};

/// A future that resolves at a given simulated time. Suspending the machine postpones it.
pub(super) struct Sleep {
    exec: Exec,
    owner: Owner,
    at: u64,
    /// The total time for which the machine had been suspended when `at` was computed. Any further suspension postpones `at`.
    suspended_nanos: u64,
    /// The task to wake; `None` before the first poll.
    slot: Option<Arc<Mutex<Option<Waker>>>>,
}

impl Sleep {
    pub(super) fn new(exec: Exec, owner: Owner, at: u64, suspended_nanos: u64) -> Self {
        Self { exec, owner, at, suspended_nanos, slot: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let mut state = this.exec.shared.state.lock();
        let delay = state.suspended_nanos(this.owner.process) - this.suspended_nanos;
        if delay > 0 {
            this.suspended_nanos += delay;
            this.at = this.at.saturating_add(delay);
            this.slot = None;
        }
        if state.now >= this.at {
            return Poll::Ready(());
        }
        if let Some(slot) = &this.slot {
            *slot.lock() = Some(context.waker().clone());
            return Poll::Pending;
        }
        let slot = Arc::new(Mutex::new(Some(context.waker().clone())));
        let told = Arc::clone(&slot);
        let wake = move || {
            let waker = told.lock().take();
            if let Some(waker) = waker {
                waker.wake();
            }
        };
        state.schedule(this.at, Event { owner: Some(this.owner), action: Box::new(wake) });
        drop(state);
        this.slot = Some(slot);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(slot) = &self.slot {
            *slot.lock() = None;
        }
    }
}
