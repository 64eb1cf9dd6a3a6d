//! The changes of a serial key that are decided in one Paxos round, and the result of applying them to the key's cell.
//!
//! Invariant: a [`Run`] is valid only for the cell that it started from.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::change::tombstone;
use super::{Action, Change, Outcome, Version, lease};
use crate::record::Cell;
use crate::redis::{Key, Operation, Reply, ScriptEngine, decode_operations};
use crate::time::WallTime;

/// The largest combined size of a value and its Redis operations that a stripe processes inline, which takes about 50 µs.
const LIGHT_BYTES: usize = 16 << 10;

/// Changes in their order. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Batch(Arc<[Entry]>);

#[derive(Debug)]
struct Entry {
    change: Change,
    value: Bytes,
    /// Decoded from the value of an [`Action::Redis`].
    operations: Vec<Operation>,
}

/// A batch of changes that is too slow to apply inline, where it would block the writes of other keys.
#[derive(Debug)]
pub struct Computation {
    pub(super) batch: Batch,
    pub(super) base: Cell,
    pub(super) now: WallTime,
}

/// The result of all changes.
#[derive(Debug)]
pub struct Run {
    pub(super) base: Cell,
    pub(super) now: WallTime,
    pub(super) cell: Cell,
    pub(super) has_changed: bool,
    /// For each change: its outcome, the cell after it, and the replies of its operations.
    pub(super) results: SmallVec<[(Outcome, Cell, Vec<Reply>); 1]>,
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
    pub(super) fn new(changes: Vec<(Change, Bytes)>) -> Self {
        assert!(!changes.is_empty(), "a proposal has a change");
        let entry = |(change, value): (Change, Bytes)| {
            let operations =
                matches!(change.action, Action::Redis(_)).then(|| decode_operations(&value).ok());
            Entry { change, operations: operations.flatten().unwrap_or_default(), value }
        };
        Self(changes.into_iter().map(entry).collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn needs_no_space(&self) -> bool {
        self.0.iter().all(|entry| {
            matches!(entry.change.action, Action::Delete | Action::Read | Action::Redis(_))
        }) && self.operations().all(Operation::needs_no_space)
    }

    pub(super) fn renews_lease(&self) -> bool {
        self.0.iter().any(|entry| lease::is_renewal(entry.change, &entry.value))
    }

    /// Whether applying the changes to `base` is so slow that it would delay the other keys of the same stripe.
    pub(super) fn is_heavy(&self, base: &Cell) -> bool {
        let bytes: usize = self.operations().map(Operation::size).sum();
        bytes > 0
            && (bytes + base.body.value().map_or(0, Bytes::len) > LIGHT_BYTES
                || self.operations().any(Operation::has_script))
    }

    pub(super) fn run(&self, base: Cell, now: WallTime, engine: &dyn ScriptEngine) -> Run {
        let (mut cell, mut has_changed, mut results) =
            (base.clone(), false, SmallVec::with_capacity(self.len()));
        // Consecutive Redis changes share one decoded key.
        for group in self.0.chunk_by(|a, b| {
            matches!((a.change.action, b.change.action), (Action::Redis(_), Action::Redis(_)))
        }) {
            if !cell.is_visible(now) {
                cell = tombstone(cell.timestamp);
            }
            let (before, mut key) = ((cell.timestamp, cell.expires_at), None);
            for Entry { change, value, operations } in group {
                let (outcome, replies) = match change.action {
                    Action::Redis(rules) => {
                        let key = key.get_or_insert_with(|| Key::new(&cell, rules, now));
                        (
                            Outcome::Applied(Version(cell.timestamp.0)),
                            key.run(operations, rules, engine),
                        )
                    }
                    _ => (change.apply(value, &mut cell, now), Vec::new()),
                };
                results.push((outcome, cell.clone(), replies));
            }
            debug_assert!(
                key.is_some() || group.len() == 1,
                "an expiry is checked before each native change"
            );
            cell = key.map_or(cell, |key| key.to_cell());
            has_changed |= before != (cell.timestamp, cell.expires_at);
        }
        assert!(cell.timestamp >= base.timestamp, "versions only grow");
        assert_eq!(results.len(), self.len(), "each change has a result");
        Run { base, now, cell, has_changed, results }
    }

    fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.0.iter().flat_map(|entry| &entry.operations)
    }
}
