//! Tombstone purging: removes tombstones and expired values once every owner has seen them and no older write can resurrect the
//! key.
//!
//! ```text
//! partition leader: census ─dead records─▶ round: cut ─▶ hints ─▶ repair twice ─▶ adopt ─purge_after─▶ sweep
//!                   (census.rs)            (round.rs asks, serve.rs answers)                           (sweep.rs)
//! ```
//!
//! 1. One owner leads the purging of each partition; leaders are assigned round-robin by partition number. The leader counts
//!    *dead* (deleted or expired) records wherever a deletion or a TTL may have produced some (`census.rs`).
//! 2. A round establishes a *purge frontier* (`protocol::purge`), up to which all owners have seen every write. Each owner
//!    reports its last minted counter (its *cut*), every node delivers its earlier hints, and the leader repairs with every owner
//!    twice. Each owner then stores the frontier, and from then on discards incoming cells that it covers and that the local
//!    record lacks (`round.rs`).
//! 3. At least `purge_after` later, the leader asks every owner to delete the dead records that the frontier covers (`sweep.rs`).
//!    A get cannot run longer than `purge_after`, so no get from before the round is still in flight.
//!    A keyspace's `keep_deletions` extends that wait for change feeds (`retention.rs`).
//! 4. The leader records which node blocks a purge and why, for `atoll tombstones` (`ledger.rs`).
//!
//! The same rounds tell the writers of counters which per-writer totals they may combine into one sum (`settle.rs`).
//!
//! Invariants
//! - Elapsed time alone never causes a purge: every owner must agree.
//! - A round needs every node that may hold a hinted record for an owner (`clearance.rs`).
//! - An owner purges only under a frontier that it has stored itself.
//! - A moving partition is not purged. Its new owner copies it early and serves gets before the final comparison, so it would
//!   resurrect keys that were deleted and purged in between.

mod settle;
mod leadership;
mod retention;
mod round;
mod clearance;
mod sweep;
mod serve;
mod census;
mod ledger;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{
    PURGE_PARTITIONS_MAX, PeerReply, PeerRequest, PurgeReply, PurgeRequest, TombstonesStatus,
    cut_reason,
};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::handoff::Handoff;
use crate::healing::repair::{MerkleTreeId, Repair};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::telemetry::counters::Counter;

use ledger::Ledger;

pub(crate) use sweep::KeySweeper;

/// The timeout of a call. Storing frontiers takes one or two syncs on a possibly busy disk.
const CALL_DEADLINE: Duration = Duration::from_secs(10);

/// The number of checks for due work per `purge_after`.
const CHECKS: u32 = 4;

/// The minimum and maximum interval between checks.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(60));

/// Why nothing is purged in a partition that moves.
const MOVING: &str = "data moves to new owners; what was deleted there is purged afterwards";

/// The reason for aborting a round whose leader may not know the current owners.
const CHANGED: &str = "the topology has changed meanwhile; the next round uses the new one";

/// How purging is paced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgePacing {
    /// The minimum delay between the owners' agreement and the purge. It also limits the duration of a get.
    pub after: Duration,
}

/// The tombstone purging state of one node. Cheap to clone.
#[derive(Clone)]
pub struct Purge {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    /// Used to repair the owners of a partition before they agree on a purge frontier.
    repair: Repair,
    /// This node's hints for others.
    handoff: Handoff,
    pacing: PurgePacing,
    /// The purge state of the partitions, kept separately for each value of `keep_deletions`.
    ledgers: Mutex<VecMap<Duration, Ledger>>,
    retention: Mutex<retention::Retention>,
    clearances: Mutex<clearance::Clearances>,
    settling: Mutex<settle::Settling>,
    key_sweeper: OnceLock<Box<dyn KeySweeper>>,
    /// The keyspace families of the last step, and the view that they were computed from.
    families: Mutex<Option<(Arc<View>, Families)>>,
}

type Families = Arc<[Family]>;

/// The keyspaces that have the same replica sets and the same `keep_deletions`.
struct Family {
    group: PlacementGroup,
    keep_deletions: Duration,
    keyspaces: Arc<BTreeSet<KeyspaceId>>,
    /// The partitions that this node leads.
    led: BTreeSet<Partition>,
}

impl Purge {
    /// Starts the worker that looks after this node's partitions.
    pub fn start(deps: &Deps, repair: Repair, handoff: Handoff, pacing: PurgePacing) -> Self {
        let inner = Inner {
            deps: deps.clone(),
            repair,
            handoff,
            pacing,
            ledgers: Mutex::default(),
            retention: Mutex::default(),
            clearances: Mutex::default(),
            settling: Mutex::default(),
            key_sweeper: OnceLock::new(),
            families: Mutex::default(),
        };
        let purge = Self { inner: Arc::new(inner) };
        let Deps { workers, tasks, .. } = &purge.inner.deps;
        workers.start(tasks, "purge", purge.clone());
        purge
    }

    /// The unpurged records in the partitions that this node leads, and what blocks their purge.
    pub fn status(&self) -> TombstonesStatus {
        let env = &self.deps().env;
        let status = ledger::status(self.inner.ledgers.lock().values(), env.mono(), env.wall());
        TombstonesStatus {
            purge_after: self.inner.pacing.after,
            purged: self.deps().counters.get(Counter::KeysPurged),
            ..status
        }
    }

    /// The maximum duration of a get, so that data from its first replies cannot be purged before it ends.
    pub fn get_max(&self) -> Duration {
        self.inner.pacing.after
    }

    fn deps(&self) -> &Deps {
        &self.inner.deps
    }

    fn ledger(&self, family: &Family) -> MappedMutexGuard<'_, Ledger> {
        MutexGuard::map(self.inner.ledgers.lock(), |all| {
            all.entry(family.keep_deletions).or_default()
        })
    }

    fn pause(&self) -> Next {
        let pause = (self.inner.pacing.after / CHECKS).clamp(PAUSE.0, PAUSE.1);
        Next::Rest(self.deps().env.jitter(pause))
    }

    /// Groups the keyspaces of `view` into families, which have the same replicas and `keep_deletions`. The result is cached
    /// until either of these changes.
    async fn families(&self, view: &Arc<View>) -> Families {
        let last = self.inner.families.lock().take();
        let before: Option<Families> = last.as_ref().map(|(_, families)| families.clone());
        let last = last.filter(|(last, _)| {
            let is_same = |id| last.topology.keep_deletions(id) == view.topology.keep_deletions(id);
            last.placement_version() == view.placement_version()
                && view.keyspaces.iter().all(|keyspace| is_same(keyspace.id))
        });
        let families = match last {
            Some((_, families)) => families,
            None => {
                let (view, own) = (view.clone(), self.deps().cluster.own());
                let count = view.topology.partitions().count();
                let purge: Self = self.clone();
                let compute = move || {
                    let after = Families::from(Family::all(&view, own));
                    if let Some(before) = before {
                        purge.follow_leadership(&before, &after);
                    }
                    after
                };
                self.deps().env.walk(count, compute).await
            }
        };
        *self.inner.families.lock() = Some((view.clone(), families.clone()));
        families
    }

    /// Runs the due sweeps, counts and rounds for the partitions of `family` that this node leads. Returns how many needed a
    /// round.
    async fn run_due_steps(&self, view: &View, family: &Family) -> u64 {
        let mut led: Vec<MerkleTreeId> = self.ledger(family).unfinished();
        led.retain(|tree| family.tree(tree.partition) == Some(*tree));
        for &tree in &led {
            self.sweep_if_due(view, family, tree).await;
        }
        self.take_census(view, family, &led).await;
        let waiting: Vec<Partition> = {
            let ledger = self.ledger(family);
            led.iter().filter(|tree| ledger.wants_round(tree)).map(|tree| tree.partition).collect()
        };
        for partitions in waiting.chunks(PURGE_PARTITIONS_MAX) {
            self.agree(view, family, partitions).await;
        }
        waiting.len() as u64
    }

    /// Sends a request to `node`, or handles it directly if that is this node.
    async fn ask(&self, node: NodeIndex, request: PurgeRequest) -> Result<PurgeReply, String> {
        if node == self.deps().cluster.own() {
            return Ok(self.answer(request, self.deps().cluster.view().topology.epoch()).await);
        }
        let deadline = self.deps().env.mono().after(CALL_DEADLINE);
        let request = PeerRequest::Purge(request);
        let answered = self.deps().peers.invoke(node, &request, deadline).in_full().await;
        let answered = answered.map_err(|error| error.to_string())?;
        if let Some(millis) = answered.extensions.purge_after_ms {
            self.note_announced(node, millis);
        }
        match answered.reply {
            PeerReply::Purge(reply) => Ok(reply),
            PeerReply::Failed(failure) => Err(cut_reason(failure.to_string())),
            _ => Err("it answered something else".to_owned()),
        }
    }
}

impl Worker for Purge {
    fn first(&self) -> Next {
        self.pause()
    }

    async fn step(&mut self, report: &Report) -> Next {
        let view = self.deps().cluster.view();
        self.clear_nodes(&view).await;
        let families = self.families(&view).await;
        self.follow_settings(&view, &families).await;
        let (purge, all) = (self.clone(), families.clone());
        self.deps()
            .env
            .walk(view.topology.partitions().count(), move || purge.take_due(&all))
            .await;
        let mut waiting = 0;
        for family in families.iter() {
            waiting += self.run_due_steps(&view, family).await;
        }
        self.store_waits(&families).await;
        self.settle(&view, &families).await;
        report.pending(waiting);
        self.pause()
    }
}

impl Family {
    /// Groups the keyspaces of `view` by replicas and `keep_deletions`, and finds the partitions whose purge `own` leads. Leaders
    /// are assigned round-robin among the owners.
    fn all(view: &View, own: NodeIndex) -> Vec<Self> {
        let family = |((group, keep_deletions), keyspaces)| {
            let keyspaces: Arc<BTreeSet<KeyspaceId>> = Arc::new(keyspaces);
            let mut family = Self { group, keep_deletions, keyspaces, led: BTreeSet::new() };
            let leads = |partition: &Partition| {
                let mut owners = owners_of(view, &family, *partition);
                sort::ascending(&mut owners);
                let at = (partition.0 as usize).checked_rem(owners.len());
                at.and_then(|at| owners.get(at)) == Some(&own)
            };
            family.led = view.topology.partitions().iter().filter(leads).collect();
            family
        };
        let mut grouped = VecMap::<_, BTreeSet<_>>::new();
        for keyspace in view.keyspaces.iter() {
            let kind = (view.replica_sets(keyspace), view.topology.keep_deletions(keyspace.id));
            grouped.entry(kind).or_default().insert(keyspace.id);
        }
        grouped.into_iter().map(family).collect()
    }

    /// This family's Merkle tree for `partition`, if this node leads it.
    fn tree(&self, partition: Partition) -> Option<MerkleTreeId> {
        self.led.contains(&partition).then_some(MerkleTreeId { sets: self.group, partition })
    }
}

/// The nodes that replicate a partition.
fn owners_of(view: &View, family: &Family, partition: Partition) -> Vec<NodeIndex> {
    let keyspace = family.keyspaces.first().and_then(|id| view.keyspaces.by_id(*id));
    let nodes = keyspace.map(|keyspace| view.replicas(keyspace, partition).nodes);
    nodes.unwrap_or_default().into_iter().map(|(node, _)| node).collect()
}

/// Whether `partition` is moving. Purges are suspended until the move completes.
fn is_moving(view: &View, partition: Partition) -> bool {
    view.topology.is_moving(partition) && !seeded_bug(Mutant::PurgedWhileMoving)
}
