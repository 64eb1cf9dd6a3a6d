//! [`Segment`]: one file of the log, open for appending.
//!
//! Owned by [`Log`](super::Log), which tracks durability. Recovery also writes one, before publishing it.
//!
//! 1. [`Segment::draft`] creates the file under its temporary name, with its header.
//! 2. Recovery appends what it replayed; a fresh segment stays empty.
//! 3. [`Segment::publish`] syncs, renames and syncs the directory: from now on the segment exists.
//! 4. [`Segment::append`] adds one record per group of batches.
//! 5. [`Segment::preallocate`] writes padding after the last record, and [`Segment::trim`] removes it.
//!
//! Invariants
//! - Every record stores the durable length at the time it was written.
//! - An append that fails on a full disk is rolled back and can be retried. Any other failure poisons the engine.

use bytes::{Buf, Bytes, BytesMut};

use crate::codec::length_u32;
use crate::disk::{Disk, OpenHow};
use crate::error::Error;
use crate::files::{FileKind, StoreFile, publish, temporary};
use crate::mutants::{Mutant, seeded_bug};

use super::format::{Origin, RECORD_HEADER_BYTES, RecordHeader, SegmentHeader};

/// Size of the arena in which records are built, to avoid an allocation per record. The memtable keeps slices of it.
const ARENA_BYTES: usize = 1_024 * 1_024;

/// A log segment open for appending.
pub(crate) struct Segment {
    file_id: u64,
    file: StoreFile,
    stage: Stage,
    end: u64,
    /// End offset of the padding; at most `end` if there is none.
    padded_end: u64,
    sequence_last: u64,
    arena: BytesMut,
}

/// Whether the file has its final name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Under a temporary name, which recovery ignores.
    Draft,
    /// Under its final name, visible to recovery.
    Published,
}

/// The content and position of an appended record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The operations, as they were written.
    pub(crate) operations: Bytes,
    /// Sequence number of the first operation.
    pub(crate) sequence_first: u64,
    /// The offset of the operations in the segment.
    pub(crate) begin: u64,
}

/// [`Appended`] without the operations.
struct RecordPosition {
    sequence_first: u64,
    begin: u64,
}

impl RecordPosition {
    fn with(self, mut record: Bytes) -> Appended {
        record.advance(RECORD_HEADER_BYTES);
        Appended { operations: record, sequence_first: self.sequence_first, begin: self.begin }
    }
}

impl Segment {
    /// Creates segment `file_id` under a temporary name. Only recovery passes `sequence_before`; other segments get their
    /// starting sequence number when they become active.
    pub(crate) fn draft(
        disk: &dyn Disk,
        file_id: u64,
        origin: Origin,
        sequence_before: u64,
    ) -> Result<Segment, Error> {
        debug_assert!(origin == Origin::Relog || sequence_before == 0, "see `SegmentHeader`");
        let name = temporary(&FileKind::Segment.name(file_id));
        let file = StoreFile::open(disk, &name, OpenHow::Replace)?;
        let header = SegmentHeader { file_id, origin, sequence_before }.encode();
        file.write_all(0, &header)?;
        Ok(Segment {
            file_id,
            file,
            stage: Stage::Draft,
            end: header.len() as u64,
            padded_end: 0,
            sequence_last: sequence_before,
            arena: BytesMut::new(),
        })
    }

    /// Syncs the file and durably renames it to its final name.
    pub(crate) fn publish(mut self, disk: &dyn Disk) -> Result<Segment, Error> {
        assert!(self.stage == Stage::Draft, "a segment is published once");
        if !seeded_bug(Mutant::DraftNotSynced) {
            self.file.sync()?;
        }
        publish(disk, &FileKind::Segment.name(self.file_id))?;
        self.stage = Stage::Published;
        Ok(self)
    }

    /// Appends `batches` as one record. `operations` is their total operation count.
    ///
    /// `vouched_bytes` is the segment's durable length, or 0 if an earlier segment is not durable. A draft ignores it and marks
    /// all preceding bytes as durable, because the whole draft is synced before recovery can see it.
    pub(crate) fn append<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [u8]> + Clone,
        operations: u32,
        vouched_bytes: u64,
    ) -> Result<Appended, Error> {
        let record_bytes = RECORD_HEADER_BYTES + batches.clone().map(<[u8]>::len).sum::<usize>();
        if self.arena.capacity() < record_bytes {
            self.arena = BytesMut::with_capacity(record_bytes.max(ARENA_BYTES));
        }
        self.arena.resize(RECORD_HEADER_BYTES, 0);
        batches.for_each(|batch| self.arena.extend_from_slice(batch));
        let mut record = self.arena.split();
        let position = self.write(&mut record, operations, vouched_bytes)?;
        Ok(position.with(record.freeze()))
    }

    /// Like [`append`](Segment::append), for a `record` that already starts with [`RECORD_HEADER_BYTES`] of space for the header.
    pub(crate) fn append_record(
        &mut self,
        mut record: Vec<u8>,
        operations: u32,
        vouched_bytes: u64,
    ) -> Result<Appended, Error> {
        let position = self.write(&mut record, operations, vouched_bytes)?;
        Ok(position.with(Bytes::from(record)))
    }

    /// Fills in the header of a record, which covers its operations, and writes both.
    fn write(
        &mut self,
        record: &mut [u8],
        operations: u32,
        vouched_bytes: u64,
    ) -> Result<RecordPosition, Error> {
        assert!(operations > 0, "a record holds at least one operation");
        let (head, body) = record
            .split_at_mut_checked(RECORD_HEADER_BYTES)
            .expect("the record was begun with room for its header");
        let header = RecordHeader {
            payload_bytes: length_u32(body.len()),
            operations,
            sequence_first: self.sequence_last + 1,
            durable_bytes: match self.stage {
                Stage::Draft => self.end,
                Stage::Published => vouched_bytes,
            },
        };
        head.copy_from_slice(&header.encode(self.file_id, self.end, body));
        let written = self.file.write_all(self.end, record).map_err(Error::into_poison);
        let refused = matches!(written, Err(Error::Overloaded { .. }));
        if refused && !seeded_bug(Mutant::PartialAppendKept) {
            // A full disk may have accepted part of the record. Truncate it, or it could remain when the segment is sealed.
            self.file.set_len(self.end).map_err(Error::into_poison)?;
        }
        written?;
        assert!(header.durable_bytes <= self.end);
        let misplaces = seeded_bug(Mutant::PointerWithoutHeader);
        let begin = self.end + if misplaces { 0 } else { RECORD_HEADER_BYTES as u64 };
        self.end += header.record_bytes();
        self.sequence_last = header.sequence_last();
        Ok(RecordPosition { sequence_first: header.sequence_first, begin })
    }

    /// Preallocates file space by writing `padding` after the last record, unless earlier padding remains. A partial write on a
    /// full disk is not an error.
    pub(super) fn preallocate(&mut self, padding: &[u8]) -> Result<(), Error> {
        if self.padded_end > self.end {
            return Ok(());
        }
        self.padded_end = self.end + padding.len() as u64;
        match self.file.write_all(self.end, padding).map_err(Error::into_poison) {
            Err(Error::Overloaded { .. }) => Ok(()),
            written => written,
        }
    }

    /// Truncates the preallocated space after the last record. Returns true if there was any, in which case the file needs a
    /// sync.
    pub(super) fn trim(&mut self) -> Result<bool, Error> {
        if self.padded_end <= self.end {
            return Ok(false);
        }
        self.file.set_len(self.end).map_err(Error::into_poison)?;
        self.padded_end = 0;
        Ok(true)
    }

    /// The file's id.
    pub(crate) fn file_id(&self) -> u64 {
        self.file_id
    }

    /// The file.
    pub(super) fn file(&self) -> &StoreFile {
        &self.file
    }

    /// Bytes written.
    pub(crate) fn bytes(&self) -> u64 {
        self.end
    }

    /// Advances an empty segment, so that its first record follows `sequence`.
    pub(super) fn skip_to(&mut self, sequence: u64) {
        assert!(sequence > self.sequence_last, "sequence numbers rise");
        self.sequence_last = sequence;
    }

    /// Initializes a fresh segment, so that its first record follows `sequence`.
    pub(super) fn begin_after(&mut self, sequence: u64) {
        assert!(self.sequence_last == 0, "a segment begins once");
        self.sequence_last = sequence;
    }

    /// The last sequence number appended. If the segment is empty, the one that precedes it.
    pub(crate) fn sequence_last(&self) -> u64 {
        self.sequence_last
    }
}
