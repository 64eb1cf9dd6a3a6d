//! Replays the log after a crash, and distinguishes a torn tail from corruption.
//!
//! Called by recovery with the live segments, oldest first.
//!
//! 1. Check each segment header. A bad one is corruption, because it was synced before the file was renamed.
//! 2. Emit records, across segments, while their checksums are valid and their sequence numbers consecutive.
//! 3. At the first bad record or gap between segments, search the rest of the log for a valid record that was written after the
//!    missing bytes had become durable.
//! 4. If there is one, the log is corrupt. Otherwise this is the torn tail of a crash: the log ends here, and no later record was
//!    acknowledged as durable.
//!
//! Invariants
//! - The log ends clean, torn or corrupt. Replay never skips a record and continues.
//! - Valid records after a torn write that do not vouch for it were never durable, and so never acknowledged as durable.
//!
//! Cost: one read of each segment; the search in step 3 is linear, plus a checksum per occurrence of the magic.

use bytes::{Buf, Bytes};

use crate::disk::{Disk, OpenHow};
use crate::error::Error;
use crate::files::{FileKind, StoreFile};
use crate::mutants::{Mutant, seeded_bug};

use super::format::{
    PADDING, RECORD_HEADER_BYTES, RECORD_MAGIC, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader,
};

/// A replayed record.
pub(crate) struct Record {
    /// Sequence number of its first operation.
    pub(crate) sequence_first: u64,
    /// The operation count from its header.
    pub(crate) operations: u32,
    /// The operations.
    pub(crate) encoded: Bytes,
}

/// The result of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replayed {
    /// The sequence number of the last replayed operation. If there was none, the one that precedes the log.
    pub(crate) sequence_last: u64,
    /// Bytes discarded after the last valid record.
    pub(crate) torn_bytes: u64,
}

/// Reads only the header of segment `file_id`.
pub(crate) fn read_header(disk: &dyn Disk, file_id: u64) -> Result<SegmentHeader, Error> {
    let file = StoreFile::open(disk, &FileKind::Segment.name(file_id), OpenHow::Read)?;
    let bytes = file.read_exact(0, SEGMENT_HEADER_BYTES)?;
    SegmentHeader::decode(&bytes, file_id)
        .ok_or_else(|| file.corrupt(0, "segment header does not check"))
}

/// Calls `on_record` for each record of `segments` (oldest first), starting after `sequence_before`.
///
/// Holds all segments in memory, which takes about as much as their memtables did.
pub(crate) fn replay(
    disk: &dyn Disk,
    segments: &[u64],
    sequence_before: u64,
    mut on_record: impl FnMut(Record) -> Result<(), Error>,
) -> Result<Replayed, Error> {
    let readers: Result<Vec<_>, Error> =
        segments.iter().map(|file_id| SegmentReader::open(disk, *file_id)).collect();
    let mut readers = readers?;
    let mut sequence_last = sequence_before;
    let mut rest = readers.as_mut_slice();
    while let Some((segment, later)) = rest.split_first_mut() {
        while let Some(record) = segment.next_record(sequence_last) {
            sequence_last += u64::from(record.operations);
            on_record(record)?;
        }
        if !segment.rest.is_empty() || !continues(later, sequence_last) {
            let torn_bytes = segment.classify_tail(later)?;
            return Ok(Replayed { sequence_last, torn_bytes });
        }
        rest = later;
    }
    Ok(Replayed { sequence_last, torn_bytes: 0 })
}

/// Whether the first record of `segments`, if there is any, follows `sequence_last`.
fn continues(segments: &[SegmentReader], sequence_last: u64) -> bool {
    let Some(next) = segments.iter().find(|segment| !segment.rest.is_empty()) else {
        return true;
    };
    let record = RecordHeader::decode(&next.rest, next.file_id, next.offset);
    // An invalid record does not count as a gap here. It is handled when its own segment is replayed.
    record.is_none_or(|record| record.sequence_first == sequence_last + 1)
}

/// A segment that is being read.
struct SegmentReader {
    file_id: u64,
    file: StoreFile,
    /// The offset of `rest`.
    offset: u64,
    rest: Bytes,
}

impl SegmentReader {
    fn open(disk: &dyn Disk, file_id: u64) -> Result<SegmentReader, Error> {
        let file = StoreFile::open(disk, &FileKind::Segment.name(file_id), OpenHow::Read)?;
        let bytes = file.read_all()?;
        SegmentHeader::decode(&bytes, file_id)
            .ok_or_else(|| file.corrupt(0, "segment header does not check"))?;
        let rest = bytes.slice(SEGMENT_HEADER_BYTES..);
        Ok(SegmentReader { file_id, file, offset: SEGMENT_HEADER_BYTES as u64, rest })
    }

    /// The next record, if it is valid and directly follows `sequence_last`.
    fn next_record(&mut self, sequence_last: u64) -> Option<Record> {
        let header = RecordHeader::decode(&self.rest, self.file_id, self.offset)
            .filter(|header| header.sequence_first == sequence_last + 1)?;
        let whole = usize::try_from(header.record_bytes()).ok()?;
        let mut encoded = self.rest.split_to(whole);
        encoded.advance(RECORD_HEADER_BYTES);
        assert!(encoded.len() as u64 == u64::from(header.payload_bytes));
        assert!(header.durable_bytes <= self.offset, "a record cannot vouch for itself");
        self.offset += header.record_bytes();
        let (sequence_first, operations) = (header.sequence_first, header.operations);
        Some(Record { sequence_first, operations, encoded })
    }

    /// Classifies the point where replay stopped. Returns the size of the torn tail, or an error for corruption.
    fn classify_tail(&self, later: &[SegmentReader]) -> Result<u64, Error> {
        let mut torn_bytes = self.unread_bytes();
        let mut vouched = self.is_vouched_for(1, |record| record.durable_bytes > self.offset);
        for segment in later {
            torn_bytes += segment.unread_bytes();
            vouched |= segment.is_vouched_for(0, |record| record.durable_bytes > 0);
        }
        if vouched && !seeded_bug(Mutant::MidLogDamageTruncated) {
            let what = "the log is damaged before a valid record that was written later";
            return Err(self.file.corrupt(self.offset, what));
        }
        Ok(torn_bytes)
    }

    /// Bytes after the last record read, excluding trailing padding.
    fn unread_bytes(&self) -> u64 {
        self.rest.iter().rposition(|byte| *byte != PADDING).map_or(0, |last| last as u64 + 1)
    }

    /// Searches the unread bytes after the first `skip` for a valid record that satisfies `vouches`, which tests whether a record
    /// proves that the point where replay stopped had been synced.
    fn is_vouched_for(&self, skip: usize, vouches: impl Fn(&RecordHeader) -> bool) -> bool {
        (skip..self.rest.len()).any(|ahead| {
            let candidate = self.rest.get(ahead..).unwrap_or_default();
            candidate.starts_with(&RECORD_MAGIC)
                && RecordHeader::decode(candidate, self.file_id, self.offset + ahead as u64)
                    .is_some_and(|record| vouches(&record))
        })
    }
}
