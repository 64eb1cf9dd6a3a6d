//! Runs the programs of a group in order, each on the cells that the earlier ones have left.

use std::sync::Arc;

use bytes::Bytes;

use super::{BYTES_MAX, Computed, Limits, Results, Transaction};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody};
use crate::redis::ScriptEngine;
use crate::time::WallTime;

/// The programs of a group with the locked cells.
#[derive(Debug)]
#[non_exhaustive]
pub struct Job {
    pub(super) tasks: Vec<Task>,
    /// All keys of the group in ascending order, and the cells of those that it has locked.
    pub(super) cells: Vec<(Bytes, Option<Cell>)>,
    pub(super) now: WallTime,
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) member: usize,
    pub(super) transaction: Arc<Transaction>,
    /// The positions of its keys in [`Job::cells`].
    pub(super) keys: Vec<usize>,
    /// Its result, if its values are too large to read.
    pub(super) refusal: Option<Computed>,
}

/// The effects of a [`Job`].
#[derive(Debug)]
#[non_exhaustive]
pub struct JobResults {
    /// By member. A member that was left out has had no effect.
    pub(super) results: Vec<(usize, Results)>,
    /// The new cell of each key, if it has one.
    pub(super) writes: Vec<Option<Cell>>,
}

impl Job {
    /// Whether it needs a script engine.
    pub fn has_script(&self) -> bool {
        self.tasks.iter().any(|task| task.transaction.program.has_script())
    }

    /// The size of its programs and of the values that they read.
    pub fn bytes(&self) -> usize {
        let value = |key: &usize| Some(self.cells.get(*key)?.1.as_ref()?.value_bytes());
        let of_task = |task: &Task| {
            task.transaction.payload.len() + task.keys.iter().filter_map(value).sum::<usize>()
        };
        self.tasks.iter().map(of_task).sum()
    }

    /// Runs the programs. `begin` is called before each with the index of its member, and returns its limits, or `None` to leave it out.
    pub fn run<'a>(
        self,
        begin: &mut dyn FnMut(usize) -> Option<&'a Limits>,
        engine: &dyn ScriptEngine,
    ) -> JobResults {
        let Self { tasks, cells, now } = self;
        let (mut results, mut written) = (Vec::new(), 0);
        let mut writes: Vec<Option<Cell>> = vec![None; cells.len()];
        let position = |key: &Bytes| cells.binary_search_by(|(name, _)| name.cmp(key)).ok();
        for Task { member, transaction, keys, refusal } in tasks {
            let Some(limits) = begin(member) else { continue };
            for key in &keys {
                if let Some(Some(cell)) = writes.get_mut(*key) {
                    written -= expire(cell, now);
                }
            }
            let current = |key: &usize| match writes.get(*key)? {
                Some(cell) if !seeded_bug(Mutant::MemberMissesEarlierWrite) => Some(cell.clone()),
                _ => cells.get(*key)?.1.clone(),
            };
            let computed = refusal.unwrap_or_else(|| {
                let current = keys.iter().filter_map(current).collect();
                transaction.program.compute(current, now, limits, engine)
            });
            let changed =
                || computed.cells.iter().filter_map(|(key, cell)| Some((position(key)?, cell)));
            let replaced = changed().filter_map(|(key, _)| writes.get(key)?.as_ref());
            let total = written - replaced.map(Cell::value_bytes).sum::<usize>()
                + changed().map(|(_, cell)| cell.value_bytes()).sum::<usize>();
            if total > BYTES_MAX && written > 0 {
                continue;
            }
            written = total;
            for (key, cell) in changed() {
                *writes.get_mut(key).expect("a program writes its own keys") = Some(cell.clone());
            }
            results.push((member, computed.results));
        }
        JobResults { results, writes }
    }
}

/// Deletes a `cell` that an earlier member has written with an expiry in the past, and returns the bytes that this frees.
///
/// The expiry that a later member sees must be stored, or a node with a slower clock would show the value again.
fn expire(cell: &mut Cell, now: WallTime) -> usize {
    if cell.body.is_deletion() || cell.is_visible(now) {
        return 0;
    }
    let deleted = Cell { timestamp: cell.timestamp, expires_at: None, body: CellBody::Tombstone };
    std::mem::replace(cell, deleted).value_bytes()
}
