//! The history of a run, as observed by the clients and the simulator. It is the checkers' only input.
//!
//! 1. Clients append an [`Op`] when they invoke it and complete it when its outcome is known.
//! 2. The simulator adds what only it can see: cells on the wire and on disks ([`Sighting`]), which node held which
//!    write when, and when disks lost data.
//! 3. At the end it adds what each owner of each key stores ([`History::finals`]).
//!
//! The values written to a key are unique, so a value identifies its write ([`ValueId`]).
//!
//! Times are global simulated time, in nanoseconds. Events within one poll have the same time, and checkers treat them as
//! concurrent.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{DcIndex, Incarnation, Name, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{Failure, SuspicionState};
use bytes::Bytes;

/// Index into [`History::keys`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub usize);

/// Index into [`History::ops`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(pub usize);

/// Identifies a value, and so the write that made it. It is the value's first eight bytes, or the length of a shorter value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueId(pub u64);

/// A key of the workload.
#[derive(Clone, Debug)]
pub struct Key {
    /// Its keyspace.
    pub keyspace: Name,
    /// How concurrent writes of the keyspace are resolved.
    pub conflict: Conflict,
    /// The key.
    pub key: Bytes,
    /// The key's hash, to which its contexts are bound.
    pub token: u64,
    /// The key's owners and their datacenters in the latest topology.
    pub owners: Vec<(NodeIndex, DcIndex)>,
    /// Its previous owners.
    pub earlier_owners: Vec<(NodeIndex, DcIndex)>,
    /// The key's number of replicas in each datacenter in the latest topology, indexed by `DcIndex`.
    pub counts: Vec<u8>,
    /// Previous values of `counts`, if it has changed.
    pub earlier_counts: Vec<Vec<u8>>,
}

impl Key {
    /// All current and former owners of the key.
    pub fn all_owners(&self) -> impl Iterator<Item = (NodeIndex, DcIndex)> {
        let gone = self.earlier_owners.iter().filter(|node| !self.owners.contains(node));
        self.owners.iter().chain(gone).copied()
    }

    /// All current and former values of the key's replica counts per datacenter.
    pub fn all_counts(&self) -> impl Iterator<Item = &Vec<u8>> {
        std::iter::once(&self.counts).chain(&self.earlier_counts)
    }
}

/// One operation of a client.
#[derive(Clone, Debug)]
pub struct Op {
    /// The client.
    pub client: usize,
    /// The node that the request was sent to.
    pub node: NodeIndex,
    /// The node's datacenter, to which `LOCAL` levels refer.
    pub local: DcIndex,
    /// The key.
    pub key: KeyId,
    /// The requested operation.
    pub kind: OpKind,
    /// How many replicas must take part.
    pub level: Level,
    /// Whether the operation is part of the client's session. Each client has at most one session.
    pub in_session: bool,
    /// When the client sent the request.
    pub start: MonoTime,
    /// When the outcome became known; `None` while the request is in flight.
    pub end: Option<MonoTime>,
    /// The result.
    pub outcome: Outcome,
}

/// The type and arguments of a request.
#[derive(Clone, Debug)]
pub enum OpKind {
    /// Read.
    Get,
    /// Write a value.
    Put {
        /// The value's ID.
        value: ValueId,
        /// Its length in bytes.
        length: usize,
        /// The client's context; `None` for a blind put.
        context: Option<Context>,
        /// Whether the value has a TTL.
        expires: bool,
    },
    /// Delete the versions in the client's context.
    Delete {
        /// The client's context; `None` for a blind delete.
        context: Option<Context>,
    },
}

/// The result of an operation.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// Not known yet.
    Pending,
    /// The write was acknowledged at its consistency level.
    Acked {
        /// The returned context, which covers the write.
        context: Context,
        /// The number of durable copies that the coordinator reported.
        acked: u16,
    },
    /// The result of a read.
    Got {
        /// The returned context, which covers every version that was read.
        context: Context,
        /// The visible values.
        cells: Vec<ReadCell>,
        /// The number of replicas that answered, as reported by the coordinator.
        answered: u16,
        /// The lower and upper bounds of the serving node's wall clock.
        wall: (WallTime, WallTime),
    },
    /// The node returned an error.
    Failed(Failure),
    /// No reply: the connection broke or the client timed out.
    NoAnswer,
}

/// One value of a get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadCell {
    /// The write's dot.
    pub dot: Dot,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The value's ID; `None` if its bytes are corrupt.
    pub value: Option<ValueId>,
    /// When the value expires.
    pub expires_at: Option<WallTime>,
}

/// A completed scan.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The scan's consistency level, and the datacenter of its coordinators.
    pub asked: (Level, DcIndex),
    /// When the first page was requested.
    pub start: MonoTime,
    /// When its last page came.
    pub end: MonoTime,
    /// Workload keys that the scan covered but did not return.
    pub missing: BTreeSet<KeyId>,
}

/// A cell that the simulator saw on the wire, in an answer or on a disk.
#[derive(Clone, Debug)]
pub struct Sighting {
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// Digest of the cell: value or tombstone, and timestamp.
    pub digest: u64,
    /// The value's ID; `None` for a tombstone.
    pub value: Option<ValueId>,
    /// When the cell was first seen.
    pub first: MonoTime,
}

/// A second, different cell under a dot that was already used (I7).
#[derive(Clone, Debug)]
pub struct DotConflict {
    /// The key of the second cell.
    pub key: KeyId,
    /// The dot.
    pub dot: Dot,
    /// The time of the event.
    pub at: MonoTime,
    /// A description of both cells.
    pub detail: String,
}

/// Data loss on a node: its disk was wiped, or damaged in a way that it cannot detect by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forgetting {
    /// The node.
    pub node: NodeIndex,
    /// The time of the event.
    pub at: MonoTime,
    /// Whether the cluster can detect the loss.
    pub how: LossKind,
}

/// How a node lost data, which determines whether the cluster can detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossKind {
    /// The data directory was replaced or rolled back, and peers remember a later state. The node must catch up before serving
    /// reads.
    Replaced,
    /// The disk silently lost writes, or `periodic` durability lost unsynced ones.
    Unnoticed,
    /// The node was declared lost but may still run. Anything that it stores later also counts as lost.
    Abandoned,
}

impl Forgetting {
    /// Whether this loss affects data that the node stored at time `held`.
    pub fn takes(&self, held: MonoTime) -> bool {
        held <= self.at || self.how == LossKind::Abandoned
    }
}

/// The final state of a key on one owner.
#[derive(Clone, Debug)]
pub enum Final {
    /// A record.
    Record(Record),
    /// No record is stored.
    Absent,
    /// The record could not be read, or the node is not running.
    Unreadable(String),
}

/// The complete history of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Measurements to print, one line each.
    pub figures: Vec<String>,
    /// The keys of the workload.
    pub keys: Vec<Key>,
    /// The operations in order of invocation.
    pub ops: Vec<Op>,
    /// Scans that have ended.
    pub scans: Vec<Scan>,
    /// Failed requests for scan pages. Each is recorded as a get of an arbitrary key of the scanned keyspace.
    pub failed_pages: Vec<Op>,
    /// The state of each feed consumer's copy at the end of a pass, recorded as a get that spans the pass.
    pub feed_copies: BTreeMap<KeyId, Vec<Op>>,
    /// When each node first started.
    pub started: BTreeMap<NodeIndex, MonoTime>,
    /// Node and link outages after the warm-up.
    pub outages: Vec<Outage>,
    /// The operations that are recorded as gets, but are really items returned by a scan or a change feed.
    pub items: BTreeSet<OpId>,
    /// Keys whose TTL a client has tried to extend. Their replicas may have different expiry times for the same value.
    pub touched: BTreeSet<KeyId>,
    /// The operations that are recorded as gets, but also extend the key's TTL (touches).
    pub touches: BTreeSet<OpId>,
    /// Every cell that was ever seen.
    pub cells: BTreeMap<(KeyId, Dot), Sighting>,
    /// Cells that reused a dot.
    pub dot_conflicts: Vec<DotConflict>,
    /// When each node was last seen to store each cell durably.
    pub holders: BTreeMap<(KeyId, Dot), BTreeMap<NodeIndex, MonoTime>>,
    /// When each node was first seen to store each cell durably.
    pub held_since: BTreeMap<(KeyId, Dot), BTreeMap<NodeIndex, MonoTime>>,
    /// The purges of each key.
    pub purges: BTreeMap<KeyId, Vec<Purge>>,
    /// Data loss events.
    pub forgettings: Vec<Forgetting>,
    /// Incarnations that each node ever had, in order.
    pub incarnations: BTreeMap<NodeIndex, Vec<Incarnation>>,
    /// The final state of each key on each owner, after all faults have healed and every key was read at `ALL`.
    pub finals: BTreeMap<(KeyId, NodeIndex), Final>,
    /// The times at which running nodes terminated, for any reason.
    pub deaths: Vec<(NodeIndex, MonoTime)>,
    /// Every change in a node's suspicion of a peer, sampled four times a second.
    pub verdicts: Vec<Verdict>,
    /// Violations found during the run: panics, exceeded bounds, nodes that did not restart.
    pub findings: Vec<Violation>,
}

/// A period during which a node or a link may have caused requests to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The affected component.
    pub of: Affected,
    /// The earliest possible start of the outage.
    pub from: MonoTime,
    /// The latest possible end of the outage.
    pub to: MonoTime,
}

/// What an [`Outage`] affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affected {
    /// A node that has no process.
    Dead(NodeIndex),
    /// A node that is slow, paused, stopping or not serving, or whose disk fails.
    Node(NodeIndex),
    /// The link between two nodes, in one direction or both.
    Link(NodeIndex, NodeIndex),
}

/// A change in one node's failure detector state for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The observing node.
    pub observer: NodeIndex,
    /// The observed peer.
    pub node: NodeIndex,
    /// The new state; `None` for alive.
    pub state: Option<SuspicionState>,
    /// When the change was sampled.
    pub at: MonoTime,
}

/// The versions of a key that its owners were told to purge, once all had seen them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purge {
    /// When the first owner was told to purge.
    pub at: MonoTime,
    /// Values that had expired by this time were treated as deleted.
    pub expired_by: WallTime,
    /// The purged cells.
    pub dots: BTreeSet<Dot>,
    /// The highest purged counter of each incarnation, if the whole record is purged.
    pub counters: BTreeMap<Incarnation, u64>,
    /// The latest purged write.
    pub last: Option<(Timestamp, Dot)>,
}

/// An invariant violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant (`I1` … `I15`) and the promise behind it (`P1` …), such as `I1/P1 no lost acked write`.
    pub invariant: &'static str,
    /// The affected key, if any.
    pub key: Option<KeyId>,
    /// A human-readable description.
    pub detail: String,
    /// The operations that prove the violation.
    pub ops: Vec<OpId>,
}

impl History {
    /// Whether `node` has ever lost data from its disk, for any reason.
    pub fn has_forgotten(&self, node: NodeIndex) -> bool {
        self.forgettings.iter().any(|forgetting| forgetting.node == node)
    }

    /// Records that `node` durably stores the cell `dot` of `key`.
    pub fn hold(&mut self, (key, dot): (KeyId, Dot), node: NodeIndex, at: MonoTime) {
        self.held_since.entry((key, dot)).or_default().entry(node).or_insert(at);
        let last = self.holders.entry((key, dot)).or_default().entry(node).or_insert(at);
        *last = at.max(*last);
    }
}

impl History {
    /// Whether a write of `key` was purged before `before`. In an `lww` keyspace this requires `timestamp`, and the purge of a
    /// later write also counts.
    pub fn is_purged(
        &self,
        key: KeyId,
        (timestamp, dot): (Option<Timestamp>, Dot),
        before: MonoTime,
    ) -> bool {
        let is_lww = self.keys.get(key.0).is_some_and(|key| key.conflict == Conflict::Lww);
        let purges = self.purges.get(&key).into_iter().flatten();
        purges.filter(|purge| purge.at < before).any(|purge| {
            let counter = purge.counters.get(&dot.incarnation);
            let is_beaten = timestamp.is_some_and(|at| Some((at, dot)) <= purge.last);
            let is_gone = counter.is_some_and(|counter| *counter >= dot.counter);
            if is_lww { is_beaten } else { is_gone || purge.dots.contains(&dot) }
        })
    }
}

impl Op {
    /// The context of a write; `None` for reads and blind writes.
    pub fn context(&self) -> Option<&Context> {
        match &self.kind {
            OpKind::Get => None,
            OpKind::Put { context, .. } | OpKind::Delete { context } => context.as_ref(),
        }
    }

    /// Whether the write may have been applied: it was acknowledged, or was not definitely rejected.
    pub fn may_have_applied(&self) -> bool {
        match &self.outcome {
            Outcome::Acked { .. } | Outcome::NoAnswer | Outcome::Pending => true,
            Outcome::Got { .. } => false,
            Outcome::Failed(failure) => failure.may_have_applied(),
        }
    }
}

#[cfg(test)]
mod tests;
