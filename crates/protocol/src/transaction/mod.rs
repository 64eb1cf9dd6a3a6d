//! Transactions: two-phase commit over the keys of one serial keyspace (`docs/internals/transactions.md`).
//!
//! 1. The *driver* locks all keys, and meanwhile prepares a new Paxos term of the transaction's hidden *decision key*. That term
//!    names the *attempt*.
//! 2. It computes the result and the new cells from the locked ones (`program.rs`).
//! 3. It stores both in the decision key, under the attempt's term. This is the commit point.
//! 4. It finishes all keys, and then removes the cells from the decision.
//!
//! Any node can *resolve* an attempt whose lock is in its way, with a round under a later term. It then continues with step 4.
//!
//! Invariants
//! - Transactions and linearizable operations on single keys are strictly serializable, and a cell never holds an uncommitted write (I78).
//! - A request ID has one result, and takes effect at most once (I79).

mod ordered;
mod driver;
mod waiting;
mod request;
mod program;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use driver::{Answer, Driver, Effect, Ticket};
pub use ordered::{Found, OrderedReads, Pass, Stamp};
pub use program::{Cause, Computed, KeyWrite, Limits, Program, Results};
pub use request::{GetLock, LockReport, RunTransaction, Transaction, TransactionReply};
pub use waiting::{is_snapshot, patience};

pub use crate::limits::TRANSACTION_KEYS_MAX as KEYS_MAX;

use crate::record::Lock;
use crate::types::RequestId;

/// The most bytes of values that a transaction reads, and that it writes.
pub const BYTES_MAX: usize = 4 << 20;

/// The end of every decision key. The bytes are random, so that no application's key has them.
const DECISION_SUFFIX: [u8; 16] =
    *b"\xf7\x9c\x1e\xa4\x03\xd8\x6b\x95\xe2\x4f\xb0\x87\xc9\x16\xfd\x8a";

/// The key that stores the decision of the transaction `id`. It begins with the ID's random bytes, so that any grouping spreads it.
pub fn decision_key(id: RequestId) -> Bytes {
    [id.0.to_le_bytes(), DECISION_SUFFIX].concat().into()
}

/// The transaction whose decision `key` stores, if it is such a key of a serial keyspace.
pub fn transaction_of(key: &[u8]) -> Option<RequestId> {
    let id = key.strip_suffix(&DECISION_SUFFIX)?.try_into().ok()?;
    Some(RequestId(u128::from_le_bytes(id)))
}

impl Lock {
    /// The lock of one `attempt` of the transaction `id`.
    pub fn new(id: RequestId, attempt: crate::record::Term) -> Self {
        Self { id: id.0, attempt }
    }

    /// The ID of its transaction.
    pub fn id(self) -> RequestId {
        RequestId(self.id)
    }
}
