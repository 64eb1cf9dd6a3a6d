//! Finds the rows that replace a different row with the same key, in bounded memory.
//!
//! 1. Each row becomes an [`Entry`] of hashes. Whenever memory is full, the entries are sorted and appended to a temporary file, as a run.
//! 2. A merge of all runs yields the rows of each key together, in the order of the input.
//!
//! Invariant: barring a hash collision, the result is exact.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::time::SystemTime;

use crate::error::Error;
use crate::export::flags_of;
use crate::row::{ExpiringValue, Row};

#[cfg(test)]
mod tests;

/// Entries in memory: 32 MiB.
pub(crate) const RUN_ENTRIES: usize = 1 << 20;

/// Entries that the merge reads from a run at a time: 32 KiB, or a thousandth of the run.
const READ_ENTRIES: usize = 1_024;

/// Two hashes of the key, the row's index, and a hash of its values. Keys need 128 bits: among a billion, 64 would collide in 3% of loads.
type Entry = [u64; 4];

/// The size of an entry in memory and in the file: 4 × 8 = 32 bytes.
const ENTRY_BYTES: usize = size_of::<Entry>();

/// The valid rows of one pass.
pub(crate) struct Repeats {
    hasher: RandomState,
    now: SystemTime,
    rows: u64,
    entries: Vec<Entry>,
    run_entries: usize,
    /// The file of full runs, if there are any, or the reason why one could not be written.
    file: io::Result<Option<File>>,
    runs: usize,
}

/// The rows that replace a different one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replaced {
    pub(crate) rows: u64,
    /// The index of the first among the valid rows.
    pub(crate) first: u64,
}

/// The rest of a run: `buffered`, and then `unread` entries in the file, from `offset`.
struct Run {
    buffered: std::vec::IntoIter<Entry>,
    offset: u64,
    unread: usize,
}

impl Repeats {
    pub(crate) fn new(run_entries: usize, now: SystemTime) -> Self {
        let hasher = RandomState::new();
        Self { hasher, now, rows: 0, entries: Vec::new(), run_entries, file: Ok(None), runs: 0 }
    }

    /// An empty one with the same settings.
    pub(crate) fn fresh(&self) -> Self {
        Self::new(self.run_entries, self.now)
    }

    /// Takes the next row. One that has expired is not written, and replaces nothing.
    pub(crate) fn add(&mut self, row: &Row) {
        let index = self.rows;
        self.rows += 1;
        if row.more.is_some() && row.clone().unexpired(self.now).is_none() {
            return;
        }
        let [high, low] = [0_u8, 1].map(|half| self.hasher.hash_one((half, &row.key)));
        self.entries.push([high, low, index, self.hash_values(row)]);
        if self.entries.len() == self.run_entries {
            self.file = std::mem::replace(&mut self.file, Ok(None))
                .and_then(|file| append_run(file, &mut self.entries).map(Some));
            self.entries.clear();
            self.runs += 1;
        }
    }

    /// `None` if all rows of each key are identical.
    pub(crate) fn finish(self) -> Result<Option<Replaced>, Error> {
        let folder = std::env::temp_dir();
        self.merge().map_err(Error::io(format!(
            "look for repeated keys in {} (TMPDIR names another folder)",
            folder.display()
        )))
    }

    fn hash_values(&self, row: &Row) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        for ExpiringValue { value, value_type, expires_at } in row.values() {
            (value, value_type.name(), flags_of(value_type), expires_at).hash(&mut hasher);
        }
        hasher.finish()
    }

    fn merge(mut self) -> io::Result<Option<Replaced>> {
        let file = self.file?;
        self.entries.sort_unstable();
        let stored = |run| Run {
            buffered: Vec::new().into_iter(),
            offset: run as u64 * (self.run_entries * ENTRY_BYTES) as u64,
            unread: self.run_entries,
        };
        let mut runs: Vec<Run> = (0..self.runs).map(stored).collect();
        runs.push(Run { buffered: self.entries.into_iter(), offset: 0, unread: 0 });
        let mut heads = BinaryHeap::new();
        for (number, run) in runs.iter_mut().enumerate() {
            heads.extend(run.next(file.as_ref())?.map(|entry| Reverse((entry, number))));
        }
        let (mut found, mut previous) = (None, None);
        while let Some(Reverse(([high, low, index, values], number))) = heads.pop() {
            if let Some((key, earlier)) = previous.replace(((high, low), values))
                && key == (high, low)
                && earlier != values
            {
                let Replaced { rows, first } = found.unwrap_or(Replaced { rows: 0, first: index });
                found = Some(Replaced { rows: rows + 1, first: first.min(index) });
            }
            if let Some(run) = runs.get_mut(number) {
                heads.extend(run.next(file.as_ref())?.map(|entry| Reverse((entry, number))));
            }
        }
        Ok(found)
    }
}

impl Run {
    fn next(&mut self, file: Option<&File>) -> io::Result<Option<Entry>> {
        if let (0, 1.., Some(file)) = (self.buffered.len(), self.unread, file) {
            let count = self.unread.min(READ_ENTRIES);
            let mut bytes = vec![0; count * ENTRY_BYTES];
            file.read_exact_at(&mut bytes, self.offset)?;
            let words: Vec<u64> =
                bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
            let entries: Vec<Entry> = words.as_chunks().0.to_vec();
            self.buffered = entries.into_iter();
            self.offset += bytes.len() as u64;
            self.unread -= count;
        }
        Ok(self.buffered.next())
    }
}

/// Sorts `entries`, and appends them to `file`, or to a new one.
fn append_run(file: Option<File>, entries: &mut [Entry]) -> io::Result<File> {
    entries.sort_unstable();
    let mut out = BufWriter::new(file.map_or_else(tempfile::tempfile, Ok)?);
    entries.as_flattened().iter().try_for_each(|word| out.write_all(&word.to_le_bytes()))?;
    Ok(out.into_inner()?)
}
