//! I80: the locks of a dead driver are removed, and every datacenter commits under contention.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::codec::decode_payload;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Action, Addition, Change};
use atoll_protocol::token::Grouping;
use atoll_protocol::transaction::{KeyWrite, Program, Results, Transaction, decision_key};
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::{Call, GetRequest, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, command, happens, name, pause, require};
use crate::check::transactions::{SERIALIZABLE, UNLOCKED};
use crate::history::LossKind;
use crate::run::admin::Admin;
use crate::run::keyspaces::wanted;
use crate::run::recovery::{Operator, wait_for};
use crate::run::serial::definition;
use crate::world::World;

pub(super) const KEYSPACE: &str = "accounts";

/// The time in which a key of a dead driver must become usable.
const FREED_WITHIN: Duration = Duration::from_secs(3);

/// The timeout of an impatient client. It is far below the time for which a lock is left alone.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

/// The time in which the purge census must find a lock, with a `purge_after` of 20 s.
const SWEPT_WITHIN: Duration = Duration::from_secs(120);

/// How long the datacenters contend, and the commits that each must achieve.
const CONTENTION: (Duration, u64) = (Duration::from_secs(30), 10);

/// Kills the driver of a transaction as soon as another node has seen its `stage`, and returns the transaction's keys.
pub(super) fn kill_driver(world: &mut World, stage: fn(&Record) -> bool) -> Option<[StoredKey; 3]> {
    let keyspace = create_keyspace(world)?;
    let id = RequestId::from_parts(world.exec.wall(FOUNDER), 1);
    Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        drop(transfer(&mut admin, FOUNDER.0, id, ["a", "b"]).await)
    });
    let keys = [&b"a"[..], b"b", &decision_key(id)].map(|key| StoredKey::new(keyspace, key));
    let is_reached = |world: &World| {
        keys.iter().any(|key| {
            world.recorder.copies(key).iter().filter(|(_, record)| stage(record)).count() > 1
        })
    };
    require(world, UNLOCKED, "the transaction does not begin", |world| happens(world, is_reached))?;
    world.lose_now(FOUNDER.0, LossKind::Abandoned);
    Some(keys)
}

pub(super) fn meet_dead_drivers_lock(world: &mut World) -> Option<()> {
    let keys = kill_driver(world, |record| record.lock().is_some())?;
    let reader =
        Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
            admin.budget = SHORT_TIMEOUT;
            let end = admin.env.mono().after(FREED_WITHIN);
            for key in ["a", "b"] {
                let get = Request::Get(GetRequest {
                    keyspace: name(KEYSPACE),
                    key: key.into(),
                    level: Level::Quorum,
                    at_least: None,
                });
                while !matches!(
                    admin.ask(1, &get, Bytes::new()).await,
                    Some((Reply::Get { .. }, _))
                ) {
                    if admin.env.mono() > end {
                        return recorder.find(
                            UNLOCKED,
                            format!("`{key}` is still locked after {FREED_WITHIN:?}"),
                        );
                    }
                    admin.env.sleep(SHORT_TIMEOUT).await;
                }
            }
        });
    wait_for(world, &reader).then_some(())?;
    check_whole(world, &keys)
}

pub(super) fn leave_commit_unfinished(world: &mut World) -> Option<()> {
    let keys = kill_driver(world, |record| record.verdict().is_some())?;
    world.bring_back(FOUNDER.0)();
    let end = world.exec.now().after(SWEPT_WITHIN);
    let is_left = |world: &World| {
        keys.iter()
            .flat_map(|key| world.recorder.copies(key))
            .any(|(_, record)| record.is_in_transaction())
    };
    while is_left(world) && world.exec.now() < end {
        pause(world);
    }
    require(world, UNLOCKED, "a lock or an unfinished decision is left", |world| !is_left(world))?;
    require(world, SERIALIZABLE, "the commit is lost", |world| has_value(world, &keys[0]))?;
    check_whole(world, &keys)
}

/// A client at each node writes two of three keys without a pause, each pair in another order.
pub(super) fn contend(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    let clients =
        [["a", "b"], ["b", "c"], ["c", "a"]].into_iter().enumerate().map(|(node, keys)| {
            let commits = Arc::new(AtomicU64::new(0));
            let counted = commits.clone();
            let doing = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
                admin.budget = Duration::from_secs(5);
                let end = admin.env.mono().after(CONTENTION.0);
                while admin.env.mono() < end {
                    let id = RequestId::from_parts(admin.env.wall(), admin.env.random_u64().into());
                    let results = transfer(&mut admin, node, id, keys).await;
                    counted.fetch_add(
                        matches!(results, Some(Results::Committed(_))).into(),
                        Ordering::Relaxed,
                    );
                }
            });
            (doing, commits)
        });
    let (doings, commits): (Vec<_>, Vec<_>) = clients.unzip();
    doings.iter().all(|doing| wait_for(world, doing)).then_some(())?;
    let commits: Vec<_> = commits.iter().map(|commits| commits.load(Ordering::Relaxed)).collect();
    require(world, UNLOCKED, &format!("the datacenters have committed {commits:?} times"), |_| {
        commits.iter().all(|count| *count >= CONTENTION.1)
    })
}

pub(super) fn create_keyspace(world: &mut World) -> Option<KeyspaceId> {
    command(
        world,
        FOUNDER,
        Request::CreateSerialKeyspace(
            definition(name(KEYSPACE), Conflict::Lww),
            Grouping::WholeKey,
        ),
    )?;
    pause(world);
    Some(
        wanted(&world.topology, name(KEYSPACE), (Conflict::Lww, DEFAULT_RECORD_BYTES_MAX))
            .id
            .to_serial(),
    )
}

pub(super) async fn transfer(
    admin: &mut Admin,
    node: usize,
    id: RequestId,
    keys: [&str; 2],
) -> Option<Results> {
    let add = |(key, amount): (&str, i64)| {
        KeyWrite::new(
            key.to_owned().into(),
            Change::always(Action::Add(Addition::of(amount))),
            Bytes::new(),
        )
    };
    let transaction =
        Transaction::new(id, Program::Writes(keys.into_iter().zip([-1, 1]).map(add).collect()))
            .ok()?;
    let request = Request::Call(Call::new(&transaction.call(name(KEYSPACE))));
    decode_payload(&admin.ask(node, &request, transaction.payload).await?.1).ok()
}

fn has_value(world: &World, key: &StoredKey) -> bool {
    world
        .recorder
        .copies(key)
        .iter()
        .any(|(_, record)| record.cells().any(|(_, cell)| cell.body.value().is_some()))
}

fn check_whole(world: &mut World, [first, second, _]: &[StoredKey; 3]) -> Option<()> {
    require(world, SERIALIZABLE, "only one key was written", |world| {
        has_value(world, first) == has_value(world, second)
    })
}
