//! A set of the Merkle leaves of one partition, as a bitmap.

use atoll_protocol::merkle::{LEAVES, Leaf};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LeafSet([u8; LEAVES / 8]);

impl LeafSet {
    pub(crate) const ALL: Self = Self([u8::MAX; LEAVES / 8]);

    pub(crate) fn contains(&self, leaf: Leaf) -> bool {
        self.0.get(usize::from(leaf.0 / 8)).is_some_and(|byte| *byte & bit(leaf) != 0)
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Leaf> {
        Leaf::all().filter(move |leaf| self.contains(*leaf))
    }

    pub(crate) fn insert(&mut self, leaf: Leaf) {
        if let Some(byte) = self.0.get_mut(usize::from(leaf.0 / 8)) {
            *byte |= bit(leaf);
        }
    }

    pub(crate) fn remove(&mut self, leaf: Leaf) {
        if let Some(byte) = self.0.get_mut(usize::from(leaf.0 / 8)) {
            *byte &= !bit(leaf);
        }
    }
}

fn bit(leaf: Leaf) -> u8 {
    1 << (leaf.0 % 8)
}
