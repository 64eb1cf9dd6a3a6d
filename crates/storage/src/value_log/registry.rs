//! [`ValueFiles`]: the registry of open value files.
//!
//! Owned by the engine. Used when a table is opened, never on the read path.
//!
//! Invariant: at most one [`ValueFile`] per id is open, so its reference count shows whether the file is in use.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::disk::Disk;
use crate::error::Error;

use super::dictionary::Dictionaries;
use super::file::{ValueFile, ValueKind};

/// The open value files of a store.
#[derive(Default)]
pub(crate) struct ValueFiles {
    open: Mutex<BTreeMap<u64, Weak<ValueFile>>>,
    dictionaries: Arc<Dictionaries>,
}

impl ValueFiles {
    pub(crate) fn dictionaries(&self) -> &Arc<Dictionaries> {
        &self.dictionaries
    }

    /// Returns the file, opening it if necessary. Ids are unique across kinds, so a kind mismatch means that a table is corrupt.
    pub(crate) fn open(
        &self,
        disk: &dyn Disk,
        kind: ValueKind,
        file_id: u64,
    ) -> Result<Arc<ValueFile>, Error> {
        let mut open = self.open.lock();
        if let Some(file) = open.get(&file_id).and_then(Weak::upgrade) {
            if file.kind() != kind {
                let what = "tables disagree about the kind of the value file";
                return Err(Error::corrupt(&kind.file_kind().name(file_id), 0, what));
            }
            return Ok(file);
        }
        let file = ValueFile::open(disk, kind, file_id, &self.dictionaries)?;
        assert!(file.file_id() == file_id);
        if open.len().is_power_of_two() {
            // Prune dead entries only occasionally, so that opening a store with many files is not quadratic.
            open.retain(|_, file| file.strong_count() > 0);
        }
        open.insert(file_id, Arc::downgrade(&file));
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::{ValueFiles, ValueKind};
    use crate::disk::{Disk, OpenHow, RealDisk};
    use crate::error::Error;

    #[test]
    fn a_file_of_two_kinds_is_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(dir.path());
        for kind in [ValueKind::Segment, ValueKind::Values] {
            disk.open(&kind.file_kind().name(7), OpenHow::Create).unwrap();
        }
        let files = ValueFiles::default();
        let segment = files.open(&disk, ValueKind::Segment, 7).unwrap();
        let other = files.open(&disk, ValueKind::Values, 7);
        assert!(matches!(other, Err(Error::Corrupt { file, .. }) if file == "000007.vlog"));
        assert_eq!(segment.kind(), ValueKind::Segment);
    }
}
