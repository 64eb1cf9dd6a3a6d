//! [`Staging`]: the runs of an external merge sort, for log segments that are not in the page cache.
//!
//! Relocation asks for values in key order, which would take one device read each. So each segment is first read sequentially,
//! sorted in memory, and appended to a temporary file. Relocation then reads all these runs forward, one block of each at a time.
//!
//! Invariant: it is only a cache. The file has no name and is never synced, and a value that is missing or does not match its
//! digest is read from its segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::file::ValueFile;
use super::verify::{RecordWalk, Section};
use crate::batch::operations;
use crate::codec::{Reader, put_prefixed, put_varint};
use crate::disk::{Disk, OpenHow};
use crate::entry::{Pointer, digest};
use crate::error::Error;
use crate::files::{FileKind, READ_AHEAD_BYTES, ReadSource, StoreFile, temporary};
use crate::mutants::{Mutant, seeded_bug};
use crate::wal::record_header_bytes;

/// The largest value that is copied to the temporary sorted file. Longer ones are read directly from their log segment, because
/// such reads are limited by throughput rather than IOPS.
const VALUE_BYTES_MAX: u64 = READ_AHEAD_BYTES / 2;

/// Keys in the block index are truncated to this length, which bounds its memory.
const INDEX_KEY_BYTES: usize = 32;

/// The number of offsets that are probed to guess whether a whole file is in the page cache.
const PROBES: u64 = 8;

/// The size of the reads that load a file into the page cache.
const LOAD_BYTES: usize = 128 << 10;

/// Bytes of a segment that are read per maintenance step. That takes only 32 ms at 125 MiB/s, so the node can pace the steps to
/// keep the volume from being throttled.
const STEP_BYTES: u64 = 4 << 20;

/// Sorted copies of log segments.
pub(crate) struct Staging {
    file: StoreFile,
    end: u64,
    /// The sorted copy of each segment, keyed by the segment's file id.
    runs: BTreeMap<u64, Run>,
}

#[derive(Default)]
struct Run {
    blocks: Vec<BlockHandle>,
    /// The block that each reader has read last.
    current: Mutex<BTreeMap<usize, Block>>,
}

struct BlockHandle {
    key_last: Box<[u8]>,
    offset: u64,
    bytes: usize,
}

struct Block {
    number: usize,
    /// The values in this block, keyed by their offset in the original log segment.
    values: BTreeMap<u64, Bytes>,
}

impl Staging {
    pub(crate) fn create(disk: &dyn Disk, file_id: u64) -> Result<Self, Error> {
        let name = temporary(&FileKind::Values.name(file_id));
        let file = StoreFile::open(disk, &name, OpenHow::Create)?;
        disk.remove(&name).map_err(|error| Error::disk("remove", &name, error))?;
        Ok(Self { file, end: 0, runs: BTreeMap::new() })
    }

    /// Adds the values that `reader` has collected. Returns the bytes written.
    pub(crate) fn add(&mut self, reader: SegmentReader) -> Result<u64, Error> {
        let start = self.end;
        let mut values = reader.values.into_iter().peekable();
        let run = self.runs.entry(reader.segment.file_id()).or_default();
        assert!(run.blocks.is_empty(), "a segment is staged once");
        let mut block = Vec::new();
        while let Some((key, (offset, value))) = values.next() {
            put_varint(&mut block, offset);
            put_prefixed(&mut block, &value);
            if block.len() as u64 >= READ_AHEAD_BYTES || values.peek().is_none() {
                self.file.write_all(self.end, &block)?;
                run.blocks.push(BlockHandle {
                    key_last: index_key(&key).into(),
                    offset: self.end,
                    bytes: block.len(),
                });
                self.end += block.len() as u64;
                block.clear();
            }
        }
        Ok(self.end - start)
    }

    /// Returns the staged copy of the value of `key` at `pointer`; `None` if there is none or its digest does not match.
    /// Concurrent callers pass different numbers as `reader`, and so keep their own positions.
    pub(crate) fn get(&self, reader: usize, key: &[u8], pointer: &Pointer) -> Option<Bytes> {
        let run = self
            .runs
            .get(&pointer.file_id)
            .filter(|_| u64::from(pointer.bytes) <= VALUE_BYTES_MAX)?;
        let mut current = run.current.lock().remove(&reader);
        if current.as_ref().is_none_or(|block| !block.values.contains_key(&pointer.offset)) {
            let key = index_key(key);
            // The block index holds truncated keys, so keys with a long common prefix can match several consecutive blocks.
            let continues = |block: &&Block| {
                run.blocks.get(block.number).is_some_and(|handle| *handle.key_last == *key)
            };
            let number = match current.as_ref().filter(continues) {
                Some(block) => block.number + 1,
                None => run.blocks.partition_point(|handle| *handle.key_last < *key),
            };
            current = self.read_block(run, number);
        }
        let block: Block = current?;
        let value: Option<Bytes> = block.values.get(&pointer.offset).cloned();
        run.current.lock().insert(reader, block);
        value.filter(|value| {
            digest(value) == pointer.digest || seeded_bug(Mutant::StagedValueUnchecked)
        })
    }

    fn read_block(&self, run: &Run, number: usize) -> Option<Block> {
        let handle = run.blocks.get(number)?;
        let bytes = self.file.read_exact(handle.offset, handle.bytes).ok()?;
        let mut reader = Reader::new(&bytes);
        let values =
            std::iter::from_fn(|| Some((reader.varint()?, bytes.slice_ref(reader.prefixed()?))));
        Some(Block { number, values: values.collect() })
    }
}

impl ValueFile {
    /// Whether the page cache seems to have all of the file. `salt` varies the places that are tried.
    pub(crate) fn is_cached(&self, salt: u64) -> bool {
        let stride = self.bytes() / PROBES;
        let first = digest(&salt.to_le_bytes()) % stride.max(1);
        (0..PROBES)
            .all(|probe| self.read_unchecked(first + probe * stride, &mut [0], ReadSource::Memory))
    }
}

/// Reads a log segment sequentially, in steps.
pub(crate) struct SegmentReader {
    segment: Arc<ValueFile>,
    offset: u64,
    /// The offset and the value of the last write of each key, which is what a table points to.
    values: BTreeMap<Bytes, (u64, Bytes)>,
}

impl SegmentReader {
    pub(crate) fn new(segment: Arc<ValueFile>) -> Self {
        Self { segment, offset: 0, values: BTreeMap::new() }
    }

    pub(crate) fn file_id(&self) -> u64 {
        self.segment.file_id()
    }

    pub(crate) fn is_done(&self) -> bool {
        self.offset >= self.segment.bytes()
    }

    /// Reads the next part into the page cache.
    pub(crate) fn load(&mut self) {
        let mut buffer = vec![0; LOAD_BYTES];
        let end = self.segment.bytes().min(self.offset + STEP_BYTES);
        for offset in (self.offset..end).step_by(LOAD_BYTES) {
            self.segment.read_unchecked(offset, &mut buffer, ReadSource::Disk);
        }
        self.offset = end;
    }

    /// Reads the next part of the segment, and collects its values of at least `value_bytes_min`. After an error, the rest is
    /// skipped.
    pub(crate) fn collect(&mut self, value_bytes_min: u64) {
        let segment = &self.segment;
        let mut walk = RecordWalk::new(segment.file(), segment.file_id(), segment.bytes());
        walk.skip_to(self.offset);
        segment.file().prefetch(self.offset, STEP_BYTES);
        let until = self.offset + STEP_BYTES;
        while self.offset < until {
            let Ok(Some(section)) = walk.step() else {
                self.offset = segment.bytes();
                return;
            };
            self.offset = section.offset() + section.bytes();
            let Section::Record { offset, encoded, .. } = section else { continue };
            for operation in operations(encoded).flatten() {
                if (value_bytes_min..=VALUE_BYTES_MAX).contains(&(operation.value.len() as u64)) {
                    let value_at = offset + record_header_bytes() + operation.value_at as u64;
                    self.values.insert(operation.key, (value_at, operation.value));
                }
            }
        }
    }
}

fn index_key(key: &[u8]) -> &[u8] {
    key.get(..INDEX_KEY_BYTES).unwrap_or(key)
}
