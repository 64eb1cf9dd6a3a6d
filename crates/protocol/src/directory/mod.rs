//! Data directories: which one is a node's, and whether it has kept all that it once acknowledged.
//!
//! A node is known by its name, but what it promised lies in its data directory. That may be emptied, replaced by an older
//! copy, or copied to a second machine. No directory can tell by itself, so the other nodes remember it:
//!
//! 1. On every new connection a node presents its directory ([`Presented`]).
//! 2. The other one compares that with what it remembers, durably, of the node's directory ([`Remembered::judge`]).
//! 3. A directory that another node finds [`Outdated`](Verdict::Outdated) answers no reads until it has caught up with the
//!    other replicas ([`ServingState::Filling`]). Then it takes a greater *generation*, which overrules what was remembered.
//! 4. Once another directory was let in, the one before it is outdated, too, should it come back.
//!
//! Invariants
//! - Only a directory of a greater generation, or the one that is remembered with all that it had, is confirmed.
//! - A node stores what follows from its verdict before the verdict leaves.

mod opening;
mod serving;

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::ids::DirectoryId;
use crate::mutants::{Mutant, seeded_bug};

pub use opening::{Found, Noted, Opening};
pub use serving::{CaughtUp, Opinion, Source, standing};

/// The released name of [`ServingState`].
#[deprecated(note = "renamed to `ServingState`")]
pub type Standing = ServingState;

/// A data directory as its node presents it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presented {
    /// Grows each time that a directory has caught up after it was found outdated.
    pub generation: u64,
    /// The directory and how far it is.
    pub progress: Progress,
    /// Whether its node answers reads.
    pub standing: ServingState,
    /// Whether it has a past.
    pub origin: Origin,
}

/// How far a directory has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The directory.
    pub directory: DirectoryId,
    /// Times that a node was started on it, this one included.
    pub starts: u64,
    /// Random number of the process.
    pub boot: u64,
    /// Sequence number of the last durable write in its storage engine.
    pub sequence: u64,
}

/// Whether a node answers reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServingState {
    /// Not all other nodes have been asked yet.
    Undecided,
    /// It does.
    Serving,
    /// It catches up with other replicas first; it takes writes.
    Filling,
    /// Its directory is new, and no other node has said yet whether it had another one before: it takes writes, and answers no
    /// reads. Nodes that do not know this are told [`Undecided`](Self::Undecided) instead ([`ServingState::told`]).
    Unconfirmed,
}

/// Where a directory comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// It was made empty at this start, and some node has not accepted it yet.
    Blank,
    /// It has been in use.
    Used,
}

impl ServingState {
    /// As other nodes are told.
    pub fn told(self) -> Self {
        if self == Self::Unconfirmed { Self::Undecided } else { self }
    }
}

/// What another node makes of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It is the node's, and has all that it had.
    Confirmed,
    /// The other node remembers no directory of that node.
    Unknown,
    /// It is another directory than the node's, or lacks what that one had.
    Outdated {
        /// It will be confirmed from this generation on, once it has caught up.
        generation: u64,
    },
    /// Another process is connected as the same node.
    Rival,
}

/// What a node remembers of another node's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remembered {
    /// The greatest generation that was confirmed.
    pub generation: u64,
    /// How far the directory was; `None` once an outdated one was let in: from then on no directory of this generation is
    /// complete.
    pub progress: Option<Progress>,
}

/// Whether a node remembers the directory of every node that was ever part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Memory {
    /// Its directory was made by a version that remembers.
    Complete,
    /// It is older than that.
    Partial,
}

impl Remembered {
    /// What to make of a presented directory, and what is remembered from now on.
    pub fn judge(before: Option<Self>, memory: Memory, presented: &Presented) -> (Verdict, Self) {
        let Presented { generation, progress, origin, .. } = *presented;
        let accepted = Self { generation, progress: Some(progress) };
        let Some(remembered) = before else {
            // Where the memory does not go back far enough, an empty directory may be one that was emptied.
            let is_doubtful = origin == Origin::Blank && memory == Memory::Partial;
            return if is_doubtful {
                let vacant = Self { generation, progress: None };
                (Verdict::Outdated { generation: generation + 1 }, vacant)
            } else {
                (Verdict::Unknown, accepted)
            };
        };
        let is_complete = generation > remembered.generation
            || (generation == remembered.generation
                && remembered.progress.is_some_and(|before| progress.continues(&before)));
        if is_complete || seeded_bug(Mutant::OutdatedDirectoryConfirmed) {
            return (Verdict::Confirmed, accepted);
        }
        let vacant = Self { generation: remembered.generation, progress: None };
        (Verdict::Outdated { generation: remembered.generation + 1 }, vacant)
    }

    /// Whether both are about the same process on the same directory.
    pub fn is_of_process_of(&self, other: &Self) -> bool {
        let process = |of: &Self| of.progress.map(|of| (of.directory, of.starts, of.boot));
        self.generation == other.generation && process(self) == process(other)
    }

    /// Notes that the process with this `boot` has made writes up to `sequence` durable; true if that is news.
    pub fn note_sequence(&mut self, boot: u64, sequence: u64) -> bool {
        let Some(progress) = self.progress.as_mut().filter(|progress| progress.boot == boot) else {
            return false;
        };
        let is_news = sequence > progress.sequence;
        progress.sequence = sequence.max(progress.sequence);
        is_news
    }
}

impl Progress {
    /// Whether this is the same directory as `before`, with all that it had then.
    fn continues(&self, before: &Self) -> bool {
        // Messages of one process may overtake each other. Two processes with one number of starts have two copies.
        let is_same_process = self.starts == before.starts && self.boot == before.boot;
        let is_later = self.starts > before.starts && self.sequence >= before.sequence;
        self.directory == before.directory && (is_same_process || is_later)
    }
}
