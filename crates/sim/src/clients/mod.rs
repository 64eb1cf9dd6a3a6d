//! Workload clients. Each sends requests sequentially, tracks contexts and records its operations in the history.
//!
//! They send each request once, to a random node, so that the history shows exactly what each node did. `sdk` is the client
//! that routes and retries like an application's.
//!
//! 1. [`start`] spawns them; each draws its operations from a stream of random numbers of its own.
//! 2. They stop when the operations are used up or [`Control::stop`] was called.
//! 3. [`Client::put`] and [`Client::get`] are also what the liveness phase reads everything with; `ask.rs` sends their
//!    requests.

pub(crate) mod sdk;
mod noise;
mod scan;
mod write;
mod ask;
mod session;
mod answers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_protocol::clocks::{agree, base};
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Grouping;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    ClusterView, Failure, GetRequest, Invalid, KeyspaceRequest, Reply, Request,
};
use bytes::Bytes;
pub(crate) use noise::LOAD_KEYSPACE;

use crate::check::promise;
use crate::exec::Exec;
use crate::history::{KeyId, Op, OpId, OpKind, Outcome, ReadCell};
use crate::net::Dial;
use crate::plan::Workload;
use crate::record::Recorder;
use answers::{internal, read_cells};

pub(crate) use ask::exchange_frame;
pub use scan::start_scanner;

/// A client's default connect timeout.
const CONNECT_PATIENCE: Duration = Duration::from_secs(1);

/// The share of session requests sent at `ONE`, where only the session provides guarantees.
const WEAK_PER_MILLE: u32 = 500;

/// The maximum TTL of a touch, in milliseconds: twice that of a put.
const TOUCH_MS_MAX: u64 = 6_000;

/// State shared by the clients of one run.
#[derive(Clone)]
pub struct Control {
    left: Arc<AtomicU32>,
    stopped: Arc<AtomicBool>,
    running: Arc<AtomicU32>,
}

/// A client's dependencies.
pub struct ClientDeps {
    /// The clock and random source of the client's machine.
    pub env: Env,
    /// Writes the history.
    pub recorder: Recorder,
    /// The executor, which provides the simulated time.
    pub exec: Exec,
    /// Opens connections to nodes.
    pub dial: Arc<dyn Dial>,
    /// The nodes and their datacenters.
    pub nodes: Vec<(NodeIndex, DcIndex)>,
    /// The random source for the client's operations.
    pub prng: Prng,
}

/// One client.
pub struct Client {
    number: usize,
    /// The clock and random source of the client's machine.
    pub env: Env,
    recorder: Recorder,
    exec: Exec,
    dial: Arc<dyn Dial>,
    nodes: Vec<(NodeIndex, DcIndex)>,
    prng: Prng,
    deadline: Duration,
    /// The connect timeout.
    pub connect_patience: Duration,
    /// The share of writes, per 1 000, that fallbacks may acknowledge.
    pub sloppy_per_mille: u32,
    /// Whether gets and puts carry a trace context.
    pub(crate) is_traced: bool,
    /// The maximum number of unchecked gets that precede each get.
    pub(crate) pipelined_gets: u32,
    link: Option<(usize, Arc<dyn Link>)>,
    requests: u64,
    /// The context of the last reply for each key.
    seen: BTreeMap<KeyId, Context>,
    /// The session's context for each key, if the client uses a session.
    session: Option<BTreeMap<KeyId, Context>>,
}

/// The parameters from which a client generates operations.
#[derive(Clone)]
pub struct Draw {
    /// The workload.
    pub workload: Workload,
    /// The consistency levels to choose from.
    pub levels: Vec<Level>,
    /// The keys.
    pub keys: Vec<KeyId>,
}

impl Control {
    /// Creates a budget of `operations`, shared by all clients.
    pub fn new(operations: u32) -> Self {
        let left = Arc::new(AtomicU32::new(operations));
        Self { left, stopped: Arc::default(), running: Arc::default() }
    }

    /// Stops clients from starting further operations.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Whether every client has ended.
    pub fn is_over(&self) -> bool {
        self.running.load(Ordering::Relaxed) == 0
    }

    fn take(&self) -> bool {
        let take = |left: u32| left.checked_sub(1);
        !self.stopped.load(Ordering::Relaxed)
            && self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }
}

/// Runs `client` until the operations are used up or it is stopped.
pub fn start(mut client: Client, control: Control, draw: Draw) {
    control.running.fetch_add(1, Ordering::Relaxed);
    let env = client.env.clone();
    env.clone().spawn(
        "client",
        Box::pin(async move {
            while control.take() {
                let think = client.prng.below(draw.workload.think_ms.saturating_mul(1_000).max(1));
                env.sleep(Duration::from_micros(think)).await;
                client.act(&draw).await;
            }
            control.running.fetch_sub(1, Ordering::Relaxed);
        }),
    );
}

impl Client {
    /// A client that is not connected.
    pub fn new(number: usize, deps: ClientDeps, deadline: Duration) -> Self {
        let ClientDeps { env, recorder, exec, dial, nodes, prng } = deps;
        Self {
            number,
            env,
            recorder,
            exec,
            dial,
            nodes,
            prng,
            deadline,
            connect_patience: CONNECT_PATIENCE,
            sloppy_per_mille: 0,
            is_traced: false,
            pipelined_gets: 0,
            link: None,
            requests: 0,
            seen: BTreeMap::new(),
            session: None,
        }
    }

    async fn act(&mut self, draw: &Draw) {
        let Some(key) = self.draw_key(draw) else { return };
        let mix = draw.workload.mix;
        let level = self.draw_level(draw);
        match self.prng.weighted(&[mix.get, mix.modify, mix.follow, mix.blind, mix.delete]) {
            0 => {
                let share = draw.workload.data.touch_per_mille;
                // Consume no random number if the plan has no touches.
                let is_touch = share > 0 && self.prng.per_mille(share);
                let ttl = is_touch.then(|| self.prng.between(1, TOUCH_MS_MAX));
                self.read(key, level, ttl.map(Duration::from_millis)).await;
            }
            1 => {
                let read = self.get(key, level).await;
                if let Some(context) = read {
                    self.draw_put(draw, key, Some(context)).await;
                }
            }
            2 => {
                let context = self.seen.get(&key).cloned();
                self.draw_put(draw, key, context).await;
            }
            3 => self.draw_put(draw, key, None).await,
            _ => {
                let read = self.get(key, level).await;
                let level = self.draw_level(draw);
                if let Some(context) = read {
                    self.delete(key, level, Some(context)).await;
                }
            }
        }
    }

    fn draw_key(&mut self, draw: &Draw) -> Option<KeyId> {
        if self.prng.per_mille(draw.workload.hot_per_mille) {
            return draw.keys.first().copied();
        }
        self.prng.pick(&draw.keys).copied()
    }

    fn draw_level(&mut self, draw: &Draw) -> Level {
        if self.session.is_some() && self.prng.per_mille(WEAK_PER_MILLE) {
            return Level::One;
        }
        self.prng.pick(&draw.levels).copied().unwrap_or(Level::Quorum)
    }

    async fn draw_put(&mut self, draw: &Draw, key: KeyId, context: Option<Context>) {
        let workload = &draw.workload;
        let length = if self.prng.per_mille(workload.oversize_per_mille) {
            // Choose a length within 16 bytes of the 10 KiB limit on key plus value, to test both sides of the limit.
            10_240 - 16 + self.prng.below(32)
        } else {
            self.prng.below(u64::from(workload.value_bytes) + 1)
        };
        let expires = self.prng.per_mille(workload.ttl_per_mille);
        let level = self.draw_level(draw);
        self.put(key, level, context, (usize::try_from(length).unwrap_or(0), expires)).await;
    }

    /// Reads a key and returns the reply's context.
    pub async fn get(&mut self, key: KeyId, level: Level) -> Option<Context> {
        self.read(key, level, None).await
    }

    /// Sends a get or, with `ttl`, a touch, which also extends the key's TTL.
    async fn read(&mut self, key: KeyId, level: Level, ttl: Option<Duration>) -> Option<Context> {
        let (name, bytes, token) = self.names(key)?;
        let node = self.choose_node().await;
        let at_least = self.at_least(key);
        let get = GetRequest { keyspace: name, key: bytes, level, at_least };
        let request = match ttl {
            None => Request::Get(get),
            Some(ttl) => {
                self.recorder.state().history.touched.insert(key);
                Request::Touch(get, ttl)
            }
        };
        let op = self.invoke(node, key, level, OpKind::Get);
        self.recorder.state().history.touches.extend(ttl.map(|_| op));
        let index = self.nodes.get(node).map_or(NodeIndex(0), |(index, _)| *index);
        let (before, began, start) = (self.recorder.wall(index), self.env.mono(), self.exec.now());
        // A node with a wrong clock uses its peers' time while most of them agree, which may be only briefly. The lower bound of
        // its time must therefore also allow for the correct time, which is the client's.
        let right = self.env.wall();
        let corrected = if agree(base(before, began), base(right, began)) { before } else { right };
        let reply = self.ask(node, &request, Bytes::new()).await;
        let after = self.recorder.wall(index);
        let (first, last) = self.recorder.wall_since(index, start, before);
        let wall = (first.min(corrected), last);
        let outcome = match reply {
            None => Outcome::NoAnswer,
            Some((Reply::Get { context, cells, answered }, payload)) => {
                let cells = read_cells(&cells, &payload);
                match Context::decode(&context, token) {
                    Ok(context) => Outcome::Got { context, cells, answered, wall },
                    Err(error) => internal(&error.to_string()),
                }
            }
            Some((Reply::Failed(failure), _)) => Outcome::Failed(failure),
            Some((other, _)) => internal(&format!("{other:?}")),
        };
        let context = match &outcome {
            Outcome::Got { context, cells, .. } => {
                if cells.len() > 1 {
                    self.recorder.reach("siblings read");
                }
                if let Some(ttl) = ttl {
                    let took = self.env.mono().since(began);
                    self.check_extended(cells, earliest(wall.0, after, took).after(ttl));
                }
                Some(context.clone())
            }
            _ => None,
        };
        self.note_refusal(&outcome);
        self.recorder.complete(op, outcome);
        if let Some(context) = &context {
            self.saw(key, context);
        }
        context
    }

    /// Checks that no value returned by a touch expires before `until`.
    fn check_extended(&self, cells: &[ReadCell], until: WallTime) {
        for at in cells.iter().filter_map(|cell| cell.expires_at) {
            self.recorder.reach("life extended");
            if at < until {
                let detail = format!("a touch until {until:?} answers a value that expires {at:?}");
                self.recorder.find(promise::SHORTENED, detail);
            }
        }
    }

    /// Whether the key's keyspace may be permanently lost: the last get did not find it, and a disk lost data. A definition is
    /// acknowledged once a single node stores it.
    pub fn may_be_gone(&self, key: KeyId) -> bool {
        let state = self.recorder.state();
        let last =
            state.history.ops.iter().rev().find(|op| op.client == self.number && op.key == key);
        let unknown = |op: &Op| {
            matches!(
                &op.outcome,
                Outcome::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. }))
            )
        };
        !state.history.forgettings.is_empty() && last.is_some_and(unknown)
    }

    /// Creates a keyspace and returns the node that acknowledged it.
    pub async fn create_keyspace(
        &mut self,
        name: Name,
        conflict: Conflict,
        grouping: Grouping,
    ) -> Option<usize> {
        let node = self.choose_node().await;
        let request = KeyspaceRequest {
            name,
            replication_factor: Vec::new(),
            conflict,
            ttl: None,
            record_bytes_max: None,
        };
        let request = match grouping {
            Grouping::WholeKey => Request::CreateKeyspace(request),
            grouping => Request::CreateGroupedKeyspace(request, grouping),
        };
        let (reply, _) = self.ask(node, &request, Bytes::new()).await?;
        is_created(&reply).then_some(node)
    }

    /// Fetches a node's view of the cluster.
    pub async fn cluster(&mut self, node: usize) -> Option<ClusterView> {
        match self.ask(node, &Request::Cluster, Bytes::new()).await {
            Some((Reply::Cluster(view), _)) => Some(view),
            _ => None,
        }
    }

    fn names(&self, key: KeyId) -> Option<(Name, Bytes, u64)> {
        let state = self.recorder.state();
        let key = state.history.keys.get(key.0)?;
        Some((key.keyspace.clone(), key.key.clone(), key.token))
    }

    fn invoke(&self, node: usize, key: KeyId, level: Level, kind: OpKind) -> OpId {
        let (index, local) = self.nodes.get(node).copied().unwrap_or((NodeIndex(0), DcIndex(0)));
        let start = self.exec.now();
        let (client, outcome) = (self.number, Outcome::Pending);
        self.recorder.invoke(Op {
            client,
            node: index,
            local,
            key,
            kind,
            level,
            in_session: self.session.is_some(),
            start,
            end: None,
            outcome,
        })
    }
}

/// A lower bound on the time that a clock showed between the readings `before` and `after`, which were taken `took` apart. It
/// allows for 1% of drift, and for a backward jump right after the first reading.
fn earliest(before: WallTime, after: WallTime, took: Duration) -> WallTime {
    let with_drift = u64::try_from((took + took / 100).as_micros()).unwrap_or(u64::MAX);
    before.min(WallTime::from_micros(after.as_micros().saturating_sub(with_drift)))
}

/// Whether `reply` says that the keyspace exists: this request has created it, or an earlier one with an unknown outcome.
pub(crate) fn is_created(reply: &Reply) -> bool {
    match reply {
        Reply::KeyspaceCreated { .. } | Reply::Call(_) => true,
        Reply::Failed(Failure::Invalid(Invalid::Keyspace { detail })) => {
            detail.contains("exists already")
        }
        _ => false,
    }
}
