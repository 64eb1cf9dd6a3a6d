//! All links of a network, indexed by number and by process.

use std::collections::{BTreeMap, BTreeSet};

use super::pair::Pair;
use crate::exec::ProcessId;

/// Links are numbered from 1, and numbers are not reused.
#[derive(Default)]
pub(super) struct Pairs {
    slots: Vec<Option<Box<Pair>>>,
    by_process: BTreeMap<ProcessId, BTreeSet<u64>>,
}

impl Pairs {
    /// Adds a link, and returns its number.
    pub(super) fn insert(&mut self, pair: Pair) -> u64 {
        let id = self.slots.len() as u64 + 1;
        for process in pair.processes() {
            self.by_process.entry(process).or_default().insert(id);
        }
        self.slots.push(Some(Box::new(pair)));
        id
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Box<Pair>> {
        let pair = self.slots.get_mut(slot(id)?)?.take()?;
        for process in pair.processes() {
            self.by_process.entry(process).or_default().remove(&id);
        }
        Some(pair)
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Pair> {
        self.slots.get_mut(slot(id)?)?.as_deref_mut()
    }

    /// The links with an end at `process`, oldest first.
    pub(super) fn of(&self, process: ProcessId) -> impl Iterator<Item = (u64, &Pair)> {
        let ids = self.by_process.get(&process).into_iter().flatten();
        ids.filter_map(|id| Some((*id, self.slots.get(slot(*id)?)?.as_deref()?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Pair)> {
        (1..).zip(&mut self.slots).filter_map(|(id, pair)| Some((id, pair.as_deref_mut()?)))
    }
}

fn slot(id: u64) -> Option<usize> {
    usize::try_from(id).ok()?.checked_sub(1)
}
