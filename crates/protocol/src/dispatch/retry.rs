//! The retry policy, and the budget that prevents retry storms.
//!
//! | Failure | Read | Write |
//! |---|---|---|
//! | not sent: send queue full | another node | another node |
//! | sent: connection lost or timeout | another node | stop: outcome unknown |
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
//! A dead node fails all its requests in flight. Retrying them adds no load, so it is free unless
//! the budget is exhausted. This applies after a lost connection, and after consecutive timeouts
//! with no reply in between.
//!
//! Invariants
//! - This policy never retries a write with an unknown outcome: a second blind put would add a
//!   sibling.
//! - Beyond a burst of [`BURST`], retries after a rejection stay within the budget's share of
//!   requests.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::mutants::{Mutant, seeded_bug};
use crate::wire::{ErrorCode, Failure, Invalid};

use super::Access;

/// The cost of one retry, in thousandths.
const RETRY_COST: u64 = 1_000;

/// Maximum accumulated retries. Small, so that a struggling cluster sees only a brief spike.
const BURST: u64 = 10;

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

/// Whether a timeout is a node's first, or one of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Silence {
    /// It is the first since the last reply: the node may only be slow.
    Begins,
    /// No response since the previous timeout: the node is probably dead.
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

/// Retries that may still be made, shared by all requests of a client.
#[derive(Debug)]
pub struct RetryBudget {
    /// The credit per request, in thousandths of a retry.
    earned: u64,
    /// The maximum balance, in thousandths of a retry.
    cap: u64,
    saved: AtomicU64,
}

/// The state of the node that was asked before a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    /// It may be overloaded: the retry spends a token.
    Alive,
    /// The retry adds no load: it needs a token, but spends none.
    Gone,
}

impl RetryBudget {
    /// A budget of `percent` retries per 100 requests, initially full. 0 allows none.
    pub fn new(percent: u32) -> Self {
        let cap = if percent == 0 { 0 } else { BURST * RETRY_COST };
        let earned = u64::from(percent) * RETRY_COST / 100;
        Self { earned, cap, saved: AtomicU64::new(cap) }
    }

    /// Credits the budget for one request.
    pub fn earn(&self) {
        let more = |saved: u64| (saved < self.cap).then(|| self.cap.min(saved + self.earned));
        // A full budget is only read, so that threads do not contend for it.
        let _ = self.saved.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more);
    }

    /// Whether the budget allows a retry now.
    pub(super) fn can_spend(&self) -> bool {
        self.saved.load(Ordering::Relaxed) >= RETRY_COST
    }

    /// Whether the budget allows a retry. Charges for it if the previous node is alive.
    pub(super) fn allows(&self, asked: Asked) -> bool {
        match asked {
            Asked::Alive => self.spend(),
            Asked::Gone => self.can_spend(),
        }
    }

    /// Charges a retry to the budget; false if the budget is insufficient.
    pub fn spend(&self) -> bool {
        let less = |saved: u64| saved.checked_sub(RETRY_COST);
        self.saved.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }
}
