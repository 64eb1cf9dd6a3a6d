//! Requests for serial keys (`protocol::serial`).
//!
//! ```text
//! change ─▶ route.rs ─this node─▶ queue.rs ─batch─▶ propose.rs ─each offer─▶ running_put.rs
//!    ▲          └─▶ forward.rs ─▶ another replica
//! read.rs: a get whose result needs a Paxos round
//! ```
//!
//! Writes of available Redis databases and edits of data types use the same routes and queues, and end in `available.rs`.
//!
//! Invariants
//! - Safety does not depend on which replica proposes. Routing only avoids prepares and contention.
//! - A change goes to a second proposer only after the first has answered that it had no effect.

mod edit;
mod read;
mod route;
mod forward;
mod propose;
mod available;
mod queue;
#[cfg(test)]
mod tests;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::Change;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::SerialReply;
use bytes::Bytes;

use super::slots::OperationSlot;
use super::{Answer, Target};
use crate::telemetry::Arrival;

pub(crate) use edit::EditCall;
pub(super) use queue::SerialKeys;

/// A change of a serial key.
pub struct SerialChange {
    /// The key.
    pub target: Target,
    /// The consistency level. For a serial key it is raised to at least `QUORUM`.
    pub level: Level,
    /// The change to apply.
    pub change: Change,
    /// The value that the change writes, if any.
    pub value: Bytes,
    /// How often it has been forwarded.
    pub hops: u8,
    /// When the client stops waiting; at most `purge_after` from now, because a purge forgets which rounds took effect.
    pub deadline: MonoTime,
    /// The arrival time and trace context.
    pub arrival: Arrival,
}

/// The result of a change.
pub struct Decided {
    /// The reply for the client.
    pub reply: SerialReply,
    /// The key after the change, if the change returns it.
    pub record: Option<Record>,
    /// The replies of its Redis operations.
    pub replies: Vec<Reply>,
}

/// An admitted change.
struct Pending {
    request: SerialChange,
    answer: Answer<Decided>,
    _slot: OperationSlot,
}
