//! [`Log`] holds the active segment, and [`Durable`] tracks how much of the log has been synced.
//!
//! The log is protected by the writers' lock. The sync state has its own lock, so that syncs can be recorded, and flushes can
//! plan theirs, without the writers' lock.
//!
//! 1. [`Log::append`] adds a record to the active segment. The record stores the durable length at that time.
//! 2. [`Log::roll`] switches to a segment that was prepared in advance, without syncing.
//! 3. [`Log::plan_sync`] and [`Durable::plan_sealed`] list the files to sync, oldest first. [`Durable::confirm`] records each
//!    completed sync.
//!
//! Invariants
//! - A record stores a nonzero durable length only if all earlier segments are durable.
//! - A sealed segment counts as durable only without its padding.
//! - Plans are carried out one at a time (the engine's syncing lock), and a file whose sync failed is never synced again.

use std::sync::Arc;

use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::batch::EncodedBatch;
use crate::disk::SyncError;
use crate::error::Error;
use crate::files::StoreFile;
use crate::mutants::{Mutant, seeded_bug};

use super::format::PADDING;
use super::segment::{Appended, Segment};

/// The log is preallocated with padding only if the padding can hold this many records as large as the last one. For larger
/// records, writing every byte twice costs more than preallocation saves.
const RECORDS_PER_PADDING_MIN: usize = 8;

/// The log of a running engine.
pub(crate) struct Log {
    active: Segment,
    /// The filler bytes that are written after the last record to preallocate file space. Empty if preallocation is off.
    padding: Vec<u8>,
    durable: Arc<Durable>,
}

/// Tracks how much of the log has been synced.
pub(crate) struct Durable {
    marks: Mutex<SyncState>,
}

struct SyncState {
    /// Segments before the active one that are not durable, oldest first.
    sealed: Vec<SyncStep>,
    active_id: u64,
    active_bytes: u64,
}

/// A file to sync.
#[derive(Clone)]
pub(crate) struct SyncStep {
    file_id: u64,
    file: StoreFile,
    /// The segment's length when the sync was planned.
    bytes: u64,
}

impl SyncStep {
    /// Syncs the file.
    pub(crate) fn run(&self) -> Result<(), SyncError> {
        self.file.sync()
    }
}

impl Log {
    /// Creates a log whose only segment is `active`, which must be fully synced.
    pub(crate) fn new(active: Segment) -> Log {
        let (active_id, active_bytes) = (active.file_id(), active.bytes());
        let marks = SyncState { sealed: Vec::new(), active_id, active_bytes };
        Log { active, padding: Vec::new(), durable: Arc::new(Durable { marks: Mutex::new(marks) }) }
    }

    /// Extends segments by `padding_bytes` at a time while records are small. Syncing a file that has not grown needs no commit
    /// of the file system's journal. Use this only if every record is synced before the next call.
    pub(crate) fn preallocating(self, padding_bytes: usize) -> Log {
        Log { padding: vec![PADDING; padding_bytes], ..self }
    }

    /// Appends the operations of all `batches` as one record. A single large batch is moved instead of copied. See
    /// [`Segment::append`].
    pub(crate) fn append(
        &mut self,
        batches: &mut [EncodedBatch],
        operations: u32,
    ) -> Result<Appended, Error> {
        let vouched = self.durable.vouched_bytes(self.active.file_id());
        let whole = match batches {
            [only] => only.take_long_record(),
            _ => None,
        };
        let appended = match whole {
            Some(record) => self.active.append_record(record, operations, vouched),
            None => {
                let encoded = batches.iter().map(EncodedBatch::operations);
                self.active.append(encoded, operations, vouched)
            }
        }?;
        if appended.operations.len() <= self.padding.len() / RECORDS_PER_PADDING_MIN {
            self.active.preallocate(&self.padding)?;
        }
        Ok(appended)
    }

    /// Ends the active segment and continues the log in `next`, which must be empty and already have its final file name.
    pub(crate) fn roll(&mut self, mut next: Segment) -> Result<(), Error> {
        assert!(next.file_id() > self.active.file_id(), "segments are in order of their ids");
        let is_trimmed = self.active.trim()? && !seeded_bug(Mutant::TrimNotSynced);
        next.begin_after(self.active.sequence_last());
        let last = std::mem::replace(&mut self.active, next);
        let mut marks = self.durable.marks.lock();
        assert!(marks.active_id == last.file_id());
        let is_unsynced = is_trimmed || marks.active_bytes < last.bytes();
        if is_unsynced && !seeded_bug(Mutant::SealedSegmentForgotten) {
            marks.sealed.push(step(&last));
        }
        marks.active_id = self.active.file_id();
        marks.active_bytes = self.active.bytes();
        Ok(())
    }

    /// Makes the next record follow `sequence`. The active segment must be empty, and the manifest must name it as the log's
    /// start.
    pub(crate) fn skip_to(&mut self, sequence: u64) {
        self.active.skip_to(sequence);
    }

    /// The syncs needed, in order, to make all appended records durable.
    pub(crate) fn plan_sync(&self) -> SmallVec<SyncStep, 1> {
        let marks = self.durable.marks.lock();
        let mut steps = SmallVec::from(marks.sealed.as_slice());
        if marks.active_bytes < self.active.bytes() {
            steps.push(step(&self.active));
        }
        steps
    }

    /// The segment that takes writes.
    pub(crate) fn active(&self) -> &Segment {
        &self.active
    }

    /// The log's sync state.
    pub(crate) fn durable(&self) -> &Arc<Durable> {
        &self.durable
    }
}

impl Durable {
    /// The syncs needed to make sealed segment `file_id` and all earlier ones durable.
    pub(crate) fn plan_sealed(&self, file_id: u64) -> Vec<SyncStep> {
        let marks = self.marks.lock();
        assert!(file_id < marks.active_id, "the segment is sealed");
        marks.sealed.iter().filter(|step| step.file_id <= file_id).cloned().collect()
    }

    /// Returns how many bytes of the active segment are not synced yet, given its current length in `bytes`.
    pub(crate) fn unsynced_bytes(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.marks.lock().active_bytes)
    }

    /// Whether `step` can be skipped, because another thread has synced its bytes since it was planned.
    pub(crate) fn covers(&self, step: &SyncStep) -> bool {
        let marks = self.marks.lock();
        if marks.active_id == step.file_id {
            return marks.active_bytes >= step.bytes;
        }
        marks.sealed.iter().all(|unsynced| unsynced.file_id != step.file_id)
    }

    /// Records that `step` has completed.
    pub(crate) fn confirm(&self, step: &SyncStep) {
        let mut marks = self.marks.lock();
        if marks.active_id == step.file_id {
            marks.active_bytes = marks.active_bytes.max(step.bytes);
        }
        marks
            .sealed
            .retain(|unsynced| unsynced.file_id != step.file_id || unsynced.bytes > step.bytes);
    }

    /// The durable length to store in the next record of active segment `file_id`; 0 if an earlier segment is not durable.
    fn vouched_bytes(&self, file_id: u64) -> u64 {
        let marks = self.marks.lock();
        debug_assert!(marks.active_id == file_id);
        if seeded_bug(Mutant::RecordsVouchForNothing) {
            return 0;
        }
        let all_durable = marks.sealed.is_empty() || seeded_bug(Mutant::UnsyncedVouchedFor);
        if all_durable { marks.active_bytes } else { 0 }
    }
}

fn step(segment: &Segment) -> SyncStep {
    SyncStep { file_id: segment.file_id(), file: segment.file().clone(), bytes: segment.bytes() }
}
