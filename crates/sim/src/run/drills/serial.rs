//! I39: writes of a serial key fail neither behind a request at `ALL` that a sick replica holds up, nor while the key moves.
//! Puts with a context lose no concurrent write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change, Outcome};
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{
    ErrorCode, Failure, GetRequest, KeyspaceRequest, PutBody, PutRequest, QuorumKind, Reply,
    Request, SerialReply, SerialRequest,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::steps::{FOUNDER, command, happens, name, newest, pause, require, settle};
use crate::check::applications::{AVAILABLE, COUNTED_ONCE};
use crate::run::recovery::{Operator, RECOVERABLE, wait_for};
use crate::world::World;

const KEYSPACE: &str = "locks";

/// The deadline of the write at `QUORUM`, and its delay after the write at `ALL`.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The number of counters. Several of them have the first node as their proposer.
const COUNTERS: usize = 32;

/// The number of clients. With three datacenters, each counter has one in each.
const CLIENTS: usize = 3 * COUNTERS;

/// Clients start within this time. Each start begins a contention for its key.
const STAGGER_MS: u64 = 5_000;

/// The deadline of an increment. It is long enough for any contention, so that only a move can fail a request.
const CONTENDED_TIMEOUT: Duration = Duration::from_secs(10);

/// The deadline of an increment of a hot key in a healthy cluster.
const HOT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long all datacenters write the hot key, and then one alone: several lifetimes of a contention mark.
const HOT_FOR: Duration = Duration::from_secs(20);

/// How often each client increments the key with a context.
const UPDATES: usize = 20;

/// A serial key, and the sums with which its increments were answered.
struct Counter {
    key: Bytes,
    sums: Mutex<Vec<i64>>,
}

pub(super) fn write_behind_all(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    world.schedule_faults();
    // A node notices its sick disk only when it writes.
    command(world, FOUNDER, write(Level::Quorum))?;
    pause(world);
    let blocker = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        admin.budget = 4 * TIMEOUT;
        admin.ask(FOUNDER.0, &write(Level::All), "all".into()).await;
    });
    let waiter =
        Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
            admin.budget = TIMEOUT;
            admin.env.sleep(TIMEOUT).await;
            let reply = admin.ask(FOUNDER.0, &write(Level::Quorum), "quorum".into()).await;
            if !matches!(reply, Some((Reply::Serial(_), _))) {
                recorder.find(AVAILABLE, format!("a write at QUORUM behind one at ALL: {reply:?}"));
            }
        });
    (wait_for(world, &waiter) && wait_for(world, &blocker)).then_some(())
}

pub(super) fn move_busy_keys(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    pause(world);
    let (is_over, members) = (Arc::new(AtomicBool::new(false)), world.members());
    let counters: Vec<Arc<Counter>> = (0..COUNTERS).map(Counter::new).map(Arc::new).collect();
    let mut clients = Vec::new();
    for (client, counter) in (0..CLIENTS).zip(counters.iter().cycle()) {
        let local = world.next_client_dc();
        let nodes = (0..).zip(&members).filter(|(_, (_, dc))| *dc == local).map(|(node, _)| node);
        let node = nodes.cycle().nth(client / COUNTERS)?;
        let (counter, is_over) = (counter.clone(), is_over.clone());
        clients.push(Operator::start(world, 1, async move |operator| {
            counter.count(operator, node, &is_over).await;
        }));
    }
    pause(world);
    let node = newest(world).node(NodeIndex(0))?.name.clone();
    for capacity in [0, 100] {
        let weigh = Edit::Weigh { node: node.clone(), capacity };
        command(world, FOUNDER, Request::EditTopologyWithScaling(vec![weigh]))?;
        require(world, RECOVERABLE, "no partition moves", |world| {
            happens(world, |world| newest(world).moves().len() > 0)
        })?;
        settle(world)?;
    }
    is_over.store(true, Ordering::Relaxed);
    clients.iter().all(|client| wait_for(world, client)).then_some(())?;
    counters.iter().try_for_each(|counter| counter.check(world))
}

pub(super) fn update_with_contexts(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    pause(world);
    let counter = Arc::new(Counter::new(0));
    let clients = [0, 1, 2].map(|node| {
        let counter = counter.clone();
        Operator::start(world, 1, async move |mut operator: Operator| {
            operator.admin.budget = CONTENDED_TIMEOUT;
            for _ in 0..UPDATES {
                if counter.update(&mut operator, node).await.is_none() {
                    let detail = format!("an update through node {node} fails");
                    return operator.recorder.find(AVAILABLE, detail);
                }
            }
        })
    });
    clients.iter().all(|client| wait_for(world, client)).then_some(())?;
    counter.check(world)
}

/// Three clients in each datacenter increment one counter. One in the last datacenter then continues alone, and must get the key back.
pub(super) fn share_hot_key(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    pause(world);
    let (counter, members) = (Arc::new(Counter::new(0)), world.members());
    let last_dc = members.iter().map(|(_, dc)| *dc).max()?;
    let (mut clients, mut stayer) = (Vec::new(), Some(()));
    for _ in 0..3 * members.len() {
        let (local, counter) = (world.next_client_dc(), counter.clone());
        let node = members.iter().position(|(_, dc)| *dc == local)?;
        let stays = stayer.take_if(|()| local == last_dc).is_some();
        clients.push(Operator::start(world, 1, async move |mut operator: Operator| {
            let Some(shared) = counter.time_increments(&mut operator, node).await else { return };
            if stays
                && let Some(alone) = counter.time_increments(&mut operator, node).await
                && alone > shared * 3 / 4
            {
                let detail =
                    format!("an increment takes {alone:?} alone, and {shared:?} beside others");
                operator.recorder.find(AVAILABLE, detail);
            }
        }));
    }
    clients.iter().all(|client| wait_for(world, client)).then_some(())?;
    counter.check(world)
}

impl Counter {
    fn new(number: usize) -> Self {
        Self { key: format!("counter-{number}").into(), sums: Mutex::default() }
    }

    fn increment(&self) -> Request {
        let (keyspace, key, level) = (name(KEYSPACE), self.key.clone(), Level::Quorum);
        let change = Change::always(Action::Add(Addition::of(1)));
        Request::Serial(SerialRequest { keyspace, key, level, change, trace: None })
    }

    /// Increments the counter through `node` for [`HOT_FOR`], and returns the latency of the last increment. None may fail.
    async fn time_increments(&self, operator: &mut Operator, node: usize) -> Option<Duration> {
        let Operator { admin, recorder, .. } = operator;
        admin.budget = HOT_TIMEOUT;
        let (request, end) = (self.increment(), admin.env.mono().after(HOT_FOR));
        loop {
            let began = admin.env.mono();
            let reply = admin.ask(node, &request, Bytes::new()).await.map(|(reply, _)| reply);
            let Some(Reply::Serial(SerialReply { outcome: Outcome::Sum(_, sum), .. })) = reply
            else {
                recorder.find(AVAILABLE, format!("an increment of a hot key: {reply:?}"));
                return None;
            };
            self.sums.lock().push(sum);
            if admin.env.mono() >= end {
                return Some(admin.env.mono().since(began));
            }
        }
    }

    /// Increments the counter through `node` without a pause, until the drill `is_over`.
    async fn count(&self, operator: Operator, node: usize, is_over: &AtomicBool) {
        let Operator { mut admin, recorder, .. } = operator;
        let request = self.increment();
        admin.budget = CONTENDED_TIMEOUT;
        admin.env.sleep(Duration::from_millis(admin.prng.below(STAGGER_MS))).await;
        while !is_over.load(Ordering::Relaxed) {
            match admin.ask(node, &request, Bytes::new()).await.map(|(reply, _)| reply) {
                Some(Reply::Serial(SerialReply { outcome: Outcome::Sum(_, sum), .. })) => {
                    self.sums.lock().push(sum);
                }
                // The SDKs retry this failure, because it had no effect.
                Some(Reply::Failed(Failure::NotServing { .. })) => {}
                reply => return recorder.find(AVAILABLE, format!("{:?}: {reply:?}", self.key)),
            }
        }
    }

    /// Reads the number and puts the next one, until the context is not refused.
    async fn update(&self, Operator { admin, .. }: &mut Operator, node: usize) -> Option<()> {
        loop {
            let (keyspace, key, level) = (name(KEYSPACE), self.key.clone(), Level::Quorum);
            let get =
                GetRequest { keyspace: keyspace.clone(), key: key.clone(), level, at_least: None };
            let (Reply::Get { context, .. }, value) =
                admin.ask(node, &Request::Get(get), Bytes::new()).await?
            else {
                return None;
            };
            let next = str::from_utf8(&value).ok()?.parse().unwrap_or(0_i64) + 1;
            let put = PutRequest {
                keyspace,
                key,
                level,
                context: Some(context),
                body: PutBody::Value,
                ttl: None,
                quorum: QuorumKind::Strict,
                at_least: None,
            };
            match admin.ask(node, &Request::Put(put), next.to_string().into()).await?.0 {
                Reply::Failed(failure) if failure.code() == Some(ErrorCode::StaleContext) => {}
                reply => {
                    return matches!(reply, Reply::Put(_)).then(|| self.sums.lock().push(next));
                }
            }
        }
    }

    /// Checks that exactly the acknowledged increments took effect: no sum is missing or repeated.
    fn check(&self, world: &mut World) -> Option<()> {
        let mut sums = self.sums.lock();
        sums.sort_unstable();
        require(world, COUNTED_ONCE, &format!("{:?} has the sums {sums:?}", self.key), |_| {
            !sums.is_empty() && sums.iter().copied().eq((1..).take(sums.len()))
        })
    }
}

fn create_keyspace(world: &mut World) -> Option<()> {
    let keyspace = KeyspaceRequest {
        name: name(KEYSPACE),
        replication_factor: Vec::new(),
        conflict: Conflict::Lww,
        ttl: None,
        record_bytes_max: None,
    };
    command(world, FOUNDER, Request::CreateSerialKeyspace(keyspace, Grouping::WholeKey))
}

fn write(level: Level) -> Request {
    let (key, change) = (Bytes::from_static(b"lock"), Change::always(Action::Put(None)));
    Request::Serial(SerialRequest { keyspace: name(KEYSPACE), key, level, change, trace: None })
}
