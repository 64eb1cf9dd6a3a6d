//! The write-ahead log. It holds acknowledged writes until they are flushed, and is the initial storage of large values.
//!
//! Written by the engine's writers, one after the other; read back by recovery. One segment per memtable. After the flush a segment
//! that holds separated values stays, as a value file (`value_log`).
//!
//! 1. A segment is created in advance under a temporary name, synced and renamed. Then the directory is synced.
//! 2. One group of batches is one record, with one checksum, one write and one fsync. It is recovered entirely or not at all.
//! 3. Each record stores the segment's durable length at the time of writing. If that is not 0, the record *vouches* for these
//!    bytes and all earlier segments: it proves that they had been synced.
//! 4. Replay reads records until the end or the first bad one, and decides what the bad one is:
//!    the torn tail of a crash, or damage to bytes that had been durable.
//!
//! Invariants
//! - A file named `*.wal` has a valid header.
//! - Sequence numbers continue without a gap within a segment and from one segment to the next.
//! - Segments become durable in order.
//! - A bad record is corruption if a later valid record vouches for it. Replay never skips a record.
//!
//! Source: RocksDB's `kPointInTimeRecovery`, made strict.

mod replay;

mod log;

mod segment;

mod format;

#[cfg(test)]
mod tests;

pub(crate) use format::{Origin, RECORD_HEADER_BYTES, RECORD_MAGIC, RecordHeader, SegmentHeader};
pub(crate) use log::{Durable, Log, SyncStep};
pub(crate) use replay::{Record, read_header, replay};
pub(crate) use segment::Segment;

/// Bytes of a segment without records.
pub(crate) fn segment_header_bytes() -> u64 {
    format::SEGMENT_HEADER_BYTES as u64
}

/// Bytes of a record before its operations.
pub(crate) fn record_header_bytes() -> u64 {
    RECORD_HEADER_BYTES as u64
}
