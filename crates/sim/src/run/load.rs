//! A client that sends puts in an open loop, without retries, and counts their outcomes.

use std::fmt::{self, Display, Formatter};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DcIndex, Epoch, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{self, Envelope, PutBody, PutRequest, QuorumKind, Reply, Request};
use parking_lot::Mutex;

use crate::clients::LOAD_KEYSPACE;
use crate::exec::{ClockSetting, Exec, ProcessId};
use crate::net::Dial;
use crate::world::World;

/// The default timeout of the SDK.
pub(super) const DEADLINE: Duration = Duration::from_secs(1);

/// The range of the pause between two bursts, in microseconds.
const PAUSE_MICROS: (u64, u64) = (1_000, 15_000);

/// A running client. Cheap to clone.
#[derive(Clone)]
pub(super) struct Load {
    exec: Exec,
    process: ProcessId,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    per_second: u64,
    keys: Option<u64>,
    links: Vec<Arc<dyn Link>>,
    /// When each put was sent, and its outcome, by request ID from 1.
    puts: Vec<(MonoTime, Outcome)>,
}

/// How a client connects to each node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Links {
    Once,
    /// Again whenever the link breaks.
    Renewed,
}

#[derive(Clone, Copy)]
enum Outcome {
    Acked(Duration),
    Refused,
    /// The put's outcome is unknown. This includes a put that got no reply by its deadline.
    Unknown,
}

/// The outcomes of the puts that were sent in some period.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) sent: u32,
    pub(super) acked: u32,
    pub(super) unknown: u32,
    latency_sum: Duration,
    latency_max: Duration,
}

impl Load {
    /// Connects an idle client called `name` to the founders of the first datacenter.
    pub(super) fn start(world: &World, name: &'static str, value_bytes: usize) -> Option<Self> {
        Self::connect(world, name, value_bytes, Links::Once)
    }

    /// Like `start`, but the client reconnects to nodes that have failed.
    pub(super) fn start_reconnecting(
        world: &World,
        name: &'static str,
        value_bytes: usize,
    ) -> Option<Self> {
        Self::connect(world, name, value_bytes, Links::Renewed)
    }

    fn connect(world: &World, name: &'static str, value_bytes: usize, how: Links) -> Option<Self> {
        let mut prng = Prng::stream(world.plan().seed, &format!("overload/{name}"));
        let add_process = || world.exec.add_process(ClockSetting::default(), prng.clone());
        while world.next_client_dc() != DcIndex(0) {
            add_process();
        }
        let (owner, env) = world.exec.start_process(add_process());
        let dial = world.dialler_as(name, owner, &env)?;
        let nodes = usize::from(world.plan().shape.dcs.first()?.nodes);
        let load = Self { exec: world.exec.clone(), process: owner.process, state: Arc::default() };
        let this = load.clone();
        let send = async move {
            for node in (0..nodes).map(ProcessId) {
                if how == Links::Renewed {
                    let connecting = this.clone().keep_connected(env.clone(), dial.clone(), node);
                    this.exec.spawn(owner, "load-replies", Box::pin(connecting));
                    continue;
                }
                let Some(link) = dial.dial(node).await else { return };
                this.exec.spawn(
                    owner,
                    "load-replies",
                    Box::pin(this.clone().receive(link.clone())),
                );
                this.state.lock().links.push(link);
            }
            let (mut due, mut millionths): (MonoTime, u64) = (env.mono(), 0);
            loop {
                let pause = prng.between(PAUSE_MICROS.0, PAUSE_MICROS.1);
                due = due.after(Duration::from_micros(pause));
                env.sleep_until(due).await;
                millionths += pause * this.state.lock().per_second;
                for _ in 0..millionths / 1_000_000 {
                    let mut value = vec![0; value_bytes];
                    prng.fill(&mut value);
                    let link = prng.pick(&this.state.lock().links).cloned();
                    if let Some((link, put)) = link.zip(this.next_put(name, value)) {
                        // Ignore a failed send: the put's outcome then stays recorded as unknown.
                        _ = link.send(put);
                    }
                }
                millionths %= 1_000_000;
            }
        };
        world.exec.spawn(owner, "load", Box::pin(send));
        Some(load)
    }

    pub(super) fn set_rate(&self, per_second: u64) {
        self.state.lock().per_second = per_second;
    }

    pub(super) fn stop(&self) {
        self.exec.kill(self.process);
    }

    /// Overwrites this many keys in turn, instead of writing new ones.
    pub(super) fn limit_keys(&self, keys: u64) {
        self.state.lock().keys = Some(keys);
    }

    pub(super) fn tally(&self, period: &Range<MonoTime>) -> Tally {
        let mut tally = Tally::default();
        for (_, outcome) in self.state.lock().puts.iter().filter(|(at, _)| period.contains(at)) {
            tally.sent += 1;
            match *outcome {
                Outcome::Acked(latency) => {
                    tally.acked += 1;
                    tally.latency_sum += latency;
                    tally.latency_max = tally.latency_max.max(latency);
                }
                Outcome::Refused => {}
                Outcome::Unknown => tally.unknown += 1,
            }
        }
        tally
    }

    fn next_put(&self, name: &str, value: Vec<u8>) -> Option<Frame> {
        let State { puts, keys, .. } = &mut *self.state.lock();
        puts.push((self.exec.now(), Outcome::Unknown));
        let request = puts.len() as u64;
        let put = Request::Put(PutRequest {
            keyspace: Name::new(LOAD_KEYSPACE).ok()?,
            key: format!("{name}-{}", keys.map_or(request, |keys| request % keys)).into(),
            level: Level::Quorum,
            context: None,
            body: PutBody::Value,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        });
        let envelope = Envelope { request, epoch: Epoch(1), budget: Some(DEADLINE) };
        wire::to_frame(&put, value.into(), envelope).ok()
    }

    async fn keep_connected(self, env: Env, dial: Arc<dyn Dial>, node: ProcessId) {
        loop {
            if let Some(Some(link)) = env.until(env.mono().after(DEADLINE), dial.dial(node)).await {
                self.state.lock().links.push(link.clone());
                self.clone().receive(link.clone()).await;
                self.state.lock().links.retain(|other| !Arc::ptr_eq(other, &link));
            }
            env.sleep(DEADLINE).await;
        }
    }

    async fn receive(self, link: Arc<dyn Link>) {
        while let Some(frame) = link.recv().await {
            let puts = &mut self.state.lock().puts;
            let index = usize::try_from(frame.request).ok().and_then(|id| id.checked_sub(1));
            let Some((sent, outcome)) = index.and_then(|at| puts.get_mut(at)) else { continue };
            let latency: Duration = self.exec.now().since(*sent);
            *outcome = match wire::from_frame::<Reply>(&frame) {
                _ if latency > DEADLINE => Outcome::Unknown,
                Ok(Reply::Put(_)) => Outcome::Acked(latency),
                Ok(Reply::Failed(failure)) if !failure.may_have_applied() => Outcome::Refused,
                _ => Outcome::Unknown,
            };
        }
    }
}

impl Tally {
    /// The mean latency of the acknowledged puts.
    pub(super) fn latency(&self) -> Duration {
        self.latency_sum / self.acked.max(1)
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { sent, acked, unknown, .. } = self;
        let refused = sent - acked - unknown;
        let [mean, max] = [self.latency(), self.latency_max].map(|latency| latency.as_millis());
        write!(f, "{acked} acked (mean {mean} ms, max {max}), {refused} refused, {unknown} unknown")
    }
}
