//! Serial keyspaces: Paxos for each key, with the acceptor's state in the record (`record/paxos.rs`).
//!
//! ```text
//! changes ─▶ Proposal ─ promise ─▶ Acceptor ─ vote, cell ─▶ Proposal ─ new cell ─▶ Acceptor ─ vote ─▶ outcomes
//!                 └─── the proposer still has its term ───────▲
//! ```
//!
//! Both phases are sent and counted like puts. A get reads a majority, and needs a proposer only if its result is not
//! [settled](is_settled), that is, if it has a pending promise, a lock or an expired value.
//!
//! Invariants
//! - The operations of one key are linearizable (I23), and a change takes effect at most once (I25).
//! - Every copy of a record is joined. Only votes have conditions.
//!
//! Source: Rystsov, "CASPaxos", 2018; `docs/internals/decisions/0043`.

pub mod lease;
mod contention;
mod proposal;
mod batch;
mod acceptor;
mod frame;
mod step;
mod context;
mod change;
#[cfg(test)]
mod tests;

pub use acceptor::{Acceptor, Vote};
pub use batch::{Computation, Run, Work};
pub(crate) use change::tombstone;
pub use change::{Action, Addition, Change, Outcome, Precondition, Version, VersionError};
pub use contention::Contention;
pub use context::{condition_of, context_of, stale_context};
pub use frame::{pack_offers, unpack_offers};
pub use proposal::{Decision, Ending, Next, Proposal, Proposer};
pub use step::{Found, Locked, Needs, Step, StepReply, may_use_reserve};

use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::Level;
use crate::record::Record;
use crate::time::WallTime;

/// `level`, raised to a majority of all replicas.
pub fn write_level(level: Level) -> Level {
    if matches!(level, Level::All | Level::EachQuorum) { level } else { Level::Quorum }
}

/// Like `write_level`, but keeps `ONE` and `LOCAL_ONE`. Reads at these levels may return an old or undecided value.
pub fn read_level(level: Level) -> Level {
    if matches!(level, Level::One | Level::LocalOne) { level } else { write_level(level) }
}

/// Whether a get may return `record`, which a majority holds, without a Paxos round. A round is needed if the record has a
/// pending promise, whose proposer may not have seen the value. It is also needed to agree that a value has expired, because
/// clocks differ. A get of a locked key waits for the transaction, which may have committed.
pub fn is_settled(record: &Record, now: WallTime) -> bool {
    let has_expired = record.cells().any(|(_, cell)| cell.expires_at.is_some_and(|at| at <= now));
    (record.promise().is_none() || seeded_bug(Mutant::GetIgnoresPromise))
        && !has_expired
        && (record.lock().is_none() || seeded_bug(Mutant::GetIgnoresLock))
}
