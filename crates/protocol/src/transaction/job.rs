//! Runs the programs of a group in order, each on the cells that the earlier ones have left.

use std::sync::Arc;

use super::{Address, BYTES_MAX, Computed, Limits, Placed, Results};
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
    pub(super) cells: Vec<(Address, Option<Cell>)>,
    pub(super) now: WallTime,
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) member: usize,
    pub(super) transaction: Arc<Placed>,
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
    /// The members that have written a key.
    pub(super) writers: Vec<usize>,
}

/// The new cell of each key, if it has one, and the size of their values.
struct Writes {
    cells: Vec<Option<Cell>>,
    bytes: usize,
}

impl Job {
    /// Whether it needs a script engine.
    pub fn has_script(&self) -> bool {
        self.tasks.iter().any(|task| task.transaction.program.has_script())
    }

    /// The size of its programs and of the values that they read. A patch counts them once for each traversal.
    pub fn bytes(&self) -> usize {
        let value = |key: &usize| Some(self.cells.get(*key)?.1.as_ref()?.value_bytes());
        let of_task = |task: &Task| {
            let values: usize = task.keys.iter().filter_map(value).sum();
            (task.transaction.payload.len() + values)
                .saturating_mul(task.transaction.program.passes())
        };
        self.tasks.iter().map(of_task).fold(0, usize::saturating_add)
    }

    /// Runs the programs. `begin` is called before each with the index of its member, and returns its limits, or `None` to leave it out.
    pub fn run<'a>(
        self,
        begin: &mut dyn FnMut(usize) -> Option<&'a Limits>,
        engine: &dyn ScriptEngine,
    ) -> JobResults {
        let Self { tasks, cells, now } = self;
        let (mut results, mut writers) = (Vec::new(), Vec::new());
        let mut writes = Writes { cells: vec![None; cells.len()], bytes: 0 };
        for Task { member, transaction, keys, refusal } in tasks {
            let Some(limits) = begin(member) else { continue };
            keys.iter().for_each(|key| writes.expire(*key, now));
            let current = |key: &usize| match writes.cells.get(*key)? {
                Some(cell) if !seeded_bug(Mutant::MemberMissesEarlierWrite) => Some(cell.clone()),
                _ => cells.get(*key)?.1.clone(),
            };
            let Computed { results: own, cells: changed } = refusal.unwrap_or_else(|| {
                let current = keys.iter().filter_map(current).collect();
                transaction.program.compute(current, now, limits, engine)
            });
            let position = |(index, cell): (usize, Cell)| {
                (*keys.get(index).expect("a program writes its own keys"), cell)
            };
            let changed: Vec<_> = changed.into_iter().map(position).collect();
            let is_writer = !changed.is_empty();
            if writes.add(changed) {
                results.push((member, own));
                writers.extend(is_writer.then_some(member));
            }
        }
        JobResults { results, writes: writes.cells, writers }
    }
}

impl Writes {
    /// Takes the `changed` cells of a member. Returns false, and takes none, if they do not fit beside those of the others.
    fn add(&mut self, changed: Vec<(usize, Cell)>) -> bool {
        let replaced = changed.iter().filter_map(|(key, _)| self.cells.get(*key)?.as_ref());
        let total = self.bytes - replaced.map(Cell::value_bytes).sum::<usize>()
            + changed.iter().map(|(_, cell)| cell.value_bytes()).sum::<usize>();
        if total > BYTES_MAX && self.bytes > 0 {
            return false;
        }
        self.bytes = total;
        for (key, cell) in changed {
            *self.cells.get_mut(key).expect("the index names a key") = Some(cell);
        }
        true
    }

    /// Deletes the cell of `key` if an earlier member has written it with an expiry in the past.
    ///
    /// The expiry that a later member sees must be stored, or a node with a slower clock would show the value again.
    fn expire(&mut self, key: usize, now: WallTime) {
        if let Some(Some(cell)) = self.cells.get_mut(key)
            && !cell.body.is_deletion()
            && !cell.is_visible(now)
        {
            self.bytes -= cell.value_bytes();
            *cell = Cell { timestamp: cell.timestamp, expires_at: None, body: CellBody::Tombstone };
        }
    }
}
