//! Dumps the structures of one file.
//!
//! 1. The file type comes from the name or, for a renamed file, from the magic number in its header or footer.
//! 2. The file id, which seeds all checksums, comes from the same place.
//! 3. Each format has its own `dissect.rs`, which parses the file and emits [`Item`]s.
//!
//! No lock is taken: files do not change, except for the end of the live log and of the manifest, which may show a
//! structure that is being written as damaged.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::Reader;
use crate::disk::{Disk, OpenHow};
use crate::error::Error;
use crate::files::{CURRENT, FileKind, StoreFile, final_name};
use crate::finding::Item;
use crate::manifest::{dissect_current, dissect_manifest};
use crate::sstable::dissect_table;
use crate::value_log::dissect_records;

use super::error::InspectError;

/// Length of a log segment's header through the file id: 8 magic + 4 version and flags + 8 id.
const HEAD_BYTES: u64 = 20;

/// Length of a table's footer. It begins with the magic (8 bytes), version (4), block count (4) and file id (8).
const FOOTER_BYTES: u64 = 96;

/// The format of a store file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// `CURRENT`: names the live manifest.
    Current,
    /// A manifest: the set of tables.
    Manifest,
    /// A segment of the log, which may also be a value file.
    Segment,
    /// A file of joined or relocated values.
    Values,
    /// A sorted table.
    Table,
}

impl FileFormat {
    /// The name of the format.
    pub fn as_str(self) -> &'static str {
        match self {
            FileFormat::Current => "current",
            FileFormat::Manifest => "manifest",
            FileFormat::Segment => "segment",
            FileFormat::Values => "values",
            FileFormat::Table => "table",
        }
    }

    fn of_kind(kind: FileKind) -> FileFormat {
        match kind {
            FileKind::Segment => FileFormat::Segment,
            FileKind::Table => FileFormat::Table,
            FileKind::Values => FileFormat::Values,
            FileKind::Manifest => FileFormat::Manifest,
        }
    }
}

/// Passes each structure of the file `name` to `sink`, until it returns `Break`. Returns the file's format.
///
/// # Errors
/// [`InspectError::UnknownFile`]; [`InspectError::Storage`] if the file cannot be opened.
pub fn dump_file(
    disk: &dyn Disk,
    name: &str,
    sink: &mut dyn FnMut(Item) -> ControlFlow<()>,
) -> Result<FileFormat, InspectError> {
    let file = StoreFile::open(disk, name, OpenHow::Read)?;
    let end = file.len()?;
    let (format, file_id) = recognise(&file, name, end)?
        .ok_or_else(|| InspectError::UnknownFile { file: name.to_owned() })?;
    // It does not matter whether the sink stopped early.
    let _ = match format {
        FileFormat::Current => dissect_current(&file.read_all()?, sink),
        FileFormat::Manifest => dissect_manifest(&file.read_all()?, file_id, sink),
        FileFormat::Segment | FileFormat::Values => dissect_records(&file, file_id, end, sink),
        FileFormat::Table => dissect_table(&file, file_id, end, sink),
    };
    Ok(format)
}

/// Detects the file's format and id.
fn recognise(file: &StoreFile, name: &str, end: u64) -> Result<Option<(FileFormat, u64)>, Error> {
    let name = final_name(name);
    if name == CURRENT {
        return Ok(Some((FileFormat::Current, 0)));
    }
    if let Some((kind, file_id)) = FileKind::parse(name) {
        return Ok(Some((FileFormat::of_kind(kind), file_id)));
    }
    let head = read_up_to(file, 0, end.min(HEAD_BYTES))?;
    let foot = read_up_to(file, end.saturating_sub(FOOTER_BYTES), end.min(FOOTER_BYTES))?;
    Ok(recognise_bytes(&head, &foot))
}

fn recognise_bytes(head: &[u8], foot: &[u8]) -> Option<(FileFormat, u64)> {
    let id_at = |bytes: &[u8], at: usize| Reader::new(bytes.get(at..)?).u64();
    match head.first_chunk() {
        Some(b"ATOLLCUR") => return Some((FileFormat::Current, 0)),
        Some(b"ATOLLMAN") => return Some((FileFormat::Manifest, id_at(head, 12)?)),
        Some(b"ATOLLWAL") => return Some((FileFormat::Segment, id_at(head, 12)?)),
        _ => {}
    }
    foot.starts_with(b"ATOLLSST").then_some(())?;
    Some((FileFormat::Table, id_at(foot, 16)?))
}

fn read_up_to(file: &StoreFile, offset: u64, count: u64) -> Result<Bytes, Error> {
    debug_assert!(count <= FOOTER_BYTES);
    file.read_exact(offset, usize::try_from(count).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::{FileFormat, recognise_bytes};
    use crate::wal::{Origin, SegmentHeader};

    #[test]
    fn renamed_files_are_known_by_their_bytes() {
        let header = SegmentHeader { file_id: 300, origin: Origin::Fresh, sequence_before: 0 };
        let segment = header.encode();
        assert_eq!(recognise_bytes(&segment, &[]), Some((FileFormat::Segment, 300)));
        let mut footer = b"ATOLLSST".to_vec();
        footer.extend([2, 0, 0, 0, 5, 0, 0, 0, 44, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(recognise_bytes(b"anything", &footer), Some((FileFormat::Table, 300)));
        for (head, foot) in [(&b""[..], &b""[..]), (b"ATOLLWAL", b""), (b"SQLite 3", b"ATOLLSS")] {
            assert_eq!(recognise_bytes(head, foot), None);
        }
    }
}
