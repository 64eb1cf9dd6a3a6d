//! The retry policy.
//!
//! | Failure | Read | Write |
//! |---|---|---|
//! | not sent: send queue full | another node | another node |
//! | sent: connection lost | another node | stop: outcome unknown |
//! | reply: not serving, overloaded, storage | another node | another node: nothing was written |
//! | reply: unavailable | one more node of the datacenter, then another datacenter if allowed | the same |
//! | reply: session behind | another datacenter, if allowed | the same |
//! | reply: deadline or unknown | another node | stop |
//! | reply: unknown keyspace that this client knows | another node | another node |
//! | reply: invalid, denied, internal | stop | stop |
//!
//! A failed dial sends nothing, so trying the next node costs no budget. Neither does a retry after
//! a rejection by a node that is starting, stopping or impaired.
//!
//! Invariant: this policy never retries a write with an unknown outcome. A second blind put would add a sibling.

use crate::mutants::{Mutant, seeded_bug};
use crate::wire::{ErrorCode, Failure, Invalid};

use super::Access;

/// Why an attempt failed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum AttemptError<'a> {
    /// It was not sent.
    NotSent,
    /// The connection broke after it was sent.
    Lost,
    /// No reply arrived in time.
    TimedOut(Silence),
    /// The node answered that it failed.
    Failed(&'a Failure),
    /// A failure reply from a node that reports itself as impaired.
    Impaired(&'a Failure),
}

/// Whether a node that is late with one reply has stopped replying altogether.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Silence {
    /// The node has replied to other requests recently, and may only be slow.
    Begins,
    /// The node has not replied to anything recently, and is probably dead.
    Lasts,
}

/// Whether this client's own snapshot has the keyspace of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyspaceHere {
    Known,
    Unknown,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Return the error.
    Stop,
    /// Ask another node.
    OtherNode,
    /// Ask a node of another datacenter.
    OtherDc,
}

/// Decides whether and where to retry a failed attempt.
pub(super) fn decide(
    error: AttemptError<'_>,
    operation: Access,
    keyspace: KeyspaceHere,
) -> Verdict {
    let if_read = match operation {
        Access::Read => Verdict::OtherNode,
        Access::Write if seeded_bug(Mutant::SdkRepeatsUnknownWrite) => Verdict::OtherNode,
        Access::Write => Verdict::Stop,
    };
    let failure = match error {
        AttemptError::NotSent => return Verdict::OtherNode,
        AttemptError::Lost | AttemptError::TimedOut(_) => return if_read,
        AttemptError::Failed(failure) | AttemptError::Impaired(failure) => failure,
    };
    if failure.may_have_applied() && operation == Access::Write {
        return Verdict::Stop;
    }
    match failure {
        Failure::Invalid(Invalid::UnknownKeyspace { .. }) if keyspace == KeyspaceHere::Known => {
            Verdict::OtherNode
        }
        Failure::Unavailable { .. } => Verdict::OtherDc,
        // The coordinator has already tried the other replicas in its datacenter.
        Failure::SessionBehind { .. } => Verdict::OtherDc,
        Failure::Overloaded { .. } | Failure::NotServing { .. } | Failure::Storage { .. } => {
            Verdict::OtherNode
        }
        Failure::Unknown { .. } | Failure::Deadline { .. } => if_read,
        Failure::Invalid(_) | Failure::Denied { .. } | Failure::Internal { .. } => Verdict::Stop,
    }
}

/// True if `failure` shows that this client's view of the cluster may be old.
pub fn shows_old_view(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::NotServing { .. } | Failure::Invalid(Invalid::UnknownKeyspace { .. })
    ) || failure.code() == Some(ErrorCode::KeyspaceChanged)
}
