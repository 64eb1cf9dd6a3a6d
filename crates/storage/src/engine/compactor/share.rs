//! [`SharedUnit`]: one merge cut into pieces that several threads take.
//!
//! Used by the [`Compactor`](super::Compactor). The engine has no threads: those that call `maintain` while a unit runs take
//! pieces of it.
//!
//! 1. The unit's owner offers the pieces; it and every other thread that calls `maintain` take them one by one.
//! 2. The owner waits for the last piece, and commits all of them as one edit.
//!
//! Invariant: every piece has exactly one result, also if the thread that took it panics (the engine is then poisoned).

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::compaction::pick::Inputs;
use crate::compaction::{Job, Piece, PieceOutput, merge_piece};
use crate::engine::health::Health;
use crate::engine::progress::Budget;
use crate::error::Error;
use crate::version::Version;

/// A compaction that is split into key ranges (pieces), which several threads can merge in parallel.
pub(super) struct SharedUnit {
    pub(super) version: Arc<Version>,
    inputs: Inputs,
    pub(super) files_to_empty: BTreeSet<u64>,
    pub(super) budget: Budget,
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
    /// A unit that merges `inputs` of `version` in `pieces`.
    pub(super) fn new(
        version: &Arc<Version>,
        inputs: &Inputs,
        pieces: Vec<Piece>,
        files_to_empty: &BTreeSet<u64>,
        budget: Budget,
    ) -> SharedUnit {
        assert!(!pieces.is_empty());
        SharedUnit {
            version: Arc::clone(version),
            inputs: inputs.clone(),
            files_to_empty: files_to_empty.clone(),
            budget,
            stages: Mutex::new(pieces.iter().map(|_| Stage::Waiting).collect()),
            pieces,
            done: Condvar::new(),
        }
    }

    /// Whether there is more than one piece.
    pub(super) fn is_divided(&self) -> bool {
        self.pieces.len() > 1
    }

    /// Claims an unclaimed piece, if any.
    pub(super) fn take<'a>(&'a self, health: &'a Health) -> Option<TakenPiece<'a>> {
        let mut stages = self.stages.lock();
        let number = stages.iter().position(|stage| matches!(stage, Stage::Waiting))?;
        *stages.get_mut(number)? = Stage::Taken;
        Some(TakenPiece { unit: self, number, health, result: None })
    }

    /// Waits for all pieces; their results, in the order of their keys.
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
    /// Merges the piece.
    pub(super) fn run(mut self, job: &Job<'_>) {
        let unit = self.unit;
        let piece = unit.pieces.get(self.number).expect("there is a stage for each piece");
        self.result = Some(merge_piece(job, &unit.version, &unit.inputs, piece));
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
