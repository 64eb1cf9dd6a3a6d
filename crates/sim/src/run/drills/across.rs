//! An order that takes global stock, while the region of its resident keyspace fails, or one of its keyspaces is dropped or erased
//! (I78 to I80). All need three datacenters, and all but the speed test need one node in each.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::codec::decode_payload;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{PartState, Record};
use atoll_protocol::serial::{Action, Addition, Change, Outcome};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::KeyspaceEdit;
use atoll_protocol::transaction::{KeyWrite, Program, Results, decision_key};
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Reply, Request, SerialReply, SerialRequest};
use bytes::Bytes;
use parking_lot::Mutex;

use super::groups::start_beside;
use super::steps::{FOUNDER, command, happens, name, pause, require};
use crate::check::transactions::{ONCE, SERIALIZABLE, UNLOCKED};
use crate::exec::ProcessId;
use crate::history::LossKind;
use crate::net::{Effect, FaultId, Impairment};
use crate::run::admin::Admin;
use crate::run::recovery::{Doing, Operator, perform, wait_for};
use crate::run::residency::create;
use crate::run::serial::request_of;
use crate::world::World;

/// The keyspaces of an order, each with its datacenter if it is resident.
const KEYSPACES: [(&str, Option<&str>); 3] =
    [(STOCK, None), (ORDERS, Some("dc2")), (INVOICES, Some("dc1"))];
const STOCK: &str = "stock";
const ORDERS: &str = "orders";
const INVOICES: &str = "invoices";

/// The key of the interrupted order, in each keyspace.
const KEY: &str = "tea";

/// The node that no drill takes down, and that of the resident region.
const BYSTANDER: usize = 1;
const RESIDENT: usize = 2;

/// The time in which a key must become writable.
const FREED_WITHIN: Duration = Duration::from_secs(3);

/// The pause before a request is sent again.
const RESEND_PAUSE: Duration = Duration::from_millis(50);

/// The retention of a dropped keyspace, which outlasts the drill.
const KEEP: Duration = Duration::from_hours(1);

/// The orders whose latency is measured.
const TIMED_ORDERS: u8 = 10;

/// How far a transaction across keyspaces has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Its keys are locked.
    Locked,
    /// Its later parts are prepared.
    Prepared,
    /// Its first part is committed, and no later one is marked.
    Committed,
    /// One of two later parts is marked.
    Marked,
}

/// One side of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The global keyspace, or a node outside the resident region.
    Global,
    /// The resident keyspace, or its region.
    Resident,
}

/// How a region fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// It reaches no other region.
    CutOff,
    /// It loses power.
    Down,
}

/// A transaction that adds 1 to one key in each of the first keyspaces.
#[derive(Clone)]
struct Order {
    id: RequestId,
    key: &'static str,
    keyspaces: Vec<KeyspaceId>,
}

/// A client's request, and then its answer. The error tells whether the request may have applied.
struct Sending(Doing, Arc<Mutex<Result<Results, bool>>>);

/// The resident region fails at `stage` of an order whose driver is on the side `driver`, and returns later.
pub(super) fn lose_region(
    world: &mut World,
    outage: Outage,
    stage: Stage,
    driver: Side,
) -> Option<()> {
    let order = Order::prepare(world, 2)?;
    let first = order.send(world, if driver == Side::Resident { RESIDENT } else { FOUNDER.0 });
    order.await_stage(world, stage)?;
    let began = world.exec.now();
    match outage {
        Outage::CutOff => cut_off(world),
        Outage::Down => world.lose_now(RESIDENT, LossKind::Abandoned),
    }
    let taken = count(world, STOCK)?;
    check_outcome(world, stage, taken)?;
    await_refusals(world, Order { key: "coffee", ..order.clone() }, began)?;
    let answer = first.finish(world)?;
    match outage {
        Outage::CutOff => world.net.heal(),
        Outage::Down => world.bring_back(RESIDENT)(),
    }
    happens(world, World::is_connected);
    pause(world);
    check_counts(world, &[ORDERS, STOCK], taken)?;
    let is_true = match &answer {
        Ok(results) => taken == 1 && is_first_order(results),
        Err(may_have_applied) => taken == 0 || *may_have_applied,
    };
    require(world, ONCE, &format!("{taken} was taken, with the answer {answer:?}"), |_| is_true)?;
    for node in [RESIDENT, BYSTANDER] {
        let retry = order.send(world, node).finish(world)?;
        require(world, ONCE, &format!("a retry has {retry:?} after {answer:?}"), |_| {
            retry.as_ref().is_ok_and(is_first_order) && (answer.is_err() || retry == answer)
        })?;
    }
    check_counts(world, &[STOCK, ORDERS], 1)
}

/// The driver dies at `stage`. One keyspace is then dropped, and restored once the key of the other is unlocked.
pub(super) fn drop_keyspace(world: &mut World, stage: Stage, dropped: Side) -> Option<()> {
    let (dropped, other) = if dropped == Side::Global { (STOCK, ORDERS) } else { (ORDERS, STOCK) };
    let order = kill_driver(world, 2, stage)?;
    administer(world, Request::DropKeyspace { keyspace: name(dropped), keep: KEEP })?;
    order.check_prepared(world)?;
    let taken = count(world, other)?;
    check_outcome(world, stage, taken)?;
    let edit = KeyspaceEdit::Name(name(dropped));
    administer(world, Request::ChangeKeyspace { keyspace: name(dropped), edit })?;
    check_counts(world, &[dropped, other], taken)
}

/// The driver of an order in three keyspaces dies at `stage`, and the first one is erased. Only a mark keeps the order.
pub(super) fn erase_first_keyspace(world: &mut World, stage: Stage) -> Option<()> {
    let order = kill_driver(world, 3, stage)?;
    administer(world, Request::DropKeyspace { keyspace: name(STOCK), keep: KEEP })?;
    administer(
        world,
        Request::ChangeKeyspace { keyspace: name(STOCK), edit: KeyspaceEdit::Erase },
    )?;
    order.check_prepared(world)?;
    // The last keyspace goes first, so that it has to resolve the one before it.
    let mut later = [(order.keyspaces.get(1), ORDERS), (order.keyspaces.get(2), INVOICES)];
    later.sort_unstable();
    check_counts(world, &[later[1].1, later[0].1], (stage == Stage::Marked).into())
}

/// A client in the resident region sends orders one at a time, with growing pauses. Only the first finds its keys unused.
pub(super) fn time_orders(world: &mut World) -> Option<()> {
    let mut order = Order::prepare(world, 2)?;
    let shape = &world.plan().shape;
    let (node, limit) = (shape.ranges().pop()?.start, Duration::from_millis(shape.rtt_ms) * 7 / 2);
    for number in 0..TIMED_ORDERS {
        order.id = new_id(world, number);
        let began = world.exec.now();
        let answer = order.send(world, node.into()).finish(world)?;
        let took = world.exec.now().since(began);
        require(world, UNLOCKED, &format!("order {number} has {answer:?} after {took:?}"), |_| {
            matches!(answer, Ok(Results::Committed(_))) && took <= limit
        })?;
        world.run_until(world.exec.now().after(limit * u32::from(number)), |_| false);
    }
    Some(())
}

impl Order {
    /// Creates the first `count` keyspaces.
    fn prepare(world: &mut World, count: usize) -> Option<Self> {
        for (keyspace, home) in KEYSPACES.into_iter().take(count) {
            let mut request = CreateKeyspace::new(name(keyspace));
            (request.serial, request.settings.residency) = (true, home.map(|dc| [name(dc)].into()));
            create(world, request)?;
        }
        pause(world);
        let view = perform(world, async |mut operator| operator.admin.view(0).await)??;
        let id = |(keyspace, _): (&str, _)| Some(view.keyspaces.by_name(&name(keyspace))?.id);
        let keyspaces = KEYSPACES.into_iter().take(count).map(id).collect::<Option<_>>()?;
        Some(Self { id: new_id(world, 1), key: KEY, keyspaces })
    }

    /// Sends it once, from the datacenter of `node`.
    fn send(&self, world: &World, node: usize) -> Sending {
        let names = KEYSPACES.map(|(keyspace, _)| name(keyspace));
        let write = KeyWrite::new(self.key.into(), addition(1), Bytes::new());
        let program = Program::Writes(vec![write; self.keyspaces.len()]);
        let names = names.split_at(self.keyspaces.len()).0;
        let (request, payload) = request_of(self.id, program, names);
        let answer = Arc::new(Mutex::new(Err(true)));
        let told = answer.clone();
        let doing = start_beside(world, node, async move |mut operator: Operator| {
            let reply = operator.admin.ask(node, &request, payload).await;
            *told.lock() = match reply {
                Some((Reply::Call(_), results)) => {
                    Ok(decode_payload(&results).expect("a node encoded it"))
                }
                Some((Reply::Failed(failure), _)) => Err(failure.may_have_applied()),
                _ => Err(true),
            };
        });
        Sending(doing, answer)
    }

    /// The copies of `key` in each keyspace.
    fn copies(&self, world: &World, key: &[u8]) -> Vec<Vec<Record>> {
        let of = |keyspace: &KeyspaceId| {
            let copies = world.recorder.copies(&StoredKey::new(*keyspace, key));
            copies.into_iter().map(|(_, record)| record).collect()
        };
        self.keyspaces.iter().map(of).collect()
    }

    /// The states of the copies of its part in each keyspace; nothing if no key is locked.
    fn parts(&self, world: &World) -> Vec<Vec<PartState>> {
        let lock = self.copies(world, self.key.as_bytes()).iter().flatten().find_map(Record::lock);
        let parts = lock.into_iter().flat_map(|lock| self.copies(world, &decision_key(lock.id())));
        let state = |record: &Record| Some(record.verdict()?.state);
        parts.map(|copies| copies.iter().filter_map(state).collect()).collect()
    }

    fn has_reached(&self, world: &World, stage: Stage) -> bool {
        let parts = self.parts(world);
        let Some((first, later)) = parts.split_first() else { return false };
        let are_prepared = later.iter().all(|copies| *copies == [PartState::Prepared]);
        match stage {
            Stage::Locked => self.copies(world, self.key.as_bytes()).iter().zip([2, 1, 1]).all(
                |(copies, majority)| copies.iter().filter_map(Record::lock).count() >= majority,
            ),
            Stage::Prepared => are_prepared,
            Stage::Committed => are_prepared && first.len() >= 2,
            Stage::Marked => later.iter().any(|copies| *copies == [PartState::Committed]),
        }
    }

    fn await_stage(&self, world: &mut World, stage: Stage) -> Option<()> {
        require(world, UNLOCKED, &format!("the order does not reach {stage:?}"), |world| {
            happens(world, |world| self.has_reached(world, stage))
        })
    }

    fn check_prepared(&self, world: &mut World) -> Option<()> {
        require(world, UNLOCKED, "the drill has left no prepared part", |world| {
            self.parts(world).concat().contains(&PartState::Prepared)
        })
    }
}

impl Sending {
    fn finish(self, world: &mut World) -> Option<Result<Results, bool>> {
        wait_for(world, &self.0).then(|| self.1.lock().clone())
    }
}

/// Kills the driver of an order in so many `keyspaces` at `stage`. It is a replica of only the first.
fn kill_driver(world: &mut World, keyspaces: usize, stage: Stage) -> Option<Order> {
    let order = Order::prepare(world, keyspaces)?;
    order.send(world, FOUNDER.0);
    order.await_stage(world, stage)?;
    world.lose_now(FOUNDER.0, LossKind::Abandoned);
    Some(order)
}

fn cut_off(world: &World) {
    let (inside, outside) = (vec![ProcessId(RESIDENT)], vec![FOUNDER, ProcessId(BYSTANDER)]);
    for (id, from, to) in [(0, inside.clone(), outside.clone()), (1, outside, inside)] {
        world.net.set(FaultId(id), Impairment { from, to, effect: Effect::Cut });
    }
}

/// Changes a keyspace, and waits until the running nodes know that.
fn administer(world: &mut World, request: Request) -> Option<()> {
    command(world, ProcessId(BYSTANDER), request)?;
    pause(world);
    Some(())
}

/// The number in the key of `keyspace`. It writes that key, which must succeed within [`FREED_WITHIN`].
fn count(world: &mut World, keyspace: &'static str) -> Option<i64> {
    let sum = Arc::new(Mutex::new(None));
    let told = sum.clone();
    let writer = start_beside(world, BYSTANDER, async move |mut operator: Operator| {
        let (env, admin) = (operator.admin.env.clone(), &mut operator.admin);
        let write = async {
            loop {
                if let Some(sum) = add_nothing(admin, keyspace).await {
                    return sum;
                }
                env.sleep(RESEND_PAUSE).await;
            }
        };
        let written = env.until(env.mono().after(FREED_WITHIN), Box::pin(write)).await;
        *told.lock() = written;
    });
    wait_for(world, &writer).then_some(())?;
    let sum = *sum.lock();
    let detail = format!("the key of `{keyspace}` is still locked after {FREED_WITHIN:?}");
    require(world, UNLOCKED, &detail, |_| sum.is_some()).and(sum)
}

async fn add_nothing(admin: &mut Admin, keyspace: &str) -> Option<i64> {
    let (keyspace, level, change) = (name(keyspace), Level::Quorum, addition(0));
    let add = SerialRequest { keyspace, key: KEY.into(), level, change, trace: None };
    match admin.ask(BYSTANDER, &Request::Serial(add), Bytes::new()).await? {
        (Reply::Serial(SerialReply { outcome: Outcome::Sum(_, sum), .. }), _) => Some(sum),
        _ => None,
    }
}

fn check_counts(world: &mut World, keyspaces: &[&'static str], expected: i64) -> Option<()> {
    for keyspace in keyspaces {
        let found = count(world, keyspace)?;
        let detail = format!("`{keyspace}` has {found} orders instead of {expected}");
        require(world, SERIALIZABLE, &detail, |_| found == expected)?;
    }
    Some(())
}

/// An order that has passed its commit point has taken effect, and one that lacks a prepared part has not.
fn check_outcome(world: &mut World, stage: Stage, taken: i64) -> Option<()> {
    require(world, SERIALIZABLE, &format!("{taken} was taken after {stage:?}"), |_| match stage {
        Stage::Locked => taken == 0,
        Stage::Prepared => matches!(taken, 0 | 1),
        Stage::Committed | Stage::Marked => taken == 1,
    })
}

/// Sends orders for a region that has been silent `since` then, until one is refused without a lock. Earlier ones must free their key.
fn await_refusals(world: &mut World, mut order: Order, since: MonoTime) -> Option<()> {
    for number in 2..=u8::MAX {
        order.id = new_id(world, number);
        let (sending, began) = (order.send(world, BYSTANDER), world.exec.now());
        let is_locked = |world: &World| !order.parts(world).is_empty();
        happens(world, |world| is_locked(world) || sending.0.lock().is_none());
        let has_locked = is_locked(world);
        let answer = sending.finish(world)?;
        let detail = format!(
            "an order {:?} into the outage has {answer:?}; locked: {has_locked}",
            began.since(since)
        );
        require(world, UNLOCKED, &detail, |world| {
            answer == Err(false)
                && (!has_locked || began.since(since) < FREED_WITHIN)
                && world.run_until(began.after(FREED_WITHIN), |world| !is_locked(world))
        })?;
        if !has_locked {
            break;
        }
    }
    Some(())
}

/// Whether `results` are those of the first order of its keys.
fn is_first_order(results: &Results) -> bool {
    let is_one = |outcome: &Outcome| matches!(outcome, Outcome::Sum(_, 1));
    matches!(results, Results::Committed(outcomes) if outcomes.len() == 2 && outcomes.iter().all(is_one))
}

fn new_id(world: &World, number: u8) -> RequestId {
    RequestId::from_parts(world.exec.wall(ProcessId(BYSTANDER)), u128::from(number) + 1)
}

fn addition(amount: i64) -> Change {
    Change::always(Action::Add(Addition::of(amount)))
}
