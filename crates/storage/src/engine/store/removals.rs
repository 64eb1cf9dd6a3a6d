//! [`Removals`]: obsolete files, which are deleted when their last reader is done.

use std::io::ErrorKind;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::disk::Disk;
use crate::files::FileKind;
use crate::sstable::Table;
use crate::value_log::ValueFile;

/// Files to unlink.
#[derive(Default)]
pub(crate) struct Removals {
    waiting: Mutex<Vec<Removal>>,
}

/// A file to unlink.
pub(crate) struct Removal {
    name: String,
    held: Held,
}

/// The handle whose reference count shows whether the file is still in use.
enum Held {
    Nothing,
    Table(Arc<Table>),
    Values(Arc<ValueFile>),
}

impl Removal {
    /// A file that no reader has open.
    pub(crate) fn unread(name: String) -> Removal {
        Removal { name, held: Held::Nothing }
    }

    /// A table, kept until no reader holds it.
    pub(super) fn table(table: Arc<Table>) -> Removal {
        Removal { name: FileKind::Table.name(table.meta().file_id), held: Held::Table(table) }
    }

    /// A value file, kept until no reader and no table holds it.
    pub(super) fn values(file: Arc<ValueFile>) -> Removal {
        Removal { name: file.name(), held: Held::Values(file) }
    }

    /// Unlinks the file unless a reader holds it, and evicts a table's cached blocks. Returns whether the file is gone.
    fn try_remove(&self, disk: &dyn Disk) -> bool {
        let is_gone = self.is_free() && unlink(disk, &self.name);
        if is_gone && let Held::Table(table) = &self.held {
            table.evict_blocks();
        }
        is_gone
    }

    fn is_free(&self) -> bool {
        match &self.held {
            Held::Nothing => true,
            Held::Table(table) => Arc::strong_count(table) == 1,
            Held::Values(file) => Arc::strong_count(file) == 1,
        }
    }
}

impl Removals {
    /// Adds files; the next [`sweep`](Removals::sweep) unlinks those that no reader holds.
    pub(crate) fn extend(&self, removals: impl IntoIterator<Item = Removal>) {
        self.waiting.lock().extend(removals);
    }

    /// Number of pending removals.
    pub(crate) fn count(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Unlinks the files that no reader holds. A failure is tried again the next time.
    pub(crate) fn sweep(&self, disk: &dyn Disk) {
        let mut waiting = self.waiting.lock();
        let before = waiting.len();
        waiting.retain(|removal| !removal.try_remove(disk));
        if waiting.len() < before {
            // Sweep again, because dropping a table may have released the last reference to a value file.
            waiting.retain(|removal| !removal.try_remove(disk));
        }
    }
}

/// Removes a file. Returns true if it no longer exists.
pub(crate) fn unlink(disk: &dyn Disk, name: &str) -> bool {
    match disk.remove(name) {
        Ok(()) => true,
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}
