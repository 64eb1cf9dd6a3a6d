//! [`SortedFiles`]: the sorted value files of one ingestion or unit of work, one for each dictionary (decision 0088).
//!
//! Invariant: a value that comes with its compressed form is compressed again only if it would need a file beyond the limit.

use super::packed::Unpacked;
use super::sorted::SortedWriter;
use crate::entry::Pointer;
use crate::error::Error;

/// Sorted value files that are written side by side.
pub(crate) struct SortedFiles {
    files: Vec<SortedWriter>,
    files_max: usize,
}

impl SortedFiles {
    pub(crate) fn new(files_max: usize) -> Self {
        Self { files: Vec::new(), files_max }
    }

    /// Appends `value`. If it is already compressed, it goes to the file with the same dictionary where possible. Other values
    /// are compressed into the first file. `create` is called if a new file is needed.
    pub(crate) fn append(
        &mut self,
        value: &Unpacked,
        create: impl FnOnce() -> Result<SortedWriter, Error>,
    ) -> Result<Pointer, Error> {
        let found: Option<usize> = self.files.iter().position(|file| file.suits(value));
        let index = found.unwrap_or(self.files.len() % self.files_max);
        if index == self.files.len() {
            self.files.push(create()?);
        }
        self.files.get_mut(index).expect("it was found or added").append_unpacked(value)
    }

    /// The number of values in the unfinished files that were encoded, rather than copied in their compressed form.
    pub(crate) fn encoded_values(&self) -> u64 {
        self.files.iter().map(SortedWriter::encoded_values).sum()
    }

    /// See [`SortedWriter::sync_records`].
    pub(crate) fn sync_records(&mut self) -> Result<(), Error> {
        self.files.iter_mut().try_for_each(SortedWriter::sync_records)
    }

    /// Completes and syncs the files, and returns their total length.
    pub(crate) fn finish(&mut self) -> Result<u64, Error> {
        self.files.drain(..).map(SortedWriter::finish).sum()
    }
}
