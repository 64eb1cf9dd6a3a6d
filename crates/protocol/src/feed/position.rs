//! A point in one node's sequence of writes.

use serde::{Deserialize, Serialize};

use crate::directory::Progress;
use crate::mutants::{Mutant, seeded_bug};

/// A sequence number, with the data directory and the process that it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The generation of the data directory, which a refill increases.
    pub generation: u64,
    /// The directory, the process and the sequence number, which need not be durable.
    pub progress: Progress,
}

impl Position {
    /// Converts this position to a sequence number on a node whose process began at `start`. Later writes have higher numbers.
    ///
    /// A crash may lose unsynced writes, whose numbers are then reused. `start` shows how many writes of the previous process
    /// survived, but nothing about earlier processes. Their positions resolve to 0, so that all keys are listed again.
    pub fn resolve(&self, start: &Self) -> u64 {
        let Progress { directory, starts, boot, sequence } = self.progress;
        let is_same = directory == start.progress.directory && self.generation == start.generation;
        if !is_same {
            return if seeded_bug(Mutant::GenerationIgnored) { sequence } else { 0 };
        }
        let resolved = match start.progress.starts.checked_sub(starts) {
            _ if seeded_bug(Mutant::UnsyncedPosition) => sequence,
            Some(0) if boot == start.progress.boot => sequence,
            Some(1) => sequence.min(start.progress.sequence),
            _ => 0,
        };
        debug_assert!(resolved <= sequence, "doubt only lists more keys");
        resolved
    }
}
