//! The recent starts of a data directory, which show whether it still has the writes below a position.
//!
//! A restored copy lacks the starts after it was taken, and reuses their numbers for other processes. A snapshot of a running node
//! has the start, but its next one begins at a lower sequence number than the process had reached.
//!
//! Invariant (I55): a crash or a completed refill is never reported as [`Continuity::RolledBack`].
//!
//! Source: `docs/internals/decisions/0074-feeds-and-rollbacks.md`.

use serde::{Deserialize, Serialize};

use super::position::Position;
use crate::directory::Progress;
use crate::mutants::{Mutant, seeded_bug};

/// The maximum number of node starts in the history. At 36 bytes each, they fit in one page of the metadata.
pub(super) const STARTS_MAX: usize = 100;

/// The recent starts of one data directory, oldest first. Those of older releases are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartHistory {
    starts: Vec<(Progress, SyncMode)>,
}

/// When a process syncs its writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SyncMode {
    /// Writes are synced before they can be read, so the process's positions survive a crash.
    Always,
    /// Writes are synced periodically, after they become readable.
    Periodic,
}

/// Whether a node still has the writes that a feed has already read from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Continuity {
    /// Nothing indicates that the node's data directory was rolled back.
    Intact,
    /// The node may have lost writes that other replicas still have. The feed's cursor expires only if a quorum reports this.
    Doubtful,
    /// The node runs on an older copy of its data directory, which its peers have accepted. This expires a cursor.
    RolledBack,
}

impl StartHistory {
    /// Adds a start, and forgets those of other directories.
    pub fn push(&mut self, start: Progress, mode: SyncMode) {
        self.starts.retain(|(earlier, _)| earlier.directory == start.directory);
        self.starts.push((start, mode));
        self.starts.drain(..self.starts.len().saturating_sub(STARTS_MAX));
    }

    /// Like [`Position::resolve`], but across all recorded starts. The running process began at `current`.
    pub fn resolve(&self, position: &Position, current: &Position) -> u64 {
        if self.is_foreign(&position.progress) {
            return 0;
        }
        let progress = self.start_after(&position.progress).unwrap_or(current.progress);
        position.resolve(&Position { progress, ..*current })
    }

    /// Checks whether this node still has the writes up to `position`. `current` is where the running process started.
    pub fn continuity(&self, position: &Position, current: &Position) -> Continuity {
        let seen = &position.progress;
        if seen.directory != current.progress.directory
            || seen.boot == current.progress.boot
            || seeded_bug(Mutant::RollbackIgnored)
        {
            return Continuity::Intact;
        }
        let is_refilled = current.generation > position.generation;
        let restored = if is_refilled { Continuity::Doubtful } else { Continuity::RolledBack };
        let Some(next) = self.start_after(seen).filter(|_| !self.is_foreign(seen)) else {
            return restored;
        };
        let is_behind = next.sequence < seen.sequence;
        match self.start_of(seen) {
            Some((_, SyncMode::Always)) if is_behind => restored,
            _ if is_behind => Continuity::Doubtful,
            // The history is full, so the position's start may have been evicted, and a rollback cannot be ruled out.
            None if self.starts.len() == STARTS_MAX => Continuity::Doubtful,
            _ => Continuity::Intact,
        }
    }

    /// Whether the history records a different process under the start count of `seen`. That happens after the data directory was
    /// restored from an older copy.
    fn is_foreign(&self, seen: &Progress) -> bool {
        self.start_of(seen).is_some_and(|(start, _)| start.boot != seen.boot)
    }

    fn start_of(&self, seen: &Progress) -> Option<&(Progress, SyncMode)> {
        self.starts.iter().find(|(start, _)| start.starts == seen.starts)
    }

    fn start_after(&self, seen: &Progress) -> Option<Progress> {
        self.starts.iter().map(|(start, _)| *start).find(|start| start.starts > seen.starts)
    }
}
