//! The result of reading the written keys back.

use serde::{Deserialize, Serialize};

/// How many wrong keys a report names.
const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    /// All keys that were written, including those counted below.
    pub(crate) keys: u64,
    /// Keys that lack an acknowledged write, or have counted one twice.
    pub(crate) wrong: u64,
    /// Keys that may have expired, that a later run has overwritten, or whose delete had too weak a level.
    pub(crate) inconclusive: u64,
    pub(crate) unreadable: u64,
    /// The first wrong keys, and what they hold.
    pub(crate) examples: Vec<String>,
    /// Why the first key was unreadable.
    pub(crate) first_error: Option<String>,
}

impl Verification {
    pub(crate) fn note_wrong(&mut self, example: String) {
        self.wrong += 1;
        self.examples.push(example);
        self.examples.truncate(EXAMPLES_MAX);
    }

    pub(crate) fn note_unreadable(&mut self, cause: String) {
        self.unreadable += 1;
        self.first_error.get_or_insert(cause);
    }

    /// The result of two processes together.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            wrong: self.wrong + other.wrong,
            inconclusive: self.inconclusive + other.inconclusive,
            unreadable: self.unreadable + other.unreadable,
            examples: self.examples.into_iter().chain(other.examples).take(EXAMPLES_MAX).collect(),
            first_error: self.first_error.or(other.first_error),
        }
    }

    /// The number of keys that hold what they should.
    pub(crate) fn confirmed(&self) -> u64 {
        self.keys.saturating_sub(self.wrong + self.inconclusive + self.unreadable)
    }
}
