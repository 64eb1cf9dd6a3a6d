//! Drivers of transactions that are slow, restart or die (I79, I80).

use std::sync::Arc;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::{Lock, Record};
use atoll_protocol::transaction::{Results, decision_key};
use atoll_protocol::types::RequestId;
use parking_lot::Mutex;

use super::groups::{HOT, add, check_none_resolved, check_taken, get, round_trip, start_beside};
use super::steps::{FOUNDER, happens, pause, require};
use super::transactions::{create_keyspace, kill_driver, transfer};
use crate::check::transactions::{ONCE, UNLOCKED};
use crate::exec::ProcessId;
use crate::history::LossKind;
use crate::run::recovery::{Doing, Operator, wait_for};
use crate::world::World;

/// Above the patience for a silent driver at a round trip of 10 ms, and below the second after which a disk counts as stalled.
const HANG: Duration = Duration::from_millis(850);

/// The time in which a restarted node begins to serve.
const START_TIME: Duration = Duration::from_secs(2);

/// The time of a get that resolves a lock within one datacenter: half of the patience for a silent driver.
const RESOLVED_WITHIN: Duration = Duration::from_millis(300);

/// The time in which a transfer must commit after the death of a driver, including that of failure detection.
const COMMITTED_WITHIN: Duration = Duration::from_secs(10);

/// The pause before a transfer is sent again.
const RESEND_PAUSE: Duration = Duration::from_millis(100);

/// The transfers that reach a driver together. The first runs alone, and the others form a group behind it.
const TRANSFERS: u8 = 4;

/// The disks of a driver and of one other node hang while it has its locks, and a write waits at the third node.
pub(super) fn wait_for_slow_driver(world: &mut World) -> Option<()> {
    let hot = StoredKey::new(create_keyspace(world)?, HOT.as_bytes());
    let buyer = commit(world, 2, new_id(world, 0), Arc::default());
    await_copies(world, &hot, 3, |record| record.lock().is_some())?;
    for node in [1, 2] {
        world.exec.hang_disk(ProcessId(node), HANG);
    }
    let writer = start_beside(world, 0, async move |mut operator: Operator| {
        if !add(&mut operator.admin, 0).await {
            operator.recorder.find(UNLOCKED, "a write behind a slow driver fails".to_owned());
        }
    });
    (wait_for(world, &buyer) && wait_for(world, &writer)).then_some(())?;
    check_none_resolved(world)
}

pub(super) fn meet_restarted_drivers_lock(world: &mut World) -> Option<()> {
    let keys = kill_driver(world, |record| record.lock().is_some())?;
    world.bring_back(FOUNDER.0)();
    happens(world, |world| world.all_up() && world.is_connected());
    world.run_until(world.exec.now().after(START_TIME), |_| false);
    require(world, UNLOCKED, "the drill has left no lock for its gets", |world| {
        let mut copies = keys.iter().flat_map(|key| world.recorder.copies(key));
        copies.any(|(_, record)| record.lock().is_some())
    })?;
    let reader = start_beside(world, 1, async move |operator: Operator| {
        let Operator { mut admin, recorder, .. } = operator;
        for key in ["a", "b"] {
            let began = admin.env.mono();
            let value = get(&mut admin, 1, key).await;
            let took = admin.env.mono().since(began);
            if value.is_none() || took > RESOLVED_WITHIN {
                recorder.find(UNLOCKED, format!("a get of `{key}` has {value:?} after {took:?}"));
            }
        }
    });
    wait_for(world, &reader).then_some(())
}

/// The common driver dies with a lock for which it has waited. Only transactions, which are all younger, meet that lock.
pub(super) fn kill_waiting_driver(world: &mut World) -> Option<()> {
    let hot = StoredKey::new(create_keyspace(world)?, HOT.as_bytes());
    let first = commit(world, 2, new_id(world, 0), Arc::default());
    await_copies(world, &hot, 3, |record| record.lock().is_some())?;
    send_once(world, new_id(world, 1), Arc::default());
    await_copies(world, &hot, 3, |record| record.holder().is_some_and(|holder| holder.waits))?;
    world.lose_now(FOUNDER.0, LossKind::Abandoned);
    let last = commit(world, 1, new_id(world, 2), Arc::default());
    (wait_for(world, &first) && wait_for(world, &last)).then_some(())
}

pub(super) fn kill_after_claims(world: &mut World) -> Option<()> {
    kill_group(world, |_, _, _| Some(()))
}

pub(super) fn kill_after_decision(world: &mut World) -> Option<()> {
    kill_group(world, |world, keyspace, group| {
        let decision = StoredKey::new(keyspace, &decision_key(group.id()));
        await_copies(world, &decision, 2, |record| record.verdict().is_some())
    })
}

/// Kills the driver of a group once two claims have reached a majority, and `proceed` has returned.
fn kill_group(
    world: &mut World,
    proceed: fn(&mut World, KeyspaceId, Lock) -> Option<()>,
) -> Option<()> {
    let keyspace = create_keyspace(world)?;
    let transfers: Vec<_> =
        (0..TRANSFERS).map(|number| (new_id(world, number), Answers::default())).collect();
    for (id, answers) in &transfers {
        send_once(world, *id, answers.clone());
    }
    let claimer = |world: &World, id: RequestId| {
        let copies = world.recorder.copies(&StoredKey::new(keyspace, &decision_key(id)));
        Some(copies.iter().filter_map(|(_, record)| record.claim()).nth(1)?.holder.lock)
    };
    let group = |world: &World| {
        let claimers: Vec<_> = transfers.iter().filter_map(|(id, _)| claimer(world, *id)).collect();
        let has_several = |lock: &Lock| claimers.iter().filter(|other| *other == lock).count() > 1;
        claimers.iter().copied().find(has_several)
    };
    require(world, UNLOCKED, "no group forms", |world| {
        happens(world, |world| group(world).is_some())
    })?;
    let lock = group(world)?;
    proceed(world, keyspace, lock)?;
    kill_and_retry(world, &transfers)
}

pub(super) fn kill_staged(world: &mut World, quarters: u8) -> Option<()> {
    create_keyspace(world)?;
    let (id, answers) = (new_id(world, 0), Answers::default());
    send_once(world, id, answers.clone());
    let end = world.exec.now().after(round_trip(world) * quarters.into() / 4);
    world.run_until(end, |_| false);
    kill_and_retry(world, &[(id, answers)])
}

/// Across datacenters, each transfer waits until the last has ended everywhere. Within one, it follows the reply at once.
pub(super) fn transfer_cold_keys(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    let are_near = world.plan().shape.dcs.first().is_some_and(|dc| dc.nodes >= 3);
    let limit = round_trip(world) * if are_near { 7 } else { 5 } / 2;
    for number in 0..6 {
        let began = world.exec.now();
        let transfer =
            commit(world, usize::from(number % 3), new_id(world, number), Arc::default());
        wait_for(world, &transfer).then_some(())?;
        let took = world.exec.now().since(began);
        require(world, UNLOCKED, &format!("a transfer of cold keys takes {took:?}"), |_| {
            took <= limit
        })?;
        if !are_near {
            pause(world);
        }
    }
    check_taken(world, 1, 6)
}

/// Kills the first node. Both others then get each transfer again.
fn kill_and_retry(world: &mut World, transfers: &[(RequestId, Answers)]) -> Option<()> {
    world.lose_now(FOUNDER.0, LossKind::Abandoned);
    for node in [1, 2] {
        let retry =
            |(id, answers): &(RequestId, Answers)| commit(world, node, *id, answers.clone());
        let retries: Vec<_> = transfers.iter().map(retry).collect();
        retries.iter().all(|retry| wait_for(world, retry)).then_some(())?;
    }
    for (id, answers) in transfers {
        let answers = answers.lock().clone();
        require(world, ONCE, &format!("{id} has the results {answers:?}"), |_| {
            answers.iter().all(|answer| Some(answer) == answers.first())
        })?;
    }
    let credit = Some(transfers.len().to_string().into());
    let reader = start_beside(world, 1, async move |mut operator: Operator| {
        let value = get(&mut operator.admin, 1, "b").await;
        if value != credit {
            operator.recorder.find(ONCE, format!("`b` has {value:?} instead of {credit:?}"));
        }
    });
    wait_for(world, &reader).then_some(())?;
    check_taken(world, 1, transfers.len())
}

/// The results of all sendings of one transfer.
type Answers = Arc<Mutex<Vec<Results>>>;

fn new_id(world: &World, number: u8) -> RequestId {
    RequestId::from_parts(world.exec.wall(ProcessId(1)), u128::from(number) + 1)
}

/// Sends a transfer to the first node, which may die before it answers.
fn send_once(world: &World, id: RequestId, answers: Answers) {
    start_beside(world, FOUNDER.0, async move |mut operator: Operator| {
        let results = transfer(&mut operator.admin, FOUNDER.0, id, [HOT, "b"]).await;
        answers.lock().extend(results);
    });
}

/// Repeats a transfer at `node` until it has committed.
fn commit(world: &World, node: usize, id: RequestId, answers: Answers) -> Doing {
    start_beside(world, node, async move |operator: Operator| {
        let Operator { mut admin, recorder, .. } = operator;
        let end = admin.env.mono().after(COMMITTED_WITHIN);
        while admin.env.mono() < end {
            let results = transfer(&mut admin, node, id, [HOT, "b"]).await;
            if let Some(results @ Results::Committed(_)) = results {
                return answers.lock().push(results);
            }
            admin.env.sleep(RESEND_PAUSE).await;
        }
        recorder.find(UNLOCKED, format!("{id} has not committed after {COMMITTED_WITHIN:?}"));
    })
}

/// Runs until `count` replicas of `key` have reached `stage`.
fn await_copies(
    world: &mut World,
    key: &StoredKey,
    count: usize,
    stage: fn(&Record) -> bool,
) -> Option<()> {
    let is_reached = |world: &World| {
        world.recorder.copies(key).iter().filter(|(_, record)| stage(record)).count() >= count
    };
    require(world, UNLOCKED, "a transaction does not reach the stage of the drill", |world| {
        happens(world, is_reached)
    })
}
