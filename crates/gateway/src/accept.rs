//! Accepts the connections of one listener, and chooses the order in which they start.
//!
//! A caller that times out connects again, so an overload brings a flood of connections. Each costs about as much CPU time as a request.
//!
//! 1. The kernel's queue is emptied in every round of the scheduler, into a queue that can be taken from both ends.
//! 2. A few connections start in each round, so that established ones keep most of the CPU. The oldest start first.
//! 3. Once callers have begun to give up, most turns go to the newest connections, whose callers still wait.
//! 4. While the queue is full of old connections, the kernel's queue is short. What it drops was never received.
//! 5. If HTTPS callers give up, and connections keep arriving faster than their handshakes end, the late ones are closed.
//!
//! Invariant: every connection that can have a request starts, even if its caller has closed it. Closed ones start in the order of their arrival.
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
use atoll_protocol::limits::KEY_TIMEOUT_DEFAULT;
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
const QUEUED_MAX: usize = 4_096;

/// The most connections that start in one round of the scheduler.
const STARTS_PER_ROUND: usize = 4;

/// After a longer round, only one starts: the established connections already have more requests than the CPU can answer.
const LONG_ROUND: Duration = Duration::from_millis(70);

/// A connection that is closed after waiting this long counts as abandoned.
const LATE: Duration = Duration::from_millis(250);

/// So many arrivals within [`LATE`], behind a connection that has waited for a whole default timeout, are no pool that starts.
const FLOOD_ARRIVALS: usize = 32;

/// Pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// What serves the connections of a listener.
pub(crate) trait Server: Send + 'static {
    fn start(&self, stream: TcpStream, remote: SocketAddr);

    /// How many more connections fit below the limit.
    fn room(&self) -> usize;

    /// Whether excess requests are refused at little cost. Otherwise, more connections only take CPU time from the others.
    fn refuses_cheaply(&self) -> bool;

    /// When a caller last gave up on a request; `None` without TLS, where a request can arrive before its connection has started.
    fn left_tls_at(&self) -> Option<MonoTime>;

    /// Reports how many connections wait after a round.
    fn on_round(&self, waiting: usize);

    /// Reports that a connection was closed before it could start.
    fn on_abandoned(&self);
}

struct Accepted {
    stream: TcpStream,
    remote: SocketAddr,
    at: MonoTime,
}

impl Accepted {
    fn is_late(&self, now: MonoTime) -> bool {
        now.since(self.at) > LATE
    }
}

struct Acceptor<S> {
    listener: TcpListener,
    server: S,
    env: Env,
    queue: VecDeque<Accepted>,
    /// Whether the last of the oldest connections was abandoned. They then get one start in [`STARTS_PER_ROUND`].
    is_abandoned: bool,
    starts: usize,
    round_began: MonoTime,
    /// When late handshakes were last closed.
    shed_at: Option<MonoTime>,
    backlog: u16,
}

/// Accepts connections until `listeners` stop, and then those that the kernel has queued.
pub(crate) async fn accept(listener: TcpListener, server: impl Server, env: Env, listeners: Tasks) {
    let mut acceptor = Acceptor::new(listener, server, env);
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
    fn new(listener: TcpListener, server: S, env: Env) -> Self {
        Self {
            listener,
            server,
            round_began: env.mono(),
            env,
            queue: VecDeque::new(),
            is_abandoned: false,
            starts: 0,
            shed_at: None,
            backlog: BACKLOG,
        }
    }

    async fn round(&mut self) -> io::Result<()> {
        if self.queue.is_empty() {
            // No round may follow for a long time, and the next burst needs the whole backlog.
            self.set_backlog(BACKLOG);
            let (stream, remote) = self.listener.accept().await?;
            (self.round_began, self.is_abandoned) = (self.env.mono(), false);
            self.queue.push_back(Accepted { stream, remote, at: self.round_began });
        }
        // At the connection limit, each new connection replaces an old one, so they come one at a time.
        let capacity = self.server.room().clamp(1, QUEUED_MAX);
        let filled = self.fill(capacity);
        self.shed_handshakes(self.env.mono());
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

    /// A pool gives each new connection to the request that has waited longest. That times out and closes it, unless failed attempts end the waits.
    fn shed_handshakes(&mut self, now: MonoTime) {
        let Some((oldest, left_at)) = self.queue.front().zip(self.server.left_tls_at()) else {
            return;
        };
        let late = self.queue.partition_point(|accepted| accepted.is_late(now));
        let begins = now.since(left_at) < KEY_TIMEOUT_DEFAULT
            && now.since(oldest.at) > KEY_TIMEOUT_DEFAULT
            && self.queue.len() - late >= FLOOD_ARRIVALS;

        if late > 0 && (begins || self.is_shedding(now)) {
            self.queue.drain(..late).for_each(|_| self.server.on_abandoned());
            self.shed_at = Some(now);
        }
    }

    fn is_shedding(&self, now: MonoTime) -> bool {
        self.shed_at.is_some_and(|at| now.since(at) < KEY_TIMEOUT_DEFAULT)
    }

    /// A long queue in the kernel would hide the new connections behind thousands of abandoned ones.
    fn fit_backlog(&mut self, capacity: usize) {
        let backlog = match self.queue.len() {
            _ if self.is_shedding(self.env.mono()) => SHORT_BACKLOG,
            length if length >= capacity && self.is_late() => SHORT_BACKLOG,
            length if length <= capacity.div_ceil(2) => BACKLOG,
            _ => return,
        };
        self.set_backlog(backlog);
    }

    fn set_backlog(&mut self, backlog: u16) {
        if backlog != self.backlog && SockRef::from(&self.listener).listen(backlog.into()).is_ok() {
            self.backlog = backlog;
        }
    }

    fn is_late(&self) -> bool {
        self.queue.front().is_some_and(|oldest| oldest.is_late(self.env.mono()))
    }

    fn start_some(&mut self) {
        let now = self.env.mono();
        let is_long = now.since(std::mem::replace(&mut self.round_began, now)) > LONG_ROUND;
        let starts = if is_long || !self.server.refuses_cheaply() { 1 } else { STARTS_PER_ROUND };
        for _ in 0..starts {
            self.starts += 1;
            let may_pass = self.is_abandoned && !self.starts.is_multiple_of(STARTS_PER_ROUND);
            // A client that expects no reply closes each connection, and its writes must keep their order.
            let newest = self
                .queue
                .pop_back_if(|newest| may_pass && !TcpInput::of(&newest.stream).has_ended);
            let next = newest.or_else(|| self.take_oldest());
            let Some(Accepted { stream, remote, .. }) = next else { break };
            self.server.start(stream, remote);
        }
        self.server.on_round(self.queue.len());
    }

    fn take_oldest(&mut self) -> Option<Accepted> {
        let is_late = self.is_late();
        let oldest = self.queue.pop_front()?;
        self.is_abandoned = is_late && TcpInput::of(&oldest.stream).has_ended;
        if self.is_abandoned {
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

#[cfg(test)]
mod tests {
    use atoll_node::runtime::env::RealEnv;
    use parking_lot::Mutex;

    use super::*;

    /// Records the ports of the connections that start, and has the time at which a caller gave up.
    #[derive(Default)]
    struct Started(Mutex<Vec<u16>>, Option<MonoTime>);

    impl Server for Started {
        fn start(&self, _: TcpStream, remote: SocketAddr) {
            self.0.lock().push(remote.port());
        }

        fn room(&self) -> usize {
            QUEUED_MAX
        }

        fn refuses_cheaply(&self) -> bool {
            false
        }

        fn left_tls_at(&self) -> Option<MonoTime> {
            self.1
        }

        fn on_round(&self, _: usize) {}

        fn on_abandoned(&self) {}
    }

    #[tokio::test]
    async fn an_open_connection_passes_closed_ones_which_keep_their_order() {
        if !atoll_platform::USES_LINUX {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, env) = (listener.local_addr().unwrap(), RealEnv::create());
        let mut acceptor = Acceptor::new(listener, Started::default(), env);
        let (mut ports, mut open) = (Vec::new(), None);
        for _ in 0..6 {
            let client = TcpStream::connect(address).await.unwrap();
            ports.push(client.local_addr().unwrap().port());
            // This closes the previous one.
            open = Some(client);
            let (stream, remote) = acceptor.listener.accept().await.unwrap();
            acceptor.queue.push_back(Accepted { stream, remote, at: acceptor.env.mono() });
        }
        for closed in acceptor.queue.iter().take(5) {
            assert_eq!(closed.stream.peek(&mut [0]).await.unwrap(), 0);
        }
        while !acceptor.queue.is_empty() {
            acceptor.is_abandoned = true;
            acceptor.start_some();
        }
        ports.rotate_right(1);
        assert_eq!((acceptor.server.0.into_inner(), open.is_some()), (ports, true));
    }

    #[tokio::test]
    async fn late_handshakes_are_closed_only_while_callers_give_up_and_more_arrive() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut acceptor = Acceptor::new(listener, Started::default(), RealEnv::create());
        let now = MonoTime::ZERO.after(KEY_TIMEOUT_DEFAULT * 2);
        let old = MonoTime::ZERO;
        for (count, at, gave_up, left) in
            [(40, old, now, 40), (1, now, now, 41), (31, now, old, 72), (0, now, now, 32)]
        {
            acceptor.server.1 = Some(gave_up);
            for _ in 0..count {
                let _client = TcpStream::connect(address).await.unwrap();
                let (stream, remote) = acceptor.listener.accept().await.unwrap();
                acceptor.queue.push_back(Accepted { stream, remote, at });
            }
            acceptor.shed_handshakes(now);
            assert_eq!(acceptor.queue.len(), left);
        }
        acceptor.shed_handshakes(now.after(LATE * 2));
        assert!(acceptor.queue.is_empty());
    }
}
