//! [`Warmer`]: preloads the cache with tables that mostly hold pointers.
//!
//! Called by `maintain` while nothing is written. Such tables are the *key tree*.
//!
//! 1. A table is a part of the key tree if its entries are short: pointers to separated values.
//! 2. Tables are loaded one at a time, as long as together they fit in half of the cache.
//!
//! A cold read of a separated value then costs one device read, after a restart as well as after a compaction.
//!
//! Invariant: each table is loaded only once. Blocks that reads later evict are not worth reloading.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::cache::CacheUse;
use crate::error::Error;
use crate::sstable::Table;

use super::progress::Work;
use super::store::Store;

/// A table is preloaded only if its entries average at most this size, which is enough for a key and a pointer to its value.
const ENTRY_BYTES_MAX: u64 = 128;

/// Tracks which tables have been loaded into the cache.
#[derive(Default)]
pub(super) struct Warmer {
    /// Ids of the live tables that were already loaded.
    warmed: Mutex<BTreeSet<u64>>,
}

impl Warmer {
    /// Reads one table into the cache, if one is left that fits.
    pub(super) fn warm_table(&self, store: &Store) -> Result<Option<Work>, Error> {
        let version = store.tree.version();
        let tables: Vec<&Arc<Table>> = version.tables().map(|(_, live)| &live.table).collect();
        let keys = tables.into_iter().filter(|table| holds_keys(table));
        let mut room = store.options.cache_bytes / 2;
        let mut next = None;
        {
            let mut warmed = self.warmed.lock();
            let mut live = BTreeSet::new();
            for table in keys {
                let meta = table.meta();
                if warmed.contains(&meta.file_id) {
                    room = room.saturating_sub(meta.bytes);
                    live.insert(meta.file_id);
                } else if next.is_none() {
                    next = Some(table);
                }
            }
            next = next.filter(|table| table.meta().bytes <= room);
            live.extend(next.map(|table| table.meta().file_id));
            *warmed = live;
        }
        let Some(table) = next else {
            return Ok(None);
        };
        let mut cursor = table.cursor(&[], None, CacheUse::Fill)?;
        while cursor.key().is_some() {
            cursor.advance()?;
        }
        Ok(Some(Work::Warming))
    }
}

fn holds_keys(table: &Table) -> bool {
    let meta = table.meta();
    !table.references().is_empty() && meta.bytes <= meta.entries * ENTRY_BYTES_MAX
}
