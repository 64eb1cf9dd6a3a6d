//! Accepts the connections of one listener, and chooses the order in which they start.
//!
//! A caller that times out connects again, so an overload brings a flood of connections. Each costs about as much CPU time as a request.
//!
//! 1. The kernel's queue is emptied into one that can be taken from both ends. In a flood, that gets a bounded share of the time.
//! 2. One connection starts in each round of the scheduler, so that established ones go first. The oldest start first.
//! 3. Once callers have begun to give up, most turns go to the newest connections, whose callers still wait.
//! 4. The rest of a flood is dropped as the protocol allows ([`Excess`]).
//!
//! Invariant: a Redis or memcached connection that can have a command starts, even if its caller has closed it. Closed ones start in
//! the order of their arrival.
//!
//! Source: `docs/internals/decisions/0100-gateways-under-overload.md`.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::pin::pin;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::runtime::tasks::Tasks;
use atoll_platform::TcpInput;
use atoll_protocol::limits::KEY_TIMEOUT_DEFAULT;
use atoll_protocol::time::MonoTime;
use socket2::SockRef;
use tokio::net::TcpListener;

/// Connections that the kernel queues; Linux allows no more by default.
pub(crate) const BACKLOG: u16 = 4_096;

/// The same while the kernel is to drop the excess.
const SHORT_BACKLOG: u16 = 64;

/// The maximum number of accepted connections that have not started.
const QUEUED_MAX: usize = 4_096;

/// Once callers give up, the oldest connection gets one start in so many.
const OLDEST_TURN: usize = 4;

/// A connection that has waited this long is late. Its request would have three quarters of the default timeout left.
const LATE: Duration = Duration::from_millis(250);

/// So many arrivals within [`LATE`], behind a connection that has waited for a whole default timeout, are no pool that starts.
const FLOOD_ARRIVALS: usize = 32;

/// A flood ends this long after a caller last gave up, because callers that retry at once would keep it going.
const FLOOD_MAX: Duration = Duration::from_secs(30);

/// Pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// What serves the connections of a listener.
pub(crate) trait Server: Send + 'static {
    fn start(&self, stream: TcpStream, remote: SocketAddr);

    /// How many more connections fit below the limit.
    fn room(&self) -> usize;

    /// When a caller last gave up on a connection that had started.
    fn gave_up_at(&self) -> Option<MonoTime>;

    /// Reports that a connection was closed before it could start.
    fn on_abandoned(&self);
}

/// What happens to the connections of a flood that cannot start in time.
///
/// Go's HTTP pool gives each free connection to the request that has waited longest for one. That request times out and closes it,
/// unless connection attempts end early. So the kernel's drops, which cost nothing, suit only the other protocols.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Excess {
    /// The kernel drops attempts while the queue is full. A client may expect no reply, so all that it has sent must run.
    Ignored,
    /// A late connection is closed while the queue is full.
    ClosedIfFull,
    /// Once callers give up, all late connections are closed, before their handshakes.
    Closed,
}

struct Accepted {
    stream: TcpStream,
    remote: SocketAddr,
    at: MonoTime,
}

struct Acceptor<S> {
    listener: TcpListener,
    server: S,
    excess: Excess,
    env: Env,
    queue: VecDeque<Accepted>,
    /// Whether the last of the oldest connections was abandoned.
    is_abandoned: bool,
    starts: usize,
    /// When it last stopped accepting.
    filled_at: MonoTime,
    /// When an abandoned connection was last found in the queue.
    abandoned_at: Option<MonoTime>,
    /// When a late connection was last closed.
    shed_at: Option<MonoTime>,
    backlog: u16,
}

/// Accepts connections until `listeners` stop, and then those that the kernel has queued.
pub(crate) async fn accept(
    listener: TcpListener,
    server: impl Server,
    excess: Excess,
    env: Env,
    listeners: Tasks,
) {
    let mut acceptor = Acceptor::new(listener, server, excess, env);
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
        // Lets the established connections run, and evicted ones close.
        tokio::task::yield_now().await;
    }
    acceptor.finish();
}

impl Accepted {
    fn is_late(&self, now: MonoTime) -> bool {
        now.since(self.at) > LATE
    }
}

impl<S: Server> Acceptor<S> {
    fn new(listener: TcpListener, server: S, excess: Excess, env: Env) -> Self {
        Self {
            listener,
            server,
            excess,
            filled_at: env.mono(),
            env,
            queue: VecDeque::new(),
            is_abandoned: false,
            starts: 0,
            abandoned_at: None,
            shed_at: None,
            backlog: BACKLOG,
        }
    }

    async fn round(&mut self) -> io::Result<()> {
        if self.queue.is_empty() {
            // No round may follow for a long time, and the next burst needs the whole backlog.
            self.set_backlog(BACKLOG);
            let (stream, remote) = self.listener.accept().await?;
            let stream = stream.into_std()?;
            self.is_abandoned = false;
            self.queue.push_back(Accepted { stream, remote, at: self.env.mono() });
        }
        // At the connection limit, each new connection replaces an old one, so they come one at a time.
        let capacity = self.server.room().clamp(1, QUEUED_MAX);
        let filled = self.fill(capacity);
        self.fit_backlog(capacity);
        self.start_one();
        filled
    }

    /// Accepts and sheds connections, for at most half of the time. Where every attempt must end early, it is three quarters.
    fn fill(&mut self, capacity: usize) -> io::Result<()> {
        let mut now = self.env.mono();
        let factor = if self.excess == Excess::Closed { 3 } else { 1 };
        let until = now.after(now.since(self.filled_at) * factor);
        let mut result = Ok(true);
        while now <= until && matches!(result, Ok(true)) {
            result =
                if self.shed(capacity, now) { Ok(true) } else { self.accept_one(capacity, now) };
            now = self.env.mono();
        }
        self.filled_at = now;
        result.map(drop)
    }

    /// Returns whether there was a connection, and room for it.
    fn accept_one(&mut self, capacity: usize, at: MonoTime) -> io::Result<bool> {
        if self.queue.len() >= capacity {
            return Ok(false);
        }
        match try_accept(&self.listener) {
            Ok((stream, remote)) => self.queue.push_back(Accepted { stream, remote, at }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Closes the oldest connection if it is [excess](Excess). Returns whether it did.
    fn shed(&mut self, capacity: usize, now: MonoTime) -> bool {
        let Some(oldest) = self.queue.front().filter(|oldest| oldest.is_late(now)) else {
            return false;
        };
        let is_full = self.queue.len() >= capacity.max(FLOOD_ARRIVALS);
        let is_flood = || {
            let latest = self.queue.iter().nth_back(FLOOD_ARRIVALS - 1);
            let is_within = |at: Option<MonoTime>, span| at.is_some_and(|at| now.since(at) < span);
            let gave_up_at = self.server.gave_up_at().max(self.abandoned_at);
            is_within(self.shed_at, KEY_TIMEOUT_DEFAULT) && is_within(gave_up_at, FLOOD_MAX)
                || is_within(gave_up_at, KEY_TIMEOUT_DEFAULT)
                    && now.since(oldest.at) > KEY_TIMEOUT_DEFAULT
                    && latest.is_some_and(|accepted| !accepted.is_late(now))
        };
        let is_excess = match self.excess {
            Excess::Ignored => false,
            Excess::ClosedIfFull => is_full,
            Excess::Closed => is_full || is_flood(),
        };
        if is_excess {
            self.queue.pop_front();
            self.server.on_abandoned();
            (self.shed_at, self.is_abandoned) = (Some(now), true);
        }
        is_excess
    }

    /// A long queue in the kernel would hide the new connections behind thousands of abandoned ones.
    fn fit_backlog(&mut self, capacity: usize) {
        if self.excess == Excess::Ignored && self.queue.len() >= capacity && self.is_late() {
            self.set_backlog(SHORT_BACKLOG);
        } else if self.queue.len() <= capacity.div_ceil(2) {
            self.set_backlog(BACKLOG);
        }
    }

    fn set_backlog(&mut self, backlog: u16) {
        if backlog != self.backlog && SockRef::from(&self.listener).listen(backlog.into()).is_ok() {
            self.backlog = backlog;
        }
    }

    fn is_late(&self) -> bool {
        self.queue.front().is_some_and(|oldest| oldest.is_late(self.env.mono()))
    }

    fn start_one(&mut self) {
        self.starts += 1;
        let may_pass = self.is_abandoned && !self.starts.is_multiple_of(OLDEST_TURN);
        // A client that expects no reply closes each connection, and its writes must keep their order.
        let newest =
            self.queue.pop_back_if(|newest| may_pass && !TcpInput::of(&newest.stream).has_ended);
        if let Some(Accepted { stream, remote, .. }) = newest.or_else(|| self.take_oldest()) {
            self.server.start(stream, remote);
        }
    }

    fn take_oldest(&mut self) -> Option<Accepted> {
        let is_late = self.is_late();
        let oldest = self.queue.pop_front()?;
        self.is_abandoned = is_late && TcpInput::of(&oldest.stream).has_ended;
        if self.is_abandoned {
            self.abandoned_at = Some(self.env.mono());
            self.server.on_abandoned();
        }
        Some(oldest)
    }

    /// Closing a listener resets its queued connections, whose clients may have sent requests.
    fn finish(self) {
        let Self { listener, server, queue, .. } = self;
        let queued: Vec<_> = (0..BACKLOG).map_while(|_| try_accept(&listener).ok()).collect();
        drop(listener);
        let accepted = queue.into_iter().map(|Accepted { stream, remote, .. }| (stream, remote));
        accepted.chain(queued).for_each(|(stream, remote)| server.start(stream, remote));
    }
}

/// Accepts without registering the connection with the runtime, which one that is shed never needs.
fn try_accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (socket, remote) = SockRef::from(listener).accept()?;
    Ok((socket.into(), remote.as_socket().ok_or(io::ErrorKind::InvalidData)?))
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

        fn gave_up_at(&self) -> Option<MonoTime> {
            self.1
        }

        fn on_abandoned(&self) {}
    }

    async fn acceptor(excess: Excess) -> Acceptor<Started> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Acceptor::new(listener, Started::default(), excess, RealEnv::create())
    }

    /// Queues a connection, and returns its client.
    async fn arrive(acceptor: &mut Acceptor<Started>, at: MonoTime) -> TcpStream {
        let client = TcpStream::connect(acceptor.listener.local_addr().unwrap()).unwrap();
        let (stream, remote) = acceptor.listener.accept().await.unwrap();
        let stream = stream.into_std().unwrap();
        stream.set_nonblocking(false).unwrap();
        acceptor.queue.push_back(Accepted { stream, remote, at });
        client
    }

    #[tokio::test]
    async fn an_open_connection_passes_closed_ones_which_keep_their_order() {
        if !atoll_platform::USES_LINUX {
            return;
        }
        let mut acceptor = acceptor(Excess::Ignored).await;
        let (mut ports, mut open, now) = (Vec::new(), None, acceptor.env.mono());
        for _ in 0..6 {
            let client = arrive(&mut acceptor, now).await;
            ports.push(client.local_addr().unwrap().port());
            // This closes the previous one.
            open = Some(client);
        }
        for closed in acceptor.queue.iter().take(5) {
            assert_eq!(closed.stream.peek(&mut [0]).unwrap(), 0);
        }
        while !acceptor.queue.is_empty() {
            acceptor.is_abandoned = true;
            acceptor.start_one();
        }
        ports.rotate_right(1);
        assert_eq!((acceptor.server.0.into_inner(), open.is_some()), (ports, true));
    }

    #[tokio::test]
    async fn late_connections_are_closed_only_in_a_flood() {
        let (old, now) = (MonoTime::ZERO, MonoTime::ZERO.after(KEY_TIMEOUT_DEFAULT * 2));
        // A pool of 40 has waited for long. Then 31 and one more arrive, and then the queue is full.
        let steps = [(40, old, 100), (31, now, 100), (1, now, 100), (0, now, 50)];
        for (excess, gave_up_at, expected) in [
            (Excess::Ignored, now, [40, 71, 72, 72]),
            (Excess::ClosedIfFull, now, [40, 71, 72, 49]),
            (Excess::Closed, old, [40, 71, 72, 32]),
            (Excess::Closed, now, [40, 71, 32, 32]),
        ] {
            let mut acceptor = acceptor(excess).await;
            acceptor.server.1 = Some(gave_up_at);
            for ((count, at, capacity), left) in steps.into_iter().zip(expected) {
                for _ in 0..count {
                    arrive(&mut acceptor, at).await;
                }
                while acceptor.shed(capacity, now) {}
                assert_eq!(acceptor.queue.len(), left);
            }
        }
    }
}
