//! Reads past damage, to show what a salvage would uncover.
//!
//! An unreadable entry may be a put or a delete that hides older entries of its key. The caller lists these keys, reads their
//! remains, and overwrites them before the salvage.
//!
//! Invariant: nothing is written, and no row or join is cached, so ordinary reads of these keys keep failing.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::compaction::live_lost;
use crate::dropped::floor_of;
use crate::entry::Entry;
use crate::error::Error;
use crate::finding::KeyRange;
use crate::fold::Stack;
use crate::run::{MergedRuns, Run};
use crate::sstable::KeyHash;
use crate::version::LiveTable;

use super::Engine;
use super::view::ValueReader;

/// The result of [`Engine::remains`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remains {
    /// The join of the readable entries.
    pub value: Option<Bytes>,
    /// Whether unreadable data was skipped. The value may then include entries that were overwritten or deleted.
    pub is_damaged: bool,
}

impl Engine {
    /// The first `limit` keys in `range` that have an entry in a memtable or a readable block, in order. It may also list keys
    /// that have none.
    ///
    /// Cost: reads up to `limit` keys of each overlapping table, and all of a table that is damaged there.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if more is damaged during the call; [`Error::Disk`]; [`Error::Poisoned`].
    pub fn remaining_keys(&self, range: &KeyRange, limit: usize) -> Result<Vec<Bytes>, Error> {
        self.store.health.check_readable()?;
        let (tree, end) = (self.store.tree.load_full(), successor(&range.last));
        let mut keys = LowestKeys { keys: BTreeSet::new(), limit };
        let cursors = tree
            .memtables()
            .map(|memtable| memtable.cursor(&range.first, Some(&end), self.sequence()));
        let mut recent = MergedRuns::new(
            cursors.map(Run::Memtable).collect(),
            Arc::clone(tree.version.dropped()),
        );
        let mut stack = Stack::default();
        while recent.next_key(&mut stack)?.is_some() && keys.add(recent.key()) {}
        for (_, live) in tree.version.tables() {
            match keys.add_table(live, &range.first, &end) {
                Err(Error::Corrupt { .. }) => keys.add_damaged(live, &range.first, &end)?,
                added => added?,
            }
        }
        Ok(keys.keys.into_iter().collect())
    }

    /// The value of `key` without its unreadable entries.
    ///
    /// # Errors
    /// As [`get`](Engine::get), but [`Error::Corrupt`] only if more is damaged during the call.
    pub fn remains(&self, key: &[u8]) -> Result<Remains, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        let (view, usage) = (self.store.view(&tree), CacheUse::Bypass);
        let reading = ValueReader { version: &tree.version, cache: view.cache, usage };
        let (hash, mut stack) = (KeyHash::of(key), Stack::default());
        let mut is_damaged = tree.version.check_key(key).is_err();
        stack.begin(floor_of(tree.version.dropped(), key));
        for memtable in tree.memtables() {
            if !stack.is_settled() {
                memtable.gather(key, hash, view.sequence, &mut stack);
            }
        }
        let is_unreadable = |entry: &Entry| match entry.value.payload() {
            Some(payload) => is_corrupt(payload.load(&reading)),
            None => Ok(false),
        };
        for table in tree.version.tables_of(key) {
            if stack.is_settled() {
                break;
            }
            let mut found = Stack::default();
            is_damaged |= is_corrupt(table.gather(key, hash, &mut found, usage))?;
            for entry in found.into_entries() {
                if stack.is_settled() {
                    break;
                }
                if !stack.accepts(entry.sequence) || is_unreadable(&entry)? {
                    is_damaged = true;
                } else {
                    stack.push(entry);
                }
            }
        }
        Ok(Remains { value: stack.resolve(key, view.merge, &reading)?.into_value(), is_damaged })
    }
}

/// The lowest `limit` keys of several tables.
struct LowestKeys {
    keys: BTreeSet<Bytes>,
    limit: usize,
}

impl LowestKeys {
    /// Adds `key`. Returns false if it is beyond the limit.
    fn add(&mut self, key: &[u8]) -> bool {
        self.keys.insert(Bytes::copy_from_slice(key));
        self.keys.len() <= self.limit || self.keys.pop_last().is_some_and(|last| last != key)
    }

    /// Adds the keys of a table in `start..end`.
    fn add_table(&mut self, live: &LiveTable, start: &[u8], end: &[u8]) -> Result<(), Error> {
        let start: &[u8] = start.max(live.key_first().as_ref());
        if start >= end || start > live.key_last().as_ref() {
            return Ok(());
        }
        let mut cursor = live.part().cursor(start, Some(end))?;
        while cursor.key().is_some_and(|key| self.add(key)) {
            cursor.advance()?;
        }
        Ok(())
    }

    /// Like `add_table`, but skips unreadable blocks.
    fn add_damaged(&mut self, live: &LiveTable, start: &[u8], end: &[u8]) -> Result<(), Error> {
        let mut from: Vec<u8> = start.to_vec();
        for lost in live_lost(live)? {
            let first: &[u8] = &lost.first;
            self.add_table(live, &from, first.min(end))?;
            // A lost range begins with the last key of a readable block.
            if (start..end).contains(&first) {
                self.add(first);
            }
            from = from.max(successor(&lost.last));
        }
        self.add_table(live, &from, end)
    }
}

/// The lowest key after `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Whether a read found damage. Other errors are passed on.
fn is_corrupt<T>(read: Result<T, Error>) -> Result<bool, Error> {
    match read {
        Ok(_) => Ok(false),
        Err(Error::Corrupt { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}
