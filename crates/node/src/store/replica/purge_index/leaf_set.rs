//! A set of the Merkle leaves of one partition, as a bitmap.

use atoll_protocol::merkle::{LEAVES, Leaf};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LeafSet([u8; LEAVES / 8]);

impl LeafSet {
    pub(super) const ALL: Self = Self([u8::MAX; LEAVES / 8]);

    pub(super) fn contains(&self, leaf: Leaf) -> bool {
        self.0.get(usize::from(leaf.0 / 8)).is_some_and(|byte| *byte & bit(leaf) != 0)
    }

    pub(super) fn insert(&mut self, leaf: Leaf) {
        if let Some(byte) = self.0.get_mut(usize::from(leaf.0 / 8)) {
            *byte |= bit(leaf);
        }
    }

    pub(super) fn remove(&mut self, leaf: Leaf) {
        if let Some(byte) = self.0.get_mut(usize::from(leaf.0 / 8)) {
            *byte &= !bit(leaf);
        }
    }
}

fn bit(leaf: Leaf) -> u8 {
    1 << (leaf.0 % 8)
}
