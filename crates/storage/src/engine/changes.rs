//! Lists the keys that were written after a sequence number, for change feeds.
//!
//! The keys come from the ring of recent keys if it reaches back far enough, and otherwise from the memtables and tables that have
//! later entries. Those sources only find a key: older tables may hold merge operands that its digest depends on.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::dropped::floor_of;
use crate::entry::digest;
use crate::error::Error;
use crate::fold::{Resolved, Stack};
use crate::run::{MergedRuns, Run};
use crate::sstable::KeyHash;

use super::Engine;
use super::recent::Commit;
use super::scan::{Page, ScanLimit};
use super::tags::TagScan;
use super::view::{ValueReader, View};

/// Identifies the current value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Revision {
    /// The sequence number of the key's last write.
    pub sequence: u64,
    /// The XXH3-64 of the value that a get would return.
    pub digest: u64,
}

/// Changed keys of a range, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangePage {
    /// The changed keys with their revisions. This can be empty even if there are more pages.
    pub entries: Vec<(Bytes, Revision)>,
    /// The start of the next page; `None` when the range is exhausted.
    pub next: Option<Vec<u8>>,
    /// The number of keys examined.
    pub examined: usize,
}

impl Engine {
    /// The revision of `key`; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`get`](Engine::get).
    pub fn revision(&self, key: &[u8]) -> Result<Option<Revision>, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        self.store.view(&tree).revision(key)
    }
}

impl TagScan<'_> {
    /// The existing keys in `range` that `takes` selects, and whose last write has a sequence number above `since`.
    ///
    /// Cost: proportional to the writes since then, until compaction has mixed them with older keys.
    ///
    /// # Errors
    /// As [`scan_digests`](Engine::scan_digests).
    pub fn changed_since(
        &self,
        range: Range<&[u8]>,
        since: u64,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<ChangePage, Error> {
        self.store.health.check_readable()?;
        if range.is_empty() {
            return Ok(ChangePage::default());
        }
        // Read the sequence number before loading the tree, so that the tree contains every write up to that number.
        let visible = self.store.tree.sequence_visible();
        let tree = self.store.tree.load_full();
        let view = self.view(&tree);
        let page = match self.store.recent.after(since, visible) {
            Some(commits) => {
                view.changes_in(&commits, since, limit, &|key| range.contains(&key) && takes(key))
            }
            None => view.walk_changes(range, since, limit, takes),
        }?;
        let examined = page.examined;
        let (entries, next) = page.into_entries();
        debug_assert!(entries.is_sorted_by(|left, right| left.0 < right.0), "keys ascend");
        debug_assert!(entries.iter().all(|(_, revision)| revision.sequence > since));
        Ok(ChangePage { entries, next, examined })
    }
}

impl View<'_> {
    fn changes_in(
        &self,
        commits: &[Arc<Commit>],
        since: u64,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<Page<Revision>, Error> {
        // Collect one key more than the page holds, because that key is the start of the next page.
        let wanted = limit.entries_max.max(1);
        let mut keys = BTreeSet::new();
        for key in commits.iter().flat_map(|commit| commit.keys()) {
            let is_beyond = keys.len() > wanted && keys.last().is_some_and(|last| key >= *last);
            if !is_beyond && takes(key) && keys.insert(key) && keys.len() - 1 > wanted {
                keys.pop_last();
            }
        }
        let mut page = Page::new(limit);
        for key in keys {
            if page.is_full() || page.examined == wanted {
                page.end_before(Some(key));
                break;
            }
            let changed = self.revision(key)?.filter(|revision| revision.sequence > since);
            page.examine(key, changed.map(|revision| (size_of::<Revision>(), revision)));
        }
        Ok(page)
    }

    fn walk_changes(
        &self,
        range: Range<&[u8]>,
        since: u64,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<Page<Revision>, Error> {
        let newer = self.tree.memtables().filter(|memtable| memtable.sequence_last() > since);
        let cursors = newer.map(|table| table.cursor(range.start, Some(range.end), self.sequence));
        let mut runs: Vec<Run> = cursors.map(Run::Memtable).collect();
        runs.extend(self.tree.version.runs_after(since, range.start, Some(range.end))?);
        let mut merged = MergedRuns::new(runs, Arc::clone(self.tree.version.dropped()));
        let mut page = Page::new(limit);
        let mut stack = Stack::default();
        while merged.next_key(&mut stack)?.is_some() {
            let key = merged.key();
            debug_assert!(range.contains(&key));
            let changed = if !takes(key) || stack.sequence() <= Some(since) {
                None
            } else if since == 0 || stack.newest_operand().is_none() {
                self.revision_of(key, &stack)?
            } else {
                self.revision(key)?
            };
            page.examine(key, changed.map(|revision| (size_of::<Revision>(), revision)));
            if page.is_full() {
                page.end_before(merged.peek_key());
                break;
            }
        }
        self.tree.version.check_range(page.part_of(range), self.wants)?;
        Ok(page)
    }

    /// Returns the revision of `key`. If operands have to be joined, the result is cached: the change feed reads the value next,
    /// and the join for the key's next write can start from it.
    fn revision(&self, key: &[u8]) -> Result<Option<Revision>, Error> {
        self.tree.version.check_key(key)?;
        let stack = self.entries_to_join(key)?;
        if stack.payloads().count() > 1
            && let Resolved::Joined(join) = stack.resolve(key, self.merge, &self.bypassing())?
        {
            self.cache.offer_join(self.tree.version.losses(), &join);
            return Ok(Some(Revision { sequence: join.sequence, digest: digest(&join.value) }));
        }
        self.revision_of(key, &stack)
    }

    /// Collects the entries of `key`, newest first, until a put, a delete, or a cached result for its previous write is found.
    fn entries_to_join(&self, key: &[u8]) -> Result<Stack, Error> {
        let mut stack = Stack::default();
        stack.begin(floor_of(self.tree.version.dropped(), key));
        let hash = KeyHash::of(key);
        for memtable in self.tree.memtables() {
            memtable.gather(key, hash, self.sequence, &mut stack);
            if self.settle_from_cache(&mut stack) {
                return Ok(stack);
            }
        }
        for table in self.tree.version.tables_of(key) {
            table.gather(key, hash, &mut stack, CacheUse::Fill)?;
            if self.settle_from_cache(&mut stack) {
                break;
            }
        }
        Ok(stack)
    }

    /// Replaces all but the newest entry of `stack` with their merged value, if that is cached. Returns true if the key's value
    /// can now be computed without older entries.
    fn settle_from_cache(&self, stack: &mut Stack) -> bool {
        if let Some((sequence, operand)) = stack.previous_operand()
            && let Some(value) = self.cache.joined(self.tree.version.losses(), sequence, operand)
        {
            stack.rebase(sequence, value);
        }
        stack.is_settled()
    }

    fn revision_of(&self, key: &[u8], stack: &Stack) -> Result<Option<Revision>, Error> {
        let digest = stack.resolve_digest(key, self.merge, &self.bypassing())?;
        Ok(stack.sequence().zip(digest).map(|(sequence, digest)| Revision { sequence, digest }))
    }

    fn bypassing(&self) -> ValueReader<'_> {
        ValueReader { version: &self.tree.version, cache: self.cache, usage: CacheUse::Bypass }
    }
}
