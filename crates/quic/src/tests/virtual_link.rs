//! Pairs of sockets that share a bottleneck in each direction, and an executor, all in virtual time.
//!
//! Host 0 talks to host 1, and host 2 to host 3. Even hosts are on side 0 of the link.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, Instant};

use atoll_prng::{SplitMix64, mix};
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, UdpPoller};

use super::pki;
use crate::{BoxFuture, Environment, Spawner};

/// The resolution of the virtual clock, which matches that of tokio's timers.
const TICK: Duration = Duration::from_millis(1);
const JITTER_PERIOD_MILLIS: u128 = 200;
const REORDERING_DELAY: Duration = Duration::from_millis(10);
/// The mean time between two stalls.
const STALL_PERIOD_TICKS: u64 = 200;
const HEADER_BYTES: u64 = 28;
const MTU: u64 = 1_500;

/// The bandwidth, delay and loss of the simulated link. They are the same in both directions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) kbit: u64,
    pub(super) rtt_millis: u64,
    /// The maximum delay that jitter adds to a round trip.
    pub(super) jitter_millis: u64,
    pub(super) buffer_millis: u64,
    /// Whether the link drops excess packets using a token bucket, instead of delaying them in a queue.
    pub(super) is_policer: bool,
    pub(super) loss_percent: u64,
    pub(super) reordered_percent: u64,
    /// The length of each stall of the tasks from [`Network::stalling`].
    pub(super) stall_millis: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Network(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    link: Link,
    origin: Instant,
    elapsed: Duration,
    prng: SplitMix64,
    timers: BTreeMap<(Instant, u64), Waker>,
    sequence: u64,
    /// The two directions of the link, indexed by the side that receives.
    directions: [Direction; 2],
    inboxes: [Inbox; 4],
    stalled_until: Duration,
}

#[derive(Debug, Default)]
struct Direction {
    busy_until: Duration,
    last_arrival: Duration,
}

/// The packets on their way to one host.
#[derive(Debug, Default)]
struct Inbox {
    packets: BTreeMap<(Duration, u64), Vec<u8>>,
    receiver: Option<Waker>,
}

#[derive(Debug)]
struct Timer(Network, (Instant, u64));

#[derive(Clone, Debug)]
struct Socket(Network, u8);

struct Woken(AtomicBool);

/// Runs `test` and the tasks that it spawns. Time advances whenever all of them wait.
#[expect(clippy::disallowed_methods, reason = "virtual time needs an origin, whichever")]
pub(super) fn run<T>(link: Link, test: impl AsyncFnOnce(Network, Spawner) -> T) -> T {
    let network = Network(Arc::new(Mutex::new(State {
        link,
        origin: Instant::now(),
        elapsed: Duration::ZERO,
        prng: SplitMix64::new(1),
        timers: BTreeMap::new(),
        sequence: 0,
        directions: Default::default(),
        inboxes: Default::default(),
        stalled_until: Duration::ZERO,
    })));
    let spawned = Arc::new(Mutex::new(Vec::new()));
    let queue = Arc::clone(&spawned);
    let mut test = pin!(test(network.clone(), Arc::new(move |_, task| queue.lock().push(task))));
    let mut tasks = FuturesUnordered::new();
    let woken = Arc::new(Woken(AtomicBool::new(true)));
    let waker = Waker::from(Arc::clone(&woken));
    let mut context = Context::from_waker(&waker);
    loop {
        while woken.0.swap(false, Ordering::Relaxed) || !spawned.lock().is_empty() {
            if let Poll::Ready(result) = test.as_mut().poll(&mut context) {
                return result;
            }
            tasks.extend(spawned.lock().drain(..));
            while tasks.poll_next_unpin(&mut context) == Poll::Ready(Some(())) {}
        }
        network.0.lock().tick();
    }
}

pub(super) fn address(host: u8) -> SocketAddr {
    ([192, 0, 2, 1 + host], 7_400).into()
}

impl Network {
    /// Returns the simulated clock and socket of `host`.
    pub(super) fn environment(&self, host: u8) -> Environment {
        Environment {
            runtime: Arc::new(self.clone()),
            socket: Arc::new(Socket(self.clone(), host)),
            seed: [host; 32],
            wall: Arc::new(pki::now),
        }
    }

    /// Wraps `spawner` so that its tasks do not run during stalls, as in a process that waits for a core.
    pub(super) fn stalling(&self, spawner: Spawner) -> Spawner {
        let network = self.clone();
        Arc::new(move |name, mut task| {
            let network = network.clone();
            let mut resumed = network.new_timer(network.now());
            let stalling = poll_fn(move |context| {
                let State { origin, stalled_until, .. } = *network.0.lock();
                resumed.as_mut().reset(origin + stalled_until);
                ready!(resumed.as_mut().poll(context));
                task.as_mut().poll(context)
            });
            spawner(name, Box::pin(stalling));
        })
    }

    pub(super) fn set_link(&self, link: Link) {
        self.0.lock().link = link;
    }
}

impl State {
    fn now(&self) -> Instant {
        self.origin + self.elapsed
    }

    fn tick(&mut self) {
        self.elapsed += TICK;
        assert!(self.elapsed < Duration::from_secs(600), "the test hangs");
        let may_stall = self.link.stall_millis > 0 && self.elapsed > self.stalled_until;
        if may_stall && self.prng.bits().is_multiple_of(STALL_PERIOD_TICKS) {
            self.stalled_until = self.elapsed + Duration::from_millis(self.link.stall_millis);
        }
        let now = self.now();
        while let Some(timer) = self.timers.first_entry().filter(|timer| timer.key().0 <= now) {
            timer.remove().wake();
        }
        for inbox in &self.inboxes {
            if inbox.packets.keys().next().is_some_and(|(due, _)| *due <= self.elapsed) {
                inbox.receiver.iter().for_each(Waker::wake_by_ref);
            }
        }
    }

    fn send(&mut self, to: u8, packet: &[u8]) {
        let Self { link, elapsed: now, .. } = *self;
        let direction = &mut self.directions[usize::from(to % 2)];
        let bytes = packet.len() as u64 + HEADER_BYTES;
        let is_full = direction.busy_until > now + Duration::from_millis(link.buffer_millis);
        if bytes > MTU || is_full || self.prng.bits() % 100 < link.loss_percent {
            return;
        }
        let transmission = Duration::from_micros(bytes * 8_000 / link.kbit);
        direction.busy_until = direction.busy_until.max(now) + transmission;
        let departure = if link.is_policer { now } else { direction.busy_until };
        let period = u64::try_from(now.as_millis() / JITTER_PERIOD_MILLIS).unwrap();
        let rtt = Duration::from_millis(link.rtt_millis + mix(period) % (link.jitter_millis + 1));
        direction.last_arrival = direction.last_arrival.max(departure + rtt / 2);
        let is_late = self.prng.bits() % 100 < link.reordered_percent;
        let arrival = direction.last_arrival + REORDERING_DELAY * u32::from(is_late);
        self.sequence += 1;
        self.inboxes[usize::from(to)].packets.insert((arrival, self.sequence), packet.to_vec());
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Runtime for Network {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let mut state = self.0.lock();
        state.sequence += 1;
        Box::pin(Timer(self.clone(), (at, state.sequence)))
    }

    fn spawn(&self, _: BoxFuture) {
        panic!("tasks come from the spawner");
    }

    fn wrap_udp_socket(&self, _: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        panic!("the socket is given");
    }

    fn now(&self) -> Instant {
        self.0.lock().now()
    }
}

impl AsyncTimer for Timer {
    fn reset(self: Pin<&mut Self>, at: Instant) {
        let Self(Network(state), key) = self.get_mut();
        state.lock().timers.remove(key);
        key.0 = at;
    }

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self(Network(state), key) = &*self;
        let mut state = state.lock();
        if key.0 <= state.now() {
            return Poll::Ready(());
        }
        state.timers.insert(*key, context.waker().clone());
        Poll::Pending
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Self::clone(&self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Self(Network(state), host) = self;
        state.lock().send(host ^ 1, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let Self(Network(state), host) = self;
        let State { elapsed, inboxes, .. } = &mut *state.lock();
        let Inbox { packets, receiver } = &mut inboxes[usize::from(*host)];
        let Some(first) = packets.first_entry().filter(|first| first.key().0 <= *elapsed) else {
            *receiver = Some(context.waker().clone());
            return Poll::Pending;
        };
        let packet = first.remove();
        let len = packet.len();
        buffers[0][..len].copy_from_slice(&packet);
        meta[0] = RecvMeta { addr: address(host ^ 1), len, stride: len, ..RecvMeta::default() };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(address(self.1))
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

impl UdpPoller for Socket {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
