//! A collection that is edited in its encoded form.
//!
//! The encoding is a sequence of elements, each after its length (4 bytes, little-endian). An entry is one element of a set or list,
//! a field with its value, or a member with its decimal score. All but lists are sorted by the first element, the entry's name.
//!
//! Decoding only finds the offsets of the entries. An edit changes a list of entry numbers, and encoding copies each unchanged run
//! of entries at once.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::number::stored_score;
use super::score_order::{ScoreOrder, Scored};
use crate::record::ValueType;

/// The size of the length prefix before each element.
const LENGTH_BYTES: usize = 4;

/// A name and its value, which is empty in sets and lists.
pub(super) type Entry = [Bytes; 2];

#[derive(Clone, Debug)]
pub(crate) struct Collection {
    value_type: ValueType,
    /// The encoding that it was decoded from.
    stored: Bytes,
    /// The offset of each stored entry, and then the end. `None` without stored entries.
    offsets: Option<Arc<Vec<u32>>>,
    /// The entries that edits have added. They are numbered consecutively after the entries in `stored`.
    added: Vec<Entry>,
    /// The entry numbers of the slots in `added` that can be reused.
    free: Vec<u32>,
    /// The current contents in order, as entry numbers that refer to `stored` or `added`.
    order: Vec<u32>,
    size: usize,
    score_order: ScoreOrder,
}

/// A part of the collection that is encoded in one step: a range of unchanged entries, or one added entry.
pub(super) enum Run<'a> {
    /// Unchanged entries, by their stored positions.
    Stored(Range<usize>),
    Added(&'a Entry),
}

impl Collection {
    pub(crate) const fn new(value_type: ValueType) -> Self {
        Self {
            value_type,
            stored: Bytes::new(),
            offsets: None,
            added: Vec::new(),
            free: Vec::new(),
            order: Vec::new(),
            size: 0,
            score_order: ScoreOrder::new(),
        }
    }

    /// Finds the entries in `stored`; `None` if its length prefixes are inconsistent. Their sort order is not checked.
    pub(super) fn decode(value_type: ValueType, stored: &Bytes) -> Option<Self> {
        assert!(value_type.is_collection(), "a string has no elements");
        let is_paired = has_values(value_type);
        let mut offsets = Vec::with_capacity(stored.len() / 8 + 2);
        let mut rest = &**stored;
        while !rest.is_empty() {
            offsets.push(narrow(stored.len() - rest.len()));
            rest = split_element(rest)?.1;
            if is_paired {
                rest = split_element(rest)?.1;
            }
        }
        // Reserve room for a few insertions.
        let mut order = Vec::with_capacity(offsets.len() + 8);
        order.extend(0..narrow(offsets.len()));
        offsets.push(u32::try_from(stored.len()).ok()?);
        Some(Self {
            stored: stored.clone(),
            offsets: Some(Arc::new(offsets)),
            order,
            size: stored.len(),
            ..Self::new(value_type)
        })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut data = Vec::with_capacity(self.size);
        for run in self.runs() {
            match run {
                Run::Stored(numbers) => data.put_slice(self.stored_bytes(numbers)),
                Run::Added([name, value]) => put_entry(&mut data, self.value_type, [name, value]),
            }
        }
        assert_eq!(data.len(), self.size, "the limit counts stored bytes");
        data.into()
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let stored_count = self.stored_count();
        let mut rest = self.order.as_slice();
        std::iter::from_fn(move || {
            let first = *rest.first()? as usize;
            if let Some(entry) = self.added(first) {
                rest.split_off_first();
                return Some(Run::Added(entry));
            }
            let length = consecutive(rest).min(stored_count - first);
            assert!(length > 0, "a run has an entry");
            rest = rest.split_at(length).1;
            Some(Run::Stored(first..first + length))
        })
    }

    pub(crate) fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// The length of its encoding.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// How many entries it had when it was decoded.
    pub(super) fn stored_count(&self) -> usize {
        self.offsets.as_ref().map_or(0, |offsets| offsets.len() - 1)
    }

    /// The names and values in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = [&[u8]; 2]> + ExactSizeIterator {
        self.order.iter().map(|number| self.slices(*number))
    }

    /// The entry at `position`, without a copy of its bytes.
    pub(crate) fn entry(&self, position: usize) -> Entry {
        let number = *self.order.get(position).expect("positions are checked");
        let stored = || self.slices(number).map(|slice| self.stored.slice_ref(slice));
        self.added(number as usize).cloned().unwrap_or_else(stored)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        (0..self.len()).map(|position| self.entry(position))
    }

    pub(crate) fn name(&self, position: usize) -> Bytes {
        let [name, _] = self.entry(position);
        name
    }

    pub(crate) fn position(&self, name: &[u8]) -> Option<usize> {
        self.search(name).ok()
    }

    /// The value under `name`.
    pub(crate) fn get(&self, name: &[u8]) -> Option<Bytes> {
        let [_, value] = self.entry(self.position(name)?);
        Some(value)
    }

    /// The score and position of each member of a sorted set. Positions are in name order, so these pairs sort as in Redis.
    pub(crate) fn scores(&self) -> impl Iterator<Item = Scored> {
        self.iter().enumerate().map(|(position, [_, score])| (stored_score(score), position))
    }

    /// The sorted [`scores`](Self::scores), if so many queries have asked since the last edit that sorting pays.
    pub(crate) fn ranking(&self) -> Option<&[Scored]> {
        self.score_order.request(self.len(), || self.scores().collect())
    }

    /// Adds or replaces entries of a sorted collection. Returns how many were added.
    pub(crate) fn upsert(&mut self, entries: BTreeMap<Bytes, Bytes>) -> usize {
        let mut insertions = Vec::new();
        for (name, value) in entries {
            match self.search(&name) {
                Ok(position) => self.splice(position..position + 1, [[name, value]]),
                Err(position) => insertions.push((position, self.allocate([name, value]))),
            }
        }
        debug_assert!(
            insertions.is_sorted_by_key(|(position, _)| *position),
            "the entries are sorted"
        );
        // Insert from the back, so that each existing element of `order` is shifted only once.
        let mut end = self.order.len();
        self.order.resize(end + insertions.len(), 0);
        for (before, &(position, number)) in insertions.iter().enumerate().rev() {
            self.order.copy_within(position..end, position + before + 1);
            *self.order.get_mut(position + before).expect("it was resized") = number;
            end = position;
        }
        insertions.len()
    }

    /// Replaces the entries at `positions`.
    pub(crate) fn splice(
        &mut self,
        positions: Range<usize>,
        entries: impl IntoIterator<Item = Entry>,
    ) {
        let numbers: Vec<_> = entries.into_iter().map(|entry| self.allocate(entry)).collect();
        for number in self.order.splice(positions, numbers).collect::<Vec<_>>() {
            self.release(number);
        }
    }

    /// Removes the entries at `positions`, which may be unsorted and repeated. Returns how many there were.
    pub(crate) fn remove(&mut self, mut positions: Vec<usize>) -> usize {
        positions.sort_unstable();
        positions.dedup();
        for (before, &position) in positions.iter().enumerate() {
            self.release(*self.order.get(position).expect("positions are checked"));
            let next = positions.get(before + 1).copied().unwrap_or(self.order.len());
            self.order.copy_within(position + 1..next, position - before);
        }
        self.order.truncate(self.order.len() - positions.len());
        positions.len()
    }

    fn search(&self, name: &[u8]) -> Result<usize, usize> {
        debug_assert_ne!(self.value_type, ValueType::List, "a list is not sorted");
        self.order.binary_search_by(|number| self.slices(*number)[0].cmp(name))
    }

    fn added(&self, number: usize) -> Option<&Entry> {
        self.added.get(number.checked_sub(self.stored_count())?)
    }

    fn added_mut(&mut self, number: u32) -> Option<&mut Entry> {
        let index = (number as usize).checked_sub(self.stored_count())?;
        self.added.get_mut(index)
    }

    fn stored_bytes(&self, numbers: Range<usize>) -> &[u8] {
        let offset = |number: usize| Some(*self.offsets.as_ref()?.get(number)? as usize);
        let bytes = || self.stored.get(offset(numbers.start)?..offset(numbers.end)?);
        bytes().expect("decoding checked the offsets")
    }

    fn slices(&self, number: u32) -> [&[u8]; 2] {
        let number = number as usize;
        if let Some([name, value]) = self.added(number) {
            return [name, value];
        }
        let (name, rest) = split_element(self.stored_bytes(number..number + 1)).unwrap_or_default();
        [name, rest.get(LENGTH_BYTES..).unwrap_or_default()]
    }

    fn allocate(&mut self, entry: Entry) -> u32 {
        self.score_order = ScoreOrder::new();
        self.size += entry_size(self.value_type, [&entry[0], &entry[1]]);
        let number = self.free.pop().unwrap_or(narrow(self.stored_count() + self.added.len()));
        match self.added_mut(number) {
            Some(unused) => *unused = entry,
            None => self.added.push(entry),
        }
        number
    }

    fn release(&mut self, number: u32) {
        self.score_order = ScoreOrder::new();
        self.size -= entry_size(self.value_type, self.slices(number));
        if self.added_mut(number).map(std::mem::take).is_some() {
            self.free.push(number);
            debug_assert!(self.free.len() <= self.added.len(), "an entry is released once");
        }
    }
}

/// Whether an entry of this type has two elements.
pub(super) fn has_values(value_type: ValueType) -> bool {
    matches!(value_type, ValueType::Hash | ValueType::SortedSet)
}

pub(crate) fn entry_size(value_type: ValueType, [name, value]: [&[u8]; 2]) -> usize {
    debug_assert!(has_values(value_type) || value.is_empty(), "a value is never dropped");
    LENGTH_BYTES * (1 + usize::from(has_values(value_type))) + name.len() + value.len()
}

pub(super) fn put_entry(data: &mut Vec<u8>, value_type: ValueType, entry: [&[u8]; 2]) {
    for element in entry.into_iter().take(1 + usize::from(has_values(value_type))) {
        data.put_u32_le(narrow(element.len()));
        data.put_slice(element);
    }
}

fn split_element(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// The length of the initial run of consecutive `numbers`.
fn consecutive(numbers: &[u32]) -> usize {
    const BLOCK: usize = 64;
    let first = numbers.first().copied().unwrap_or_default();
    let deviation = |index: usize, number: u32| number ^ first.wrapping_add(narrow(index));
    // Check whole blocks first. The loop over a block has no early exit, so the compiler can vectorize it.
    let is_consecutive = |(index, block): &(usize, &[u32; BLOCK])| {
        let start = first.wrapping_add(narrow(index * BLOCK));
        block
            .iter()
            .zip(0..narrow(BLOCK))
            .fold(0, |any, (number, step)| any | (number ^ start.wrapping_add(step)))
            == 0
    };
    let skipped =
        BLOCK * numbers.as_chunks().0.iter().enumerate().take_while(is_consecutive).count();
    skipped
        + numbers
            .iter()
            .enumerate()
            .skip(skipped)
            .take_while(|(index, number)| deviation(*index, **number) == 0)
            .count()
}

fn narrow(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
