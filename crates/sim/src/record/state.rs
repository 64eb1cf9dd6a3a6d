//! The recorder's state: the history, and the data for checks made during the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_node::healing::handoff::HintStore;
use atoll_node::runtime::env::Env;
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::{DcIndex, Epoch, Incarnation, KeyspaceId, Name, NodeIndex, OperationId};
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::version::Dot;
use atoll_storage::{Engine, Statistics};
use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::documents::Documents;
use super::links::AdmittedLinks;
use super::seals::Seals;
use super::situations::NodeWatch;
use super::traffic::Meter;
use super::values::name_of;
use crate::check::pubsub::MessageLog;
use crate::check::snapshots::Snapshot;
use crate::disk::SimDisk;
use crate::history::{DotConflict, History, KeyId, OpKind, Outcome, Sighting};
use crate::plan::Audit;

/// Everything recorded about a run so far.
#[derive(Default)]
pub struct State {
    /// The history so far.
    pub history: History,
    /// Coverage counters of rare branches, by name.
    pub situations: BTreeMap<String, u64>,
    /// Digests of the topologies that were seen, and of their parents, by epoch.
    pub topologies: BTreeMap<Epoch, (u64, u64)>,
    /// The epochs that each node was seen to have.
    pub epochs_had: BTreeSet<(Epoch, NodeIndex)>,
    /// For each node, the epoch of the last acknowledged change that added or removed it.
    pub nodes_acked: BTreeMap<Name, Epoch>,
    /// Keyspaces whose creation was acknowledged, as defined on the acknowledging node at that time.
    pub keyspaces_acked: Vec<Arc<Keyspace>>,
    pub(crate) pubsub: MessageLog,
    /// The number of calls for the leases of local reads that nodes have received.
    pub(crate) lease_calls: u64,
    /// What scans, feeds and backups have shown of the keyspaces whose keys are not in the history.
    pub(crate) snapshots: BTreeMap<Name, Vec<Snapshot>>,
    /// The founders of a cluster that started during an upgrade, whose upgrade must therefore stay reversible. The list is
    /// cleared when an operator tries to finalize the upgrade.
    pub(crate) reversible: Vec<NodeIndex>,
    /// The cluster version that the initial nodes may reach without an operator.
    pub(crate) founding_version: Option<ClusterVersion>,
    /// By epoch, the digest of the part of the topology that clients get.
    pub(super) client_topologies: BTreeMap<Epoch, u64>,
    /// Replicas that acknowledged a put while their record was unreadable. A put that travels as a delta may not have been seen by then,
    /// so they are inspected again when it is answered.
    pub(super) unreadable: BTreeMap<KeyId, Vec<NodeIndex>>,
    /// The engine of each node that runs.
    pub(super) engines: BTreeMap<NodeIndex, (Arc<Engine>, SimDisk)>,
    /// Whether the nodes keep an audit log.
    pub(crate) audit: Audit,
    /// The clocks that running nodes use, which may differ from their machines' clocks.
    pub(super) clocks: BTreeMap<NodeIndex, Env>,
    /// Wall-clock samples, taken before and after each clock jump and at each reply to a client.
    pub(super) readings: Vec<(NodeIndex, MonoTime, WallTime)>,
    /// The latest topology that was seen, once data has moved.
    pub(super) latest: Option<Topology>,
    /// The digest of `latest` and the number of keys when the owners were last updated.
    pub(super) noted: Option<(u64, usize)>,
    pub(super) documents: Documents,
    pub(super) seals: Seals,
    pub(super) links: AdmittedLinks,
    /// The latest process of each node.
    pub(super) watches: BTreeMap<NodeIndex, Arc<Mutex<NodeWatch>>>,
    /// Whether the links between datacenters are limited, and carry the background load.
    pub(crate) has_wan_load: bool,
    /// `None` unless traffic is measured.
    pub(super) meter: Option<Meter>,
    pub(super) held: Held,
    pub(super) watched: Watched,
    pub(super) purges: Purges,
    pub(super) keys: BTreeMap<(KeyspaceId, Bytes), KeyId>,
    pub(super) ids: BTreeMap<KeyId, (KeyspaceId, StoredKey, u32)>,
    /// Maps a coordinator and its operation ID to the key that the operation writes.
    pub(super) applies: BTreeMap<(NodeIndex, OperationId), KeyId>,
    /// The key and cell digest first seen for each partition and dot, used to detect the reuse of a dot.
    pub(super) bound: BTreeMap<(u32, Dot), (KeyId, u64)>,
    pub(super) short_values: BTreeSet<(KeyId, usize)>,
    pub(super) next_value: u64,
}

/// The hint stores of running nodes, and the writes sent to fallbacks.
#[derive(Default)]
pub(super) struct Held {
    pub(super) stores: BTreeMap<NodeIndex, (HintStore, SimDisk)>,
    /// The writes that fallbacks were asked to hold. Maps the fallback and the operation to the intended owner and the key.
    pub(super) asked: BTreeMap<(NodeIndex, OperationId), (NodeIndex, StoredKey)>,
}

impl Held {
    /// The hint stores of running nodes.
    pub(super) fn stores(&self) -> BTreeMap<NodeIndex, (HintStore, SimDisk)> {
        self.stores.clone()
    }
}

/// The writes that may still be unreplicated.
#[derive(Debug, Default)]
pub(super) struct Watched {
    /// Newly observed writes, each with a node that has stored it and may be its coordinator.
    pub(super) new: Vec<(KeyId, Dot, NodeIndex, MonoTime)>,
    pub(super) open: BTreeSet<(KeyId, Dot, NodeIndex, MonoTime, DcIndex)>,
}

/// The purge requests that were sent, and the hints that were pending when each purge round began.
#[derive(Default)]
pub(super) struct Purges {
    /// The number of `PurgeRequest::Sweep` messages.
    pub(super) sweeps: u64,
    /// Keys that an owner was told to purge.
    pub(super) ordered: BTreeSet<(NodeIndex, KeyId)>,
    /// The start of each leader's latest purge round.
    pub(super) cuts: BTreeMap<NodeIndex, Cut>,
}

/// A `PurgeRequest::Cut`, which is sent to many nodes at the same instant.
pub(super) struct Cut {
    pub(super) at: MonoTime,
    pub(super) partitions: Vec<Partition>,
    /// The hints for owners that were pending then.
    pub(super) hints: BTreeSet<Waiting>,
}

/// A pending hint: holder, target, key and creation time. The time distinguishes a hint that was recreated after delivery.
pub(super) type Waiting = (NodeIndex, NodeIndex, KeyId, WallTime);

impl State {
    /// Updates the coverage counters from a storage engine's statistics.
    pub(super) fn reach_by(&mut self, statistics: &Statistics) {
        let reached = [
            ("values in files of their own", statistics.value_files),
            ("values relocated", statistics.relocations),
            ("values compressed", statistics.values.saved_bytes().min(1)),
            ("value found in the cache", statistics.cache.values.hits),
        ];
        for (situation, count) in reached.into_iter().filter(|(_, count)| *count > 0) {
            *self.situations.entry(situation.to_owned()).or_default() += count;
        }
    }

    /// Records every cell of a record, and any dot that identifies two different cells.
    pub(super) fn sight(&mut self, key: KeyId, record: &Record, now: MonoTime) {
        let partition = self.ids.get(&key).map_or(0, |(_, _, partition)| *partition);
        for (dot, cell) in record.cells() {
            let digest = digest_of(cell);
            let bound = self.bound.entry((partition, dot)).or_insert((key, digest));
            if *bound != (key, digest) {
                let detail = format!(
                    "{dot:?} of partition {partition} names a cell of key {} and another one of key {}",
                    bound.0.0, key.0
                );
                let conflict = DotConflict { key, dot, at: now, detail };
                self.history.dot_conflicts.push(conflict);
            }
            let value = match &cell.body {
                CellBody::Value(bytes) => name_of(bytes),
                CellBody::Tombstone | CellBody::Typed(_) => None,
            };
            let sighting = Sighting { timestamp: cell.timestamp, digest, value, first: now };
            self.history.cells.entry((key, dot)).or_insert(sighting);
        }
    }

    /// Records that a node stores or has superseded every cell of `record`.
    pub(super) fn hold(&mut self, node: NodeIndex, key: KeyId, record: &Record, now: MonoTime) {
        let known: Vec<Dot> = self.known(key).map(|(dot, _)| dot).collect();
        for dot in known {
            if self.is_in(key, record, dot) {
                let is_first = self
                    .history
                    .held_since
                    .get(&(key, dot))
                    .is_none_or(|nodes| !nodes.contains_key(&node));
                if is_first {
                    self.watched.new.push((key, dot, node, now));
                }
                self.history.hold((key, dot), node, now);
            }
        }
    }

    /// Whether `record` contains or supersedes the cell at `dot`. With `siblings`, its context must cover the dot. With `lww`,
    /// its winning cell must be at least as new.
    pub(super) fn is_in(&self, key: KeyId, record: &Record, dot: Dot) -> bool {
        let Some(of) = self.history.keys.get(key.0) else { return false };
        let Some(cell) = self.history.cells.get(&(key, dot)) else { return false };
        match of.conflict {
            Conflict::Siblings => record.context(of.token).covers(dot),
            Conflict::Lww => {
                let winner = record.cells().map(|(dot, cell)| (cell.timestamp, dot)).max();
                Some((cell.timestamp, dot)) <= winner
            }
        }
    }

    pub(super) fn known(&self, key: KeyId) -> impl Iterator<Item = (Dot, &Sighting)> {
        let range = (key, Dot { incarnation: Incarnation(0), counter: 0 })..;
        let known =
            self.history.cells.range(range).take_while(move |((cell_key, _), _)| *cell_key == key);
        known.map(|((_, dot), cell)| (*dot, cell))
    }

    pub(super) fn conflict_of(&self, key: KeyId) -> Conflict {
        self.history.keys.get(key.0).map_or(Conflict::Siblings, |key| key.conflict)
    }

    pub(super) fn believe(&mut self, node: NodeIndex, key: KeyId, now: MonoTime) {
        let known: Vec<Dot> = self.known(key).map(|(dot, _)| dot).collect();
        for dot in known {
            self.history.hold((key, dot), node, now);
        }
    }

    /// Counts of operations by kind and outcome.
    pub fn tally(&self) -> BTreeMap<String, u64> {
        let mut tally = BTreeMap::new();
        for op in &self.history.ops {
            let kind = match op.kind {
                OpKind::Get => "get",
                OpKind::Put { .. } => "put",
                OpKind::Delete { .. } => "delete",
            };
            let outcome = match &op.outcome {
                Outcome::Pending | Outcome::NoAnswer => "without answer",
                Outcome::Acked { .. } => "acked",
                Outcome::Got { .. } => "answered",
                Outcome::Failed(failure) if failure.may_have_applied() => "unknown",
                Outcome::Failed(_) => "refused",
            };
            *tally.entry(format!("{kind} {outcome}")).or_default() += 1;
        }
        tally
    }
}

fn digest_of(cell: &Cell) -> u64 {
    let (kind, bytes): (u64, &[u8]) = match &cell.body {
        CellBody::Value(bytes) => (1, bytes),
        CellBody::Tombstone => (2, &[]),
        CellBody::Typed(_) => (3, cell.body.value().map_or(&[], |data| data)),
    };
    // Leave the expiry time out of the digest, because a touch can change it without a new dot.
    xxh3_64_with_seed(bytes, kind ^ cell.timestamp.0.rotate_left(8))
}
