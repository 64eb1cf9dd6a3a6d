//! The rule by which a node forwards a put, a change or a transaction to one replica after another
//! (`docs/internals/decisions/0111-one-rule-for-forwarding.md`).
//!
//! Invariants
//! - A request that is not safe to repeat goes to a second node only if the first has certainly not run it.
//! - Once a sending may have had an effect, no failure denies one.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};
use crate::wire::{Failure, Invalid};

/// Nodes that are farther away are not probed before a write: an extra round trip to another region would slow every occasional
/// write.
pub const PROBED_RTT_MAX: Duration = Duration::from_millis(25);

/// Whether a request may be sent again after a sending without a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resend {
    /// No, because it could apply twice: puts, changes, locks and Redis commands.
    Never,
    /// Yes, it applies at most once: a transaction with a request ID, or a step that ends one.
    Idempotent,
    /// Yes, it has no effect.
    Read,
}

/// Why a node has given no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Miss {
    /// It has answered with this failure.
    Failed(Failure),
    /// The request was not sent, because the outbox to the node is full. The failure says so.
    Full(Failure),
    /// The request was not sent for another reason.
    NotSent,
    /// The link broke after the request was sent, or the node has stopped answering probes.
    Lost,
    /// The deadline has passed.
    Late,
    /// The reply could not be understood.
    Malformed,
}

/// What follows a [`Miss`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sequel {
    /// Try the next node.
    Next,
    /// Answer with this failure.
    Answer(Failure),
    /// Answer that the outcome is unknown.
    Unknown,
}

/// What the sendings of one request have shown so far.
#[derive(Clone, Debug)]
pub struct Sendings {
    resend: Resend,
    /// The failure of the last node that declined the request.
    refusal: Option<Failure>,
    /// Whether a sending without a reply may have had an effect.
    is_in_doubt: bool,
}

impl Sendings {
    /// Before the first sending. `refusal` is the forwarder's own failure, if it has tried the request.
    pub fn new(resend: Resend, refusal: Option<Failure>) -> Self {
        Self { resend, refusal, is_in_doubt: false }
    }

    /// Whether the request may be sent again.
    pub fn resend(&self) -> Resend {
        self.resend
    }

    /// Whether a node with the round-trip time `rtt` is worth trying with the time `left`. A reply that comes too late would turn a
    /// refusal into an unknown outcome.
    pub fn has_time_for(&self, rtt: Duration, left: Duration) -> bool {
        self.refusal.is_none() || left > rtt * 5 / 4
    }

    /// Decides what follows `miss`.
    pub fn on_miss(&mut self, miss: Miss) -> Sequel {
        match miss {
            // The forwarder knows the keyspace, so one of the two has an outdated topology.
            Miss::NotSent | Miss::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })) => {}
            Miss::Full(failure) => _ = self.refusal.get_or_insert(failure),
            Miss::Failed(failure) if is_of_one_node(&failure) => self.refusal = Some(failure),
            Miss::Failed(failure) => {
                return self.report(failure).map_or(Sequel::Unknown, Sequel::Answer);
            }
            Miss::Lost if self.resend == Resend::Read => {}
            Miss::Lost if self.resend == Resend::Idempotent => {
                self.is_in_doubt = !seeded_bug(Mutant::ResendDeniesEffect);
            }
            Miss::Lost | Miss::Late | Miss::Malformed => return Sequel::Unknown,
        }
        Sequel::Next
    }

    /// The failure when no node is left: the last refusal, or else `unreachable`. `None` means that the outcome is unknown.
    pub fn end(mut self, unreachable: impl FnOnce() -> Failure) -> Option<Failure> {
        let failure = self.refusal.take().unwrap_or_else(unreachable);
        self.report(failure)
    }

    /// Returns `failure`, unless it denies an effect that an earlier sending may have had.
    pub fn report(&self, failure: Failure) -> Option<Failure> {
        (!self.is_in_doubt || failure.may_have_applied()).then_some(failure)
    }
}

/// Whether the failure has had no effect and may be specific to one node, so that another may succeed.
pub fn is_of_one_node(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Storage { .. } | Failure::NotServing { .. } | Failure::Unavailable { .. }
    )
}
