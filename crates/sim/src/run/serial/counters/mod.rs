//! Clients of a merged keyspace, which run beside the ordinary workload (I65 to I69).
//!
//! They all use the same counter at the same times (*beats*), so that their writes are concurrent. They return to it later, when
//! it may have been through a purge round or a move.

mod request_ids;
mod counter;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::Reply;
use parking_lot::Mutex;

use super::client::SerialClient;
use super::{fetch_cluster, run_to_end};
use crate::check::fields::{Disks, Effect, Operation, Reach};
use crate::check::sums::MERGED;
use crate::run::epochs::RETRY_DELAY;
use crate::run::merged::{Query, create, stored};
use crate::run::rest::{HEALING, await_equal_copies};
use crate::run::visitor::PATIENCE;
use crate::world::World;
use counter::{Counter, Usage};

/// The number of beats (times at which all clients send a request) in a run: eight for each of four counters.
const BEATS: u32 = 32;

/// The share of operations at `LOCAL_QUORUM`. The others use `QUORUM`.
const LOCAL_PER_MILLE: u32 = 700;

/// The shares of operations, per 1 000, that reset a counter; each run picks one. With few resets, counters live long enough for
/// their per-writer totals to be merged. With many, keys are purged.
const RESETS_PER_MILLE: [u32; 3] = [80, 200, 600];

pub(in crate::run) struct Counters {
    keyspace: KeyspaceId,
    span: Duration,
    founders: Vec<(NodeIndex, DcIndex)>,
    all: [Mutex<Counter>; 4],
    running: AtomicU32,
    /// The latest timestamp in the counters' records, once the replicas agree.
    newest: Mutex<Timestamp>,
}

impl Counters {
    /// Creates the keyspace and starts its clients, if the plan has any.
    pub(in crate::run) fn start(world: &mut World) -> Option<Arc<Self>> {
        let clients = world.plan().workload.data.counter_clients;
        if clients == 0 {
            return None;
        }
        let mut prng = Prng::stream(world.plan().seed, "counters/workload");
        let field: Usage = *prng.pick(&[Usage::Cart, Usage::Score])?;
        let resets = *prng.pick(&RESETS_PER_MILLE)?;
        let usages = [Usage::Total, Usage::Stock, field, Usage::Limiter];
        let counters = Arc::new(Self {
            keyspace: create(world)?,
            span: Duration::from_millis(world.plan().safety_ms),
            founders: world.members(),
            all: usages.map(|usage| Mutex::new(Counter::new(usage, resets))),
            running: AtomicU32::new(clients),
            newest: Mutex::default(),
        });
        for _ in 0..clients {
            SerialClient::spawn(world, |client| counters.clone().drive(client));
        }
        Some(counters)
    }

    /// Waits until the replicas agree without a read, reads every counter at `ALL`, and checks the histories.
    pub(in crate::run) fn check(self: &Arc<Self>, world: &mut World) {
        let end = world.exec.now().after(PATIENCE);
        if !world.run_until(end, |_| self.running.load(Ordering::Relaxed) == 0) {
            return world.recorder.find("I13 liveness", "an addition did not end".to_owned());
        }
        let disks: Disks = disks_of(world);
        let is_gone = self.is_gone(world);
        let records: [Option<Record>; 4] = self.all.each_ref().map(|counter| {
            let usage: Usage = counter.lock().usage;
            if is_gone { None } else { self.converged_record(world, usage) }
        });
        let cells = records.iter().flatten().flat_map(Record::cells);
        *self.newest.lock() = cells.map(|(_, cell)| cell.timestamp).max().unwrap_or_default();
        if !is_gone {
            run_to_end(world, "a counter cannot be read", |client| self.clone().read_all(client));
        }
        for (counter, record) in self.all.iter().zip(records) {
            counter.lock().judge(record.as_ref(), disks, &world.recorder);
        }
    }

    /// Whether the keyspace or its `data_types` setting is gone because all initial nodes lost their disks. The two are
    /// replicated separately, so either may be missing.
    fn is_gone(&self, world: &mut World) -> bool {
        if !self
            .founders
            .iter()
            .all(|(node, _)| world.recorder.state().history.has_forgotten(*node))
        {
            return false;
        }
        !world.topologies().iter().any(|topology| topology.is_merged(self.keyspace))
            || fetch_cluster(world)
                .is_some_and(|view| view.keyspaces.by_id(self.keyspace).is_none())
    }

    fn converged_record(&self, world: &mut World, usage: Usage) -> Option<Record> {
        let replicas = world.plan().final_replicas();
        let (key, end) = (stored(self.keyspace, &usage.key()), world.exec.now().after(HEALING));
        await_equal_copies(world, &key, replicas, end).unwrap_or_else(|copies| {
            world.recorder.find(MERGED, format!("{usage:?}: {copies}"));
            None
        })
    }

    async fn drive(self: Arc<Self>, mut client: SerialClient) {
        let began = client.admin.env.mono();
        for (beat, counter) in (0..BEATS).zip(self.all.iter().cycle()) {
            if !client.await_beat(began.after(self.span * beat / BEATS), self.span / BEATS).await {
                continue;
            }
            let Some(&(node, dc)) = self.founders.get(client.node) else { continue };
            let prng: &mut Prng = &mut client.admin.prng;
            let reach =
                if prng.per_mille(LOCAL_PER_MILLE) { Reach::Local(dc) } else { Reach::Quorum };
            let (effect, query) = counter.lock().draw(prng, client.recorder.wall(node));
            run(&mut client, counter, reach, effect, &query).await;
        }
        self.running.fetch_sub(1, Ordering::Relaxed);
    }

    async fn read_all(self: Arc<Self>, mut client: SerialClient) {
        for counter in &self.all {
            let query: Query = counter.lock().usage.read();
            // Read through the first node, because no incident removes it.
            client.node = 0;
            while !run(&mut client, counter, Reach::All, Effect::Read, &query).await {
                client.admin.env.sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Runs one operation, and returns whether it succeeded.
async fn run(
    client: &mut SerialClient,
    counter: &Mutex<Counter>,
    reach: Reach,
    effect: Effect,
    query: &Query,
) -> bool {
    let level: Level = match reach {
        Reach::Local(_) => Level::LocalQuorum,
        Reach::Quorum => Level::Quorum,
        Reach::All => Level::All,
    };
    let key = counter.lock().usage.key();
    let ((request, payload), begin) = (query.encode(&key, level), client.exec.now().as_nanos());
    let answer = client.ask(&request, payload).await;
    let has_failed = matches!(answer, None | Some((Reply::Failed(_), _)));
    let operation =
        Operation { begin, end: client.exec.now().as_nanos(), reach, effect, found: None };
    counter.lock().note(operation, query, answer, &client.recorder);
    !has_failed
}

fn replicas_of(world: &World) -> usize {
    world.plan().shape.replicas().into_iter().map(usize::from).sum()
}

fn disks_of(world: &World) -> Disks {
    let forgetful: BTreeSet<NodeIndex> =
        world.recorder.state().history.forgettings.iter().map(|loss| loss.node).collect();
    match forgetful.len() {
        0 => Disks::Intact,
        count if 2 * count < replicas_of(world) => Disks::MinorityForgot,
        _ => Disks::MajorityForgot,
    }
}
