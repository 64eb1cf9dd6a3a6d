//! Errors from topology and keyspace changes.

use serde::{Deserialize, Serialize};

use crate::topology::Refusal;

/// The error returned for a rejected administrative change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct Rejection {
    /// The machine-readable reason.
    pub reason: Reason,
    /// A human-readable cause and fix.
    pub detail: String,
}

/// The kind of a [`Rejection`]. It is encoded as a number, and unknown numbers from later releases
/// decode as [`Reason::Invalid`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u16", into = "u16")]
#[non_exhaustive]
pub enum Reason {
    /// The change is invalid for the current topology. Retrying will not help.
    Invalid = 0,
    /// A node to be declared lost is still responding.
    NodeAnswers = 1,
    /// The change would remove the last replicas of some keys.
    LastReplicas = 2,
    /// Some nodes run a release that does not support the change.
    NeedsUpgrade = 3,
    /// Concurrent changes kept winning until the deadline expired. Safe to retry.
    Overtaken = 4,
    /// A majority of the voters could not be reached. The change may still be applied.
    Undecided = 5,
    /// The change was accepted, but a later change undid it before it completed.
    Cancelled = 6,
    /// The topology is not at the epoch that the change was planned for. Plan it again.
    StalePlan = 7,
}

impl Rejection {
    /// Creates a rejection from its reason and description.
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
        use Reason::{
            Cancelled, LastReplicas, NeedsUpgrade, NodeAnswers, Overtaken, StalePlan, Undecided,
        };
        let known =
            [NodeAnswers, LastReplicas, NeedsUpgrade, Overtaken, Undecided, Cancelled, StalePlan];
        known.into_iter().find(|reason| u16::from(*reason) == number).unwrap_or(Self::Invalid)
    }
}
