//! Classifies a data directory at startup, based on its contents.
//!
//! The metadata and the store are written separately, and either can be lost or replaced alone. To detect this, the store records
//! its directory's id, and the metadata records the store's sequence number.

use super::{Origin, ServingState};
use crate::ids::DirectoryId;
use crate::mutants::{Mutant, seeded_bug};

/// The sequence number of a store that holds only its directory's id.
const EMPTY_SEQUENCE_MAX: u64 = 1;

/// The state of a data directory at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// The directory's entry in the metadata; `None` before the first start of a release with directory ids.
    pub noted: Option<Noted>,
    /// Whether the metadata has ever been used by a node.
    pub is_used: bool,
    /// The directory id recorded in the store.
    pub bound_to: Option<DirectoryId>,
    /// Sequence number of the store's last write.
    pub sequence: u64,
}

/// The directory state recorded in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noted {
    /// The directory.
    pub directory: DirectoryId,
    /// Sequence number that its store had reached.
    pub sequence: u64,
    /// The stored serving state. It shows whether the node was still copying lost data from other replicas.
    pub standing: ServingState,
}

/// The classification of a data directory at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Nothing was ever stored here.
    Blank,
    /// The directory is intact, as far as local checks can tell.
    Whole {
        /// Whether other replicas have to fill it before it answers reads.
        standing: ServingState,
    },
    /// The store or the metadata was lost or replaced, so the directory gets a new identity.
    Torn {
        /// A human-readable description of the lost part.
        lost: &'static str,
    },
}

impl Found {
    /// Classifies the directory.
    pub fn judge(&self) -> Opening {
        let is_empty = self.sequence <= EMPTY_SEQUENCE_MAX;
        match self.noted {
            None if !self.is_used && is_empty => Opening::Blank,
            None if !self.is_used => Opening::Torn { lost: "the metadata" },
            None => Opening::Whole { standing: ServingState::Undecided },
            Some(noted) => {
                let is_bound = self.bound_to == Some(noted.directory);
                if (is_bound && self.sequence >= noted.sequence)
                    || seeded_bug(Mutant::StoreNotBound)
                {
                    Opening::Whole { standing: noted.standing }
                } else {
                    Opening::Torn { lost: "the store, or a part of it," }
                }
            }
        }
    }
}

impl Opening {
    /// The origin reported to peers.
    pub fn origin(self) -> Origin {
        match self {
            Self::Blank => Origin::Blank,
            Self::Whole { .. } | Self::Torn { .. } => Origin::Used,
        }
    }

    /// The initial serving state. An interrupted refill resumes, and a directory that lost data starts one.
    pub fn standing(self) -> ServingState {
        match self {
            Self::Whole { standing: ServingState::Filling } | Self::Torn { .. } => {
                ServingState::Filling
            }
            Self::Blank | Self::Whole { .. } => ServingState::Undecided,
        }
    }

    /// The state to persist until the peers have given their verdicts: an apparently new directory may have been wiped.
    pub fn stored(self) -> ServingState {
        match self {
            Self::Blank | Self::Torn { .. } => ServingState::Unconfirmed,
            Self::Whole { standing } => standing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: DirectoryId = DirectoryId(7);

    fn noted(sequence: u64, standing: ServingState) -> Option<Noted> {
        Some(Noted { directory: HERE, sequence, standing })
    }

    #[test]
    fn metadata_and_store_must_belong_together() {
        let found = |noted, is_used, bound_to, sequence| {
            let opening = Found { noted, is_used, bound_to, sequence }.judge();
            (opening.origin(), opening.standing())
        };
        let serving = noted(90, ServingState::Serving);
        let begins = (Origin::Used, ServingState::Undecided);
        let fills = (Origin::Used, ServingState::Filling);
        for (what, got, wanted) in [
            ("new", found(None, false, None, 0), (Origin::Blank, ServingState::Undecided)),
            (
                "new, and ended in the midst of its first start",
                found(None, false, Some(HERE), 1),
                (Origin::Blank, ServingState::Undecided),
            ),
            ("of a version without ids", found(None, true, None, 500), begins),
            ("metadata lost", found(None, false, Some(HERE), 500), fills),
            ("as it was left", found(serving, true, Some(HERE), 90), begins),
            ("written since", found(serving, true, Some(HERE), 500), begins),
            ("store lost", found(serving, true, None, 0), fills),
            ("store of another node", found(serving, true, Some(DirectoryId(8)), 500), fills),
            ("older store", found(serving, true, Some(HERE), 89), fills),
            (
                "restarted while it was being filled",
                found(noted(90, ServingState::Filling), true, Some(HERE), 95),
                fills,
            ),
        ] {
            assert_eq!(got, wanted, "{what}");
        }
    }
}
