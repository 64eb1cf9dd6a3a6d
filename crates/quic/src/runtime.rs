//! Tasks and timers: combines a runtime with the spawner that the endpoint's owner supplies.
//!
//! The node spawns through `tasks.rs` (tasks are named and joined, and a panic stops the process); the SDK passes a plain
//! function. quinn's drivers use the same spawner, because an unnoticed panic in one would leave the process running but
//! unreachable.
//!
//! Invariants
//! - This crate never spawns in any other way, and neither does quinn on its behalf.
//! - This crate and quinn get all timers and monotonic time from the endpoint's runtime: tokio, or that of its `Environment`.
//! - Every task exits after its endpoint is closed or dropped, so none needs to be cancelled. Cancelling tasks before
//!   `Endpoint::wait_idle` returns can prevent close frames from reaching the peers.
//!
//! Task names: `quic.driver` (one per socket and per connection), `quic.acceptor`, `quic.handshake`,
//! `quic.writer` (one per connection, and another for large frames), `quic.emulator`.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};

/// A task: runs until it ends by itself.
pub type BoxFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts a task under a name. Without an `Environment` it is called inside of a tokio runtime with timers and I/O enabled.
pub type Spawner = Arc<dyn Fn(&'static str, BoxFuture) + Send + Sync>;

/// A quinn runtime that starts its tasks through a [`Spawner`].
pub(crate) struct SpawnerRuntime {
    spawner: Spawner,
    base: Arc<dyn Runtime>,
}

impl SpawnerRuntime {
    /// A runtime whose tasks come from `spawner`, and everything else from `base` or, without one, from tokio.
    pub(crate) fn new(spawner: Spawner, base: Option<Arc<dyn Runtime>>) -> Self {
        Self { spawner, base: base.unwrap_or_else(|| Arc::new(TokioRuntime)) }
    }
}

impl Runtime for SpawnerRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        self.base.new_timer(at)
    }

    fn spawn(&self, future: BoxFuture) {
        (self.spawner)("quic.driver", future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        self.base.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        self.base.now()
    }
}

impl fmt::Debug for SpawnerRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SpawnerRuntime")
    }
}

/// Resolves at `at`.
pub(crate) async fn sleep_until(runtime: &dyn Runtime, at: Instant) {
    let mut timer = runtime.new_timer(at);
    std::future::poll_fn(|cx| timer.as_mut().poll(cx)).await;
}

/// Runs `work` with a timeout. Returns `None` if it times out.
///
/// # Cancellation
/// Cancel safe if `work` is.
pub(crate) async fn timeout<T>(
    runtime: &dyn Runtime,
    span: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = sleep_until(runtime, runtime.now() + span) => None,
    }
}
