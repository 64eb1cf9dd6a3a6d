//! Prepares log segments so that a relocation does not read them from the device at random.
//!
//! 1. A segment in the page cache needs nothing.
//! 2. If the pass is small, cold segments are read into the page cache sequentially.
//! 3. If it is large, or the page cache does not keep them, they are staged (`value_log/staging.rs`). That writes them once more.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use super::rewrite::PASS_FILES_MAX;
use crate::compaction::Values;
use crate::engine::store::Store;
use crate::engine::view::ValueReader;
use crate::entry::{Fetch, Pointer};
use crate::error::Error;
use crate::value_log::{SegmentReader, Staging, Unpacked, ValueKind};
use crate::version::{LiveValues, Version};

/// Before its values are relocated, a log segment is read sequentially only if at least 1/16 of it is live. Below that, reading
/// just the live values at random (1 KiB each) is faster on a cloud volume.
const LIVE_FRACTION: u64 = 16;

/// The number of log segments that the page cache is expected to hold: 4 GiB with default options. If more are relocated
/// together, their values are first sorted into a temporary file.
const CACHED_FILES_MAX: usize = 128;

/// The temporary file with sorted copies of log segments, if there is one. It is shared by all threads of a relocation.
pub(super) type SharedStaging = Arc<RwLock<Option<Staging>>>;

/// The log segments that were prepared for a relocation: either loaded into the page cache, or staged, which means copied in key
/// order to a temporary file.
#[derive(Default)]
pub(super) struct Stage {
    pub(super) staging: SharedStaging,
    /// The segments that were selected for copying to the temporary file. If a copy fails, values are read from the segment
    /// itself.
    tried: BTreeSet<u64>,
    /// The segments that were read into the page cache, and how often one of them had to be read again.
    loaded: BTreeSet<u64>,
    reloads: usize,
    /// The segment that is being read.
    reader: Option<SegmentReader>,
}

impl Stage {
    /// Reads the next part of a log segment in `files_to_empty`, either into the page cache or for the temporary sorted copy.
    /// Only segments of at most `room` bytes are copied. Returns false if nothing is left to prepare.
    pub(super) fn step(
        &mut self,
        store: &Store,
        version: &Version,
        files_to_empty: &BTreeSet<u64>,
        room: u64,
    ) -> bool {
        let next =
            self.reader.take().or_else(|| self.next_segment(store, version, files_to_empty, room));
        let Some(mut reader) = next else { return false };
        let is_staged = self.tried.contains(&reader.file_id());
        if is_staged {
            reader.collect(store.options.value_separation_bytes);
        } else {
            reader.load();
        }
        if !reader.is_done() {
            self.reader = Some(reader);
        } else if is_staged {
            let mut staging = self.staging.write();
            if staging.is_none() {
                *staging = Staging::create(&*store.disk, store.file_ids.mint()).ok();
            }
            let written = staging.as_mut().and_then(|staging| staging.add(reader).ok());
            store.counters.relocated_bytes.add(written.unwrap_or(0));
        }
        true
    }

    fn next_segment(
        &mut self,
        store: &Store,
        version: &Version,
        files_to_empty: &BTreeSet<u64>,
        room: u64,
    ) -> Option<SegmentReader> {
        let is_evicted = self.reloads > self.loaded.len();
        let uses_cache = files_to_empty.len() <= CACHED_FILES_MAX && !is_evicted;
        let is_due = |LiveValues { file, live_bytes, .. }: &&LiveValues| {
            file.kind() == ValueKind::Segment
                && self.tried.len() < PASS_FILES_MAX
                && !self.tried.contains(&file.file_id())
                && *live_bytes >= file.bytes() / LIVE_FRACTION
                && (uses_cache || file.bytes() <= room)
                && (is_evicted || !file.is_cached(store.file_ids.next()))
        };
        let file =
            &files_to_empty.iter().filter_map(|id| version.values().get(id)).find(is_due)?.file;
        if uses_cache {
            self.reloads += usize::from(!self.loaded.insert(file.file_id()));
        } else {
            self.tried.insert(file.file_id());
        }
        Some(SegmentReader::new(file.clone()))
    }

    /// Frees the temporary file unless it has a segment that `is_needed` accepts.
    pub(super) fn release_unless(&mut self, is_needed: impl Fn(&u64) -> bool) {
        if !self.tried.union(&self.loaded).any(is_needed) {
            *self = Self::default();
        }
    }

    /// Frees the temporary file if it has a segment with an id below `floor`.
    pub(super) fn release_below(&mut self, floor: u64) {
        if self.tried.union(&self.loaded).any(|file_id| *file_id < floor) {
            *self = Self::default();
        }
    }
}

/// What a relocation does with values that are compressed with a dictionary.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Frames {
    /// Copy the compressed bytes unchanged, together with their dictionary.
    Keep,
    /// Compress the values again. Garbage collection does this, because the old dictionary may hold fragments of deleted values.
    Renew,
}

/// Reads a value from the temporary sorted copy of its segment if there is one, and otherwise from its value file.
pub(super) struct StagedReading<'a> {
    pub(super) staging: Option<&'a Staging>,
    /// The index of the relocation piece (key range) that this reader serves. Each piece has its own position in the sorted copy.
    pub(super) piece: usize,
    pub(super) frames: Frames,
    pub(super) reading: ValueReader<'a>,
}

impl Fetch for StagedReading<'_> {
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error> {
        self.reading.fetch(pointer)
    }
}

impl Values for StagedReading<'_> {
    fn kind(&self, file_id: u64) -> ValueKind {
        self.reading.kind(file_id)
    }

    fn fetch_in_order(&self, key: &[u8], pointer: &Pointer) -> Result<Unpacked, Error> {
        if self.frames == Frames::Keep && pointer.encoded_bytes > 0 {
            return self.reading.version.value_file(pointer).read_with_frame(pointer);
        }
        let staged = self.staging.and_then(|staging| staging.get(self.piece, key, pointer));
        staged.map_or_else(|| self.reading.fetch_in_order(key, pointer), |value| Ok(value.into()))
    }
}
