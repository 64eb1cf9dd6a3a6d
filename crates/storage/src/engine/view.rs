//! The read path: a point-in-time view of the memtables and tables, up to one sequence number.
//!
//! Acquired once at the start of every read. A [`Snapshot`](super::Snapshot) retains it for longer.
//!
//! 1. Take the current [`Tree`], then the visible sequence number (in this order: everything in the tree's sealed
//!    memtables and tables is then visible).
//! 2. A get searches the active memtable, the sealed memtables and the tables, newest first, until it finds a put, a delete, or
//!    an operand whose join is cached.
//! 3. A scan merges runs over all of them and stops at its limit.
//! 4. Gets add values to the cache. Scans use cached values but add none.
//! 5. A scan reads the values of its page in file order, and reads ahead in sorted files (`extents.rs`).
//! 6. A reverse scan asks the memtables and table indexes for a key shortly before the end, reads forward from there, reverses
//!    what it has read, and repeats.
//!
//! Invariants
//! - No lock is held while the disk is read.
//! - A view never changes: memtables only grow beyond its sequence number, versions and tables are immutable.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::{Cache, CacheClass, CacheUse};
use crate::compaction::Values;
use crate::dropped::floor_of;
use crate::entry::{Fetch, Payload, Pointer};
use crate::error::Error;
use crate::files::ReadSource;
use crate::fold::{Resolved, Stack};
use crate::merge::MergeOperator;
use crate::mutants::{Mutant, seeded_bug};
use crate::run::{MergedRuns, Run};
use crate::sstable::KeyHash;
use crate::value_log::{Packer, Unpacked, ValueKind};
use crate::version::Version;

use super::extents::read_values;
use super::scan::{DigestPage, Direction, Page, ScanLimit, ScanPage};
use super::tree::Tree;

/// The maximum number of keys that one step of a reverse scan wants from each run. It bounds the keys that are read in vain.
const STEP_KEYS_MAX: usize = 256;

/// A tree as of one sequence number, with the cache and merge operator needed to read it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) tree: &'a Tree,
    pub(super) sequence: u64,
    pub(super) cache: &'a Cache,
    pub(super) merge: &'a dyn MergeOperator,
    /// The tags whose quarantine makes a scan fail.
    pub(super) wants: &'a dyn Fn(u64) -> bool,
    pub(super) direction: Direction,
}

impl View<'_> {
    pub(super) fn get(&self, key: &[u8], usage: CacheUse) -> Result<Option<Bytes>, Error> {
        let reading = ValueReader { version: &self.tree.version, cache: self.cache, usage };
        match self.find(key, usage)? {
            Some(Payload::Inline(bytes) | Payload::Logged { bytes, .. }) => Ok(Some(bytes)),
            Some(Payload::Stored(pointer)) => reading.fetch(&pointer).map(Some),
            None => Ok(None),
        }
    }

    /// The value of `key`, or a pointer to it. Separated values are read only if they have to be joined.
    pub(super) fn find(&self, key: &[u8], usage: CacheUse) -> Result<Option<Payload>, Error> {
        self.tree.version.check_key(key)?;
        let reading = ValueReader { version: &self.tree.version, cache: self.cache, usage };
        let mut lookup = Lookup::new(*self, key, reading);
        let forgets = !self.tree.sealed.is_empty() && seeded_bug(Mutant::SealedMemtableUnread);
        let memtables_max = if forgets { 1 } else { usize::MAX };
        let hash = KeyHash::of(key);
        for memtable in self.tree.memtables().take(memtables_max) {
            memtable.gather(key, hash, self.sequence, &mut lookup.stack);
            if let ControlFlow::Break(value) = lookup.settle()? {
                return Ok(value);
            }
        }
        for table in self.tree.version.tables_of(key) {
            table.gather(key, hash, &mut lookup.stack, usage)?;
            if let ControlFlow::Break(value) = lookup.settle()? {
                return Ok(value);
            }
        }
        lookup.resolve()
    }

    /// Starts reading the separated values that tables hold for `key`. Returns the estimated size of its value.
    pub(super) fn prefetch(&self, key: &[u8]) -> Result<usize, Error> {
        let (version, usage) = (&*self.tree.version, CacheUse::Fill);
        let (hash, mut stack) = (KeyHash::of(key), Stack::default());
        stack.begin(floor_of(version.dropped(), key));
        for table in version.tables_of(key) {
            table.gather(key, hash, &mut stack, usage)?;
            if stack.is_settled() {
                break;
            }
        }
        Ok(ValueReader { version, cache: self.cache, usage }.prefetch(&stack).unwrap_or(0))
    }

    pub(super) fn scan(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<ScanPage, Error> {
        self.scan_packed(range, limit, takes, None)
    }

    pub(super) fn scan_packed(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
        packer: Option<&mut Packer>,
    ) -> Result<ScanPage, Error> {
        let read = |source| {
            self.walk(range.clone(), limit, takes, |stack, key, reading| {
                if let Some(pointer) = stack.lone_pointer() {
                    let bytes =
                        if packer.is_some() { Packer::weight_of(&pointer) } else { pointer.bytes };
                    return Ok(Some((bytes as usize, (Some(pointer), Bytes::new()))));
                }
                let value =
                    stack.resolve(key, self.merge, &FromSource(reading, source))?.into_value();
                Ok(value.map(|value| (value.len(), (None, value))))
            })
        };
        let page = match read(ReadSource::Memory) {
            Err(Error::NotInMemory) => {
                self.walk(range.clone(), limit, takes, |stack, _, reading| {
                    Ok(reading.prefetch(stack).map(|bytes| (bytes, ())))
                })?;
                read(ReadSource::Disk)
            }
            page => page,
        }?;
        let (examined, (mut entries, next)) = (page.examined, page.into_entries());
        let mut wanted = Vec::new();
        for (_, (pointer, value)) in &mut entries {
            match (*pointer, &packer) {
                (None, None) => {}
                (None, Some(_)) => *value = Packer::plain(value),
                (Some(pointer), Some(_)) => wanted.push((pointer, value)),
                (Some(pointer), None) => match self.cache.value(pointer.file_id, pointer.offset) {
                    Some(cached) => *value = cached,
                    None => wanted.push((pointer, value)),
                },
            }
        }
        read_values(&self.tree.version, &mut wanted, packer)?;
        let entries = entries.into_iter().map(|(key, (_, value))| (key, value)).collect();
        Ok(ScanPage { entries, next, examined })
    }

    pub(super) fn scan_digests(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<DigestPage, Error> {
        let page = self.walk(range, limit, takes, |stack, key, fetch| {
            let digest = stack.resolve_digest(key, self.merge, fetch)?;
            Ok(digest.map(|digest| (size_of::<u64>(), digest)))
        })?;
        let (examined, (entries, next)) = (page.examined, page.into_entries());
        Ok(DigestPage { entries, next, examined })
    }

    /// Iterates over `range`. For each key that `takes` accepts, the last argument computes the size and result to put in the
    /// page.
    pub(super) fn walk<T>(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
        take: impl Fn(&Stack, &[u8], &ValueReader<'_>) -> Result<Option<(usize, T)>, Error>,
    ) -> Result<Page<T>, Error> {
        let mut page = Page::new(limit);
        if range.start >= range.end {
            return Ok(page);
        }
        let fetch =
            ValueReader { version: &self.tree.version, cache: self.cache, usage: CacheUse::Bypass };
        let find = |key: &[u8], stack: &Stack| {
            if takes(key) { take(stack, key, &fetch) } else { Ok(None) }
        };
        if self.direction == Direction::Reverse {
            // One more key shows whether another page follows.
            let step = limit.entries_max.saturating_add(1).min(STEP_KEYS_MAX);
            return self.walk_back(range, step, page, find);
        }
        let mut merged = self.merged_runs(range.clone())?;
        let mut stack = Stack::default();
        while merged.next_key(&mut stack)?.is_some() {
            debug_assert!(range.contains(&merged.key()));
            let key = merged.key();
            page.examine(key, find(key, &stack)?);
            if page.is_full() {
                page.end_before(merged.peek_key());
                break;
            }
        }
        self.tree.version.check_range(page.part_of(range), self.wants)?;
        Ok(page)
    }

    /// Fills `page` from the end of `range`, about `step` keys at a time. The next page ends before the last key examined.
    fn walk_back<T>(
        &self,
        range: Range<&[u8]>,
        step: usize,
        mut page: Page<T>,
        find: impl Fn(&[u8], &Stack) -> Result<Option<(usize, T)>, Error>,
    ) -> Result<Page<T>, Error> {
        let mut end: Bytes = Bytes::copy_from_slice(range.end);
        let mut tail: Vec<(Vec<u8>, Stack)> = Vec::new();
        let mut last: Option<Vec<u8>> = None;
        let next: Option<Vec<u8>> = loop {
            while tail.is_empty() && range.start < &end[..] {
                end = self.read_tail(range.start..&end[..], step, &mut tail)?;
            }
            let Some((key, stack)) = tail.pop() else { break None };
            if last.is_some() && page.is_full() {
                break last;
            }
            page.examine(&key, find(&key, &stack)?);
            last = Some(key);
        };
        page.examined += tail.len();
        page.end_before(next.as_deref());
        let reached = next.as_deref().unwrap_or(range.start);
        self.tree.version.check_range(reached..range.end, self.wants)?;
        Ok(page)
    }

    /// Appends the last keys of `range` to `tail`, up to about `count` from each run. Returns the position at which they start.
    fn read_tail(
        &self,
        range: Range<&[u8]>,
        count: usize,
        tail: &mut Vec<(Vec<u8>, Stack)>,
    ) -> Result<Bytes, Error> {
        let Range { start, end } = range;
        let recent =
            self.tree.memtables().filter_map(|memtable| memtable.tail_start(start, end, count));
        let start: Bytes = recent.fold(Bytes::copy_from_slice(start), Ord::max);
        let start: Bytes = self.tree.version.tail_start(&start, end, count)?;
        assert!(&start[..] < end, "every step shortens the range");
        let (mut merged, mut stack) = (self.merged_runs(&start[..]..end)?, Stack::default());
        while merged.next_key(&mut stack)?.is_some() {
            tail.push((merged.key().to_vec(), std::mem::take(&mut stack)));
        }
        Ok(start)
    }

    fn merged_runs(&self, range: Range<&[u8]>) -> Result<MergedRuns, Error> {
        let mut runs: Vec<Run> = self
            .tree
            .memtables()
            .map(|memtable| memtable.cursor(range.start, Some(range.end), self.sequence))
            .map(Run::Memtable)
            .collect();
        runs.extend(self.tree.version.runs(range.start, Some(range.end))?);
        Ok(MergedRuns::new(runs, Arc::clone(self.tree.version.dropped())))
    }
}

/// A point read in progress. Collects entries from newest to oldest until they determine the value.
struct Lookup<'a> {
    view: View<'a>,
    key: &'a [u8],
    reading: ValueReader<'a>,
    /// The entries found so far.
    stack: Stack,
    join: CachedJoin,
}

/// Whether this read has already searched the cache for the merged value of the key's operands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CachedJoin {
    Unchecked,
    Checked,
}

impl<'a> Lookup<'a> {
    fn new(view: View<'a>, key: &'a [u8], reading: ValueReader<'a>) -> Lookup<'a> {
        let mut stack = Stack::default();
        stack.begin(floor_of(view.tree.version.dropped(), key));
        Lookup { view, key, reading, stack, join: CachedJoin::Unchecked }
    }

    /// Breaks with the value if no older entries are needed: a put or delete was found, or the merged result is cached.
    fn settle(&mut self) -> Result<ControlFlow<Option<Payload>>, Error> {
        if self.join == CachedJoin::Unchecked
            && let Some((sequence, operand)) = self.stack.newest_operand()
        {
            self.join = CachedJoin::Checked;
            let losses = self.view.tree.version.losses();
            let joined = self.view.cache.joined(losses, sequence, operand);
            if joined.is_some() {
                return Ok(ControlFlow::Break(joined));
            }
        }
        if self.stack.is_settled() {
            return self.resolve().map(ControlFlow::Break);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Computes the value once all relevant entries are collected. The result of a join is offered to the cache.
    fn resolve(&self) -> Result<Option<Payload>, Error> {
        if let Some(payload) = self.stack.lone_payload() {
            return Ok(Some(payload.clone()));
        }
        let resolved = self.stack.resolve(self.key, self.view.merge, &self.reading)?;
        if let Resolved::Joined(join) = &resolved
            && matches!(self.reading.usage, CacheUse::Fill | CacheUse::MemoryOnly)
        {
            self.view.cache.offer_join(self.view.tree.version.losses(), join);
        }
        Ok(resolved.into_value().map(Payload::Inline))
    }
}

/// Reads separated values from the value files of a version.
#[derive(Clone, Copy)]
pub(super) struct ValueReader<'a> {
    pub(super) version: &'a Version,
    pub(super) cache: &'a Cache,
    pub(super) usage: CacheUse,
}

/// A [`ValueReader`] with an explicit read source, which overrides the one implied by its cache mode.
struct FromSource<'a>(&'a ValueReader<'a>, ReadSource);

impl Fetch for FromSource<'_> {
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error> {
        self.0.fetch_from(pointer, self.1)
    }
}

impl Fetch for ValueReader<'_> {
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error> {
        self.fetch_from(pointer, self.usage.source())
    }
}

impl ValueReader<'_> {
    /// Starts reading the separated values in `stack`. Returns the estimated size of the key's value, or `None` if it has none.
    fn prefetch(&self, stack: &Stack) -> Option<usize> {
        let lengths = stack.payloads().map(|payload| match payload {
            Payload::Inline(bytes) | Payload::Logged { bytes, .. } => bytes.len(),
            Payload::Stored(pointer) => {
                self.version.value_file(pointer).prefetch(pointer);
                pointer.bytes as usize
            }
        });
        lengths.max()
    }

    fn fetch_from(&self, pointer: &Pointer, source: ReadSource) -> Result<Bytes, Error> {
        let (file_id, offset) = (pointer.file_id, pointer.offset);
        let value = self.cache.get_or_read(CacheClass::Value, file_id, offset, || {
            let value = self.version.value_file(pointer).read(pointer, source)?;
            if self.usage == CacheUse::Fill {
                self.cache.offer(file_id, offset, &value);
            }
            Ok(value)
        })?;
        debug_assert!(value.len() as u64 == u64::from(pointer.bytes));
        Ok(value)
    }
}

impl Values for ValueReader<'_> {
    fn fetch_in_order(&self, _key: &[u8], pointer: &Pointer) -> Result<Unpacked, Error> {
        let value = match self.fetch_from(pointer, ReadSource::Memory) {
            Err(Error::NotInMemory) => {
                self.version.value_file(pointer).read_ahead(pointer);
                self.fetch(pointer)
            }
            result => result,
        };
        value.map(Unpacked::from)
    }

    fn kind(&self, file_id: u64) -> ValueKind {
        let live = self.version.values().get(&file_id);
        live.expect("a table lists the files that it points into").file.kind()
    }
}
