//! The entries of a record, in order of incarnation.
//!
//! Almost every record has one incarnation and one cell. Both are stored inline, so decoding such a record allocates nothing.
//!
//! Cost: lookup is logarithmic. An insertion shifts the later entries, so insertions are batched ([`Entries::add`]).

use smallvec::SmallVec;

use super::Entry;
use crate::collections::sort;
use crate::ids::Incarnation;

/// Entries by incarnation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entries {
    /// Sorted; no incarnation twice.
    sorted: SmallVec<(Incarnation, Entry), 1>,
}

impl Entries {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.sorted.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = (Incarnation, &Entry)> + '_ {
        self.sorted.iter().map(|(incarnation, entry)| (*incarnation, entry))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (Incarnation, &mut Entry)> + '_ {
        self.sorted.iter_mut().map(|(incarnation, entry)| (*incarnation, entry))
    }

    #[inline]
    pub(super) fn values(&self) -> impl Iterator<Item = &Entry> + '_ {
        self.sorted.iter().map(|(_, entry)| entry)
    }

    pub(super) fn get(&self, incarnation: Incarnation) -> Option<&Entry> {
        let index = self.position(incarnation).ok()?;
        self.sorted.get(index).map(|(_, entry)| entry)
    }

    /// Adds an empty entry for each missing incarnation, with a single sort. `incarnations` must be distinct.
    pub(super) fn add(&mut self, incarnations: impl Iterator<Item = Incarnation>) {
        let known = self.sorted.len();
        for incarnation in incarnations {
            let before = self.sorted.get(..known).unwrap_or_default();
            if before.binary_search_by_key(&incarnation, |(other, _)| *other).is_err() {
                self.sorted.push((incarnation, Entry::default()));
            }
        }
        if self.sorted.len() > known {
            sort::by_key(&mut self.sorted, |(incarnation, _)| *incarnation);
        }
        debug_assert!(self.sorted.is_sorted_by(|(a, _), (b, _)| a < b), "no incarnation twice");
    }

    /// Returns the entry of `incarnation`, inserting an empty one if needed.
    #[expect(
        clippy::indexing_slicing,
        reason = "the position was found, or made, in the line before"
    )]
    pub(super) fn of(&mut self, incarnation: Incarnation) -> &mut Entry {
        let index = self.position(incarnation).unwrap_or_else(|index| {
            self.sorted.insert(index, (incarnation, Entry::default()));
            index
        });
        let (_, entry) = &mut self.sorted[index];
        entry
    }

    /// Appends an entry. Returns false and adds nothing if that would break the sort order.
    pub(super) fn push(&mut self, incarnation: Incarnation, entry: Entry) -> bool {
        let belongs = self.sorted.last().is_none_or(|(last, _)| *last < incarnation);
        if belongs {
            self.sorted.push((incarnation, entry));
        }
        belongs
    }

    pub(super) fn reserve(&mut self, more: usize) {
        self.sorted.reserve_exact(more);
    }

    pub(super) fn clear(&mut self) {
        self.sorted.clear();
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&Entry) -> bool) {
        self.sorted.retain(|(_, entry)| keeps(entry));
    }

    /// The index of `incarnation`, or its insertion point.
    fn position(&self, incarnation: Incarnation) -> Result<usize, usize> {
        self.sorted.binary_search_by_key(&incarnation, |(other, _)| *other)
    }
}
