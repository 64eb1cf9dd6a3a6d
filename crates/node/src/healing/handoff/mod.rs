//! Hinted handoff: a replica that missed a put gets it as soon as it is back.
//!
//! ```text
//! coordinator ─missed─▶ writer.rs ─batch, fsync─▶ store.rs (an engine of its own)
//!                          ▲                          │ oldest first
//!                          └── delivered ── deliver.rs ◀┘ ─digests, records─▶ take.rs ─join, fsync─▶ Held
//! ```
//!
//! 1. A hint consists of a target and a key. Its holder replicates the key, and reads the newest record at delivery. There is
//!    only one hint per key, however often it is written while the target is down.
//! 2. A single worker writes the queued changes to the hint store in batches.
//! 3. One worker per target offers pages of keys and digests, oldest first, and delivers the records that the target lacks
//!    (`ship.rs`, `take.rs`). In another datacenter, a relay receives them once for all replicas (`route.rs`, `relay.rs`).
//! 4. A fallback of a sloppy put does not replicate the key: its hint has the record ([`Handoff::hold`]).
//! 5. A repair is scheduled ([`Repair::compare_soon`]) for writes that cannot be hinted (size limit, disk error, rejection by the
//!    replica), and for hints that expire or are dropped. At startup, everything is compared.
//! 6. If the target no longer owns the key, the hint is forwarded to the current owners (`pass_on.rs`). A leaving node delivers
//!    its hints first (`leaver.rs`).
//! 7. While the backlog of an outage is being delivered, anti-entropy with its target waits, so that nothing is shipped twice.
//!
//! Invariants
//! - A hint ends exactly once: delivered, superseded, expired or dropped. In the last two cases, a repair of its partition is
//!   scheduled first.
//! - A hint that was added again while it was being delivered stays.
//! - Hints for one target are bounded in bytes and age.
//! - In a large datacenter, only the owners and fallbacks of a key accept its record, because purges may skip the other nodes.
//!
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.6; hints without values follow from every coordinator being a replica
//! (docs/internals/decisions/0010).

mod barrier;
mod checkpoint;
mod deliver;
mod stall;
mod leaver;
mod pass_on;
mod orphans;
mod page;
mod relay;
mod residency;
mod take;
mod late;
mod ship;
mod route;
mod writer;
mod store;
mod backlog;
mod stamps;
mod lost_time;

#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{HintsCommand, HintsStatus, HintsWaiting};
use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::deps::Deps;
use crate::healing::repair::{MerkleTreeId, Repair};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{Replica, StoredKey};
use crate::telemetry::conditions::Conditions;
use crate::telemetry::counters::{Counter, Counters};

use backlog::Backlogs;
pub(crate) use barrier::GetUndelivered;
use deliver::{Deliverer, PAGES_MAX};
pub(crate) use orphans::RepairOrphans;
use pass_on::RemovedTargets;
use relay::Detours;
use stamps::Stamps;
use store::Hint;
use take::{Awaited, TAKEN_AT_ONCE};
use writer::{Change, HintWriter};

pub use store::HintStore;

/// The maximum sleep of a worker, so that it also notices changes that send no notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The capacity of the writer's queue: a few MiB, enough for the hints of all puts in flight on a broken link.
const CHANGES_MAX: usize = 65_536;

/// The limits on the hints for one target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoffLimits {
    /// The maximum uncompressed size of the hints for one target.
    pub bytes_max: u64,
    /// The age at which a hint expires.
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
    conditions: Conditions,
    takers: Semaphore,
    awaited: Awaited,
    detours: Detours,
    /// Permits for the pages in flight to other datacenters.
    pages: Semaphore,
    stamps: Stamps,
    first_stamp: OnceLock<WallTime>,
    /// A random number that identifies this process.
    process: u64,
    puts: OnceLock<PutsInFlight>,
    /// Read-locked while `hold` checks and queues a record. A purge that waits for earlier hints briefly takes the write lock, so
    /// that it sees every record that was accepted under an earlier topology.
    admitting: RwLock<()>,
}

type PutsInFlight = Box<dyn Fn() -> Vec<(NodeIndex, WallTime)> + Send + Sync>;

impl Handoff {
    /// Starts the writer, and a deliverer for each peer.
    pub fn start(deps: &Deps, repair: Repair, store: HintStore, limits: HandoffLimits) -> Self {
        let Deps { env, cluster, peers, replica, counters, .. } = deps.clone();
        let (changes, queue) = mpsc::channel(CHANGES_MAX);
        let topology = cluster.view().topology.clone();
        let backlogs = Backlogs::new(topology.nodes().len(), store.found().waiting.clone());
        let inner = Inner {
            stamps: Stamps::new(env.clone(), store.found().newest),
            process: env.random_u64(),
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
            conditions: deps.conditions.clone(),
            takers: Semaphore::new(TAKEN_AT_ONCE),
            awaited: Awaited::default(),
            detours: Detours::default(),
            pages: Semaphore::new(PAGES_MAX),
            first_stamp: OnceLock::new(),
            puts: OnceLock::new(),
            admitting: RwLock::new(()),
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

    /// Records that `target` missed the record of `key`, which this replica holds durably.
    pub fn miss(&self, target: NodeIndex, key: &StoredKey) {
        self.miss_at(target, key, self.stamp());
    }

    /// Like [`miss`](Self::miss), for a write that was made at time `since`.
    pub(crate) fn miss_at(&self, target: NodeIndex, key: &StoredKey, since: WallTime) {
        if self.is_excluded(key) {
            self.compare_since(target, key, since);
        } else if !self.enqueue(target, Hint { since, key: key.clone() }, Bytes::new(), None) {
            self.inner.counters.increment(Counter::HintsOverflowed);
            self.compare_since(target, key, since);
        }
    }

    /// The stamp for a new write: a strictly increasing time that also serves as its sequence number (`stamps.rs`).
    pub(crate) fn stamp(&self) -> WallTime {
        self.inner.stamps.next()
    }

    /// An upper bound for the time since `stamp` was taken, also across restarts and clock steps.
    pub(crate) fn age_bound(&self, stamp: WallTime) -> Duration {
        let stamps = &self.inner.stamps;
        self.age(stamp) + stamps.lead_max() + stamps.lost_time().since(stamp)
    }

    /// The time since `stamp` was taken.
    pub(crate) fn age(&self, stamp: WallTime) -> Duration {
        self.inner.stamps.age(stamp)
    }

    /// Stores `record` in a hint for the unreachable `target`. Resolves once it is durable.
    ///
    /// # Errors
    /// A description of why the record was not stored.
    pub async fn hold(
        &self,
        target: NodeIndex,
        key: &StoredKey,
        record: Bytes,
    ) -> Result<(), String> {
        let durable = {
            let _admitting = self.inner.admitting.read();
            if self.is_unrecorded() {
                return Err("this node is still joining the cluster".to_owned());
            }
            if self.is_excluded(key) {
                return Err("its residency rule excludes this datacenter".to_owned());
            }
            if self.delegates_hints(key) && !self.is_fallback(key) {
                return Err("this node is not a fallback of its key".to_owned());
            }
            self.hold_at(target, key, record, self.stamp())
        };
        durable.await
    }

    /// Whether this node must have an owner of `key` store the hints for its requests. That is the case if a tombstone purge
    /// might not wait for hints on this node.
    pub(crate) fn delegates_hints(&self, key: &StoredKey) -> bool {
        let (cluster, view) = (&self.inner.cluster, self.inner.cluster.view());
        self.is_unrecorded()
            || view.topology.holds_data(cluster.own())
                && !self.replicates(cluster.own(), key)
                && view.topology.limits_fallbacks(cluster.own_dc())
    }

    /// Whether the topology does not show yet that this node has started. If it died now, purges could assume that it has no hints.
    fn is_unrecorded(&self) -> bool {
        let cluster = &self.inner.cluster;
        cluster.view().topology.member(cluster.own()).never_came()
    }

    fn is_fallback(&self, key: &StoredKey) -> bool {
        let (cluster, view) = (&self.inner.cluster, self.inner.cluster.view());
        let (partition, owners) = (self.partition(key), self.owners(key));
        view.topology
            .eligible_fallbacks(cluster.own_dc(), partition, &owners)
            .contains(&cluster.own())
    }

    /// Queues the hint immediately. The future resolves once it is durable.
    fn hold_at(
        &self,
        target: NodeIndex,
        key: &StoredKey,
        record: Bytes,
        since: WallTime,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let (held, durable) = oneshot::channel();
        let queued = match Record::decode(record.clone()) {
            Err(error) => Err(error.to_string()),
            Ok(_) if !self.replicates(target, key) => {
                Err("it is not for a replica of its key".to_owned())
            }
            Ok(_) => Ok(self.enqueue(target, Hint { since, key: key.clone() }, record, Some(held))),
        };
        async move {
            let is_queued = queued?;
            if seeded_bug(Mutant::HeldBeforeWritten) {
                return Ok(());
            }
            if !is_queued {
                return Err("too many wait to be kept".to_owned());
            }
            durable.await.map_err(|_| "there is no room, or the disk refuses".to_owned())
        }
    }

    /// Schedules a repair of the key's partition with `target`, instead of a hint. Only replicas of the key can compare it. If
    /// `target` is in another datacenter, the write made at time `since` counts as replication lag until the repair succeeds.
    pub(crate) fn compare_since(&self, target: NodeIndex, key: &StoredKey, since: WallTime) {
        if !self.replicates(self.inner.cluster.own(), key) {
            if self.is_remote(target) {
                self.inner.repair.add_orphan(target, self.partition(key), since);
            }
            return;
        }
        let group = StoredKey::keyspace_in(key.as_bytes())
            .and_then(|keyspace| self.inner.cluster.view().replica_sets_by_id(keyspace));
        let Some(sets) = group else { return };
        let partition = self.partition(key);
        if !self.is_remote(target) {
            return self.inner.repair.compare_soon(target, sets, partition);
        }
        let targets =
            if self.replicates(target, key) { vec![target] } else { self.neighbours(target, key) };
        for target in targets {
            self.inner.repair.compare_since(target, Some(MerkleTreeId { sets, partition }), since);
        }
    }

    /// Executes an operator's command and returns the resulting status.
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
        self.inner.store.found().waiting.values().map(|waiting| waiting.hints).sum()
    }

    /// The number of undelivered hints for all targets.
    pub fn waiting(&self) -> u64 {
        self.inner.backlogs.all().map(|(_, backlog)| backlog.waiting().hints).sum()
    }

    /// The number of undelivered hints for `target`.
    pub(crate) fn waiting_for(&self, target: NodeIndex) -> u64 {
        self.inner.backlogs.of(target).waiting().hints
    }

    /// A lower bound on the write times of the hints for `target`, including those that are not written yet. `None` if there are
    /// none.
    pub fn waits_since(&self, target: NodeIndex) -> Option<WallTime> {
        self.inner.backlogs.of(target).oldest()
    }

    /// The time of the oldest write that the remote `target` may lack and that has no hint, so that only a repair can deliver it.
    pub(crate) fn uncompared_since(&self, target: NodeIndex) -> Option<WallTime> {
        self.inner.repair.uncompared_since(target)
    }

    /// How long delivery pauses for requests, after it has `worked` for this long. A refill waits for the hints of its outage, so
    /// they get its share of the time.
    fn rest_after(&self, worked: Duration) -> Duration {
        let Inner { replica, env, .. } = &*self.inner;
        let is_filling = replica.standing() == ServingState::Filling;
        let class = if is_filling { WorkClass::Transfer } else { WorkClass::Handoff };
        replica.pacer().pause(class, env.mono(), worked)
    }

    fn status(&self) -> HintsStatus {
        let (inner, view) = (&self.inner, self.inner.cluster.view());

        let waiting = inner.backlogs.all().filter_map(|(target, backlog)| {
            let waiting = backlog.waiting();
            let target = view.node_name(target)?.clone();
            let oldest = waiting.oldest.map_or(Duration::ZERO, |since| self.age(since));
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

    /// Drops the hints for `target`, and schedules a repair instead.
    async fn drop_all(&self, target: NodeIndex) {
        if self.inner.backlogs.of(target).waiting().hints == 0 {
            return;
        }

        let (done, dropped) = oneshot::channel();
        // The send fails only if the node is stopping. The hints are then kept.
        if self.inner.changes.send(Change::Drop { target, done }).await.is_ok() {
            let _ = dropped.await;
        }
    }

    /// Whether `node` replicates `key`.
    fn replicates(&self, node: NodeIndex, key: &StoredKey) -> bool {
        self.owners(key).contains(&node)
    }

    /// Whether this node has handed `key` over, so that a local write would not reach the new owner.
    fn has_handed_over(&self, key: &StoredKey) -> bool {
        StoredKey::keyspace_in(key.as_bytes())
            .is_some_and(|id| self.inner.cluster.has_handed_over(id, self.partition(key)))
    }

    fn partition(&self, key: &StoredKey) -> Partition {
        key.partition(self.inner.replica.partitions())
    }
}
