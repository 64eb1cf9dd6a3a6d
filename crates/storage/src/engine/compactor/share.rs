//! [`SharedUnit`]: one merge or relocation cut into pieces that several threads take.
//!
//! Used by the [`Compactor`]. The engine has no threads: those that call `maintain` or `help` while a unit
//! runs take pieces of it.
//!
//! 1. The unit's owner offers the pieces; it and those threads take them one by one.
//! 2. The owner waits for the last piece, and commits all of them as one edit.
//!
//! Invariant: every piece has exactly one result, also if the thread that took it panics (the engine is then poisoned).

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use super::Compactor;
use super::stage::{Frames, SharedStaging, StagedReading};
use crate::compaction::pick::Inputs;
use crate::compaction::{
    Job, Outcome, Piece, PieceOutput, TableAt, combine, combine_relocation, merge_piece,
    relocate_piece,
};
use crate::engine::health::Health;
use crate::engine::progress::Budget;
use crate::error::Error;
use crate::version::Version;

/// The kind of work that is shared between threads, with its inputs.
pub(super) enum Task {
    Merge(Inputs),
    /// A relocation that begins with this table.
    Relocate(TableAt, SharedStaging, Frames),
}

/// A unit that is split into key ranges (pieces), which several threads can run in parallel.
pub(super) struct SharedUnit {
    version: Arc<Version>,
    task: Task,
    files_to_empty: BTreeSet<u64>,
    budget: Budget,
    pieces: Vec<Piece>,
    stages: Mutex<Vec<Stage>>,
    /// Notified when a piece is done.
    done: Condvar,
}

/// The state of a piece.
enum Stage {
    Waiting,
    Taken,
    Done(Result<PieceOutput, Error>),
}

impl SharedUnit {
    /// Prepares `task` to run on the tables of `version`, split into the key ranges in `pieces`.
    pub(super) fn new(
        version: &Arc<Version>,
        task: Task,
        pieces: Vec<Piece>,
        files_to_empty: &BTreeSet<u64>,
        budget: Budget,
    ) -> SharedUnit {
        assert!(!pieces.is_empty());
        SharedUnit {
            version: Arc::clone(version),
            task,
            files_to_empty: files_to_empty.clone(),
            budget,
            stages: Mutex::new(pieces.iter().map(|_| Stage::Waiting).collect()),
            pieces,
            done: Condvar::new(),
        }
    }

    /// The number of pieces that other threads can take while the owner runs one.
    pub(super) fn spare_pieces(&self) -> usize {
        self.pieces.len() - 1
    }

    /// Combines the results of all pieces, given in key order.
    pub(super) fn combine(&self, parts: Vec<PieceOutput>) -> Outcome {
        match &self.task {
            Task::Merge(inputs) => combine(&self.version, inputs, parts),
            Task::Relocate(first, ..) => {
                combine_relocation(&self.version, *first, &self.files_to_empty, parts)
            }
        }
    }

    /// Claims an unclaimed piece, if any.
    pub(super) fn take<'a>(&'a self, health: &'a Health) -> Option<TakenPiece<'a>> {
        let mut stages = self.stages.lock();
        let number = stages.iter().position(|stage| matches!(stage, Stage::Waiting))?;
        *stages.get_mut(number)? = Stage::Taken;
        Some(TakenPiece { unit: self, number, health, result: None })
    }

    /// Waits until all pieces are done, and returns their results in key order.
    pub(super) fn wait(&self) -> Vec<Result<PieceOutput, Error>> {
        let mut stages = self.stages.lock();
        while stages.iter().any(|stage| matches!(stage, Stage::Taken)) {
            self.done.wait(&mut stages);
        }
        let results = stages.drain(..).map(|stage| match stage {
            Stage::Done(result) => result,
            Stage::Waiting | Stage::Taken => unreachable!("every piece was waited for"),
        });
        results.collect()
    }
}

/// A piece that a thread has claimed. Dropping it publishes the result.
pub(super) struct TakenPiece<'a> {
    unit: &'a SharedUnit,
    number: usize,
    health: &'a Health,
    result: Option<Result<PieceOutput, Error>>,
}

impl TakenPiece<'_> {
    /// Writes the output files of the piece.
    pub(super) fn run(mut self, compactor: &Compactor) {
        let unit = self.unit;
        let piece = unit.pieces.get(self.number).expect("there is a stage for each piece");
        let (staging, frames) = match &unit.task {
            Task::Merge(_) => (None, Frames::Renew),
            Task::Relocate(_, staging, frames) => (Some(staging.read()), *frames),
        };
        let values = StagedReading {
            staging: staging.as_deref().and_then(Option::as_ref),
            piece: self.number,
            frames,
            reading: compactor.store.reading(&unit.version),
        };
        let mut job: Job<'_> = compactor.job(&values.reading, &unit.files_to_empty, unit.budget);
        job.context.values = &values;
        self.result = Some(match &unit.task {
            Task::Merge(inputs) => merge_piece(&job, &unit.version, inputs, piece),
            Task::Relocate(first, ..) => relocate_piece(&job, &unit.version, *first, piece),
        });
    }
}

impl Drop for TakenPiece<'_> {
    fn drop(&mut self) {
        let result = self.result.take().unwrap_or_else(|| {
            let cause = "a thread panicked during a compaction";
            self.health.poison(cause);
            Err(Error::Poisoned { cause: cause.to_owned() })
        });
        if let Some(stage) = self.unit.stages.lock().get_mut(self.number) {
            *stage = Stage::Done(result);
        }
        self.unit.done.notify_all();
    }
}
