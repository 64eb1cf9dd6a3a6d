//! The bytes of a log segment: header and records (drawn in `docs/internals/formats-storage.md`).
//!
//! Encoded by `segment.rs`, decoded by `replay.rs`; pure.
//!
//! 1. The header holds the file id and, for a segment written by recovery, the sequence number before its first record.
//! 2. A record is a header of [`RECORD_HEADER_BYTES`] and the operations of a group of batches.
//!
//! Invariant: decoding never panics, and returns `None` for invalid input.

use crate::batch::HEADROOM_BYTES;
use crate::checksum::ChecksumSeed;
use crate::codec::Reader;

/// First bytes of every segment.
pub(crate) const SEGMENT_MAGIC: [u8; 8] = *b"ATOLLWAL";

/// First bytes of every record. Used to find the next valid record after a bad one.
pub(crate) const RECORD_MAGIC: [u8; 4] = *b"AREC";

/// The fill byte after the last record of a preallocated segment. It is not zero, because crashes and bad disks leave zeroes.
pub(crate) const PADDING: u8 = 0xa5;

/// The format version. Version 1, which was never released, also stored `sequence_before` for fresh segments.
pub(crate) const VERSION: u8 = 2;

/// The size of a segment's header: 8 magic + 1 version + 1 origin + 2 zero + 8 file id + 8 sequence + 4 CRC.
pub(crate) const SEGMENT_HEADER_BYTES: usize = 32;

/// The size of a record's header: 4 magic + 4 payload bytes + 4 operations + 8 first sequence + 8 durable bytes + 4 CRC.
pub(crate) const RECORD_HEADER_BYTES: usize = 32;

const _: () = assert!(RECORD_HEADER_BYTES == HEADROOM_BYTES, "batches leave room for the header");

/// Length of a record's checksum, in bytes: a CRC32C.
const CHECKSUM_BYTES: usize = 4;

/// Why a segment was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// For new writes; follows the segment before it.
    Fresh,
    /// Written by recovery. Contains the replayed log, and supersedes all segments with smaller ids.
    Relog,
}

/// The first bytes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The file's id.
    pub(crate) file_id: u64,
    /// Why it was created.
    pub(crate) origin: Origin,
    /// For a segment written by recovery, the sequence number before its first record. 0 for others, which are created in
    /// advance.
    pub(crate) sequence_before: u64,
}

impl SegmentHeader {
    /// Serializes the header.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SEGMENT_HEADER_BYTES);
        out.extend_from_slice(&SEGMENT_MAGIC);
        out.push(VERSION);
        out.push(match self.origin {
            Origin::Fresh => 0,
            Origin::Relog => 1,
        });
        out.extend_from_slice(&[0; 2]);
        out.extend_from_slice(&self.file_id.to_le_bytes());
        out.extend_from_slice(&self.sequence_before.to_le_bytes());
        let crc = self.seed().checksum(&[&out]);
        out.extend_from_slice(&crc.to_le_bytes());
        assert!(out.len() == SEGMENT_HEADER_BYTES);
        out
    }

    /// The header of file `file_id`, or `None` if `bytes` is not one.
    pub(crate) fn decode(bytes: &[u8], file_id: u64) -> Option<SegmentHeader> {
        let covered = bytes.get(..SEGMENT_HEADER_BYTES - CHECKSUM_BYTES)?;
        let mut reader = Reader::new(bytes);
        if reader.bytes(SEGMENT_MAGIC.len())? != SEGMENT_MAGIC || reader.u8()? != VERSION {
            return None;
        }
        let origin = match reader.u8()? {
            0 => Origin::Fresh,
            1 => Origin::Relog,
            _ => return None,
        };
        reader.bytes(2)?;
        let header =
            SegmentHeader { file_id: reader.u64()?, origin, sequence_before: reader.u64()? };
        let crc = reader.u32()?;
        let valid = header.file_id == file_id && crc == header.seed().checksum(&[covered]);
        valid.then_some(header)
    }

    fn seed(&self) -> ChecksumSeed {
        ChecksumSeed { file_id: self.file_id, offset: 0, sequence: self.sequence_before }
    }
}

/// The first bytes of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    /// Size of the operations that follow the header.
    pub(crate) payload_bytes: u32,
    /// The number of operations in the record. Each has its own sequence number.
    pub(crate) operations: u32,
    /// Sequence number of the first operation.
    pub(crate) sequence_first: u64,
    /// The durable length of this segment when the record was written; 0 if an earlier segment was not yet fully durable.
    pub(crate) durable_bytes: u64,
}

impl RecordHeader {
    /// The header of a record at `offset` of file `file_id`; `payload` follows it in the file.
    pub(crate) fn encode(&self, file_id: u64, offset: u64, payload: &[u8]) -> Vec<u8> {
        assert!(self.payload_bytes as usize == payload.len(), "the header describes the payload");
        assert!(self.durable_bytes <= offset, "a record cannot vouch for itself");
        let mut out = Vec::with_capacity(RECORD_HEADER_BYTES);
        out.extend_from_slice(&RECORD_MAGIC);
        out.extend_from_slice(&self.payload_bytes.to_le_bytes());
        out.extend_from_slice(&self.operations.to_le_bytes());
        out.extend_from_slice(&self.sequence_first.to_le_bytes());
        out.extend_from_slice(&self.durable_bytes.to_le_bytes());
        let seed = ChecksumSeed { file_id, offset, sequence: self.sequence_first };
        let crc = seed.checksum(&[&out, payload]);
        out.extend_from_slice(&crc.to_le_bytes());
        assert!(out.len() == RECORD_HEADER_BYTES);
        out
    }

    /// Verifies the record at the start of `bytes`, which were read at `offset` of file `file_id`, and returns its header.
    pub(crate) fn decode(bytes: &[u8], file_id: u64, offset: u64) -> Option<RecordHeader> {
        atoll_platform::yield_if_low_priority();
        let mut reader = Reader::new(bytes);
        if reader.bytes(RECORD_MAGIC.len())? != RECORD_MAGIC {
            return None;
        }
        let header = RecordHeader {
            payload_bytes: reader.u32()?,
            operations: reader.u32()?,
            sequence_first: reader.u64()?,
            durable_bytes: reader.u64()?,
        };
        let crc = reader.u32()?;
        let payload = reader.bytes(usize::try_from(header.payload_bytes).ok()?)?;
        let covered = bytes.get(..RECORD_HEADER_BYTES - CHECKSUM_BYTES)?;
        let seed = ChecksumSeed { file_id, offset, sequence: header.sequence_first };
        let plausible = header.operations > 0 && header.durable_bytes <= offset;
        (plausible && crc == seed.checksum(&[covered, payload])).then_some(header)
    }

    /// Bytes of header and payload.
    pub(crate) fn record_bytes(&self) -> u64 {
        RECORD_HEADER_BYTES as u64 + u64::from(self.payload_bytes)
    }

    /// Sequence number of the last operation.
    pub(crate) fn sequence_last(&self) -> u64 {
        debug_assert!(self.operations > 0);
        self.sequence_first.saturating_add(u64::from(self.operations)) - 1
    }
}
