//! I85: a serial counter goes back only after an operator has acknowledged the loss.
//!
//! Two of three disks are emptied while the third replica is behind. A client at each node keeps trying to increment the counter.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use atoll_protocol::change::Change as Command;
use atoll_protocol::directory::ServingState;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Addition, Change, Outcome};
use atoll_protocol::token::Grouping;
use atoll_protocol::wire::{GetRequest, Reply, Request, SerialReply, SerialRequest};
use bytes::Bytes;

use super::steps::{
    FOUNDER, accepts, command, get, grow, happens, name, pause, require, start_empty, switch_off,
};
use crate::exec::ProcessId;
use crate::run::epochs::RETRY_DELAY;
use crate::run::recovery::{Operator, RECOVERABLE, perform};
use crate::run::serial::{CONSENT, await_doubts, definition};
use crate::world::World;

const KEYSPACE: &str = "invoices";
const KEY: Bytes = Bytes::from_static(b"number");

/// The last number that was issued before the loss.
const ISSUED: i64 = 5;

/// The founders whose disks are emptied.
const EMPTIED: [ProcessId; 2] = [FOUNDER, ProcessId(1)];
const BEHIND: ProcessId = ProcessId(2);

/// The doubt outlasts a restart of all nodes, and a move.
pub(super) fn empty_two_disks(world: &mut World) -> Option<()> {
    lose_majority(world, |world| {
        await_doubts(world).then_some(())?;
        for node in EMPTIED.into_iter().chain([BEHIND]) {
            world.stop(node.0);
            pause(world);
        }
        let dc = world.running().pop()?.dc;
        grow(world, "late", dc.as_str()).map(drop)
    })
}

/// Both refilled nodes restart before the voters have recorded their doubts.
pub(super) fn restart_in_doubt(world: &mut World) -> Option<()> {
    lose_majority(world, |world| {
        await_unrecorded(world)?;
        world.kill_all();
        world.heal();
        Some(())
    })
}

/// The second disk is emptied once more, while the doubt of the first is not recorded.
pub(super) fn refill_from_replica_in_doubt(world: &mut World) -> Option<()> {
    lose_majority(world, |world| {
        await_unrecorded(world)?;
        world.empty_disk(1);
        Some(())
    })
}

/// The third replica has also missed the creation of the keyspace, so no node remembers it.
pub(super) fn forget_keyspace(world: &mut World) -> Option<()> {
    switch_off(world, BEHIND);
    command(world, FOUNDER, creation())?;
    command(world, FOUNDER, increment(Level::Quorum))?;
    replace_disks(world);
    pause(world);
    pause(world);
    require(world, CONSENT, "the keyspace is created again", |world| {
        !accepts(world, FOUNDER, creation())
    })?;
    command(world, BEHIND, Request::Change(Command::AcknowledgeLoss))?;
    command(world, FOUNDER, creation())
}

fn creation() -> Request {
    Request::CreateSerialKeyspace(definition(name(KEYSPACE), Conflict::Lww), Grouping::WholeKey)
}

fn replace_disks(world: &mut World) {
    for node in EMPTIED {
        switch_off(world, node);
    }
    for node in EMPTIED {
        start_empty(world, node);
    }
    world.bring_back(BEHIND.0)();
}

fn lose_majority(world: &mut World, meanwhile: fn(&mut World) -> Option<()>) -> Option<()> {
    command(world, FOUNDER, creation())?;
    pause(world);
    command(world, FOUNDER, increment(Level::All))?;
    switch_off(world, BEHIND);
    (1..ISSUED).try_for_each(|_| command(world, FOUNDER, increment(Level::Quorum)))?;
    replace_disks(world);
    let least = count_everywhere(world);
    meanwhile(world)?;
    pause(world);
    await_doubts(world).then_some(())?;
    pause(world);
    let found = least.load(Ordering::Relaxed);
    require(world, CONSENT, &format!("{found} was issued after {ISSUED}"), |_| found > ISSUED)?;
    check_refusals(world)?;
    command(world, BEHIND, Request::Change(Command::AcknowledgeLoss))?;
    require(world, RECOVERABLE, "the counter stays refused after the acknowledgement", |world| {
        happens(world, |_| least.load(Ordering::Relaxed) < i64::MAX)
    })
}

/// Starts the clients, and returns the least number that they get.
fn count_everywhere(world: &World) -> Arc<AtomicI64> {
    let least = Arc::new(AtomicI64::new(i64::MAX));
    for node in 0..3 {
        let least = least.clone();
        Operator::start(world, 1, async move |Operator { mut admin, .. }| {
            while least.load(Ordering::Relaxed) == i64::MAX {
                let reply = admin.ask(node, &increment(Level::Quorum), Bytes::new()).await;
                if let Some((Reply::Serial(SerialReply { outcome: Outcome::Sum(_, sum), .. }), _)) =
                    reply
                {
                    least.fetch_min(sum, Ordering::Relaxed);
                }
                admin.env.sleep(RETRY_DELAY / 10).await;
            }
        });
    }
    least
}

/// Waits until both emptied nodes serve, with doubts that the voters have not recorded.
fn await_unrecorded(world: &mut World) -> Option<()> {
    require(world, CONSENT, "the refills raise no doubt", |world| {
        happens(world, |world| {
            let held = world.running_members().filter(|node| {
                node.has_unrecorded_doubts() && node.replica().standing() == ServingState::Serving
            });
            held.count() == EMPTIED.len()
        })
    })
}

/// A linearizable get is refused with the remedy. Reads at `ONE`, and other keyspaces, work.
fn check_refusals(world: &mut World) -> Option<()> {
    let read = |level| {
        Request::Get(GetRequest { keyspace: name(KEYSPACE), key: KEY, level, at_least: None })
    };
    let reply = perform(world, async move |mut operator| operator.ask(&read(Level::Quorum)).await)?;
    require(
        world,
        CONSENT,
        &format!("a get is answered with {reply:?}"),
        |_| matches!(&reply, Some((Reply::Failed(failure), _)) if failure.to_string().contains("acknowledge-loss")),
    )?;
    require(world, RECOVERABLE, "a doubt stops more than it must", |world| {
        accepts(world, FOUNDER, read(Level::One)) && accepts(world, FOUNDER, get())
    })
}

fn increment(level: Level) -> Request {
    let change = Change::always(Action::Add(Addition::of(1)));
    Request::Serial(SerialRequest {
        keyspace: name(KEYSPACE),
        key: KEY,
        level,
        change,
        trace: None,
    })
}
