//! The coordinator: runs client operations by executing the effects of the state machines in `atoll-protocol`.
//!
//! ```text
//! service ─▶ Coordinator::put ─▶ PutMachine ─effects─▶ own replica, peers
//!                 ▲                   ▲
//!                 └── answer          └── Operations ◀─ Applied notices, lost peers
//! ```
//!
//! 1. A request takes its view of the cluster once ([`Target::locate`]). It takes another one only if it fails and
//!    the topology has changed (`replan.rs`).
//! 2. The machine admits it or fails it before anything is written.
//! 3. One driver runs both machines until they are closed (`driver.rs`); `running_put.rs` and `running_get.rs` carry out
//!    their effects. An operation is not a task: the thread that receives an answer moves it on.
//! 4. Gets with the same replicas are read together, and need a machine only if their replicas differ or are late (`batch`).
//! 5. Paxos offers with the same replicas share one operation (`offer.rs`).
//! 6. With local reads, a holder answers gets alone (`local_get.rs`), and other requests wait for the holders (`holders.rs`).
//!
//! Invariants
//! - An operation is owned here, not by the client's connection: a client that goes away loses only its
//!   answer.
//! - The answer is given exactly once.
//! - Operations in flight are bounded by [`OPERATIONS_MAX`] and by the outboxes of the replicas that they need. If such an outbox
//!   is full, the operation is rejected, but the replica is not considered down (`admission.rs`).

mod lag;
mod offer;
mod forwarded_get;
mod forward;
mod candidates;
mod get;
mod local_get;
mod batch;
mod linearizable;
mod put;
mod session;
mod operations;
mod speculate;
mod touch;
mod detached_get;
mod get_holders;
mod running_get;
mod offer_holders;
mod offer_copies;
mod running_offers;
mod holders;
mod copies;
mod running_put;
mod missed;
mod replan;
mod driver;
mod report;
mod timeline;
mod decline;
mod failure;
mod request;
mod admission;
mod slots;
mod slow_replicas;
mod budget;
mod delta_backoff;
mod lookups;
mod target;
mod timers;

#[cfg(test)]
pub(super) mod tests;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::{Liveness, Replica as ReplicaSlot};
use atoll_protocol::quorum::{Level, Membership, QuorumSpec, Responder, Shortfall, Tally};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Failure, Invalid};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

use crate::cluster::leases::Leases;
use crate::cluster::net::Peers;
use crate::cluster::state::{Cluster, Impairment, PerReplica, Replicas};
use crate::deps::Deps;
use crate::healing::handoff::Handoff;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::delta::{ReceivedRecords, SentRecords};
use crate::runtime::env::Env;
use crate::runtime::read_memory::ReadMemory;
use crate::runtime::sharded::Sharded;
use crate::runtime::tasks::Tasks;
use crate::store::replica::Replica;
use crate::telemetry::Tracer;
use crate::telemetry::counters::Counters;

use budget::HedgeBudget;
use delta_backoff::DeltaBackoff;
use lag::LagTracker;
use slow_replicas::SlowReplicas;
use timers::{Deadlines, OnTimer, TimerQueue};

pub use budget::{GETS_PER_READ, IN_ADVANCE};
pub(crate) use decline::Source;
pub(crate) use failure::{STALE_TOPOLOGY, not_applied, overloaded, unavailable};
pub(super) use forward::{Forward, Message, Reached, Route};
pub(super) use forwarded_get::ForwardedGet;
pub(super) use get_holders::ReadDigest;
pub(super) use holders::{Clearing, Lagging, Revealing};
pub(super) use linearizable::ChangingGets;
pub(super) use local_get::AskHolder;
pub use operations::Operations;
pub(super) use report::Subject;
pub(super) use request::PutParams;
pub use request::{Get, GetAnswer, Put};
pub(super) use session::with_session;
pub use slots::{OPERATIONS_MAX, OperationSlot};
pub use target::Target;
pub(crate) use target::needs_other_dcs;

/// The fixed part of the timeout after which another replica or relay is tried. The other part is 5/4 of the round-trip time. It
/// covers ten syncs on a busy disk and a scheduling delay.
const PATIENCE: Duration = Duration::from_millis(50);

/// Gives an operation's result to its client; called exactly once.
pub type Answer<T> = Box<dyn FnOnce(Result<T, Failure>) + Send>;

pub(super) type Answered<T> = oneshot::Receiver<Result<T, Failure>>;

/// The coordinator of one node. Cheap to clone.
#[derive(Clone)]
pub struct Coordinator {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    leases: Arc<Leases>,
    replica: Replica,
    handoff: Handoff,
    operations: Arc<Operations>,
    counters: Counters,
    changing_gets: OnceLock<Weak<dyn ChangingGets>>,
    unstored: offer::UnstoredPromises,
    open_batches: offer::OpenBatches,
    read_memory: ReadMemory,
    waiting_gets: batch::WaitingGets,
    hedges: HedgeBudget,
    delta_backoff: DeltaBackoff,
    sent_records: Mutex<SentRecords>,
    received_records: ReceivedRecords,
    /// Locks, sharded by token, that keep `sent_records` in the order of sending. A put holds one from checking the base of its
    /// delta until it has added its record.
    send_order: Sharded<()>,
    lag: Arc<LagTracker>,
    lookups: lookups::Lookups,
    slow_replicas: SlowReplicas,
    tasks: Tasks,
    /// One timer queue for each request thread, so that they rarely contend.
    timers: Vec<Arc<TimerQueue>>,
    tracer: Tracer,
}

impl Coordinator {
    /// A coordinator without operations.
    pub fn new(deps: &Deps, handoff: Handoff) -> Self {
        let Deps { env, cluster, peers, replica, tasks, counters, tracer, .. } = deps.clone();
        let is_reused = seeded_bug(Mutant::OperationIdsRestart);
        let first_id = if is_reused { 1 } else { env.random_u64() };
        let slow_replicas = SlowReplicas::new(cluster.view().topology.nodes().len());
        let timers: Vec<_> =
            (0..env.parallelism().max(1)).map(|_| Arc::<TimerQueue>::default()).collect();
        for queue in &timers {
            tasks.spawn_until_stopped("operation-timers", queue.clone().run(env.clone()));
        }
        let sizing = env.sizing();
        let operations = Arc::new(Operations::new(first_id, sizing));
        let inner = Inner {
            lag: Arc::new(LagTracker::new(deps, handoff.clone(), operations.clone())),
            read_memory: ReadMemory::new(env.memory().limit),
            env,
            cluster,
            peers,
            leases: deps.leases.clone(),
            replica,
            handoff,
            operations,
            counters,
            changing_gets: OnceLock::new(),
            unstored: offer::UnstoredPromises::default(),
            open_batches: Sharded::new(sizing),
            waiting_gets: batch::WaitingGets::new(sizing),
            hedges: HedgeBudget::new(),
            delta_backoff: DeltaBackoff::default(),
            sent_records: Mutex::default(),
            received_records: ReceivedRecords::default(),
            send_order: Sharded::new(sizing),
            lookups: lookups::Lookups::default(),
            slow_replicas,
            tasks,
            timers,
            tracer,
        };
        let inner = Arc::new(inner);
        let weak = Arc::downgrade(&inner);
        inner.handoff.watch_puts(move || {
            weak.upgrade().map(|inner| inner.operations.unacknowledged()).unwrap_or_default()
        });
        Self { inner }
    }

    pub(crate) fn read_memory(&self) -> &ReadMemory {
        &self.inner.read_memory
    }

    /// The operations in flight.
    pub fn operations(&self) -> &Operations {
        &self.inner.operations
    }

    /// The timer queue for the operations of `partition`.
    pub(super) fn timer_queue(&self, partition: Partition) -> &TimerQueue {
        let queues = &self.inner.timers;
        queues.get(partition.0 as usize % queues.len()).expect("there is a queue")
    }

    /// Whether this node may use its own replica for an operation that has begun: the owners of the key may have changed since.
    fn admits_own(&self, target: &Target) -> bool {
        self.inner.cluster.admits(target.keyspace.id, target.partition, target.planned())
    }

    /// The replicas of `target` in read order: this node first, then by datacenter distance, and within a datacenter by estimated
    /// read cost. Impaired replicas come last.
    pub(super) fn nearest_first(&self, target: &Target, now: MonoTime) -> Vec<ReplicaSlot> {
        let own = self.inner.cluster.own();
        let own_dc = self.inner.cluster.own_dc();
        let peers = &self.inner.peers;
        let nodes = &target.replicas.nodes;
        let to_dc = |dc: DcIndex| {
            if dc == own_dc {
                return Duration::ZERO;
            }
            let in_dc =
                nodes.iter().filter(|(node, its)| *its == dc && !peers.is_quiet(*node, now));
            in_dc.filter_map(|(node, _)| peers.rtt(*node)).min().unwrap_or(Duration::MAX)
        };
        let distances: PerReplica<_> = target.view.topology.dc_indices().map(to_dc).collect();
        let rank = |&(node, dc): &(NodeIndex, DcIndex)| {
            let distance = distances.get(usize::from(dc.0)).copied().unwrap_or(Duration::MAX);
            let is_impaired = if node == own {
                self.inner.cluster.health.has(Impairment::DiskStalled)
            } else {
                peers.is_impaired(node, now)
            };
            // A joining or leaving replica counts towards a quorum only together with others.
            let is_moving = !target.replicas.is_settled(node);
            let cost = if node == own { Duration::ZERO } else { peers.read_cost(node, now) };
            (is_impaired, node != own, dc != own_dc, is_moving, distance, dc, cost)
        };
        let mut slots: PerReplica<_> =
            nodes.iter().map(|slot| (rank(slot), self.replica_slot(target, *slot))).collect();
        sort::by_key(&mut slots, |(rank, _)| *rank);
        slots.iter().map(|(_, slot)| *slot).collect()
    }

    /// Sorts the replicas of a put into preference order, and returns the slow ones. Slow and unresponsive replicas come last,
    /// because the first replica of a remote datacenter is its relay. If `level` needs a relay, those with the shortest backlog
    /// are preferred.
    fn sort_by_preference(
        &self,
        slots: &mut [ReplicaSlot],
        target: &Target,
        level: Level,
        now: MonoTime,
    ) -> Vec<NodeIndex> {
        let (own, peers) = (self.inner.cluster.own(), &self.inner.peers);
        let slow_replicas = self.slow_replicas(slots, now);
        let here = self.inner.cluster.own_dc();
        let needs_relay = self.waits_for_other_dcs(target, level);
        let waits: PerReplica<(NodeIndex, Duration)> = slots
            .iter()
            .filter(|slot| needs_relay && slot.dc != here)
            .filter_map(|slot| Some((slot.node, peers.request_backlog(slot.node)?.wait)))
            .collect();
        sort::by_key(slots, |&ReplicaSlot { node, dc, .. }| {
            (
                node != own && peers.is_impaired(node, now),
                slow_replicas.contains(&node),
                dc != here && peers.is_doubted(node),
                waits.iter().find(|(peer, _)| *peer == node).map(|(_, wait)| *wait),
            )
        });
        slow_replicas
    }

    /// The replicas in `slots` that are much slower than the others in their datacenter.
    fn slow_replicas(&self, slots: &[ReplicaSlot], now: MonoTime) -> Vec<NodeIndex> {
        let own = self.inner.cluster.own();
        let others = slots.iter().filter(|slot| slot.node != own);
        let nodes: PerReplica<_> =
            others.map(|slot| (slot.node, slot.dc, self.inner.peers.rtt(slot.node))).collect();
        self.inner.slow_replicas.among(&nodes, now)
    }

    fn slot(&self, node: NodeIndex, dc: DcIndex) -> ReplicaSlot {
        let liveness = if node == self.inner.cluster.own() {
            Liveness::Alive
        } else if self.is_cut_off_from(node) {
            Liveness::Down
        } else {
            self.inner.peers.liveness(node)
        };
        ReplicaSlot { node, dc, rack: 0, liveness, partner: None, membership: Membership::Staying }
    }

    /// Whether this node is (partly) isolated and `peer` does not respond. A write can then be rejected while the client can still retry
    /// it, without waiting for the connection to time out.
    fn is_cut_off_from(&self, peer: NodeIndex) -> bool {
        let health = &self.inner.cluster.health;
        (health.has(Impairment::Isolated) || health.has(Impairment::PartlyIsolated))
            && self.inner.peers.is_still_unresponsive(peer, self.inner.env.mono())
            && !seeded_bug(Mutant::IsolatedNodeCoordinates)
    }

    fn replica_slot(&self, target: &Target, (node, dc): (NodeIndex, DcIndex)) -> ReplicaSlot {
        let rack = target
            .view
            .topology
            .node(node)
            .map_or(0, |member| xxh3_64(member.rack.as_str().as_bytes()));
        let (partner, membership) =
            (target.replicas.partner(node), target.replicas.membership(node));
        ReplicaSlot { rack, partner, membership, ..self.slot(node, dc) }
    }

    /// How long to wait for the farthest of `slots`, excluding `slow_replicas`. Capped at half the remaining time, so that
    /// another replica can still be tried.
    pub(super) fn patience(
        &self,
        slots: &[ReplicaSlot],
        slow_replicas: &[NodeIndex],
        left: Duration,
    ) -> Duration {
        let waited_for = slots.iter().filter(|slot| !slow_replicas.contains(&slot.node));
        let slowest = waited_for.filter_map(|slot| self.inner.peers.rtt(slot.node)).max();
        Self::patience_with(slowest).min(left / 2)
    }

    /// How long to wait for a replica with this round-trip time before trying another.
    pub(crate) fn patience_with(rtt: Option<Duration>) -> Duration {
        PATIENCE + rtt.unwrap_or_default() * 5 / 4
    }
}

/// Starts an operation, and returns a receiver for its result. Receiving fails if the operation is dropped unanswered.
pub(crate) fn answer_of<T: Send + 'static>(begin: impl FnOnce(Answer<T>)) -> Answered<T> {
    let (sender, answered) = oneshot::channel();
    // Sending fails only if the caller is no longer waiting for the result.
    begin(Box::new(move |result| drop(sender.send(result))));
    answered
}

/// The quorum that `level` requires for `target`, for a request from datacenter `local`.
pub(super) fn quorum_spec(
    target: &Target,
    level: Level,
    local: DcIndex,
) -> Result<QuorumSpec, Failure> {
    quorum_of(&target.replicas, level, local)
}

pub(crate) fn quorum_of(
    replicas: &Replicas,
    level: Level,
    local: DcIndex,
) -> Result<QuorumSpec, Failure> {
    let Replicas { counts, next, .. } = replicas;
    let spec = match next {
        None => QuorumSpec::new(level, counts, local),
        Some(next) => QuorumSpec::joint(level, (counts, &next.counts), &next.all, local),
    };
    spec.map_err(|error| Invalid::Level { detail: error.to_string() }.into())
}

/// Returns how far the nodes selected by `counts` fall short of `level`, if they do. As in a get, the old and new owner of a
/// moving partition count as one replica, and only if both are selected.
pub(super) fn shortfall(
    replicas: &Replicas,
    level: Level,
    local: DcIndex,
    counts: &dyn Fn(NodeIndex) -> bool,
) -> Option<Shortfall> {
    let Ok(spec) = quorum_of(replicas, level, local) else {
        return Some(Shortfall { dc: Some(local), needed: 1, have: 0 });
    };
    let mut tally = Tally::new(&spec);
    for &(node, dc) in &replicas.nodes {
        if counts(node)
            && replicas.partner(node).is_none_or(|partner| partner < node && counts(partner))
        {
            tally.ack(Responder { dc, membership: replicas.membership(node) });
        }
    }
    spec.shortfall(&tally)
}
