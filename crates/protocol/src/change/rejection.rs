//! Why a change of the topology or of a keyspace was not made.

use serde::{Deserialize, Serialize};

use crate::topology::Refusal;

/// Why a change was not made: a reason for programs, and the cause and the fix for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct Rejection {
    /// The kind of obstacle.
    pub reason: Reason,
    /// What is in the way, and what helps.
    pub detail: String,
}

/// The kind of a [`Rejection`]. It travels as a number; one that a later release has added reads as [`Reason::Invalid`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u16", into = "u16")]
#[non_exhaustive]
pub enum Reason {
    /// The change does not fit the topology. Repeating it is useless.
    Invalid = 0,
    /// A node that is to be declared lost answers.
    NodeAnswers = 1,
    /// The change would remove the last replicas of some keys.
    LastReplicas = 2,
    /// Some nodes run a release that does not know the change.
    NeedsUpgrade = 3,
    /// Other changes came first until the deadline. It can be repeated.
    Overtaken = 4,
    /// No majority of the voters answered. The change may still be made.
    Undecided = 5,
    /// It was made, and a later change undid it before it was complete.
    Cancelled = 6,
}

impl Rejection {
    /// A rejection for `reason`.
    pub fn new(reason: Reason, detail: impl Into<String>) -> Self {
        Self { reason, detail: detail.into() }
    }
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self::new(Reason::Invalid, refusal.to_string())
    }
}

impl From<Reason> for u16 {
    fn from(reason: Reason) -> Self {
        reason as Self
    }
}

impl From<u16> for Reason {
    fn from(number: u16) -> Self {
        use Reason::{Cancelled, LastReplicas, NeedsUpgrade, NodeAnswers, Overtaken, Undecided};
        let known = [NodeAnswers, LastReplicas, NeedsUpgrade, Overtaken, Undecided, Cancelled];
        known.into_iter().find(|reason| u16::from(*reason) == number).unwrap_or(Self::Invalid)
    }
}
