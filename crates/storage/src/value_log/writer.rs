//! [`ValueWriter`]: writes values that tables will point to into a file of their own.
//!
//! Used by flush and compaction for joined values, and by `sorted.rs`. A file belongs to one unit of work.
//!
//! 1. Values gather as operations in a buffer; [`RECORD_BYTES`] of them become a record, as in the log.
//! 2. [`finish`](ValueWriter::finish) syncs the file. The caller syncs the directory and commits the tables that point
//!    into it.
//!
//! Invariants
//! - A file that is not finished is an orphan, removed at the next open.
//! - Returned pointers become valid once the file is finished.

use bytes::Bytes;

use crate::batch::{OperationKind, put_operation};
use crate::codec::length_u32;
use crate::disk::{Disk, OpenHow};
use crate::entry::{Pointer, digest};
use crate::error::Error;
use crate::files::{FileKind, StoreFile};
use crate::mutants::{Mutant, seeded_bug};
use crate::wal::{Origin, RECORD_HEADER_BYTES, RecordHeader, SegmentHeader};

/// Target size of a record: large enough for efficient writes, small enough that a corrupt byte invalidates little of the file.
const RECORD_BYTES: usize = 256 * 1_024;

/// Bytes between intermediate syncs. One long sync at the end would block the file system's journal, and thus the log's writers.
const SYNC_BYTES: u64 = 8 * 1_024 * 1_024;

/// Writes one value file.
pub(crate) struct ValueWriter {
    file_id: u64,
    file: StoreFile,
    /// The number of bytes written to the file so far. The buffered record will be written at this offset.
    end: u64,
    /// Bytes synced so far.
    synced: u64,
    /// The record that is being built: space for its header, followed by its operations.
    record: Vec<u8>,
    operations: u32,
    /// Number of operations in earlier records, which determines the next record's sequence number.
    written: u64,
}

impl ValueWriter {
    /// Creates value file `file_id`.
    pub(crate) fn create(disk: &dyn Disk, file_id: u64) -> Result<ValueWriter, Error> {
        let file = StoreFile::open(disk, &FileKind::Values.name(file_id), OpenHow::Create)?;
        let header = SegmentHeader { file_id, origin: Origin::Fresh, sequence_before: 0 }.encode();
        file.write_all(0, &header)?;
        let end = header.len() as u64;
        Ok(ValueWriter {
            file_id,
            file,
            end,
            synced: 0,
            record: Vec::new(),
            operations: 0,
            written: 0,
        })
    }

    /// Appends a value of `key`.
    pub(crate) fn append(
        &mut self,
        kind: OperationKind,
        key: &[u8],
        value: &Bytes,
    ) -> Result<Pointer, Error> {
        let offset = self.append_operation(kind, key, value)?;
        Ok(Pointer {
            file_id: self.file_id,
            offset,
            bytes: length_u32(value.len()),
            encoded_bytes: 0,
            digest: digest(value),
        })
    }

    /// Appends an operation, and returns the offset of its value.
    pub(super) fn append_operation(
        &mut self,
        kind: OperationKind,
        key: &[u8],
        value: &[u8],
    ) -> Result<u64, Error> {
        if self.record.is_empty() {
            self.record.resize(RECORD_HEADER_BYTES, 0);
        }
        let value_at = put_operation(&mut self.record, kind, key, value);
        self.operations += 1;
        let offset = self.end + value_at as u64;
        if self.record.len() >= RECORD_BYTES {
            self.write_record()?;
        }
        Ok(offset)
    }

    /// Syncs the records that were written since the last sync, if there are any.
    pub(crate) fn sync_records(&mut self) -> Result<(), Error> {
        if self.written > 0 && self.end > self.synced {
            self.file.sync()?;
            self.synced = self.end;
        }
        Ok(())
    }

    /// The file's id.
    pub(crate) fn file_id(&self) -> u64 {
        self.file_id
    }

    /// Completes and syncs the file; returns its length.
    pub(crate) fn finish(mut self) -> Result<u64, Error> {
        if self.operations > 0 {
            self.write_record()?;
        }
        if !seeded_bug(Mutant::ValueFileNotSynced) {
            self.file.sync()?;
        }
        assert!(self.record.is_empty() && self.written > 0, "a value file has a value");
        Ok(self.end)
    }

    fn write_record(&mut self) -> Result<(), Error> {
        let (head, body) = self
            .record
            .split_at_mut_checked(RECORD_HEADER_BYTES)
            .expect("the record begins with room");
        let header = RecordHeader {
            payload_bytes: length_u32(body.len()),
            operations: self.operations,
            sequence_first: self.written + 1,
            durable_bytes: 0,
        };
        head.copy_from_slice(&header.encode(self.file_id, self.end, body));
        self.file.write_all(self.end, &self.record)?;
        assert!(header.record_bytes() == self.record.len() as u64);
        self.end += header.record_bytes();
        self.written += u64::from(self.operations);
        self.record.clear();
        self.operations = 0;
        if self.end - self.synced >= SYNC_BYTES {
            self.sync_records()?;
        }
        Ok(())
    }
}
