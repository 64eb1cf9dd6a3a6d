//! Decides which value files to empty: a pure function of their sizes.
//!
//! Called when no compaction is due.
//!
//! 1. A file's garbage is its size minus the space that a copy of its live values and their keys would take.
//! 2. When total garbage exceeds a threshold, the files with the highest garbage ratio are chosen until the remainder is below
//!    half the threshold. The threshold is higher under write load, because a file that waits accumulates more garbage and is
//!    then cheaper to copy.
//! 3. Emptying means to rewrite every table below level 0 that points into them; values are copied in key order. Level 0
//!    is left alone: it is merged down soon enough.
//! 4. A file is freed only after all those tables are rewritten, so free disk space limits how many are emptied together.
//!
//! Invariant: unless the disk is full, a file is chosen only if emptying it gains at least [`GARBAGE_PERCENT_OF_FILE`] of its
//! bytes.
//!
//! Source: the cost-benefit cleaning of Rosenblum and Ousterhout, "The Design and Implementation of a Log-Structured File
//! System", 1992, reduced to the benefit: all files are about equally old in a store of hashed keys.

use std::collections::{BTreeMap, BTreeSet};

/// The percentage of garbage in value files at which an idle store starts to empty them. Together with the tables (about 4 % with
/// 1 KiB values), this keeps disk use below 1.2 times the live bytes.
const GARBAGE_PERCENT_CALM: u64 = 12;

/// The percentage of garbage in value files at which a store under write load starts to empty them. This keeps disk use below
/// about 1.5 times the live bytes.
const GARBAGE_PERCENT_BUSY: u64 = 30;

/// Minimum garbage percentage for a file to be worth emptying. At 10 %, nine bytes are copied to free one.
const GARBAGE_PERCENT_OF_FILE: u64 = 10;

/// The percentage of garbage in value files at which a reclamation pass, which follows many deletions, empties them.
const GARBAGE_PERCENT_RECLAIM: u64 = 2;

/// Minimum garbage percentage for a file to be worth emptying when the disk is full. A newly relocated file has far less garbage,
/// so it is not chosen again.
const GARBAGE_PERCENT_OF_FILE_FULL: u64 = 2;

/// Fixed overhead that does not count as garbage: the file header and one record header.
const FILE_OVERHEAD_BYTES: u64 = 64;

/// The sizes of a value file, used to choose the files to empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileShape {
    /// The file size, in bytes.
    pub(crate) bytes: u64,
    /// Bytes that a copy of its live values would take.
    pub(crate) live_bytes: u64,
}

impl FileShape {
    fn garbage(self) -> u64 {
        self.bytes.saturating_sub(self.live_bytes + FILE_OVERHEAD_BYTES)
    }
}

/// Whether the store is under write load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Writes are arriving, so optional background work should wait.
    Busy,
    /// There were no recent writes.
    Calm,
}

/// How much copying is justified to free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Ordinary maintenance.
    Routine(Demand),
    /// A reclamation pass is freeing the space of deleted data.
    Reclaim,
    /// The disk is full, or nearly so.
    Full,
}

/// Selects the files to relocate, highest garbage ratio first; none if there is little garbage.
pub(crate) fn choose_files(files: &BTreeMap<u64, FileShape>, urgency: Urgency) -> Vec<u64> {
    let (percent_start, percent_of_file) = match urgency {
        Urgency::Routine(Demand::Busy) => (GARBAGE_PERCENT_BUSY, GARBAGE_PERCENT_OF_FILE),
        Urgency::Routine(Demand::Calm) => (GARBAGE_PERCENT_CALM, GARBAGE_PERCENT_OF_FILE),
        Urgency::Reclaim => (GARBAGE_PERCENT_RECLAIM, GARBAGE_PERCENT_OF_FILE),
        Urgency::Full => (0, GARBAGE_PERCENT_OF_FILE_FULL),
    };
    let all: u64 = files.values().map(|file| file.bytes).sum();
    let mut garbage: u64 = files.values().map(|file| file.garbage()).sum();
    let mut chosen = Vec::new();
    if garbage * 100 <= all * percent_start {
        return chosen;
    }
    let mut by_share: Vec<_> = files.iter().filter(|(_, file)| file.bytes > 0).collect();
    by_share.sort_by_key(|(id, file)| {
        (std::cmp::Reverse(u128::from(file.garbage()) * 1_000 / u128::from(file.bytes)), **id)
    });
    for (file_id, file) in by_share {
        let worth_it = file.garbage() * 100 >= file.bytes * percent_of_file;
        if garbage * 200 <= all * percent_start || !worth_it {
            break;
        }
        garbage -= file.garbage();
        chosen.push(*file_id);
    }
    debug_assert!(chosen.len() <= files.len());
    chosen
}

/// The first files of `chosen` whose live values take at most `bytes_max` in all; at least one.
pub(crate) fn limit_files(
    files: &BTreeMap<u64, FileShape>,
    chosen: &[u64],
    bytes_max: u64,
) -> BTreeSet<u64> {
    let mut bytes = 0;
    let fitting = chosen.iter().take_while(|file_id| {
        bytes += files.get(file_id).map_or(0, |file| file.live_bytes);
        bytes <= bytes_max
    });
    fitting.chain(chosen.first()).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::{Demand, FileShape, Urgency, choose_files};

    /// Returns the ids of the files chosen from `files`, which are pairs of total and live size in KiB, numbered from 1.
    fn choose(files: &[(u64, u64)], demand: Demand) -> Vec<u64> {
        let shapes = files
            .iter()
            .map(|(bytes, live)| FileShape { bytes: *bytes * 1_024, live_bytes: *live * 1_024 });
        let mut chosen = choose_files(&(1..).zip(shapes).collect(), Urgency::Routine(demand));
        chosen.sort_unstable();
        chosen
    }

    /// A test case: its name, the total and live size of each file, and the ids of the files that should be chosen.
    type Case = (&'static str, &'static [(u64, u64)], &'static [u64]);

    #[test]
    fn table_of_choices() {
        let cases: [Case; 7] = [
            ("no file", &[], &[]),
            ("no garbage", &[(100, 100), (100, 99)], &[]),
            ("just below the start", &[(100, 88), (100, 88)], &[]),
            ("the worst first, until little is left", &[(100, 90), (100, 20), (100, 95)], &[2]),
            ("counted twice while a table is trimmed", &[(100, 150), (100, 10)], &[2]),
            ("all, if all are bad", &[(100, 50), (100, 40)], &[1, 2]),
            ("the last bytes are not worth a copy", &[(100, 89), (100, 91), (100, 81)], &[1, 3]),
        ];
        for (name, files, expected) in cases {
            assert_eq!(choose(files, Demand::Calm), expected, "{name}");
        }
    }
    #[test]
    fn under_load_files_wait_until_copying_them_gains_more() {
        let files = [(100, 75), (100, 80)];
        assert_eq!(choose(&files, Demand::Calm), [1, 2]);
        assert_eq!(choose(&files, Demand::Busy), []);
        assert_eq!(choose(&[(100, 30), (100, 80)], Demand::Busy), [1]);
    }
}
