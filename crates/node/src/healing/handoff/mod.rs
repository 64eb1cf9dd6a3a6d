//! Hinted handoff: a replica that missed a put gets it as soon as it is back.
//!
//! ```text
//! coordinator ─missed─▶ writer.rs ─batch, fsync─▶ store.rs (an engine of its own)
//!                          ▲                          │ oldest first
//!                          └── delivered ── deliver.rs ◀┘ ─digests, records─▶ take.rs ─join, fsync─▶ Held
//! ```
//!
//! 1. A hint is a target and a key, nothing more: its holder replicates the key, and reads the newest record when it
//!    delivers. However often a key is written while its target is away, there is one hint.
//! 2. One worker writes: what has queued up becomes one batch of the hint store.
//! 3. One worker per target offers a page at a time, oldest first, as keys and digests, and delivers what the target then asks
//!    for: what it has from another holder, or from a later put, is not shipped (`take.rs`). Between two messages it rests as
//!    long as they took, and longer beside requests of either side (`runtime/throttle`).
//! 4. A fallback of a sloppy put does not replicate the key: its hint has the record ([`Handoff::hold`]).
//! 5. What cannot be hinted (no room, a disk that refuses, a replica that refused) and what ends otherwise than by being
//!    delivered (too old, dropped) is owed: [`Repair::compare_soon`]. A start compares everything.
//! 6. Once the target does not own the key any more, the present owners get what was kept (`pass_on.rs`). A node that leaves
//!    delivers its hints first (`leaver.rs`).
//! 7. While hints for a peer are being delivered, anti-entropy with it waits, so that nothing is shipped twice.
//!
//! Invariants
//! - A hint ends exactly once: delivered, superseded, expired or dropped; the latter two owe their partition first.
//! - A hint that was added again while it was being delivered stays.
//! - Hints for one target are bounded in bytes and age.
//!
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.6; hints without values follow from every coordinator being a replica
//! (docs/decisions/0010).

mod deliver;
mod leaver;
mod pass_on;
mod take;
mod writer;
mod backlog;
mod store;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{HintsCommand, HintsStatus, HintsWaiting};
use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::deps::Deps;
use crate::healing::repair::Repair;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::store::replica::{Replica, StoredKey};
use crate::telemetry::counters::{Counter, Counters};

use backlog::Backlogs;
use deliver::Deliverer;
pub use leaver::due_before_leaving;
use pass_on::RemovedTargets;
use take::{Awaited, TAKEN_AT_ONCE};
use writer::{Change, HintWriter};

pub use store::HintStore;

/// Longest wait of a worker, so that it notices what it is not told.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Changes that wait for the writer: at 40 bytes each a few hundred KiB, and some seconds of misses.
const CHANGES_MAX: usize = 16_384;

/// Bounds of what a node keeps for one target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoffLimits {
    /// Hints for one target may take this many bytes, before compression.
    pub bytes_max: u64,
    /// A hint that is older is not delivered any more.
    pub age_max: Duration,
}

/// The hints of one node. Cheap to clone.
#[derive(Clone)]
pub struct Handoff {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    replica: Replica,
    repair: Repair,
    store: HintStore,
    limits: HandoffLimits,
    changes: mpsc::Sender<Change>,
    backlogs: Backlogs,
    counters: Counters,
    takers: Semaphore,
    awaited: Awaited,
}

impl Handoff {
    /// Starts the writer, and a deliverer for each peer.
    pub fn start(deps: &Deps, repair: Repair, store: HintStore, limits: HandoffLimits) -> Self {
        let Deps { env, cluster, peers, replica, counters, .. } = deps.clone();
        let (changes, queue) = mpsc::channel(CHANGES_MAX);
        let topology = cluster.view().topology.clone();
        let backlogs = Backlogs::new(topology.nodes().len(), store.found().clone());
        let inner = Inner {
            env,
            cluster,
            peers,
            replica,
            repair,
            store,
            limits,
            changes,
            backlogs,
            counters,
            takers: Semaphore::new(TAKEN_AT_ONCE),
            awaited: Awaited::default(),
        };
        let handoff = Self { inner: Arc::new(inner) };
        deps.workers.start(
            &deps.storage_tasks,
            "hint-writer",
            HintWriter::new(handoff.clone(), queue),
        );
        let delivering = handoff.clone();
        deps.start_for_each_peer("handoff", move |to| Deliverer::new(delivering.clone(), to));
        deps.workers.start(&deps.tasks, "handoff-removed", RemovedTargets(handoff.clone()));
        handoff
    }

    /// Notes that `target` missed the record of `key`, which this replica holds durably.
    pub fn miss(&self, target: NodeIndex, key: &StoredKey) {
        let change = Change::Add { target, key: key.clone() };
        if self.inner.changes.try_send(change).is_err() {
            self.inner.counters.increment(Counter::HintsOverflowed);
            self.schedule_repair(target, key);
        }
    }

    /// Keeps `record` for `target`, which is away; resolves once it is durable.
    ///
    /// # Errors
    /// Why it is not kept, in words.
    pub async fn hold(
        &self,
        target: NodeIndex,
        key: &StoredKey,
        record: Bytes,
    ) -> Result<(), String> {
        Record::decode(record.clone()).map_err(|error| error.to_string())?;
        if !self.replicates(target, key) {
            return Err("it is not for a replica of its key".to_owned());
        }
        let (held, durable) = oneshot::channel();
        let change = Change::Hold { target, key: key.clone(), record, held };
        let queued = self.inner.changes.try_send(change);
        if seeded_bug(Mutant::HeldBeforeWritten) {
            return Ok(());
        }
        queued.map_err(|_| "too many wait to be kept".to_owned())?;
        durable.await.map_err(|_| "there is no room, or the disk refuses".to_owned())
    }

    /// Has `target` compared with this node where `key` is, without a hint. Only replicas of the key have something to
    /// compare: what a fallback kept is left to them.
    pub fn schedule_repair(&self, target: NodeIndex, key: &StoredKey) {
        if !self.replicates(self.inner.cluster.own(), key) {
            return;
        }
        let group = StoredKey::keyspace_in(key.as_bytes())
            .and_then(|keyspace| self.inner.cluster.view().replica_sets_by_id(keyspace));
        if let Some(group) = group {
            self.inner.repair.compare_soon(target, group, self.partition(key));
        }
    }

    /// Carries out an operator's command, and tells how it goes.
    pub async fn command(&self, command: HintsCommand) -> HintsStatus {
        let view = self.inner.cluster.view();
        match command {
            HintsCommand::List => {}
            HintsCommand::Replay => self.inner.backlogs.wake_all(),
            HintsCommand::Drop { target } => {
                let is_meant = |index: &NodeIndex| {
                    let node = view.topology.node(*index);
                    node.is_some_and(|node| target.as_ref().is_none_or(|name| *name == node.name))
                };
                for index in view.topology.node_indices().filter(is_meant) {
                    self.drop_all(index).await;
                }
            }
        }
        self.status()
    }

    /// Hints that were found when the store was opened, for all targets.
    pub fn found(&self) -> u64 {
        self.inner.store.found().values().map(|waiting| waiting.hints).sum()
    }

    /// Hints that wait, for all targets.
    pub fn waiting(&self) -> u64 {
        self.inner.backlogs.all().map(|(_, backlog)| backlog.waiting().hints).sum()
    }

    /// When the oldest hint for `target` was written: at the latest then, if that is not known now. `None` if none waits.
    pub fn waits_since(&self, target: NodeIndex) -> Option<WallTime> {
        let waiting = self.inner.backlogs.of(target).waiting();
        (waiting.hints > 0).then(|| waiting.oldest.unwrap_or_default())
    }

    fn status(&self) -> HintsStatus {
        let (inner, view) = (&self.inner, self.inner.cluster.view());
        let now = inner.env.wall();
        let waiting = inner.backlogs.all().filter_map(|(target, backlog)| {
            let waiting = backlog.waiting();
            let target = view.node_name(target)?.clone();
            let oldest = waiting.oldest.map_or(Duration::ZERO, |since| store::age(since, now));
            let (hints, bytes) = (waiting.hints, waiting.bytes);
            (hints > 0).then_some(HintsWaiting { target, hints, bytes, oldest })
        });
        let count = |counter| inner.counters.get(counter);
        HintsStatus {
            waiting: waiting.collect(),
            bytes_max: inner.limits.bytes_max,
            written: count(Counter::HintsWritten),
            delivered: count(Counter::HintsDelivered),
            superseded: count(Counter::HintsSuperseded),
            expired: count(Counter::HintsExpired),
            dropped: count(Counter::HintsDropped),
            overflowed: count(Counter::HintsOverflowed),
        }
    }

    /// Forgets the hints for `target`; what they cover is compared.
    async fn drop_all(&self, target: NodeIndex) {
        if self.inner.backlogs.of(target).waiting().hints == 0 {
            return;
        }
        self.inner.repair.compare_everything_soon(target);
        let (done, dropped) = oneshot::channel();
        // A node that stops keeps its hints.
        if self.inner.changes.send(Change::Drop { target, done }).await.is_ok() {
            let _ = dropped.await;
        }
    }

    /// Whether `node` replicates `key`.
    fn replicates(&self, node: NodeIndex, key: &StoredKey) -> bool {
        self.owners(key).contains(&node)
    }

    /// Whether this node's successor would not get what is stored of `key` here.
    fn has_handed_over(&self, key: &StoredKey) -> bool {
        StoredKey::keyspace_in(key.as_bytes())
            .is_some_and(|id| self.inner.cluster.has_handed_over(id, self.partition(key)))
    }

    fn partition(&self, key: &StoredKey) -> Partition {
        key.partition(self.inner.replica.partitions())
    }
}
