//! Reads whose outcome is that of the device, and not of the page cache.
//!
//! The kernel reads ahead into *folios* of up to 2 MiB. One bad sector fails its whole folio, which stays in the cache and fails
//! every later read. The cache also answers while the device is away, and so does the metadata, in which btrfs keeps small files.

use std::io;

use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{Disk, DiskFile, OpenHow};
use crate::error::is_io_failure;
use crate::files::{StoreFile, temporary};
use crate::mutants::{Mutant, seeded_bug};

/// The size of the largest folio. Only whole folios are evicted.
pub(super) const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// The size of the control file: twice the largest block of a file system, which is the most that it stores inline.
const CONTROL_BYTES: u64 = 128 << 10;

/// Reads like [`DiskFile::read_at`], but fails with `EIO` only if the device cannot read one of these pages.
pub(super) fn read_at(file: &dyn DiskFile, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    match file.read_at(offset, buffer) {
        Err(error)
            if is_io_failure(&error)
                && !seeded_bug(Mutant::FailedFolioIsDamage)
                && evict(file, offset, buffer.len() as u64) =>
        {
            file.read_at(offset, buffer)
        }
        outcome => outcome,
    }
}

/// [Evicts](DiskFile::evict) every folio that has some of these bytes.
pub(super) fn evict(file: &dyn DiskFile, offset: u64, bytes: u64) -> bool {
    let first = offset / FOLIO_BYTES_MAX * FOLIO_BYTES_MAX;
    file.evict(first, (offset + bytes).next_multiple_of(FOLIO_BYTES_MAX) - first)
}

/// Creates a file whose first page can only be read from the device, once it is evicted. The file has no name afterwards.
pub(super) fn control_file(disk: &dyn Disk) -> Option<Box<dyn DiskFile>> {
    let name = temporary("CONTROL");
    // A file system may store zeroes as a hole, and compress other patterns until they fit inline.
    let words = (0..CONTROL_BYTES / 8).map(|word| xxh3_64(&word.to_le_bytes()).to_le_bytes());
    let noise: Vec<u8> = words.flatten().collect();
    let is_stored = StoreFile::open(disk, &name, OpenHow::Replace)
        .is_ok_and(|file| file.write_all(0, &noise).is_ok() && file.sync().is_ok());
    let file = disk.open(&name, OpenHow::Read).ok().filter(|_| is_stored);
    // If this fails, the next start removes the file.
    _ = disk.remove(&name);
    file
}
