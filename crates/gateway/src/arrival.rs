//! How long input has waited in the kernel: to be accepted, and then to be read.
//!
//! Invariant: a wait is never overestimated. Where the system does not report it, it is zero.
//!
//! Source: `docs/internals/decisions/0100-gateways-under-overload.md`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_platform::TcpInput;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Shorter waits are ignored. The kernel's clock ticks every 1 to 10 ms.
const RESOLUTION: Duration = Duration::from_millis(20);

/// Since when the last request of a connection has waited for the gateway.
#[derive(Default)]
pub(crate) struct Arrival {
    nanos: AtomicU64,
    /// Set once the connection has a response to send.
    pub(crate) has_response: AtomicBool,
}

/// When a caller was last found to have closed its connection before the first response.
pub(crate) type GaveUp = Arc<Mutex<Option<MonoTime>>>;

/// A socket that updates an [`Arrival`].
pub(crate) struct Timed<'a> {
    tcp: &'a mut TcpStream,
    env: &'a Env,
    arrival: Arc<Arrival>,
    last_read: Option<MonoTime>,
    is_blocked: bool,
    /// `None` after the first response.
    gave_up: Option<&'a GaveUp>,
}

impl Arrival {
    /// Notes that no request has waited for the gateway before `at`. A pipelined one waits for its predecessor instead.
    pub(crate) fn note(&self, at: MonoTime) {
        self.nanos.fetch_max(at.as_nanos(), Relaxed);
    }

    fn time(&self) -> MonoTime {
        MonoTime::from_nanos(self.nanos.load(Relaxed))
    }

    pub(crate) fn waited(&self, now: MonoTime) -> Duration {
        now.since(self.time()).saturating_sub(RESOLUTION)
    }
}

impl<'a> Timed<'a> {
    pub(crate) fn new(
        tcp: &'a mut TcpStream,
        env: &'a Env,
        arrival: Arc<Arrival>,
        gave_up: Option<&'a GaveUp>,
    ) -> Self {
        Self { tcp, env, arrival, last_read: None, is_blocked: false, gave_up }
    }

    /// Called before each write.
    fn check_caller(&mut self) {
        if let Some(gave_up) = self.gave_up.take_if(|_| self.arrival.has_response.load(Relaxed))
            && TcpInput::of(self.tcp).has_ended
        {
            *gave_up.lock() = Some(self.env.mono());
        }
    }

    /// A client that does not read its responses delays its own requests.
    fn note_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if std::mem::replace(&mut self.is_blocked, written.is_pending()) {
            self.arrival.note(self.env.mono());
        }
        written
    }
}

impl AsyncRead for Timed<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut *self.tcp).poll_read(context, buffer))?;
        if buffer.filled().len() > before {
            let now = self.env.mono();
            // A busy connection saves the system call.
            let is_busy =
                self.last_read.replace(now).is_some_and(|last| now.since(last) < RESOLUTION);
            let age = if is_busy { Duration::ZERO } else { TcpInput::of(self.tcp).age };
            self.arrival.note(MonoTime::ZERO.after(now.since(MonoTime::ZERO).saturating_sub(age)));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Timed<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_caller();
        let written = Pin::new(&mut *self.tcp).poll_write(context, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_caller();
        let written = Pin::new(&mut *self.tcp).poll_write_vectored(context, slices);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.tcp).poll_shutdown(context)
    }
}
