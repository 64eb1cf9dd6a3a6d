//! Groups of transactions under load: their rate, and the gets and writes beside them (I80). All need three datacenters of one node.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change, Outcome};
use atoll_protocol::transaction::Results;
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::{GetRequest, Reply, Request, SerialReply, SerialRequest};
use bytes::Bytes;
use parking_lot::Mutex;

use super::steps::{name, require};
use super::transactions::{KEYSPACE, create_keyspace, transfer};
use crate::check::transactions::{ONCE, UNLOCKED};
use crate::run::admin::Admin;
use crate::run::recovery::{Doing, Operator, wait_for};
use crate::world::World;

/// The key that all clients share. Each transfer takes one from it.
pub(super) const HOT: &str = "a";

/// The timeout of each request: the default of a transaction.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a client sends requests: over a hundred round trips, and twice the time for which a key stays marked as contended.
const BUSY_FOR: Duration = Duration::from_secs(12);

/// The time after which a region has the term of the hot key, and commits one group after the other.
const HEAD_START: Duration = Duration::from_secs(2);

/// How far the clock of one client is ahead. It is far more than any transaction takes.
const CLOCK_ERROR: Duration = Duration::from_secs(30);

/// The round trips that a plain write may take beside groups: two hops, a question to the driver, and the rest of three cold groups.
const WRITE_ROUND_TRIPS_MAX: u32 = 16;

/// A client that repeats one request.
struct Caller {
    doing: Doing,
    latencies: Arc<Mutex<Vec<Duration>>>,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    /// A transfer from the hot key to a key of its own, with a request ID that is this far ahead.
    Transfer(Duration),
    Get,
    Add,
}

const BUY: Work = Work::Transfer(Duration::ZERO);

/// Ten clients in each datacenter transfer from one key. The clock of the last one is ahead.
pub(super) fn share_hot_key(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    let mut callers: Vec<_> = (0..29).map(|index| Caller::start(world, index % 3, BUY)).collect();
    callers.push(Caller::start(world, 2, Work::Transfer(CLOCK_ERROR)));
    let counts: Option<Vec<_>> =
        callers.iter().map(|caller| Some(caller.finish(world)?.len())).collect();
    let counts = counts?;
    let (total, ahead) = (counts.iter().sum::<usize>(), *counts.last()?);
    let in_its_region: usize = counts.iter().skip(2).step_by(3).sum();
    let detail = format!("the callers have committed {counts:?} times in {BUSY_FOR:?}");
    require(world, UNLOCKED, &detail, |world| {
        round_trip(world) * u32::try_from(total).unwrap_or(u32::MAX) >= BUSY_FOR * 6
            && ahead * 10 >= in_its_region * 3 / 4
    })?;
    check_taken(world, 0, total)
}

/// One client transfers from a key, and one in each datacenter gets it.
pub(super) fn get_beside_buyer(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    let buyer = Caller::start(world, 1, BUY);
    let readers = [0, 1, 2].map(|node| Caller::start(world, node, Work::Get));
    for reader in readers {
        let latencies = reader.finish(world)?;
        let limit = round_trip(world) * 7 / 2;
        let slow = latencies.iter().filter(|latency| **latency > limit).count();
        let detail = format!("{slow} of {} gets took over {limit:?}", latencies.len());
        require(world, UNLOCKED, &detail, |_| slow * 10 <= latencies.len())?;
    }
    buyer.finish(world)?;
    check_none_resolved(world)
}

/// The last datacenter always has a group waiting. The proposer for all datacenters is in the first, and the writer in the second.
pub(super) fn write_beside_busy_region(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    let buyers: Vec<_> = (0..8).map(|_| Caller::start(world, 2, BUY)).collect();
    world.run_until(world.exec.now().after(HEAD_START), |_| false);
    let slowest = Caller::start(world, 1, Work::Add).finish(world)?.into_iter().max()?;
    require(world, UNLOCKED, &format!("a write beside groups took {slowest:?}"), |world| {
        slowest <= round_trip(world) * WRITE_ROUND_TRIPS_MAX
    })?;
    buyers.iter().try_for_each(|buyer| buyer.finish(world).map(drop))
}

impl Caller {
    /// Sends `work` to `node` without a pause, for [`BUSY_FOR`]. No request may fail.
    fn start(world: &World, node: usize, work: Work) -> Self {
        let latencies = Arc::new(Mutex::new(Vec::new()));
        let (noted, own_key) = (latencies.clone(), format!("b{}", world.count_clients()));
        let doing = start_beside(world, node, async move |operator: Operator| {
            let Operator { mut admin, recorder, .. } = operator;
            let end = admin.env.mono().after(BUSY_FOR);
            while admin.env.mono() < end {
                let began = admin.env.mono();
                if !work.succeeds(&mut admin, node, &own_key).await {
                    return recorder.find(UNLOCKED, format!("{work:?} has failed at node {node}"));
                }
                noted.lock().push(admin.env.mono().since(began));
            }
        });
        Self { doing, latencies }
    }

    fn finish(&self, world: &mut World) -> Option<Vec<Duration>> {
        wait_for(world, &self.doing).then(|| self.latencies.lock().clone())
    }
}

impl Work {
    async fn succeeds(self, admin: &mut Admin, node: usize, own_key: &str) -> bool {
        match self {
            Self::Transfer(ahead) => {
                let created = admin.env.wall().after(ahead);
                let id = RequestId::from_parts(created, admin.env.random_u64().into());
                matches!(
                    transfer(admin, node, id, [HOT, own_key]).await,
                    Some(Results::Committed(_))
                )
            }
            Self::Get => get(admin, node, HOT).await.is_some(),
            Self::Add => add(admin, node).await,
        }
    }
}

/// Starts a client in the datacenter of `node`, with the timeout of a transaction.
pub(super) fn start_beside<F>(world: &World, node: usize, work: impl FnOnce(Operator) -> F) -> Doing
where
    F: Future<Output = ()> + Send + 'static,
{
    // Clients get their datacenters in turn.
    while world.members().get(node).is_some_and(|(_, dc)| *dc != world.next_client_dc()) {
        Operator::start(world, 1, |_| std::future::ready(()));
    }
    Operator::start(world, 1, |mut operator| {
        operator.admin.budget = TIMEOUT;
        work(operator)
    })
}

/// The value of `key`, which is empty if it has none; `None` if the get fails.
pub(super) async fn get(admin: &mut Admin, node: usize, key: &'static str) -> Option<Bytes> {
    let (keyspace, level) = (name(KEYSPACE), Level::Quorum);
    let get = Request::Get(GetRequest { keyspace, key: key.into(), level, at_least: None });
    let (reply, value) = admin.ask(node, &get, Bytes::new()).await?;
    matches!(reply, Reply::Get { .. }).then_some(value)
}

/// Whether a plain addition to the hot key succeeds.
pub(super) async fn add(admin: &mut Admin, node: usize) -> bool {
    let (keyspace, level) = (name(KEYSPACE), Level::Quorum);
    let change = Change::always(Action::Add(Addition::of(1)));
    let add = SerialRequest { keyspace, key: HOT.into(), level, change, trace: None };
    matches!(
        admin.ask(node, &Request::Serial(add), Bytes::new()).await,
        Some((Reply::Serial(SerialReply { outcome: Outcome::Sum(..), .. }), _))
    )
}

/// Checks through `node` that exactly `transfers` have taken effect.
pub(super) fn check_taken(world: &mut World, node: usize, transfers: usize) -> Option<()> {
    let reader = start_beside(world, node, async move |mut operator: Operator| {
        let value = get(&mut operator.admin, node, HOT).await;
        if value != Some(format!("-{transfers}").into()) {
            operator.recorder.find(ONCE, format!("{transfers} transfers have left {value:?}"));
        }
    });
    wait_for(world, &reader).then_some(())
}

pub(super) fn check_none_resolved(world: &mut World) -> Option<()> {
    require(world, UNLOCKED, "the attempt of a working driver was resolved", |world| {
        world.resolved_attempts() == 0
    })
}

pub(super) fn round_trip(world: &World) -> Duration {
    Duration::from_millis(world.plan().shape.rtt_ms)
}
