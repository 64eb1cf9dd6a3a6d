//! The value log: files of values that tables point into.
//!
//! Values of at least `value_separation_bytes` stay in their log segment after the flush, and the table points to them. Those
//! that survive are later rewritten in key order and compressed ([`SortedWriter`]).
//!
//! 1. A *value file* is a log segment (`.wal`) whose memtable was flushed, or a file written by [`ValueWriter`]
//!    (`.vlog`); in both, values lie in records of operations, with the same checksums.
//! 2. A pointer includes the digest of its value, so a read can verify the value without reading the rest of its record.
//! 3. Each table lists the value files that it points into, with the live bytes in each. The sum over all tables is a file's live
//!    size, and the rest is garbage. There is no separate counter that a crash could leave inconsistent.
//! 4. A file without references is removed; one with much garbage is emptied by relocating the rest
//!    (`compaction/relocation.rs`).
//!
//! Invariants
//! - A value file is synced before the table that points into it, and that one before the manifest names it.
//! - A value file is unlinked only after the edit that drops its last reference is durable, and no reader holds it.
//!
//! Source: Lu et al., "WiscKey", FAST 2016; counting by table as in RocksDB's BlobDB, without its persistent counters.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;

mod registry;

mod staging;

mod expiry;

mod sorted_files;

mod sorted;

mod packed;

mod writer;

mod dissect;

mod verify;

mod file;

mod footer;

mod dictionary;

mod compress;

pub(crate) use compress::Effort;
pub(crate) use dissect::dissect_records;
pub(crate) use expiry::ExpiresSoon;
pub(crate) use file::{ValueFile, ValueKind};
pub use packed::{Packer, Unpacked, Unpacker};
pub(crate) use registry::ValueFiles;
pub(crate) use sorted::SortedWriter;
pub(crate) use sorted_files::SortedFiles;
pub(crate) use staging::{SegmentReader, Staging};
pub(crate) use verify::{RecordWalk, Section, are_well_formed};
pub(crate) use writer::ValueWriter;
