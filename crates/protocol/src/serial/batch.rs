//! The changes of a serial key that are decided in one Paxos round, and the result of applying them to the key's cell.
//!
//! Invariant: a [`Run`] is valid only for the cell and note that it started from.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::change::tombstone;
use super::step::Admission;
use super::{Action, Change, Outcome, Step, Version, lease};
use crate::mutants::{Mutant, seeded_bug};
use crate::patch;
use crate::record::{Cell, Note, Term};
use crate::redis::{Operation, ScriptEngine, decode_operations};
use crate::time::WallTime;
use crate::types::{Key, Reply};

/// The largest combined size of a value and its Redis operations or patches that a stripe processes inline, which takes about 50 µs.
const LIGHT_BYTES: usize = 16 << 10;

/// One request of a batch.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Work {
    /// A change with its value.
    Change(Change, Bytes),
    /// A step of a transaction.
    Step(Arc<Step>),
}

/// The cell of a key, and its note.
pub(super) type State = (Cell, Option<Note>);

/// Changes in their order. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Batch(Arc<[Entry]>);

#[derive(Debug)]
struct Entry {
    change: Change,
    value: Bytes,
    /// Decoded from the value of an [`Action::Redis`].
    operations: Vec<Operation>,
    /// It replaces the change.
    step: Option<Arc<Step>>,
}

/// A batch of changes that is too slow to apply inline, where it would block the writes of other keys.
#[derive(Debug)]
pub struct Computation {
    pub(super) batch: Batch,
    pub(super) base: State,
    pub(super) now: WallTime,
}

/// The result of all changes.
#[derive(Debug)]
pub struct Run {
    pub(super) base: State,
    pub(super) now: WallTime,
    pub(super) cell: Cell,
    pub(super) note: Option<Note>,
    /// The indices of the changes that have met a lock. They did not run.
    pub(super) blocked: Vec<usize>,
    /// Whether running the changes again could have another effect or outcome.
    pub(super) has_changed: bool,
    /// For each change: its outcome, the cell after it, and the replies of its operations.
    pub(super) results: SmallVec<(Outcome, Cell, Vec<Reply>), 1>,
}

impl Computation {
    /// Whether the computation needs a script engine.
    pub fn has_script(&self) -> bool {
        self.batch.operations().any(Operation::has_script)
    }

    /// Runs the changes.
    pub fn run(self, engine: &dyn ScriptEngine) -> Run {
        self.batch.run(self.base, self.now, engine)
    }
}

impl Batch {
    pub(super) fn new(changes: impl Iterator<Item = Work>) -> Self {
        let entry = |work| {
            let (change, value, step) = match work {
                Work::Change(change, value) => (change, value, None),
                Work::Step(step) => (Change::always(Action::Read), Bytes::new(), Some(step)),
            };
            let operations =
                matches!(change.action, Action::Redis(_)).then(|| decode_operations(&value).ok());
            Entry { change, operations: operations.flatten().unwrap_or_default(), value, step }
        };
        let batch = Self(changes.map(entry).collect());
        assert!(batch.len() > 0, "a proposal has a change");
        batch
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn needs_no_space(&self) -> bool {
        self.0.iter().all(|entry| {
            matches!(entry.change.action, Action::Delete | Action::Read | Action::Redis(_))
        }) && self.operations().all(Operation::needs_no_space)
            && self.steps().all(Step::needs_no_space)
    }

    /// Whether it has a step that ends a transaction. Such a step waits for no lock, and is never shed.
    pub(super) fn ends_transaction(&self) -> bool {
        self.steps().any(|step| step.taken_lock().is_none())
    }

    /// The latest attempt that it resolves or probes.
    pub(super) fn resolved_attempt(&self) -> Option<Term> {
        self.steps()
            .filter_map(|step| match step {
                Step::Resolve(term) | Step::Discard(term) => Some(*term),
                Step::Probe(lock) if !seeded_bug(Mutant::ProbeKeepsTerm) => Some(lock.attempt),
                _ => None,
            })
            .max()
    }

    /// The attempt of its first lock with a guess.
    pub(super) fn guessing_attempt(&self) -> Option<Term> {
        self.steps()
            .find(|step| matches!(step, Step::Guess(..)))?
            .taken_lock()
            .map(|lock| lock.attempt)
    }

    pub(super) fn renews_lease(&self) -> bool {
        self.0.iter().any(|entry| lease::is_renewal(entry.change, &entry.value))
    }

    /// Whether applying the changes to `base` is so slow that it would delay the other keys of the same stripe.
    pub(super) fn is_heavy(&self, base: &Cell) -> bool {
        let bytes: usize = self.operations().map(Operation::size).sum();
        self.has_heavy_patches(base)
            || bytes > 0
                && (bytes + base.body.value().map_or(0, Bytes::len) > LIGHT_BYTES
                    || self.operations().any(Operation::has_script))
    }

    /// Each patch traverses the value, which the earlier changes may have replaced or enlarged.
    fn has_heavy_patches(&self, base: &Cell) -> bool {
        let mut patches = self.0.iter().filter(|entry| entry.change.action.is_patch()).peekable();
        if patches.peek().is_none() {
            return false;
        }
        let bytes =
            self.0.iter().map(|entry| entry.value.len()).sum::<usize>() + base.value_bytes();
        bytes > LIGHT_BYTES
            || patches
                .map(|entry| patch::passes(&entry.value))
                .fold(0, usize::saturating_add)
                .saturating_mul(bytes)
                > LIGHT_BYTES
    }

    /// Applies the changes. It stores no claim, and confirms no lock.
    pub(super) fn run(&self, base: State, now: WallTime, engine: &dyn ScriptEngine) -> Run {
        self.run_claiming(base, now, engine, Admission::NONE)
    }

    pub(super) fn run_claiming(
        &self,
        base: State,
        now: WallTime,
        engine: &dyn ScriptEngine,
        admission: Admission<'_>,
    ) -> Run {
        let ((mut cell, mut note), mut has_changed) = (base.clone(), false);
        let (mut results, mut blocked) = (SmallVec::with_capacity(self.len()), Vec::new());
        let lock_of = |note: &Option<Note>| note.as_ref().and_then(Note::owner);
        // Consecutive Redis changes share one decoded key.
        for group in self.0.chunk_by(|a, b| {
            matches!((a.change.action, b.change.action), (Action::Redis(_), Action::Redis(_)))
        }) {
            if !cell.is_visible(now)
                && (note.is_none()
                    || cell.expires_at.is_some() && seeded_bug(Mutant::ExpiryDropsLock))
            {
                (cell, note) = (tombstone(cell.timestamp), None);
            }
            let (before, mut key) = ((cell.timestamp, cell.expires_at, lock_of(&note)), None);
            let is_locked = before.2.is_some() && !seeded_bug(Mutant::WriteIgnoresLock);
            for Entry { change, value, operations, step } in group {
                let version = Outcome::Applied(Version(cell.timestamp.0));
                let result = match (step, change.action) {
                    (Some(step), _) => step
                        .apply(&mut cell, &mut note, now, admission)
                        .map(|(outcome, cell)| (outcome, cell, Vec::new())),
                    _ if is_locked => None,
                    (None, Action::Redis(rules)) => {
                        let key = key.get_or_insert_with(|| Key::new(&cell, rules, now));
                        Some((version, cell.clone(), key.run(operations, rules, engine)))
                    }
                    _ => Some((change.apply(value, &mut cell, now), cell.clone(), Vec::new())),
                };
                blocked.extend(result.is_none().then_some(results.len()));
                results.push(result.unwrap_or_else(|| (version, cell.clone(), Vec::new())));
            }
            debug_assert!(
                key.is_some() || is_locked || group.len() == 1,
                "an expiry is checked before each native change"
            );
            cell = key.map_or(cell, |key| key.to_cell());
            has_changed |= before != (cell.timestamp, cell.expires_at, lock_of(&note));
        }
        assert!(cell.timestamp >= base.0.timestamp, "versions only grow");
        assert_eq!(results.len(), self.len(), "each change has a result");
        Run { base, now, cell, note, blocked, has_changed, results }
    }

    fn steps(&self) -> impl Iterator<Item = &Step> {
        self.0.iter().filter_map(|entry| entry.step.as_deref())
    }

    fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.0.iter().flat_map(|entry| &entry.operations)
    }
}
