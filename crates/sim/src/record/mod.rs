//! Records the history of a run.
//!
//! The recorder observes state hidden from clients: every record on the wire ([`tap`]), and a replica's stored data when it
//! acknowledges a write ([`Recorder::inspect`]).
//!
//! Invariants
//! - Recording has no side effects: its disk reads do not count as calls of the node.
//! - A replica is recorded as holding a write before its acknowledgement is sent.
//!
//! Reports
//! - `I7 counters go on where they were`: A node that resumes its incarnation continues above every
//!   counter that it has used.

mod tap;
mod situations;
mod audited;
mod crossings;
mod documents;
mod held;
mod kept;
mod links;
mod owners;
mod purges;
mod releases;
mod seals;
mod unreplicated;
mod state;
mod traffic;
mod transactions;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_node::runtime::env::Env;
use atoll_node::server::node::StartState;
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::{Epoch, KeyspaceId, Name, NodeIndex};
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use atoll_protocol::version::Dot;
use atoll_storage::{Engine, ScanLimit};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::check::snapshots::{self, Snapshot};
use crate::disk::SimDisk;
use crate::exec::{Exec, ProcessId};
use crate::history::{Key, KeyId, Op, OpId, Outcome, ValueId, Violation};

pub(crate) use releases::REVERSIBLE;
pub(crate) use situations::{HINTS_POLLED, Sample};
pub use state::State;
pub use tap::TapTransport;
pub(crate) use traffic::Volume;
pub use values::{name_of, value_bytes};

use values::NUMBER_BYTES;

/// The substring that identifies the engine's corruption errors.
const CORRUPT: &str = "corrupt";

/// Writes the history. Cheap to clone.
#[derive(Clone)]
pub struct Recorder {
    exec: Exec,
    state: Arc<Mutex<State>>,
}

impl Recorder {
    /// A recorder with an empty history.
    pub fn new(exec: Exec) -> Self {
        // Short values use their length as their ID, so other IDs start above those lengths.
        let state = State { next_value: 1_000, ..State::default() };
        Self { exec, state: Arc::new(Mutex::new(state)) }
    }

    /// Locks the recorder's state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a key of the workload in this keyspace and partition.
    pub fn add_key(&self, key: Key, keyspace: KeyspaceId, partition: u32) -> KeyId {
        let mut state = self.state.lock();
        let id = KeyId(state.history.keys.len());
        let stored = StoredKey::new(keyspace, &key.key);
        state.keys.insert((keyspace, key.key.clone()), id);
        state.ids.insert(id, (keyspace, stored, partition));
        state.history.keys.push(key);
        id
    }

    /// Returns the ID and length of a value that no client has written to `key`. It is longer than `length` if that is needed to
    /// make it unique.
    pub fn fresh_value(&self, key: KeyId, length: usize) -> (ValueId, usize) {
        let mut state = self.state.lock();
        if length < NUMBER_BYTES && state.short_values.insert((key, length)) {
            return (ValueId(length as u64), length);
        }
        state.next_value += 1;
        (ValueId(state.next_value), length.max(NUMBER_BYTES))
    }

    /// Records the start of a client operation.
    pub fn invoke(&self, op: Op) -> OpId {
        let mut state = self.state.lock();
        let id = OpId(state.history.ops.len());
        let numbers = [id.0 as u64, op.client as u64, op.key.0 as u64, u64::from(op.node.0)];
        self.exec.notes().note("invoke", numbers, || {
            format!(
                "client {} asks node {}: key {} {} {:?}",
                op.client, op.node.0, op.key.0, op.level, op.kind
            )
        });
        state.history.ops.push(op);
        id
    }

    /// Records the outcome of an operation.
    pub fn complete(&self, id: OpId, outcome: Outcome) {
        let now = self.exec.now();
        let mut state = self.state.lock();
        let Some(op) = state.history.ops.get_mut(id.0) else { return };
        let code = match &outcome {
            Outcome::Pending => 0,
            Outcome::Acked { acked, .. } => 1 << 16 | u64::from(*acked),
            Outcome::Got { cells, .. } => 2 << 16 | cells.len() as u64,
            Outcome::Failed(_) => 3 << 16,
            Outcome::NoAnswer => 4 << 16,
        };
        self.exec.notes().note("complete", [id.0 as u64, code, 0, 0], || format!("{outcome:?}"));
        op.end = Some(now);
        op.outcome = outcome;
    }

    pub(crate) fn note_snapshot(&self, keyspace: &Name, snapshot: Snapshot) {
        self.state().snapshots.entry(keyspace.clone()).or_default().push(snapshot);
    }

    /// Reports the first snapshot of `keyspace` in which `judge` finds fault with `key`.
    pub(crate) fn check_snapshots(
        &self,
        keyspace: &Name,
        key: &str,
        judge: impl Fn(&Snapshot) -> Option<String>,
    ) {
        let found = self.state().snapshots.get(keyspace).into_iter().flatten().find_map(judge);
        if let Some(detail) = found {
            self.find(snapshots::INVARIANT, format!("{keyspace}/{key}: {detail}"));
        }
    }

    /// Records that the run covered `situation`.
    pub fn reach(&self, situation: &str) {
        *self.state.lock().situations.entry(situation.to_owned()).or_default() += 1;
    }

    /// How often the run has covered `situation` so far.
    pub(crate) fn times_reached(&self, situation: &str) -> u64 {
        self.state().situations.get(situation).copied().unwrap_or(0)
    }

    /// Records a violation detected during the run, rather than by a history checker.
    pub fn find(&self, invariant: &'static str, detail: String) {
        self.exec.notes().note("finding", [0; 4], || format!("{invariant}: {detail}"));
        let violation = Violation { invariant, key: None, detail, ops: Vec::new() };
        self.state.lock().history.findings.push(violation);
    }

    /// Records a topology, and checks that each epoch has exactly one, derived from that of the previous epoch.
    pub fn note_topology(&self, topology: &Topology) {
        let (epoch, seen) = (topology.epoch(), (topology.digest(), topology.parent()));
        let is_new = !self.state().topologies.contains_key(&epoch);
        if is_new {
            self.note_document(topology);
        }
        if is_new
            && let Ok(reduced) =
                topology.to_client_document().and_then(|bytes| Topology::from_document(&bytes))
        {
            self.compare_client_topology(&reduced);
        }
        let (known, before) = {
            let topologies = &mut self.state.lock().topologies;
            let known = *topologies.entry(epoch).or_insert(seen);
            (known, topologies.get(&Epoch(epoch.0 - 1)).copied())
        };
        let is_one = known == seen && before.is_none_or(|(digest, _)| digest == seen.1);
        // A mismatch is permitted if all nodes have lost their data, because they then create a new cluster and reuse epochs.
        if !is_one && !self.have_all_forgotten(topology) {
            let detail = format!("epoch {epoch}: {seen:x?}, {known:x?} after {before:x?}");
            self.find("I9 one history of epochs", detail);
        }
        self.note_owners(topology, seen.0);
    }

    /// Notes a topology that a client got. It lacks the cluster version, so its digest differs from that of the nodes.
    pub(crate) fn note_client_topology(&self, topology: &Topology) {
        self.compare_client_topology(topology);
        self.note_owners(topology, topology.digest());
    }

    fn compare_client_topology(&self, topology: &Topology) {
        let (epoch, seen) = (topology.epoch(), topology.digest());
        let known = *self.state().client_topologies.entry(epoch).or_insert(seen);
        if known != seen && !self.have_all_forgotten(topology) {
            self.find(
                "I9 one history of epochs",
                format!("epoch {epoch}: clients get {seen:x} and {known:x}"),
            );
        }
    }

    /// Whether each node that holds data has lost it at some time.
    fn have_all_forgotten(&self, topology: &Topology) -> bool {
        let state = self.state.lock();
        topology.holders().all(|node| state.history.has_forgotten(node))
    }

    /// Registers a node's engine and disk, or unregisters them with `None`.
    pub fn set_engine(&self, node: NodeIndex, engine: Option<(Arc<Engine>, SimDisk)>) {
        let mut state = self.state.lock();
        let before = match engine {
            Some(engine) => state.engines.insert(node, engine),
            None => state.engines.remove(&node),
        };
        if let Some((engine, _)) = &before {
            state.reach_by(&engine.statistics());
        }
        drop(state);
        drop(before);
    }

    /// Registers the environment that provides a node's clock, or unregisters it with `None`.
    pub fn set_clock(&self, node: NodeIndex, env: Option<Env>) {
        let mut state = self.state.lock();
        let before = match env {
            Some(env) => state.clocks.insert(node, env),
            None => state.clocks.remove(&node),
        };
        drop(state);
        drop(before);
    }

    /// A node's current wall-clock time.
    pub fn wall(&self, node: NodeIndex) -> WallTime {
        let env = self.state.lock().clocks.get(&node).cloned();
        env.map_or_else(|| self.exec.wall(ProcessId(usize::from(node.0))), |env| env.wall())
    }

    /// Samples a node's wall clock. Called before and after a clock jump, and when the node replies to a client.
    pub fn note_clock(&self, node: NodeIndex) {
        let reading = (node, self.exec.now(), self.wall(node));
        self.state.lock().readings.push(reading);
    }

    /// The minimum and maximum of a node's wall clock since `start`, when it read `first`. The clock may have jumped and
    /// jumped back in between.
    pub fn wall_since(
        &self,
        node: NodeIndex,
        start: MonoTime,
        first: WallTime,
    ) -> (WallTime, WallTime) {
        let (last, state) = (self.wall(node), self.state.lock());
        let readings =
            state.readings.iter().filter(|(reader, at, _)| *reader == node && *at >= start);
        let widen = |(min, max): (WallTime, WallTime), wall| (min.min(wall), max.max(wall));
        readings.map(|(_, _, wall)| *wall).chain([last]).fold((first, first), widen)
    }

    /// Updates the coverage counters from the statistics of the running storage engines.
    pub fn note_engines(&self) {
        let state = &mut *self.state.lock();
        let all: Vec<_> = state.engines.values().map(|(engine, _)| engine.statistics()).collect();
        all.iter().for_each(|statistics| state.reach_by(statistics));
    }

    /// Checks that a node which resumes an incarnation cannot reuse any counter observed for it.
    pub fn check_counters(&self, node: NodeIndex, beginning: &StartState) {
        // Only an incarnation saved by a clean stop needs checking, because a new one has no counters yet. The node resumes the
        // saved one once all other nodes have confirmed it.
        let Some((incarnation, minted)) = &beginning.directory.resumable else { return };
        let is_of = |dot: &Dot| dot.incarnation == *incarnation;
        let went_on = |partition: u32| minted.get(&Partition(partition)).copied().unwrap_or(0);
        let state = self.state.lock();
        let mut seen = state.bound.keys().filter(|(_, dot)| is_of(dot)).copied();
        let exceeded = seen.find(|(partition, dot)| dot.counter > went_on(*partition));
        drop(state);
        if let Some((partition, dot)) = exceeded {
            let detail = format!(
                "node {} goes on at {} in partition {partition}, and {dot} was seen",
                node.0,
                went_on(partition)
            );
            self.find("I7 counters go on where they were", detail);
        }
    }

    fn find_for(&self, key: KeyId, invariant: &'static str, detail: String) {
        self.exec
            .notes()
            .note("finding", [key.0 as u64, 0, 0, 0], || format!("{invariant}: {detail}"));
        let violation = Violation { invariant, key: Some(key), detail, ops: Vec::new() };
        self.state.lock().history.findings.push(violation);
    }

    /// The keyspace and the stored form of a key of the workload.
    pub(crate) fn stored_key(&self, key: KeyId) -> Option<(KeyspaceId, StoredKey)> {
        self.state.lock().ids.get(&key).map(|(keyspace, stored, _)| (*keyspace, stored.clone()))
    }

    /// Reads a key's record from a node's engine. `None` if the node is down or the key is unknown.
    pub fn read(&self, node: NodeIndex, key: KeyId) -> Option<Result<Option<Record>, String>> {
        let state = self.state.lock();
        let (engine, disk) = state.engines.get(&node)?.clone();
        let (_, stored, _) = state.ids.get(&key)?.clone();
        drop(state);
        let read =
            disk.observe(|| engine.get(stored.as_bytes())).map_err(|error| error.to_string());
        Some(read.and_then(|found| {
            found.map(|bytes| Record::decode(bytes).map_err(|error| error.to_string())).transpose()
        }))
    }

    /// A running node that stores a record of `key`, which need not be one of the workload.
    pub fn any_holder(&self, key: &StoredKey) -> Option<NodeIndex> {
        self.look_up(key).find_map(|(node, holds)| holds.then_some(node))
    }

    /// For each running node, whether it stores a record of `key`.
    pub fn holdings(&self, key: &StoredKey) -> BTreeMap<NodeIndex, bool> {
        self.look_up(key).collect()
    }

    /// The readable records of `key` at the running nodes.
    pub fn copies(&self, key: &StoredKey) -> Vec<(NodeIndex, Record)> {
        let engines = self.state.lock().engines.clone().into_iter();
        let copies = engines.filter_map(|(node, (engine, disk))| {
            let bytes = disk.observe(|| engine.get(key.as_bytes())).ok()??;
            Some((node, Record::decode(bytes).ok()?))
        });
        copies.collect()
    }

    /// The keys of serial keyspaces whose record `is_wanted` at some running node.
    pub(crate) fn find_stored(&self, is_wanted: fn(&Record) -> bool) -> Vec<StoredKey> {
        let (engines, mut found) = (self.state.lock().engines.clone(), BTreeSet::new());
        let limit = ScanLimit { entries_max: usize::MAX, bytes_max: 1 << 20 };
        for (engine, disk) in engines.into_values() {
            let mut next = Some(Vec::new());
            while let Some(start) = next
                && let Ok(page) = disk.observe(|| engine.scan(&start[..]..&[u8::MAX; 17], limit))
            {
                let wanted = page.entries.into_iter().filter(|(key, value)| {
                    StoredKey::keyspace_in(key).is_some_and(KeyspaceId::is_serial)
                        && Record::decode(value.clone()).is_ok_and(|record| is_wanted(&record))
                });
                found.extend(wanted.map(|(key, _)| key));
                next = page.next;
            }
        }
        found.into_iter().filter_map(StoredKey::parse).collect()
    }

    /// Reads `key` at one running node after the other.
    fn look_up(&self, key: &StoredKey) -> impl Iterator<Item = (NodeIndex, bool)> {
        let engines = self.state.lock().engines.clone().into_iter();
        let holds = |(engine, disk): (Arc<Engine>, SimDisk)| {
            matches!(disk.observe(|| engine.get(key.as_bytes())), Ok(Some(_)))
        };
        engines.map(move |(node, store)| (node, holds(store)))
    }

    /// Records which writes of `key` a node holds, just before it sends an acknowledgement.
    ///
    /// Corruption in an older part of the record makes it unreadable even if the newest part was stored. In that case
    /// the node is assumed to hold all known writes.
    pub fn inspect(&self, node: NodeIndex, key: KeyId) {
        self.try_inspect(node, key);
    }

    /// Like `inspect`, but returns false if the record is corrupt.
    fn try_inspect(&self, node: NodeIndex, key: KeyId) -> bool {
        let now = self.exec.now();
        match self.read(node, key) {
            Some(Ok(Some(record))) => {
                let mut state = self.state.lock();
                state.sight(key, &record, now);
                state.hold(node, key, &record, now);
            }
            Some(Err(error)) if error.contains(CORRUPT) => {
                self.state.lock().believe(node, key, now);
                return false;
            }
            Some(Err(_)) => {}
            Some(Ok(None)) | None => {}
        }
        true
    }

    fn key_of(&self, keyspace: KeyspaceId, key: &Bytes) -> Option<KeyId> {
        self.state.lock().keys.get(&(keyspace, key.clone())).copied()
    }

    fn key_named(&self, keyspace: &str, key: &Bytes) -> Option<KeyId> {
        let state = self.state.lock();
        let is_it = |found: &&Key| found.keyspace.as_str() == keyspace && found.key == *key;
        let index = state.history.keys.iter().position(|found| is_it(&found))?;
        Some(KeyId(index))
    }

    fn sight_bytes(&self, keyspace: KeyspaceId, key: &Bytes, bytes: &Bytes) -> Option<KeyId> {
        let id = self.key_of(keyspace, key)?;
        // Rejecting a malformed record is left to the receiver.
        if let Ok(record) = Record::decode(bytes.clone()) {
            self.state.lock().sight(id, &record, self.exec.now());
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use crate::run::tests::{assert_reported, plan, started};

    #[test]
    fn two_topologies_of_one_epoch_are_reported() {
        let world = started(&plan(1, 1));
        world.recorder.note_topology(&started(&plan(2, 2)).topology);
        assert_reported("I9 one history of epochs", &world);
    }
}
