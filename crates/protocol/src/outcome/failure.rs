//! The failures that a node reports to a client.
//!
//! [`Failure::may_have_applied`] distinguishes a write that was not applied from one with an unknown outcome.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::limits::{KEY_BYTES_MAX, Limit, SIBLINGS_MAX};
use crate::quorum::Level;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The request is invalid. Nothing was written, and a retry cannot succeed.
    #[error(transparent)]
    Invalid(Invalid),
    /// The certificate does not allow it. Nothing was written.
    #[error("not allowed: {operation} needs {needed}")]
    Denied {
        /// The operation that was denied.
        operation: String,
        /// The certificate or grant that it needs.
        needed: String,
    },
    /// The live replicas cannot satisfy the level. Nothing was written.
    #[error(
        "not enough live replicas{} for {level}: {needed} needed, {alive} alive",
        in_dc(dc.as_ref())
    )]
    Unavailable {
        /// The requested consistency level.
        level: Level,
        /// The datacenter that lacks replicas; `None` if the level counts all.
        dc: Option<Name>,
        /// Replicas needed.
        needed: u16,
        /// Replicas alive.
        alive: u16,
    },
    /// The write may or may not have been applied; it may still be, later.
    #[error(
        "write outcome unknown: {acked} of {needed} acknowledgements{} for {level}; replicas that applied it keep it",
        in_dc(dc.as_ref())
    )]
    Unknown {
        /// The requested consistency level.
        level: Level,
        /// The datacenter whose acknowledgements are missing.
        dc: Option<Name>,
        /// Acknowledgements needed.
        needed: u16,
        /// Acknowledgements received.
        acked: u16,
    },
    /// The read did not finish in time. If `needed` is 0, the request has waited for a transaction's lock instead.
    #[error(
        "deadline passed: {}",
        if *needed == 0 {
            "a transaction keeps the key locked; retry, or use a longer timeout".to_owned()
        } else {
            format!("{answered} of {needed} answers{} for {level}", in_dc(dc.as_ref()))
        }
    )]
    Deadline {
        /// The requested consistency level.
        level: Level,
        /// The datacenter whose answers are missing.
        dc: Option<Name>,
        /// Answers needed.
        needed: u16,
        /// Answers received.
        answered: u16,
    },
    /// The node is overloaded, and refused the request. Nothing was written.
    #[error("overloaded: too many {what}; retry after {retry_after:?}")]
    Overloaded {
        /// The bound that was reached.
        what: Limit,
        /// How long to wait.
        retry_after: Duration,
    },
    /// The node is shutting down or still starting. Nothing was written; another node can serve.
    #[error("node {node} is not serving: {reason}")]
    NotServing {
        /// The node.
        node: Name,
        /// A human-readable reason.
        reason: String,
    },
    /// A replica could not read its storage and no other replica was available.
    #[error("storage error: {detail}")]
    Storage {
        /// The storage error.
        detail: String,
    },
    /// An internal error. A write may have been applied.
    #[error("internal error: {detail}")]
    Internal {
        /// The error message.
        detail: String,
    },
    /// The replicas that answered are behind the session's version of the key. No stale value is returned, and nothing was
    /// written.
    #[error(
        "the session has seen more of this key than the {answered} replica(s) that answered hold; nothing older is \
         returned; retry, or wait until the datacenter that has it can be reached"
    )]
    SessionBehind {
        /// Replicas that answered.
        answered: u16,
    },
}

/// Why a request is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Invalid {
    /// Keys are at least one byte.
    #[error("the key is empty; keys are 1 to {KEY_BYTES_MAX} bytes")]
    EmptyKey,
    /// The key is too long.
    #[error("the key has {got} bytes; keys are at most {KEY_BYTES_MAX} bytes")]
    KeyTooLong {
        /// Its length.
        got: u32,
    },
    /// Key plus value exceed the keyspace's cap.
    #[error(
        "key and value have {got} bytes together; keyspace limit is {limit} bytes (record_bytes_max)"
    )]
    TooLarge {
        /// The cap in bytes.
        limit: u32,
        /// Their length in bytes.
        got: u32,
    },
    /// There is no keyspace of that name, or the client has no grant for it.
    #[error(
        "no keyspace `{name}`, or this client has no grant for it; see `atoll keyspace list`. An admin can run `atoll keyspace create \
         {name}` or `atoll keyspace grant {name} CLIENT write`"
    )]
    UnknownKeyspace {
        /// The requested name.
        name: Name,
    },
    /// The topology cannot satisfy the level, even with all nodes alive.
    #[error("the topology cannot satisfy the level: {detail}")]
    Level {
        /// The unmet requirement, with the numbers of needed and available replicas.
        detail: String,
    },
    /// The context is damaged or belongs to another key.
    #[error("{detail}")]
    Context {
        /// A description of the problem.
        detail: String,
    },
    /// The key has too many siblings for another blind put.
    #[error(
        "the key already has {got} concurrent values (limit {SIBLINGS_MAX}); read it, merge them, and put with the \
         context of that get"
    )]
    TooManySiblings {
        /// Live cells of the key.
        got: u16,
    },
    /// The keyspace definition does not fit the topology, or the name is taken.
    #[error("{detail}")]
    Keyspace {
        /// A description of all problems.
        detail: String,
    },
    /// The message could not be understood.
    #[error("{detail}")]
    Message {
        /// A description of the problem.
        detail: String,
    },
    /// A fault command that cannot be carried out.
    #[error("{detail}")]
    Fault {
        /// A description of the problem.
        detail: String,
    },
}

impl Failure {
    /// The failure of a write at `level` that no replica has acknowledged, and that may still be applied.
    pub fn nothing_acked(level: Level) -> Self {
        Self::Unknown { level, dc: None, needed: 1, acked: 0 }
    }

    /// True if the write may have been applied, now or later.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::Unknown { .. } | Self::Internal { .. })
            || self.is_expired_transaction()
    }

    /// True if a retry of the same request can succeed, later or on another node.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Invalid(_) | Self::Denied { .. } | Self::Internal { .. } => false,
            Self::Unavailable { .. }
            | Self::Unknown { .. }
            | Self::Deadline { .. }
            | Self::Overloaded { .. }
            | Self::NotServing { .. }
            | Self::Storage { .. }
            | Self::SessionBehind { .. } => true,
        }
    }
}

impl From<Invalid> for Failure {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}

fn in_dc(dc: Option<&Name>) -> String {
    dc.map_or_else(String::new, |dc| format!(" in dc \"{dc}\""))
}
