//! Accepts the connections of one listener, and chooses the order in which they start.
//!
//! A caller that times out connects again, so an overload brings a flood of connections. Each costs about as much CPU time as a request.
//!
//! 1. The kernel's queue is emptied in every round of the scheduler, into a queue that can be taken from both ends.
//! 2. A few connections start in each round, so that established ones keep most of the CPU. The oldest start first.
//! 3. Once callers have begun to give up, most turns go to the newest connections, whose callers still wait.
//! 4. While the queue is full of old connections, the kernel's queue is short. What it drops was never received.
//!
//! Invariant: every accepted connection starts, even if its caller has closed it.
//!
//! Source: `docs/internals/decisions/0100-gateways-under-overload.md`.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::runtime::tasks::Tasks;
use atoll_platform::TcpInput;
use atoll_protocol::time::MonoTime;
use futures_util::FutureExt;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::coop::unconstrained;

/// Connections that the kernel queues; Linux allows no more by default.
pub(crate) const BACKLOG: u16 = 4_096;

/// The same while the gateway's own queue is full.
const SHORT_BACKLOG: u16 = 64;

/// The maximum number of accepted connections that have not started.
const QUEUED_MAX: usize = 2_048;

/// The connections that start in one round of the scheduler.
const STARTS_PER_ROUND: usize = 8;

/// How many of them are the oldest, while callers give up.
const OLDEST_PER_ROUND: usize = 1;

/// A connection that is closed after waiting this long counts as abandoned.
const LATE: Duration = Duration::from_millis(250);

/// Pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// What serves the connections of a listener.
pub(crate) trait Server: Send + 'static {
    fn start(&self, stream: TcpStream, remote: SocketAddr);

    /// How many more connections fit below the limit.
    fn room(&self) -> usize;

    /// Reports that a caller has closed its connection before that could start.
    fn on_abandoned(&self);
}

struct Accepted {
    stream: TcpStream,
    remote: SocketAddr,
    at: MonoTime,
}

struct Acceptor<S> {
    listener: TcpListener,
    server: S,
    env: Env,
    queue: VecDeque<Accepted>,
    /// Whether the last of the oldest connections was abandoned.
    prefers_newest: bool,
    backlog: u16,
}

/// Accepts connections until `listeners` stop, and then those that the kernel has queued.
pub(crate) async fn accept(listener: TcpListener, server: impl Server, env: Env, listeners: Tasks) {
    let queue = VecDeque::new();
    let mut acceptor =
        Acceptor { listener, server, env, queue, prefers_newest: false, backlog: BACKLOG };
    let mut stopped = pin!(listeners.cancelled());
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stopped => break,
            accepted = acceptor.round() => accepted,
        };
        if let Err(error) = accepted {
            tracing::warn!(%error, "the gateway cannot accept a connection");
            tokio::time::sleep(ACCEPT_RETRY).await;
        }
        // Lets the new connections authenticate, and evicted ones close.
        tokio::task::yield_now().await;
    }
    acceptor.finish();
}

impl<S: Server> Acceptor<S> {
    async fn round(&mut self) -> io::Result<()> {
        if self.queue.is_empty() {
            let (stream, remote) = self.listener.accept().await?;
            self.queue.push_back(Accepted { stream, remote, at: self.env.mono() });
        }
        // At the connection limit, each new connection replaces an old one, so they come one at a time.
        let capacity = self.server.room().clamp(1, QUEUED_MAX);
        let filled = self.fill(capacity);
        self.fit_backlog(capacity);
        self.start_some();
        filled
    }

    fn fill(&mut self, capacity: usize) -> io::Result<()> {
        let at = self.env.mono();
        while self.queue.len() < capacity
            && let Some(accepted) = unconstrained(self.listener.accept()).now_or_never()
        {
            let (stream, remote) = accepted?;
            self.queue.push_back(Accepted { stream, remote, at });
        }
        Ok(())
    }

    /// A long queue in the kernel would hide the new connections behind thousands of abandoned ones.
    fn fit_backlog(&mut self, capacity: usize) {
        let backlog = match self.queue.len() {
            // The kernel's queue is filling already, so this does not wait for the first caller to give up.
            length if length >= capacity && self.is_late() => SHORT_BACKLOG,
            length if length <= capacity.div_ceil(2) => BACKLOG,
            _ => return,
        };
        if backlog != self.backlog && SockRef::from(&self.listener).listen(backlog.into()).is_ok() {
            self.backlog = backlog;
        }
    }

    fn is_late(&self) -> bool {
        self.queue.front().is_some_and(|oldest| self.env.mono().since(oldest.at) > LATE)
    }

    fn start_some(&mut self) {
        for turn in 0..STARTS_PER_ROUND {
            let next = if turn < OLDEST_PER_ROUND || !self.prefers_newest {
                self.take_oldest()
            } else {
                self.queue.pop_back()
            };
            let Some(Accepted { stream, remote, .. }) = next else { return };
            self.server.start(stream, remote);
        }
    }

    fn take_oldest(&mut self) -> Option<Accepted> {
        let is_late = self.is_late();
        let oldest = self.queue.pop_front()?;
        self.prefers_newest = is_late && TcpInput::of(&oldest.stream).has_ended;
        if self.prefers_newest {
            self.server.on_abandoned();
        }
        Some(oldest)
    }

    /// Closing a listener resets its queued connections, whose clients may have sent requests.
    fn finish(self) {
        for Accepted { stream, remote, .. } in self.queue {
            self.server.start(stream, remote);
        }
        let Ok(listener) = self.listener.into_std() else { return };
        let queued: Vec<_> = (0..BACKLOG).map_while(|_| listener.accept().ok()).collect();
        drop(listener);
        for (stream, remote) in queued {
            if let Ok(stream) =
                stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream))
            {
                self.server.start(stream, remote);
            }
        }
    }
}
