//! Anti-entropy: replicas continuously compare their data and repair the differences.
//!
//! ```text
//! per peer: PeerRepair ─▶ roots ─differ─▶ leaves ─differ─▶ keys and digests ─differ─▶ records, both ways
//!               ▲                            (exchange.rs asks, serve.rs answers)
//!               └── pending: puts that the peer missed
//! ```
//!
//! 1. There is one worker per peer. When the peer connects or restarts, all shared partitions are compared once. After that,
//!    evenly paced rounds compare every partition once per cycle.
//! 2. Partitions in which the peer is known to have missed writes ([`Repair::compare_soon`]) are compared ahead of the round.
//! 3. Within a datacenter, every pair of replicas is compared. Between two datacenters, only one pair is (`plan.rs`).
//! 4. Differing records are sent to the side that lacks some of their writes, and joined. Repair pauses while the node serves
//!    requests (`runtime/pacer`). New replicas first copy whole ranges (`bulk`).
//! 5. Every 24 rounds, each tree is rebuilt and checked against the incrementally maintained one (`verify.rs`).
//! 6. Cells that one side has purged are not restored, but purged on the other side too (`purged.rs`). Replicas that still differ
//!    afterwards are reported (`divergence.rs`).
//! 7. Records lost to corruption are recovered from the other replicas (`gather.rs`, `uncovered.rs`), for `healing/scrub`.
//!
//! Invariants
//! - Repairing only ever joins records; it neither mints nor drops.
//! - Apart from catch-ups, at most [`EXCHANGES_MAX`] partitions are repaired at once on this node's initiative. One exchange at a
//!   time repairs a partition (`claims.rs`).
//! - A replica that cannot read a leaf is not compared: damage is never "absent".
//!
//! Source: Dynamo, SOSP 2007, §4.7; dirty leaves follow Riak's hash trees.

mod sync;
mod state;
mod catch_up;
mod pull;
mod bulk;
mod exchange;
mod frontiers;
mod uncovered;
mod gather;
mod refetch;
mod bisect;
mod rounds;
mod reconcile;
mod divergence;
mod purged;
mod scope;
mod serve;
mod local;
mod verify;
mod trees;
mod ranges;
mod pages;
mod plan;
mod pending;
mod pieces;
mod due;
mod space;
mod progress;
mod claims;
mod records;
mod traffic;
mod error;
mod copy_progress;
mod pace;
mod owned;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Failure, RepairCommand, RepairReply, RepairRequest, RepairStatus};
use atoll_storage::KeyRange;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::deps::Deps;
use crate::runtime::join::join_all;

use crate::telemetry::counters::Counter;

use claims::Claims;
use divergence::Divergences;
use owned::OwnedIndex;
use pending::PendingComparisons;
use progress::RepairProgress;
use rounds::PeerRepair;
use state::{Initiator, LocalReplica, RefillPhase, Responder, Schedule};
use trees::Trees;

pub(crate) use bulk::Transfer;
pub(crate) use catch_up::CatchUp;
pub use catch_up::OwnedTree;
pub(crate) use copy_progress::{CopyProgress, REPORT_INTERVAL, STALLED_AFTER};
pub use gather::Gathered;
pub(crate) use gather::{Recovery, Selection, Witnesses};
pub use owned::MerkleTreeId;
pub use pace::Urgency;
pub(crate) use pending::Orphans;
pub use ranges::{runs_of, tokens_of};
pub use records::RecordBatch;
pub(crate) use records::split;
pub(crate) use space::is_deletion;
pub(crate) use sync::{Lead, Probe, Syncs};
pub(crate) use traffic::{scope_of_keys, scope_of_reply, scope_of_request};
pub(crate) use uncovered::Uncovering;

/// The maximum number of concurrent partition repairs that one node initiates, apart from those of catch-ups.
const EXCHANGES_MAX: usize = 2;

/// The number of bulk transfers that an idle node runs concurrently from one peer.
const STREAMS_PER_PEER: usize = 3;

/// The maximum sleep of a worker, so that it also notices changes that send no notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How anti-entropy is paced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairPacing {
    /// The period in which every partition is compared once.
    pub cycle: Duration,
}

/// Anti-entropy of one node. Cheap to clone.
#[derive(Clone)]
pub struct Repair {
    initiator: Arc<Initiator>,
    responder: Arc<Responder>,
    syncs: Arc<Syncs>,
}

impl Repair {
    /// Creates the anti-entropy state without starting its workers.
    pub fn new(deps: &Deps, pacing: RepairPacing) -> Self {
        let Deps { env, cluster, peers, replica, frontiers, counters, .. } = deps.clone();
        let view = cluster.view();
        let nodes = view.topology.nodes().len();
        let trees = Trees::new(view.topology.partitions().count());
        let local = Arc::new(LocalReplica {
            started_empty: OnceLock::new(),
            refill_phase: Mutex::default(),
            env: env.clone(),
            cluster: cluster.clone(),
            replica,
            frontiers,
            counters: counters.clone(),
            trees,
            salt: env.random_u64(),
            received: Mutex::default(),
        });
        let schedule = Arc::new(Schedule {
            env: env.clone(),
            cluster: cluster.clone(),
            peers: peers.clone(),
            cycle: pacing.cycle,
            pending: PendingComparisons::new(nodes),
            progress: RepairProgress::new(nodes),
        });
        let claims = Arc::new(Claims::default());
        let responder = Responder {
            peers: peers.clone(),
            local: local.clone(),
            schedule: schedule.clone(),
            claims: claims.clone(),
        };
        let initiator = Initiator {
            owned: Arc::new(OwnedIndex::new(cluster.clone())),
            divergences: Divergences::new(cluster.clone(), deps.conditions.clone()),
            env,
            cluster,
            peers,
            counters,
            local,
            schedule,
            claims,
            exchanges: Semaphore::new(EXCHANGES_MAX),
            transfers: Semaphore::new(bulk::TRANSFERS_MAX),
            catch_ups: Semaphore::new(catch_up::CATCH_UPS_MAX),
            pages: Semaphore::new(pace::PAGES_MAX),
        };
        let initiator = Arc::new(initiator);
        let syncs = Arc::new(Syncs::new(deps, initiator.clone()));
        Self { initiator, responder: Arc::new(responder), syncs }
    }

    /// This node's part in `atoll repair sync`.
    pub(crate) fn syncs(&self) -> &Arc<Syncs> {
        &self.syncs
    }

    /// Starts one worker per peer, also for those that join later.
    pub fn start(&self, deps: &Deps) {
        let initiator = self.initiator.clone();
        deps.start_for_each_peer("repair", move |peer| PeerRepair::new(initiator.clone(), peer));
    }

    /// Handles a repair request from the peer `from`.
    ///
    /// # Errors
    /// A local failure, or an invalid request.
    pub async fn answer(
        &self,
        from: NodeIndex,
        request: RepairRequest,
        payload: Bytes,
    ) -> Result<(RepairReply, Bytes), Failure> {
        self.responder.answer(from, request, payload).await
    }

    /// Merges a peer's records into the local replica. Returns their number once they are durable.
    ///
    /// # Errors
    /// An invalid message, or a storage failure. Some of the records may have been stored.
    pub async fn take_in(
        &self,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<usize, Failure> {
        self.initiator.local.take_in(keys, lengths, payload).await
    }

    /// The partitions that received records since the last call, but that this node may not own. Either it copied them for a move
    /// that can be cancelled, or it has handed them over and a peer with an old topology still treats it as an owner.
    pub fn take_received(&self) -> BTreeSet<Partition> {
        std::mem::take(&mut *self.initiator.local.received.lock())
    }

    /// Repairs `partitions` with `peer`. Returns the reason for each partition that failed.
    pub async fn reconcile(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> BTreeMap<Partition, String> {
        self.initiator.reconcile(peer, group, partitions).await
    }

    /// The trees that this node keeps.
    pub fn owned_trees(&self) -> Vec<OwnedTree> {
        self.initiator.owned_trees()
    }

    /// Repairs `trees` with the peer of `job`, and adopts its purge frontiers. Returns the trees that succeeded: for those, this node has
    /// every write that the peer had at the start.
    pub(crate) async fn catch_up(
        &self,
        job: CatchUp<'_>,
        trees: Vec<MerkleTreeId>,
    ) -> Vec<MerkleTreeId> {
        // An idle node uses several streams, so that the network stays busy while one of them hashes or syncs.
        let is_idle = job.transfer != Transfer::Records
            && job.urgency == Urgency::Paced
            && !self.initiator.local.replica.pacer().is_busy(self.initiator.env.mono());
        let shares =
            trees.chunks(trees.len().div_ceil(if is_idle { STREAMS_PER_PEER } else { 1 }).max(1));
        let caught_up = join_all(shares.map(|share| self.initiator.catch_up(job, share))).await;
        self.initiator.local.received.lock().extend(trees.iter().map(|tree| tree.partition));
        caught_up.concat()
    }

    /// Runs one `pass` of a refill. Anti-entropy starts no comparison meanwhile.
    pub(crate) async fn during_refill_pass<T>(&self, pass: impl Future<Output = T>) -> T {
        let phase = &self.initiator.local.refill_phase;
        *phase.lock() = RefillPhase::Comparing;
        let result = pass.await;
        *phase.lock() = RefillPhase::Waiting;
        result
    }

    /// Records that the data directory is new. Anti-entropy then waits until the node knows whether it must refill.
    pub(crate) fn note_empty_start(&self) {
        self.initiator.local.started_empty.get_or_init(|| self.initiator.env.mono());
    }

    /// Bulk-copies the ranges in which this node lacks most keys, from the owners for which `is_source` holds.
    pub(crate) async fn refill(
        &self,
        is_source: impl Fn(NodeIndex) -> bool,
        progress: &CopyProgress,
    ) {
        self.initiator.refill(is_source, progress).await;
    }

    /// Fetches the records in `ranges` from all other replicas that are not declared lost, and joins them locally. Tells which
    /// ranges were recovered if others were not.
    pub(crate) async fn recover(&self, ranges: &[KeyRange], selection: &Selection) -> Recovery {
        self.initiator.recover(ranges, selection).await
    }

    /// What [`recover`](Self::recover) would return if all connected replicas answered. Sends nothing.
    pub(crate) fn assess(&self, ranges: &[KeyRange], selection: &Selection) -> Recovery {
        self.initiator.assess(&self.initiator.cluster.view(), ranges, selection)
    }

    /// Reduces the purge frontiers to what still holds after `recoveries` of `ranges`. Until then, the whole frontiers keep a stale
    /// peer's records out of readable keys.
    pub(crate) async fn reduce_frontiers(
        &self,
        ranges: &[KeyRange],
        recoveries: &[Recovery],
        state: &mut Uncovering,
    ) -> Result<(), String> {
        self.initiator.reduce_frontiers(ranges, recoveries, state).await
    }

    /// Overwrites the keys that a salvage of the recovered `ranges` would uncover, without their purged cells. They become
    /// readable, so a new incarnation must have begun.
    pub(crate) async fn overwrite_uncovered(
        &self,
        ranges: &[KeyRange],
        state: &mut Uncovering,
    ) -> Result<(), Gathered> {
        self.initiator.overwrite_uncovered(ranges, state).await.map_err(gather::obstacle_of)
    }

    /// Marks all partitions that overlap `ranges` for rehashing.
    pub fn rehash(&self, ranges: &[KeyRange]) {
        self.initiator.local.rehash(ranges);
    }

    /// The partitions whose trees do not match the stored data. For tests without concurrent writes. Blocks on disk.
    pub fn impure_partitions(&self) -> Vec<Partition> {
        self.initiator.local.impure_partitions()
    }

    /// Records that `peer` missed a put of `partition`: the two are compared soon, or as soon as it is back.
    pub fn compare_soon(&self, peer: NodeIndex, group: PlacementGroup, partition: Partition) {
        self.schedule().pending.add(peer, MerkleTreeId { sets: group, partition });
    }

    /// Schedules a comparison of the partitions that overlap `lost` with their other owners.
    pub(crate) fn compare_ranges_soon(&self, lost: &[KeyRange]) {
        let partitions = self.initiator.local.replica.partitions();
        let touched: BTreeSet<Partition> =
            lost.iter().flat_map(|range| ranges::partitions_of(partitions, range)).collect();
        for owned in
            self.owned_trees().iter().filter(|owned| touched.contains(&owned.tree.partition))
        {
            for (peer, _) in &owned.others {
                self.schedule().pending.add(*peer, owned.tree);
            }
        }
    }

    /// Schedules a comparison of all trees shared with `peer`, to run as soon as it is reachable.
    pub fn compare_everything_soon(&self, peer: NodeIndex) {
        let trees = plan::shared(&self.initiator.owned.get_now(), peer);
        trees.into_iter().for_each(|tree| self.schedule().pending.add(peer, tree));
    }

    /// Schedules a comparison of `tree`, or of all shared trees, with `peer`. Until it succeeds, writes from the time `since`
    /// onward count as missing there.
    pub(crate) fn compare_since(
        &self,
        peer: NodeIndex,
        tree: Option<MerkleTreeId>,
        since: WallTime,
    ) {
        let trees = tree
            .map_or_else(|| plan::shared(&self.initiator.owned.get_now(), peer), |tree| vec![tree]);
        trees.into_iter().for_each(|tree| self.schedule().pending.add_gap(peer, tree, since));
    }

    /// The time of the oldest write that only a comparison can bring to `peer`.
    pub(crate) fn uncompared_since(&self, peer: NodeIndex) -> Option<WallTime> {
        self.schedule().pending.oldest_gap(peer)
    }

    /// Defers comparisons with `peer` while its hints are being delivered.
    pub fn defer(&self, peer: NodeIndex, until: MonoTime) {
        self.schedule().pending.defer(peer, until);
    }

    /// Whether an operator has paused anti-entropy.
    pub fn is_paused(&self) -> bool {
        self.schedule().progress.is_paused()
    }

    /// Executes an operator's command and returns the resulting status.
    pub fn command(&self, command: RepairCommand) -> RepairStatus {
        let Initiator { env, cluster, peers, counters, .. } = &*self.initiator;
        let Schedule { cycle, pending, progress, .. } = self.schedule();
        match command {
            RepairCommand::Status => {}
            RepairCommand::Start => progress.start(),
            RepairCommand::Pause => progress.pause(),
            RepairCommand::Restore => {
                let trees = self.initiator.divergences.restore_all();
                trees.into_iter().for_each(|(peer, tree)| pending.add(peer, tree));
            }
        }
        let view = cluster.view();
        let is_compared =
            |peer: &NodeIndex| *peer != cluster.own() && peers.liveness(*peer) == Liveness::Alive;
        let compared = view.topology.holders().filter(is_compared);
        // The worker of a removed peer has ended, and writes that were in flight can still schedule comparisons with it.
        let is_member = |peer| view.topology.has(peer);
        let count = |counter| counters.get(counter);
        RepairStatus {
            paused: progress.is_paused(),
            cycle: *cycle,
            pending: progress.pending(is_member) + pending.len(is_member),
            last_round: progress.last_round(compared, env.mono()),
            compared: count(Counter::PartitionsCompared),
            differed: count(Counter::PartitionsDiffered),
            fetched: count(Counter::RecordsFetched),
            sent: count(Counter::RecordsSent),
            wire_bytes: count(Counter::RepairBytes),
            failed: count(Counter::RepairFailures),
            wrong_trees: count(Counter::WrongTrees),
        }
    }

    fn schedule(&self) -> &Schedule {
        &self.initiator.schedule
    }
}
