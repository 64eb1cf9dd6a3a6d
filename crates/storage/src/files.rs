//! Names and handles of the store's files.
//!
//! Every module that touches a file goes through [`StoreFile`], which loops over short reads and writes and turns
//! `io::Error` into the engine's error with the file's name.
//!
//! 1. A file's name is its id in decimal, at least six digits, and an extension: `000012.wal`.
//! 2. `LOCK`, `CURRENT` and `RESERVE` have fixed names; `*.tmp` is never trusted and removed at open.
//! 3. [`publish`] makes a complete file appear under its final name: sync, rename, sync the directory.
//!
//! Invariant: ids come from one counter per store, so that no two files ever share an id, whatever their kind.

use std::sync::Arc;

use bytes::Bytes;

use crate::disk::{Disk, DiskFile, OpenHow, SyncError};
use crate::error::{BadSector, Error};
use crate::mutants::{Mutant, seeded_bug};

/// The directory of the store: the disk's root.
pub(crate) const ROOT: &str = "";

/// The name of the lock file, which is locked while the engine is open.
pub(crate) const LOCK: &str = "LOCK";

/// The name of the file that identifies the live manifest.
pub(crate) const CURRENT: &str = "CURRENT";

/// The placeholder file that reserves disk space.
pub(crate) const RESERVE: &str = "RESERVE";

const TEMPORARY: &str = ".tmp";

/// The unit of read-ahead. On a volume of 3,000 IOPS and 125 MiB/s, reads of 43 KiB or more are limited by throughput.
pub(crate) const READ_AHEAD_BYTES: u64 = 64 << 10;

/// The type of a numbered file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// A segment of the write-ahead log.
    Segment,
    /// An SSTable.
    Table,
    /// A value file, which holds values that resulted from merging operands or were copied out of other files.
    Values,
    /// A manifest.
    Manifest,
}

const KINDS: [FileKind; 4] =
    [FileKind::Segment, FileKind::Table, FileKind::Values, FileKind::Manifest];

impl FileKind {
    fn extension(self) -> &'static str {
        match self {
            FileKind::Segment => "wal",
            FileKind::Table => "sst",
            FileKind::Values => "vlog",
            FileKind::Manifest => "manifest",
        }
    }

    /// The name of file `id` of this kind.
    pub(crate) fn name(self, id: u64) -> String {
        format!("{id:06}.{}", self.extension())
    }

    /// Parses a file name into its kind and id. Returns `None` for any other name.
    pub(crate) fn parse(name: &str) -> Option<(FileKind, u64)> {
        let (digits, extension) = name.split_once('.')?;
        let id = digits.parse().ok()?;
        KINDS
            .into_iter()
            .find(|kind| kind.extension() == extension && kind.name(id) == name)
            .map(|kind| (kind, id))
    }
}

/// The temporary name of a file before [`publish`].
pub(crate) fn temporary(name: &str) -> String {
    format!("{name}{TEMPORARY}")
}

/// Strips the temporary suffix, giving the name after [`publish`].
pub(crate) fn final_name(name: &str) -> &str {
    name.strip_suffix(TEMPORARY).unwrap_or(name)
}

/// Whether `name` was left behind by an unfinished [`publish`].
pub(crate) fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY)
}

/// Where a read may get its bytes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadSource {
    /// The page cache, or the device on a miss.
    Disk,
    /// The page cache only, because the caller must not block.
    Memory,
}

/// An open file that knows its name and loops over short transfers.
#[derive(Clone)]
pub(crate) struct StoreFile {
    name: Arc<str>,
    file: Arc<dyn DiskFile>,
}

impl StoreFile {
    /// Opens `name` on `disk`.
    pub(crate) fn open(disk: &dyn Disk, name: &str, how: OpenHow) -> Result<StoreFile, Error> {
        let file = disk.open(name, how).map_err(|error| Error::disk("open", name, error))?;
        Ok(StoreFile { name: name.into(), file: Arc::from(file) })
    }

    /// Opens `name` for reading. If it does not exist, reports corruption with the message `missing`.
    pub(crate) fn open_named(
        disk: &dyn Disk,
        name: &str,
        missing: &'static str,
    ) -> Result<StoreFile, Error> {
        StoreFile::open(disk, name, OpenHow::Read).map_err(|error| match error {
            Error::Disk { source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
                Error::corrupt(name, 0, missing)
            }
            other => other,
        })
    }

    /// Length in bytes.
    pub(crate) fn len(&self) -> Result<u64, Error> {
        self.file.len().map_err(|error| Error::disk("measure", &self.name, error))
    }

    /// Hints that these bytes will be read soon.
    pub(crate) fn prefetch(&self, offset: u64, bytes: u64) {
        self.file.prefetch(offset, bytes);
    }

    /// Prefetches these bytes and some that follow. The end is aligned, so that consecutive calls cause few, large reads.
    pub(crate) fn read_ahead(&self, offset: u64, bytes: u64) {
        let end = offset.saturating_add(bytes + READ_AHEAD_BYTES / 2) | (READ_AHEAD_BYTES - 1);
        self.file.prefetch(offset, end - offset + 1);
    }

    /// Reads `count` bytes at `offset`, as [`read_exact`](StoreFile::read_exact) does, from where `source` allows.
    ///
    /// # Errors
    /// [`Error::NotInMemory`] with [`ReadSource::Memory`].
    pub(crate) fn read(
        &self,
        offset: u64,
        count: usize,
        source: ReadSource,
    ) -> Result<Bytes, Error> {
        match source {
            ReadSource::Disk => self.read_exact(offset, count),
            ReadSource::Memory => {
                let mut buffer = vec![0u8; count];
                let is_filled = self.file.read_in_memory(offset, &mut buffer);
                is_filled.then(|| Bytes::from(buffer)).ok_or(Error::NotInMemory)
            }
        }
    }

    /// Tries to fill `buffer` with one read; returns whether it did.
    pub(crate) fn try_fill(&self, offset: u64, buffer: &mut [u8], source: ReadSource) -> bool {
        match source {
            ReadSource::Memory => self.file.read_in_memory(offset, buffer),
            ReadSource::Disk => {
                self.file.read_at(offset, buffer).is_ok_and(|got| got == buffer.len())
            }
        }
    }

    /// Reads `count` bytes at `offset`. A premature end of file is reported as corruption.
    pub(crate) fn read_exact(&self, offset: u64, count: usize) -> Result<Bytes, Error> {
        let mut buffer = vec![0u8; count];
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(offset + filled as u64, rest) {
                Ok(0) => return Err(self.corrupt(offset, "the file ends inside a structure")),
                Ok(got) => filled += got,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) if error.get_ref().is_some_and(|cause| cause.is::<BadSector>()) => {
                    return Err(self.corrupt(offset, "a sector is unreadable"));
                }
                Err(error) => return Err(Error::disk("read", &self.name, error)),
            }
        }
        assert!(filled == count, "a read returned more than was asked for");
        Ok(Bytes::from(buffer))
    }

    /// Reads the whole file.
    pub(crate) fn read_all(&self) -> Result<Bytes, Error> {
        let count = usize::try_from(self.len()?)
            .map_err(|_| self.corrupt(0, "the file does not fit in memory"))?;
        self.read_exact(0, count)
    }

    /// Writes all of `bytes` at `offset`.
    pub(crate) fn write_all(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        let mut written = 0;
        while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            match self.file.write_at(offset + written as u64, rest) {
                Ok(0) => {
                    let error = std::io::Error::from(std::io::ErrorKind::WriteZero);
                    return Err(Error::disk("write", &self.name, error));
                }
                Ok(count) => written += count,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(Error::disk("write", &self.name, error)),
            }
        }
        assert!(written == bytes.len(), "a write took more than it was given");
        Ok(())
    }

    /// Cuts the file to `len` bytes.
    pub(crate) fn set_len(&self, len: u64) -> Result<(), Error> {
        self.file.set_len(len).map_err(|error| Error::disk("truncate", &self.name, error))
    }

    /// Makes content and length durable.
    pub(crate) fn sync(&self) -> Result<(), SyncError> {
        self.file.sync_data()
    }

    /// An [`Error::Corrupt`] of this file.
    pub(crate) fn corrupt(&self, offset: u64, what: &'static str) -> Error {
        Error::corrupt(&self.name, offset, what)
    }
}

/// Renames the synced temporary file of `name` into place and makes the name durable.
pub(crate) fn publish(disk: &dyn Disk, name: &str) -> Result<(), Error> {
    disk.rename(&temporary(name), name)
        .map_err(|error| Error::disk("rename", name, error).into_poison())?;
    let unsynced =
        if name == CURRENT { Mutant::CurrentNameNotSynced } else { Mutant::SegmentNameNotSynced };
    if !seeded_bug(unsynced) {
        disk.sync_dir(ROOT)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{FileKind, KINDS};

    #[test]
    fn names_round_trip_and_foreign_names_are_refused() {
        for kind in KINDS {
            for id in [0, 7, 999_999, 1_000_000, u64::MAX] {
                assert_eq!(FileKind::parse(&kind.name(id)), Some((kind, id)));
            }
        }
        for name in ["", "LOCK", "1.wal", "000001.wal.tmp", "+00001.sst", "000001.txt", "x.sst"] {
            assert_eq!(FileKind::parse(name), None, "{name}");
        }
    }
}
