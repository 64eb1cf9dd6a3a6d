//! The phases of the publish and subscribe workload (I41 to I43, I56).
//!
//! Under faults, a message may be lost only with one of its two nodes or their connection. After healing, every node publishes to the
//! surviving subscribers, and then to new ones at the moment when the last is acknowledged. All of these messages must arrive.

use std::time::Duration;

use atoll_protocol::change::Change;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_ID;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Database, DatabaseEdit, DatabaseModes};
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;

use super::admin::Admin;
use super::epochs::RETRY_DELAY;
use super::visitor::PATIENCE;
use crate::check::pubsub::ARRIVES;
use crate::world::{PUBSUB_DATABASE, SHARED_CHANNEL, World};

/// The channel of the subscribers that start after healing.
const LATE_CHANNEL: &str = "late";

/// The time allowed for subscribing, and for delivering a burst of messages. It covers many round trips.
const ROUND: Duration = Duration::from_secs(4);

/// The time until lost message batches time out. Nodes are not idle before then.
const LOST_BATCH: Duration = Duration::from_secs(11);

/// The delay above which a message counts as stalled, for coverage. It is longer than it takes to replace a relay, and shorter
/// than a connection's timeout.
const STALL: Duration = Duration::from_millis(1_500);

/// Creates the database and starts the clients, if the plan has them.
pub(super) fn start_pubsub(world: &mut World) {
    if world.plan().workload.data.publish_burst == 0 {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let database = Database {
        number: PUBSUB_DATABASE,
        keyspace: DEFAULT_KEYSPACE_ID,
        modes: DatabaseModes::default(),
    };
    let request = Request::Change(Change::Database(DatabaseEdit::Set(database)));
    let create = async move {
        while !matches!(
            admin.ask(0, &request, Bytes::new()).await,
            Some((Reply::Changed(Ok(_)), _))
        ) {
            admin.env.sleep(RETRY_DELAY).await;
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(create));
    world.run_until(world.exec.now().after(PATIENCE), |world| {
        world.topologies().iter().all(|topology| topology.database(PUBSUB_DATABASE).is_some())
    });
    world.open_channels(Duration::from_millis(world.plan().safety_ms));
}

/// Waits until the batches that were sent before `healed` have ended.
pub(super) fn settle_pubsub(world: &mut World, healed: MonoTime) {
    if world.plan().workload.data.publish_burst > 0 {
        world.run_until(healed.after(LOST_BATCH).max(world.exec.now()), |_| false);
    }
}

/// Publishes in the healed cluster, and checks all messages of the run.
pub(super) fn check_pubsub(world: &mut World) {
    if world.plan().workload.data.publish_burst == 0 {
        return;
    }
    publish_round(world, SHARED_CHANNEL);
    world.subscribe_everywhere(LATE_CHANNEL, ROUND);
    publish_round(world, LATE_CHANNEL);
    world.log_outages_for_messages();
    let state = world.recorder.state();
    let violations = state.pubsub.violations();
    let reached = [
        ("message crossed again", state.pubsub.crossings.values().any(|times| times.len() > 1)),
        ("message stalled between connected nodes", state.pubsub.longest_delay() > STALL),
        ("message crossed to another datacenter", !state.pubsub.crossings.is_empty()),
        (
            "message published after healing",
            state.pubsub.messages.iter().any(|message| !message.owed_to.is_empty()),
        ),
    ];
    drop(state);
    for (situation, _) in reached.into_iter().filter(|(_, is_reached)| *is_reached) {
        world.recorder.reach(situation);
    }
    for (invariant, detail) in violations {
        world.recorder.find(invariant, detail);
    }
}

fn publish_round(world: &mut World, channel: &str) {
    let start = world.exec.now();
    world.run_until(start.after(ROUND / 2), |world| {
        world.acknowledged_subscribers(channel).is_some()
    });
    match world.acknowledged_subscribers(channel) {
        Some(subscribers) => world.publish_everywhere(channel, &subscribers),
        None => world
            .recorder
            .find(ARRIVES, format!("a subscription to `{channel}` is not acknowledged")),
    }
    world.run_until(start.after(ROUND), |_| false);
}
