//! Counts the rows that replace an earlier row of the same input, in bounded memory.
//!
//! It remembers a 64-bit hash of each key. Whenever the set is full, it halves the range of hashes that it tracks. The count is then a
//! lower bound, which still includes all adjacent repeats, as in the export of a table with a sort key.
//!
//! Invariant: barring a hash collision, the count is never too high.

use std::collections::HashSet;
use std::time::SystemTime;

use atoll_rows::Row;
use xxhash_rust::xxh3::xxh3_64;

use crate::cli::output::{brief, counted};

#[cfg(test)]
mod tests;

/// Keys that are tracked. They fit a table of 2^22 slots of 9 bytes, or 36 MiB.
pub(super) const KEYS_MAX: usize = 3_000_000;

/// The repeated keys of the rows so far.
pub(super) struct Repeats {
    seen: HashSet<u64>,
    keys_max: usize,
    /// Larger hashes are not tracked.
    hash_max: u64,
    previous: Option<u64>,
    rows: u64,
    /// The key and line of the first repeat that was found.
    example: Option<String>,
}

impl Repeats {
    pub(super) fn new(keys_max: usize) -> Self {
        Self {
            seen: HashSet::new(),
            keys_max,
            hash_max: u64::MAX,
            previous: None,
            rows: 0,
            example: None,
        }
    }

    /// Takes the next row. One that has expired at `now` is not written, and replaces nothing.
    pub(super) fn add(&mut self, row: &Row, now: SystemTime) {
        if row.more.is_some()
            && row.values().all(|value| value.expires_at.is_some_and(|at| at <= now))
        {
            return;
        }
        let hash = xxh3_64(&row.key);
        let is_adjacent = self.previous.replace(hash) == Some(hash);
        if is_adjacent || (hash <= self.hash_max && !self.seen.insert(hash)) {
            self.rows += 1;
            self.example
                .get_or_insert_with(|| format!("`{}` at line {}", brief(&row.key), row.line));
        }
        while self.seen.len() > self.keys_max {
            self.hash_max /= 2;
            // `retain` would leave tombstones, which make the table grow.
            let kept: Vec<u64> = self.seen.drain().filter(|hash| *hash <= self.hash_max).collect();
            self.seen.extend(kept);
        }
    }

    /// `None` if no repeat was found.
    pub(super) fn warning(&self) -> Option<String> {
        let example = self.example.as_deref()?;
        let rows = counted(self.rows, "row");
        let (bound, keys) = match self.hash_max {
            u64::MAX => ("", format!(", leaving {}", counted(self.seen.len(), "key"))),
            _ => ("at least ", String::new()),
        };
        Some(format!(
            "warning: {bound}{rows} replaced an earlier row with the same key, such as {example}{keys}"
        ))
    }
}
