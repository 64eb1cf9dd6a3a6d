//! The direction of a scan.
//!
//! A position lies between keys: just before the key with the same bytes. It is therefore the inclusive start of what remains of
//! a forward scan, and the exclusive end of what remains of a reverse scan.

use std::cmp::Ordering;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::mutants::{Mutant, seeded_bug};

/// The order in which a scan returns stored keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Order {
    /// Ascending.
    #[default]
    Forward,
    /// Descending; in a scan, only within one group.
    Reverse,
}

/// The least position after all keys that begin with `prefix`; empty if there is none.
pub fn after_prefix(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|last| *last == u8::MAX).is_some() {}
    if let Some(last) = prefix.last_mut() {
        *last += 1;
    }
    prefix
}

impl Order {
    /// Compares two keys or two positions; the scan reaches the lesser one first.
    pub fn compare(self, left: &[u8], right: &[u8]) -> Ordering {
        match self {
            Self::Forward => left.cmp(right),
            Self::Reverse => right.cmp(left),
        }
    }

    /// Whether a scan at `position` has passed `key`.
    pub fn has_passed(self, position: &[u8], key: &[u8]) -> bool {
        match self {
            Self::Forward => key < position,
            Self::Reverse if seeded_bug(Mutant::ReversePageDropsLastKey) => key > position,
            Self::Reverse => key >= position,
        }
    }

    /// The position at which `key` comes next.
    pub fn position_of(self, key: &[u8]) -> Vec<u8> {
        match self {
            Self::Forward => key.to_vec(),
            Self::Reverse => [key, &[0]].concat(),
        }
    }

    /// The position at which a scan of `range` begins.
    pub fn beginning(self, range: &Range<Vec<u8>>) -> &[u8] {
        match self {
            Self::Forward => &range.start,
            Self::Reverse => &range.end,
        }
    }

    /// What remains of `range` for a scan at `position`.
    pub fn remainder(self, range: Range<Vec<u8>>, position: Vec<u8>) -> Range<Vec<u8>> {
        match self {
            Self::Forward => range.start.max(position)..range.end,
            Self::Reverse => range.start..range.end.min(position),
        }
    }
}
