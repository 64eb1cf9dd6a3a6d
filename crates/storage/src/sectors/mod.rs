//! Tells a bad sector from a disk that fails for a while. Both return `EIO`, but only the first is damage.
//!
//! 1. [`WatchedDisk`] notes each table or value file whose read fails with `EIO`. The read stays an [`Error::Disk`].
//!    Here and below, a read fails only if the device cannot read its own pages (`device.rs`).
//! 2. The engine's owner calls [`Sectors::recheck`] at intervals. The first call finds the file's unreadable pages.
//! 3. Each later call reads them again, between two *control reads* that bypass the page cache. If a control read fails, the file
//!    starts again at step 2.
//! 4. Pages that fail in enough calls are *confirmed*. A failed read of such a page is an [`Error::Corrupt`].
//!
//! Invariant: nothing is confirmed while a store opens, because confirmations are kept only in memory.
//!
//! [`Error::Disk`]: crate::Error::Disk
//! [`Error::Corrupt`]: crate::Error::Corrupt

#[cfg(test)]
mod tests;

mod watched;

mod device;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile, OpenHow};
use crate::error::is_io_failure;
use crate::files::CURRENT;
use crate::mutants::{Mutant, seeded_bug};

pub(crate) use watched::WatchedDisk;

/// The interval at which [`Engine::recheck_reads`](crate::Engine::recheck_reads) is meant to be called.
pub const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The rechecks that a page must fail, while the rest of its file is readable.
const FAILED_RECHECKS: u32 = 3;

/// The rechecks that a file without any readable page must fail. One member of a volume may be resetting, which takes up to 30 s;
/// these take 46 s.
const FAILED_RECHECKS_OF_WHOLE_FILE: u32 = 23;

/// The unit in which the kernel reads without read-ahead, and so in which reads fail.
const PAGE_BYTES: u64 = 4_096;

/// The pages that the search for unreadable ones reads at once: 64 KiB.
const SEARCH_PAGES: u64 = 16;

/// The unreadable pages at which a search stops, since each failed read may take seconds. The next search finds the others.
const PAGES_MAX: usize = 1_024;

/// The maximum number of files that wait for a recheck. Others are noted again by their next read.
const SUSPECTS_MAX: usize = 1_024;

/// The failed reads of one store.
pub(crate) struct Sectors {
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The files with a failed read. `None` until their unreadable pages are found.
    suspects: BTreeMap<String, Option<Suspect>>,
    /// The confirmed pages of each file.
    confirmed: BTreeMap<String, BTreeSet<u64>>,
}

/// The pages of a file that have failed so far.
#[derive(Clone)]
struct Suspect {
    pages: Vec<u64>,
    /// A readable page of the same file, for control reads.
    control: Option<u64>,
    failed_rechecks: u32,
}

/// What a recheck of one file has shown.
enum Verdict {
    /// The file is readable, or gone.
    Cleared,
    /// The disk fails other reads too.
    Inconclusive,
    Failing(Suspect),
}

impl Sectors {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, state: Mutex::default() }
    }

    /// The files with a failed read that is neither cleared nor confirmed yet.
    pub(crate) fn suspects(&self) -> Vec<String> {
        self.state.lock().suspects.keys().cloned().collect()
    }

    /// The files with confirmed pages.
    pub(crate) fn confirmed(&self) -> Vec<String> {
        self.state.lock().confirmed.keys().cloned().collect()
    }

    /// Reads the suspect files again, and returns those with newly confirmed pages. Blocks on disk.
    pub(crate) fn recheck(&self) -> Vec<String> {
        let mut damaged = Vec::new();
        let suspects = self.state.lock().suspects.clone();
        for (name, known) in suspects {
            let verdict = self.examine(&name, known);
            let mut state = self.state.lock();
            state.suspects.remove(&name);
            let suspect = match verdict {
                Verdict::Cleared => continue,
                Verdict::Failing(suspect) if suspect.is_confirmed() => {
                    state.confirmed.entry(name.clone()).or_default().extend(suspect.pages);
                    damaged.push(name);
                    continue;
                }
                Verdict::Failing(suspect) => Some(suspect),
                Verdict::Inconclusive => None,
            };
            state.suspects.insert(name, suspect);
        }
        damaged
    }

    /// Notes a read of `bytes` at `offset` that has failed with `EIO`. Returns whether it includes a confirmed page.
    fn note_failure(&self, file: &str, offset: u64, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let pages = offset / PAGE_BYTES..(offset + bytes).div_ceil(PAGE_BYTES);
        let is_confirmed =
            state.confirmed.get(file).is_some_and(|known| known.range(pages).next().is_some());
        if !is_confirmed && state.suspects.len() < SUSPECTS_MAX {
            state.suspects.entry(file.to_owned()).or_default();
        }
        is_confirmed || seeded_bug(Mutant::ReadErrorIsDamage)
    }

    fn note_removal(&self, file: &str) {
        self.state.lock().confirmed.remove(file);
    }

    fn examine(&self, name: &str, known: Option<Suspect>) -> Verdict {
        let file = match self.disk.open(name, OpenHow::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Verdict::Cleared,
            Err(_) => return Verdict::Inconclusive,
        };
        let Some(mut suspect) = known else {
            // A search confirms nothing, so this check only has to skip most outages, in which it would be slow.
            let current = self.readable_current();
            return current.map_or(Verdict::Inconclusive, |_| self.search(name, &*file));
        };
        let control = suspect.control;
        if !self.is_disk_working(&*file, control) {
            return Verdict::Inconclusive;
        }
        // Two attempts make it unlikely that random failures are taken for a bad sector.
        let count = suspect.pages.len();
        suspect.pages.retain(|page| fails(&*file, *page, 1) && fails(&*file, *page, 1));
        if suspect.pages.is_empty() {
            return Verdict::Cleared;
        }
        // If pages have become readable, the search ran during an outage.
        if suspect.pages.len() < count || !self.is_disk_working(&*file, control) {
            return Verdict::Inconclusive;
        }
        suspect.failed_rechecks += 1;
        Verdict::Failing(suspect)
    }

    /// Finds the unreadable pages of `file` that are not confirmed yet.
    fn search(&self, name: &str, file: &dyn DiskFile) -> Verdict {
        let Ok(bytes) = file.len() else { return Verdict::Inconclusive };
        let confirmed = self.state.lock().confirmed.get(name).cloned().unwrap_or_default();
        let (end, mut first) = (bytes.div_ceil(PAGE_BYTES), 0);
        let mut suspect = Suspect { pages: Vec::new(), control: None, failed_rechecks: 0 };
        while first < end && suspect.pages.len() < PAGES_MAX {
            let pages = first..end.min(first + SEARCH_PAGES);
            let is_readable = confirmed.range(pages.clone()).next().is_none()
                && !fails(file, first, SEARCH_PAGES);
            for page in pages.filter(|page| !confirmed.contains(page)) {
                if !is_readable && fails(file, page, 1) {
                    suspect.pages.push(page);
                } else {
                    suspect.control = Some(page);
                }
            }
            first += SEARCH_PAGES;
        }
        if suspect.pages.is_empty() { Verdict::Cleared } else { Verdict::Failing(suspect) }
    }

    /// Whether the device answers a read of the page `control` of `file`, or else of a file that is written for this purpose.
    fn is_disk_working(&self, file: &dyn DiskFile, control: Option<u64>) -> bool {
        if let Some(page) = control {
            return is_on_device(file, page);
        }
        // Where a cache is in the way, `CURRENT` is too small to prove anything. It only spares a failing disk the write.
        self.readable_current().is_some_and(|current| {
            !device::evict(&*current, 0, PAGE_BYTES)
                || seeded_bug(Mutant::InlineFileIsControl)
                || device::control_file(&*self.disk).is_some_and(|file| is_on_device(&*file, 0))
        })
    }

    fn readable_current(&self) -> Option<Box<dyn DiskFile>> {
        self.disk.open(CURRENT, OpenHow::Read).ok().filter(|file| is_on_device(&**file, 0))
    }
}

impl Suspect {
    fn is_confirmed(&self) -> bool {
        self.failed_rechecks
            >= if self.control.is_some() { FAILED_RECHECKS } else { FAILED_RECHECKS_OF_WHOLE_FILE }
    }
}

/// Whether a page of `file` is readable after its eviction from the page cache.
fn is_on_device(file: &dyn DiskFile, page: u64) -> bool {
    if !seeded_bug(Mutant::ControlReadFromCache) {
        device::evict(file, page * PAGE_BYTES, PAGE_BYTES);
    }
    read_pages(file, page, 1).is_ok() || seeded_bug(Mutant::OutageIsDamage)
}

/// Whether reading `count` pages from `first` fails with `EIO`.
fn fails(file: &dyn DiskFile, first: u64, count: u64) -> bool {
    read_pages(file, first, count).is_err_and(|error| is_io_failure(&error))
}

/// Reads `count` pages from `first`, or up to the end of the file.
fn read_pages(file: &dyn DiskFile, first: u64, count: u64) -> io::Result<()> {
    let mut buffer = vec![0; usize::try_from(count * PAGE_BYTES).unwrap_or(0)];
    let mut filled = 0;
    while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match device::read_at(file, first * PAGE_BYTES + filled as u64, rest) {
            Ok(0) => break,
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
