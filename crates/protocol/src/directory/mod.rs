//! Verifies that a node's data directory still holds everything that the node has acknowledged.
//!
//! A node is identified by its name, but its data directory may be wiped, replaced by an older copy, or cloned to a second
//! machine. A node cannot detect this alone, so its peers keep a record of the directory:
//!
//! 1. On every new connection a node presents its directory ([`Presented`]).
//! 2. The peer compares it with its durable record of that node's directory ([`Remembered::judge`]).
//! 3. A directory that another node finds [`Outdated`](Verdict::Outdated) answers no reads until it has caught up with the
//!    other replicas ([`ServingState::Filling`]). Then it takes a greater *generation*, which overrules what was remembered.
//! 4. Once a replacement has been admitted, the previous directory is also outdated if it returns.
//!
//! Invariants
//! - A directory is confirmed only if it has a higher generation, or is the recorded directory and has lost nothing.
//! - A node persists its updated record before it sends the verdict.

mod opening;
mod serving;

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::ids::DirectoryId;
use crate::mutants::{Mutant, seeded_bug};

pub use opening::{Found, Noted, Opening};
pub use serving::{CaughtUp, Opinion, Source, standing};

/// A data directory as its node presents it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presented {
    /// Grows each time that a directory has caught up after it was found outdated.
    pub generation: u64,
    /// The directory's identity and write position.
    pub progress: Progress,
    /// Whether its node answers reads.
    pub standing: ServingState,
    /// Whether the directory is new.
    pub origin: Origin,
}

/// The identity and write position of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The directory.
    pub directory: DirectoryId,
    /// The number of node starts on this directory, including the current one.
    pub starts: u64,
    /// A random id chosen at process start.
    pub boot: u64,
    /// Sequence number of the last durable write in its storage engine.
    pub sequence: u64,
}

/// Whether a node answers reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServingState {
    /// The node is still waiting for its peers to verify its data directory.
    Undecided,
    /// The node serves reads.
    Serving,
    /// The node accepts writes, but serves no reads until it has caught up with other replicas.
    Filling,
    /// The directory is new, and no peer has yet confirmed that it does not replace an earlier one. The node accepts writes but
    /// serves no reads. Peers may not know this variant, so it is sent as [`Undecided`](Self::Undecided)
    /// ([`ServingState::told`]).
    Unconfirmed,
}

/// Whether a directory is new or has been used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// It was created empty at this start, and not all peers have accepted it yet.
    Blank,
    /// It has been in use.
    Used,
}

impl ServingState {
    /// The state as reported to peers.
    pub fn told(self) -> Self {
        if self == Self::Unconfirmed { Self::Undecided } else { self }
    }
}

/// A peer's verdict on a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The directory is the expected one, and has lost no data.
    Confirmed,
    /// The other node remembers no directory of that node.
    Unknown,
    /// The directory differs from the recorded one, or has lost data.
    Outdated {
        /// The generation from which the directory will be confirmed, once it has caught up.
        generation: u64,
    },
    /// Another process is connected as the same node.
    Rival,
}

/// A node's durable record of a peer's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remembered {
    /// The greatest generation that was confirmed.
    pub generation: u64,
    /// The last known position. `None` once an outdated directory has been admitted: after that, no directory of this generation
    /// is complete.
    pub progress: Option<Progress>,
}

/// Whether a node remembers the directory of every node that was ever part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Memory {
    /// Its own directory was created by a release that records peers' directories.
    Complete,
    /// Its own directory predates these records.
    Partial,
}

impl Remembered {
    /// Returns the verdict on a presented directory, and the updated record.
    pub fn judge(before: Option<Self>, memory: Memory, presented: &Presented) -> (Verdict, Self) {
        let Presented { generation, progress, origin, .. } = *presented;
        let accepted = Self { generation, progress: Some(progress) };
        let Some(remembered) = before else {
            // With incomplete records, a new directory cannot be distinguished from a wiped one.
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

    /// Whether both records describe the same process on the same directory.
    pub fn is_of_process_of(&self, other: &Self) -> bool {
        let process = |state: &Self| {
            state.progress.map(|progress| (progress.directory, progress.starts, progress.boot))
        };
        self.generation == other.generation && process(self) == process(other)
    }

    /// Records that the process `boot` has made writes up to `sequence` durable. Returns whether the sequence advanced.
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
    /// Whether this is the same directory as `before`, and has lost no writes since.
    fn continues(&self, before: &Self) -> bool {
        // Messages of one process may be reordered, so its sequence numbers are not compared. A different process with the same
        // start count must be running on a copy of the directory.
        let is_same_process = self.starts == before.starts && self.boot == before.boot;
        let is_later = self.starts > before.starts && self.sequence >= before.sequence;
        self.directory == before.directory && (is_same_process || is_later)
    }
}
