//! quinn's runtime on an [`Env`]: its timers and its monotonic clock.
//!
//! quinn uses `std::time::Instant`, which cannot be built from a number. All instants are therefore `base + virtual time`, for
//! one real base instant. Only differences matter, so the base may differ between processes.

use std::fmt;
use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use atoll_node::runtime::env::{BoxFuture, Env};
use atoll_protocol::time::MonoTime;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime};

/// Implements quinn's runtime with the clock and timers of a simulated process.
pub(super) struct EnvRuntime {
    env: Env,
    base: Instant,
}

/// A resettable timer.
struct EnvTimer {
    env: Env,
    base: Instant,
    at: MonoTime,
    /// Created lazily on poll, because quinn resets the timer for almost every packet.
    sleep: Option<BoxFuture<'static, ()>>,
}

impl EnvRuntime {
    /// A runtime on `env`.
    #[expect(clippy::disallowed_methods, reason = "an opaque base; only differences to it count")]
    pub(super) fn new(env: Env) -> Self {
        Self { env, base: Instant::now() }
    }
}

impl Runtime for EnvRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let (env, base) = (self.env.clone(), self.base);
        Box::pin(EnvTimer { env, base, at: virtual_time(base, at), sleep: None })
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.env.spawn("quic.driver", task);
    }

    fn wrap_udp_socket(&self, _: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "the simulator has no sockets"))
    }

    fn now(&self) -> Instant {
        self.base + Duration::from_nanos(self.env.mono().as_nanos())
    }
}

impl AsyncTimer for EnvTimer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        let at = virtual_time(self.base, at);
        if at != self.at {
            self.at = at;
            self.sleep = None;
        }
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.env.mono() >= self.at {
            return Poll::Ready(());
        }
        let Self { env, at, sleep, .. } = &mut *self;
        let polled = sleep.get_or_insert_with(|| env.sleep_until(*at)).as_mut().poll(cx);
        if polled.is_ready() {
            self.sleep = None;
        }
        polled
    }
}

/// The virtual time that quinn means by `at`.
fn virtual_time(base: Instant, at: Instant) -> MonoTime {
    let since = at.saturating_duration_since(base).as_nanos();
    MonoTime::from_nanos(u64::try_from(since).unwrap_or(u64::MAX))
}

impl fmt::Debug for EnvRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EnvRuntime")
    }
}

impl fmt::Debug for EnvTimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnvTimer").field("at", &self.at).finish_non_exhaustive()
    }
}
