//! Limits the connections of a TCP driver. Each carries one request at a time, so there is no pipelining.
//!
//! The wait for a connection has a timeout of its own. Otherwise a full queue would leave each request too little time for its
//! reply, and every timeout would cost a connection.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_client::ErrorKind;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use super::{Counters, Failure};
use crate::clock;

/// An unused connection is replaced after this time, before a server or proxy closes it. Atoll's gateways wait 75 s.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(50);

/// The turns to use a connection.
pub(super) struct Pool {
    turns: Semaphore,
    waits: AtomicU64,
}

impl Pool {
    pub(super) fn new(connections: usize) -> Self {
        Self { turns: Semaphore::new(connections), waits: AtomicU64::new(0) }
    }

    /// Waits until a connection is free. The wait is part of the request's latency.
    pub(super) async fn turn(&self, timeout: Duration) -> Result<SemaphorePermit<'_>, Failure> {
        if let Ok(turn) = self.turns.try_acquire() {
            return Ok(turn);
        }
        self.waits.fetch_add(1, Ordering::Relaxed);
        match timeout_at(after(timeout), self.turns.acquire()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(Failure::new(
                ErrorKind::Deadline,
                "all connections were busy until the deadline",
            )),
        }
    }

    pub(super) fn counters(&self) -> Counters {
        Counters { retries: 0, connection_waits: self.waits.load(Ordering::Relaxed) }
    }
}

/// The time at which `timeout` ends if it begins now.
pub(super) fn after(timeout: Duration) -> Instant {
    (clock::now() + timeout).into()
}
