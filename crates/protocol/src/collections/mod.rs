//! Ordered collections and sorts that compile to little code. They are for Atoll's own crates.
//!
//! The standard library compiles a whole B-tree for every pair of key and value types, and a whole sort for every comparison,
//! which includes the one in each `collect` into a `BTreeMap`. Decision 0093 has the costs.
//!
//! | the size follows | map and set | sort |
//! |---|---|---|
//! | the topology, the settings or a small limit | [`VecMap`], [`VecSet`] | [`sort`] |
//! | the data, the partitions or the traffic | `BTreeMap`, built with [`tree_of`]; `BTreeSet` | that of `slice`, if it runs often |

mod set;
mod map;
pub mod sort;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use map::{Entry, Iter, VecMap};
pub use set::VecSet;

/// Like `collect`, but inserts the entries one by one instead of sorting them. The last value of a key wins.
pub fn tree_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut tree = BTreeMap::new();
    for (key, value) in entries {
        tree.insert(key, value);
    }
    tree
}
