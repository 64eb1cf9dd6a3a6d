//! Scans: key filters, the merging of replicas' listings, and cursors.
//!
//! ```text
//! replicas: keys with digests, each as far as it got ─▶ merge ─▶ the same everywhere: answered from one replica
//!                                                         │      different somewhere: read like any key
//!                                                         └──▶ where the next page begins: the nearest end of all lists
//! ```
//!
//! 1. Keys are stored in token order, and in key order within a group. A scan covers a range of that order. A group can also be
//!    scanned in reverse ([`Order`]).
//! 2. A page is limited by the work done, not by the number of matches, so an empty page need not be the last.
//! 3. A [`Cursor`] holds a position in that order, never a node, so it is valid on every node and across topology changes.
//!
//! Invariants
//! - A key listed by any queried replica is either in the page or after its end.
//! - Every queried replica has examined all keys before the end of the page.

mod cursor;
mod merge;
mod order;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::token::Token;

pub use cursor::{Cursor, CursorError};
pub use merge::{Listed, Listing, merge};
pub use order::{Order, after_prefix};

/// The maximum number of segments in a scan.
pub const SEGMENTS_MAX: u32 = 65_536;

/// Selects the keys of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFilter {
    /// The required key prefix.
    pub prefix: Bytes,
    /// The start key (inclusive).
    pub from: Bytes,
    /// The end key (exclusive); empty for no upper bound.
    pub to: Bytes,
}

impl KeyFilter {
    /// Whether `key` matches the filter.
    pub fn takes(&self, key: &[u8]) -> bool {
        let is_before_end = self.to.is_empty() || key < &self.to[..];
        // Skip the comparison for empty bounds, because `memcmp` is slow on the dangling pointer of an empty slice.
        (self.prefix.is_empty() || key.starts_with(&self.prefix))
            && (self.from.is_empty() || key >= &self.from[..])
            && is_before_end
    }

    /// A lower bound for all matching keys.
    pub fn first(&self) -> &Bytes {
        (&self.prefix).max(&self.from)
    }
}

/// One of several equal token ranges, for parallel scans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// The zero-based index of this segment.
    pub index: u32,
    /// The total number of segments.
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
