//! Sets of small numbers as bit masks, so that the solver (`flow.rs`) examines 64 nodes at a time.

#![expect(clippy::indexing_slicing, reason = "callers stay within the size that they asked for")]

/// How many set members (bits) fit in one word of a mask.
const WORD_BITS: usize = u64::BITS as usize;

/// An array of equally sized bit sets, stored in one allocation.
#[derive(Clone)]
pub(super) struct Sets {
    words: Vec<u64>,
    /// Words per set.
    width: usize,
}

impl Sets {
    /// Creates `count` empty sets of numbers below `bound`.
    pub(super) fn new(count: usize, bound: usize) -> Self {
        let width = bound.div_ceil(WORD_BITS);
        Self { words: vec![0; count * width], width }
    }

    pub(super) fn get(&self, set: usize) -> &[u64] {
        &self.words[set * self.width..][..self.width]
    }

    pub(super) fn get_mut(&mut self, set: usize) -> &mut [u64] {
        &mut self.words[set * self.width..][..self.width]
    }
}

/// The set of all numbers below `bound`.
pub(super) fn full(bound: usize) -> Vec<u64> {
    let mut set = vec![0; bound.div_ceil(WORD_BITS)];
    (0..bound).for_each(|number| insert(&mut set, number));
    set
}

pub(super) fn contains(set: &[u64], number: usize) -> bool {
    set[number / WORD_BITS] & (1 << (number % WORD_BITS)) != 0
}

pub(super) fn insert(set: &mut [u64], number: usize) {
    set[number / WORD_BITS] |= 1 << (number % WORD_BITS);
}

pub(super) fn remove(set: &mut [u64], number: usize) {
    set[number / WORD_BITS] &= !(1 << (number % WORD_BITS));
}

/// Visits the numbers of `set` in ascending order.
pub(super) fn for_each(set: &[u64], mut visit: impl FnMut(usize)) {
    for (index, mut word) in set.iter().copied().enumerate() {
        while word != 0 {
            visit(index * WORD_BITS + word.trailing_zeros() as usize);
            word &= word - 1;
        }
    }
}
