//! [`Expunge`]: a reclamation pass that leaves no byte of deleted data in any file, whatever that costs.
//!
//! 1. [`Engine::begin_expunge`] seals the memtable and syncs the log.
//! 2. [`Engine::maintain`] merges all levels, then rewrites every older table and value file (`compactor/expunge.rs`).
//! 3. [`Engine::poll_expunge`] replaces the manifest, checks that the old files have left the directory, and syncs it.
//!
//! Invariants
//! - The engine stores nothing about the pass. The caller stores an [`Expunge`], which describes only durable progress.
//! - Resuming from an earlier value of the same pass repeats work, but skips none.

use crate::engine::Engine;
use crate::engine::compactor::{Horizon, Pass, Sweep};
use crate::error::Error;
use crate::files::{FileKind, ROOT, final_name};
use crate::version::LEVELS;

/// The first word of an [`Expunge`] that is merging. The others are the sequence number and the level.
const MERGING: u64 = 1;

/// The first word of an [`Expunge`] that is rewriting files. The others are the sequence number and the floor of file ids.
const REWRITING: u64 = 2;

/// The first word of a completed [`Expunge`]. The others are as for [`REWRITING`].
const DONE: u64 = 3;

/// The progress of a pass that removes all traces of deleted data from the store's files. It contains no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expunge {
    words: [u64; 3],
}

impl Expunge {
    /// The form to store. It is stable across releases.
    pub fn to_words(self) -> [u64; 3] {
        self.words
    }

    /// The inverse of [`to_words`](Expunge::to_words). Resuming from words that it did not produce starts the pass again.
    pub fn from_words(words: [u64; 3]) -> Self {
        Self { words }
    }

    /// Whether the pass is complete: no file holds any part of an entry that was deleted, overwritten or dropped before it began.
    pub fn is_done(self) -> bool {
        matches!(self.words, [DONE, ..])
    }

    fn of(pass: &Pass) -> Self {
        Self::from_words(match pass {
            Pass::Sealing => [MERGING, 0, 0],
            Pass::Merging(sweep) => [MERGING, sweep.sequence, sweep.level as u64],
            Pass::Rewriting(horizon) | Pass::Finishing(horizon) => {
                [REWRITING, horizon.sequence, horizon.floor]
            }
            Pass::Done(horizon) => [DONE, horizon.sequence, horizon.floor],
        })
    }
}

impl Engine {
    /// Starts an expunge pass, replacing a running one. [`maintain`](Engine::maintain) does the work, and
    /// [`poll_expunge`](Engine::poll_expunge) completes it.
    ///
    /// Cost: seals the memtable and syncs the log. The pass rewrites every value file once, and every table at least once.
    ///
    /// # Errors
    /// No pass was started: [`Error::Closed`], [`Error::Overloaded`], [`Error::Disk`], [`Error::Poisoned`].
    pub fn begin_expunge(&self) -> Result<Expunge, Error> {
        let pass = self.seal_for_expunge()?;
        let begun = Expunge::of(&pass);
        *self.compactor.expunge.lock() = Some(pass);
        Ok(begun)
    }

    /// Continues a stored pass of this store. Call it after opening, before any write or maintenance. `pass` may be older than the
    /// real progress. Has no effect if it is done.
    pub fn resume_expunge(&self, pass: Expunge) {
        let is_written = |sequence: u64| sequence <= self.store.tree.sequence_visible();
        let resumed = match pass.words {
            [DONE, ..] => return,
            [MERGING, sequence, level] if is_written(sequence) => usize::try_from(level)
                .ok()
                .filter(|level| (1..LEVELS).contains(level))
                .map_or(Pass::Sealing, |level| Pass::Merging(Sweep::new(sequence, level))),
            [REWRITING, sequence, floor]
                if is_written(sequence) && floor <= self.store.file_ids.next() =>
            {
                Pass::Rewriting(Horizon { sequence, floor })
            }
            // The words are unknown, or ahead of this store, which may have been erased since.
            _ => Pass::Sealing,
        };
        *self.compactor.expunge.lock() = Some(resumed);
    }

    /// Advances the pass and returns its progress, or `None` if none was begun or resumed. Call it about once a second, and store
    /// the result when it changes.
    ///
    /// The pass waits for snapshots and ingestions that hold old files, and for the repair of damaged and quarantined files.
    ///
    /// Cost: no I/O, except to seal the memtable after a restart, and at the end to list the directory and replace the manifest.
    /// Never waits for a compaction.
    ///
    /// # Errors
    /// [`Error::Disk`], [`Error::Overloaded`]: try again later. [`Error::Closed`], [`Error::Poisoned`]: stop.
    pub fn poll_expunge(&self) -> Result<Option<Expunge>, Error> {
        let seen = self.compactor.expunge.lock().clone();
        let next = match seen {
            Some(Pass::Sealing) => Some(self.seal_for_expunge()?),
            Some(Pass::Finishing(horizon)) => {
                self.finish_expunge(horizon)?.then_some(Pass::Done(horizon))
            }
            _ => None,
        };
        let mut pass = self.compactor.expunge.lock();
        // Another thread may have begun a new pass in the meantime.
        if next.is_some() && *pass == seen {
            *pass = next;
        }
        Ok(pass.as_ref().map(Expunge::of))
    }

    /// The size of the files that the pass still has to rewrite. It can be 0 while the pass waits to finish.
    pub fn expunge_bytes_left(&self) -> u64 {
        let pass = self.compactor.expunge.lock().clone();
        pass.map_or(0, |pass| pass.bytes_left(&self.store.tree.version()))
    }

    fn seal_for_expunge(&self) -> Result<Pass, Error> {
        let sequence = self.with_reserve(|| self.writer.seal_active())?;
        // Otherwise a power loss could undo deletions that the pass covers.
        self.writer.sync()?;
        Ok(Pass::Merging(Sweep::new(sequence, 0)))
    }

    /// Replaces the manifest once all other old files are gone. Returns whether the directory is durably free of old files.
    fn finish_expunge(&self, horizon: Horizon) -> Result<bool, Error> {
        let store = &*self.store;
        store.health.check_writable()?;
        if !horizon.is_clear(&store.tree.version()) || self.has_old_files(horizon)? {
            return Ok(false);
        }
        // The manifest's earlier edits name the first and last keys of removed tables.
        self.with_reserve(|| store.renew_manifest())?;
        if self.has_old_files(horizon)? {
            return Ok(false);
        }
        store.health.settle(store.disk.sync_dir(ROOT).map_err(Error::from))?;
        Ok(true)
    }

    /// Removes obsolete files, and returns whether a second manifest or a data file below the floor remains.
    fn has_old_files(&self, horizon: Horizon) -> Result<bool, Error> {
        let store = &*self.store;
        store.sweep();
        let log_start = store.tree.load().memtables().map(|memtable| memtable.segment_id()).min();
        let names = store.disk.list(ROOT);
        let names = names.map_err(|error| Error::disk("list", "the directory", error))?;
        let mut manifests = 0;
        for (kind, file_id) in names.iter().filter_map(|name| FileKind::parse(final_name(name))) {
            match kind {
                FileKind::Manifest => manifests += 1,
                // The writes that the pass covers are flushed, so the live log and its spare segment hold only later ones.
                FileKind::Segment if Some(file_id) >= log_start => {}
                _ if file_id < horizon.floor => return Ok(true),
                _ => {}
            }
        }
        Ok(manifests > 1)
    }
}
