//! Scans: which keys are asked for, what replicas list of them, and where a scan goes on.
//!
//! ```text
//! replicas: keys with digests, each as far as it got ─▶ merge ─▶ the same everywhere: answered from one replica
//!                                                         │      different somewhere: read like any key
//!                                                         └──▶ where the next page begins: the nearest end of all lists
//! ```
//!
//! 1. Keys lie in the order of their tokens, those of a group in their own order. A scan walks over a range of that order.
//! 2. A page ends by the work done, not by what was found: it may be empty, and the scan goes on all the same.
//! 3. A [`Cursor`] names a place in that order, never a node. So it is good on every node, and after every change of the topology.
//!
//! Invariants
//! - A key that any of the asked replicas has listed is answered, or lies behind the end of the page.
//! - Everything before the end of a page was looked at by every asked replica.

mod cursor;
mod merge;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::token::Token;

pub use cursor::{Cursor, CursorError};
pub use merge::{Listed, Listing, merge};

/// Most segments that a scan can be cut into.
pub const SEGMENTS_MAX: u32 = 65_536;

/// Which keys are asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFilter {
    /// What they begin with.
    pub prefix: Bytes,
    /// The least one.
    pub from: Bytes,
    /// They are less than this; empty if there is no end.
    pub to: Bytes,
}

impl KeyFilter {
    /// Whether `key` is one of them.
    pub fn takes(&self, key: &[u8]) -> bool {
        let is_before_end = self.to.is_empty() || key < &self.to[..];
        // `memcmp` is slow on the dangling pointer of an empty slice.
        (self.prefix.is_empty() || key.starts_with(&self.prefix))
            && (self.from.is_empty() || key >= &self.from[..])
            && is_before_end
    }

    /// No key is less.
    pub fn first(&self) -> &Bytes {
        (&self.prefix).max(&self.from)
    }
}

/// One of several parts of equal size, so that several readers can share a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// Which one, from 0.
    pub index: u32,
    /// How many there are.
    pub of: u32,
}

impl Default for Segment {
    fn default() -> Self {
        Self { index: 0, of: 1 }
    }
}

impl Segment {
    /// Its first and its last token; `None` if there is no such segment.
    pub fn tokens(self) -> Option<(Token, Token)> {
        let Self { index, of } = self;
        if !(1..=SEGMENTS_MAX).contains(&of) || index >= of {
            return None;
        }
        let begin = |index: u32| (u128::from(index) << 64) / u128::from(of);
        let last = u64::try_from(begin(index + 1) - 1).ok()?;
        let first = u64::try_from(begin(index)).ok()?;
        assert!(first <= last, "there are fewer segments than tokens");
        Some((Token(first), Token(last)))
    }
}

#[cfg(test)]
mod tests;
