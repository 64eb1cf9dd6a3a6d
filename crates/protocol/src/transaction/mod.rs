//! Transactions: two-phase commit over the keys of serial keyspaces (`docs/internals/transactions.md`).
//!
//! 1. A *driver* forms a *group* of the transactions that wait at it (`schedule.rs`). It locks their keys, and claims their request IDs.
//! 2. It runs their programs in order, on the locked cells (`job.rs`, `program.rs`).
//! 3. It stores the results and the new cells in the group's hidden *decision key*, under the Paxos term that names the *attempt*.
//!    This is the commit point.
//! 4. It finishes all keys, and then removes them from the decision.
//!
//! A group with several keyspaces stores a *part* of its decision in each (`decision.rs`). The later parts are prepared before the
//! first commits, and are then committed in order (`chain.rs`).
//!
//! Between datacenters, a group in one keyspace runs step 2 first, on guessed cells, and sends a *staged* decision with its locks
//! (`driver/staging.rs`).
//!
//! A *lone* transaction uses the hidden key of its request ID as its decision key, and prepares the term there instead of a claim.
//! Any node can *resolve* an attempt whose lock is in its way, with a round under a later term. It then continues with step 4.
//!
//! Invariants
//! - Transactions and linearizable operations on single keys are strictly serializable, and a cell never holds an uncommitted write (I78).
//! - A request ID has one result, and takes effect at most once (I79).

mod ordered;
mod schedule;
mod driver;
mod chain;
mod decision;
mod group;
mod job;
mod waiting;
mod placed;
mod request;
mod program;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use decision::{Copies, Readers};
pub use driver::{Driver, Effect, Form, Guesses, STAGED_BYTES_MAX, Ticket};
pub use group::Answer;
pub use job::{Job, JobResults};
pub use ordered::{Found, OrderedReads, Pass, Stamp};
pub use placed::{Address, Placed, commit_order};
pub use program::{Cause, Computed, KeyWrite, Limits, Program, Results};
pub use request::{
    AcrossReply, GetLock, LockReport, RunAcross, RunTransaction, Transaction, TransactionReply,
};
pub use schedule::{Manner, Reserved, Schedule};
pub use waiting::{KeyStatus, ReadAt, is_snapshot, patience};

pub use crate::limits::TRANSACTION_KEYS_MAX as KEYS_MAX;

use crate::record::Lock;
use crate::types::RequestId;

/// The most bytes of values that a transaction or a group reads, and that it writes.
pub const BYTES_MAX: usize = 4 << 20;

/// The most keyspaces of a transaction.
pub const KEYSPACES_MAX: usize = 4;

/// The end of every hidden key. The bytes are random, so that no application's key has them.
const DECISION_SUFFIX: [u8; 16] =
    *b"\xf7\x9c\x1e\xa4\x03\xd8\x6b\x95\xe2\x4f\xb0\x87\xc9\x16\xfd\x8a";

/// The hidden key of a group or request ID, which stores its decision or claim. It begins with the ID's random bytes, so that any
/// grouping spreads it.
pub fn decision_key(id: RequestId) -> Bytes {
    [id.0.to_le_bytes(), DECISION_SUFFIX].concat().into()
}

/// The key whose first live replica is the *common driver* of its keyspace, at which contended transactions meet.
pub fn common_key() -> Bytes {
    decision_key(RequestId(0))
}

/// The ID whose decision or claim `key` stores, if it is such a key of a serial keyspace.
pub fn transaction_of(key: &[u8]) -> Option<RequestId> {
    let id = key.strip_suffix(&DECISION_SUFFIX)?.try_into().ok()?;
    Some(RequestId(u128::from_le_bytes(id)))
}

impl Lock {
    /// The lock of one `attempt` whose decision key is that of `id`.
    pub fn new(id: RequestId, attempt: crate::record::Term) -> Self {
        Self { id: id.0, attempt }
    }

    /// The ID that names its decision key.
    pub fn id(self) -> RequestId {
        RequestId(self.id)
    }
}
