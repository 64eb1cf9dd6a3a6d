//! Error types and their classification.
//!
//! [`Error`] carries the details and [`Error::kind`] gives the category.
//! [`Error::may_have_applied`] reports whether a failed write may have taken effect (promise P11),
//! and is always false for a read. Messages from the node, TLS and the operating system are
//! preserved verbatim.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{Reason, Rejection};
use atoll_protocol::ids::Name;
use atoll_protocol::limits::Limit;
use atoll_protocol::patch::{self, PatchError};
use atoll_protocol::serial::Version;
use atoll_protocol::session::SessionFull;
use atoll_protocol::wire::{ErrorCode, Failure, Invalid};
use atoll_quic::{BindError, ConnectError, CredentialsError};

const NOT_WRITTEN: &str = "; nothing was written";

const OLDER_RELEASE: &str = "runs an older release than this client supports; upgrade the node to 0.1.4 or later, or use a client of its release";

/// Any error of an update's closure or a [`Codec`](crate::Codec). `?` converts errors to it, and
/// `.into()` converts a message.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Whether a request is a read or a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A request that does not modify data.
    Read,
    /// A put, a delete or a change to the cluster.
    Write,
}

/// The outcome of a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write was not applied and never will be.
    NotApplied,
    /// The write may have been applied, or may be applied later.
    Unknown,
}

/// The category of an [`Error`], returned by [`Error::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request or the client configuration is invalid.
    Invalid,
    /// The client certificate lacks the required permission.
    Denied,
    /// Authentication failed. Check the certificates and the identities in them.
    Auth,
    /// Too few replicas are up or have built an index, or the node is not serving requests. Retry
    /// later or use a lower consistency level.
    Unavailable,
    /// No node responded. Check the network and the seed addresses.
    Unreachable,
    /// The write may or may not have been applied. Read the key before retrying.
    Unknown,
    /// The request timed out without changing anything.
    Deadline,
    /// The request was rejected before execution because of load. Back off and retry.
    Overloaded,
    /// The key has unresolved siblings. Read and merge them, then put the result with the context
    /// of the read.
    Conflict,
    /// The replicas that responded are behind the session. Retry later, or in the datacenter where
    /// the session saw the data.
    SessionBehind,
    /// A node could not read its storage.
    Storage,
    /// A bug in the client or a node, or a failure to open the local socket.
    Internal,
    /// The client was closed.
    Closed,
    /// A precondition or bound was not met, a patch lacks its key or path, or a lease is held. Nothing was written.
    ConditionFailed,
    /// The closure of an update returned an error. Nothing was written.
    Aborted,
}

/// A failed connection attempt, listed in [`Error::Unreachable`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tried {
    /// The node's name or address.
    pub node: String,
    /// Why the attempt failed.
    pub reason: String,
}

/// An error from connecting or from a request. Cheap to clone.
///
/// Match on [`kind`](Self::kind) to handle errors by category. Before retrying a write, check both
/// [`is_retryable`](Self::is_retryable) and [`may_have_applied`](Self::may_have_applied).
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is invalid and was not sent.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The client configuration is invalid.
    #[error("the client is not configured correctly: {}", problems.join("; "))]
    Configuration {
        /// Every problem found, with a suggested fix.
        problems: Vec<String>,
    },
    /// The certificate or key files are unreadable or invalid.
    #[error(transparent)]
    Credentials(Arc<CredentialsError>),
    /// The local UDP socket could not be opened.
    #[error(transparent)]
    Socket(Arc<BindError>),
    /// The TLS handshake or the identity check failed on either side.
    #[error("TLS: {0}; compare the certificates with `atoll cert show`")]
    Auth(Box<ConnectError>),
    /// No node could be reached. Nothing was sent.
    #[error("no node could be reached{}: {}", hint.as_deref().unwrap_or_default(), list(tried))]
    Unreachable {
        /// Why other nodes were not tried, if the failover policy excluded them.
        hint: Option<String>,
        /// Every node that was tried.
        tried: Vec<Tried>,
    },
    /// The only nodes that could serve the request run a release that this client does not support. Nothing was sent.
    #[error("node {node} {OLDER_RELEASE}")]
    OlderRelease {
        /// One of these nodes.
        node: Name,
    },
    /// A node returned an error, or the client refused to add to its queue for that node.
    #[error("{}{}", attributed(node, failure), unwritten(*operation, failure))]
    Failed {
        /// The node that replied.
        node: Name,
        /// Whether the request was a read or a write.
        operation: Operation,
        /// The error that the node returned.
        failure: Failure,
    },
    /// The request was sent, but the connection was lost or the attempt timed out.
    #[error("no answer from {node}: {reason}{}", unknown(*operation))]
    Lost {
        /// The node that the request was sent to.
        node: Name,
        /// Whether the request was a read or a write.
        operation: Operation,
        /// Why no reply was received.
        reason: String,
    },
    /// The request's deadline expired.
    #[error(
        "no answer within {allowed:?} after {attempts} attempt(s){}{}",
        match outcome { Outcome::Unknown => "; the write may have been applied", Outcome::NotApplied => "" },
        last.as_ref().map(|last| format!("; before that: {}", last.cause())).unwrap_or_default()
    )]
    Deadline {
        /// The total time allowed for the request.
        allowed: Duration,
        /// The number of attempts made.
        attempts: u32,
        /// Whether the request may have been applied.
        outcome: Outcome,
        /// The last error before the deadline, if any.
        last: Option<Box<Error>>,
    },
    /// The request was not sent because the connection's send queue is full or the connection is
    /// closing.
    #[error("not sent to {node}: {reason}")]
    Backlog {
        /// The node that the request was routed to.
        node: Name,
        /// Why the request could not be queued.
        reason: String,
    },
    /// The request was not sent, because the earlier requests of its batch kept timing out or being
    /// refused. Their errors name the cause.
    #[error(
        "not sent: the earlier requests of the batch kept failing; see their errors, and retry"
    )]
    NotSent,
    /// An [atomic batch](crate::AtomicBatch) wrote nothing, because one of its requests failed. The
    /// error has the kind and code of its cause.
    #[error(
        "the transaction was not committed, because of {}{}: {cause}",
        key.as_ref().map_or_else(|| format!("operation {index}"), |key| format!("key `{}`", key.escape_ascii())),
        keyspace.as_ref().map(|name| format!(" in keyspace `{name}`")).unwrap_or_default()
    )]
    #[non_exhaustive]
    NotCommitted {
        /// The index of the request in the batch.
        index: usize,
        /// After [`transact`](crate::Keyspace::transact), where the index means nothing: the key.
        key: Option<Box<[u8]>>,
        /// The keyspace of that key.
        keyspace: Option<Arc<str>>,
        /// Its failed condition, bound or limit.
        cause: Box<Error>,
    },
    /// An update was written, but every round raced with a concurrent write. No data is lost: the
    /// next read returns the siblings.
    #[error(
        "the update was written in {rounds} round(s), other writers overtook each, and siblings remain{}",
        last.as_ref().map(|last| format!("; then: {}", last.cause())).unwrap_or_default()
    )]
    Conflict {
        /// The number of read-modify-write rounds whose write succeeded.
        rounds: u32,
        /// The error that stopped the update, or `None` if it gave up retrying.
        last: Option<Box<Error>>,
    },
    /// A reply could not be decoded or did not match the request.
    #[error("{node} sent an answer that cannot be understood ({detail}){}", unknown(*operation))]
    Malformed {
        /// The node that replied.
        node: Name,
        /// Whether the request was a read or a write.
        operation: Operation,
        /// What is wrong with the reply.
        detail: String,
    },
    /// The session has reached its key limit. The request was not sent.
    #[error(transparent)]
    SessionFull(#[from] SessionFull),
    /// A node rejected an administrative command.
    #[error(transparent)]
    Rejected(Rejection),
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
    /// The precondition of a write, or the `test` of a patch, was not met. Nothing was written.
    #[error(
        "the condition failed: the key has {}; nothing was written",
        current.map_or_else(|| "no value".to_owned(), |version| format!("version {version}"))
    )]
    ConditionFailed {
        /// The key's current version, or `None` if it has no value.
        current: Option<Version>,
    },
    /// An addition would overflow the counter or exceed its bounds. Nothing was written.
    #[error("the sum would be out of bounds: the counter is {current}; nothing was written")]
    OutOfBounds {
        /// The counter's current value.
        current: i64,
    },
    /// An addition found a value that is not a decimal 64-bit integer. Nothing was written.
    #[error(
        "the value is not a 64-bit integer in decimal; nothing was written. Set it to a number, or delete it"
    )]
    NotAnInteger,
    /// A patch does not apply to the key's value. Nothing was written.
    #[error("{0}; nothing was written")]
    PatchFailed(patch::Rejection),
    /// A lease did not become available within the wait time.
    #[error("the lease is held by `{}`", holder.escape_debug())]
    LeaseHeld {
        /// The label of its holder.
        holder: String,
    },
    /// The closure of a [`TryUpdate`](crate::TryUpdate) returned an error. Nothing was written.
    #[error("the update was aborted: {cause}; nothing was written")]
    Aborted {
        /// The closure's error. `downcast_ref` recovers its type.
        cause: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// A [`Codec`](crate::Codec) could not encode or decode a value. Nothing was written.
    #[error("the value does not match the handle's codec: {cause}")]
    Codec {
        /// The codec's error.
        cause: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// A [`Typed`](crate::Typed) handle without a rule for siblings read several values.
    #[error(
        "the key has {count} values that were written concurrently; choose a rule with `newest` or `merge_with` on the handle"
    )]
    Siblings {
        /// The number of values.
        count: usize,
    },
}

impl Error {
    /// Returns the category of this error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotCommitted { cause, .. } => cause.kind(),
            Self::Invalid(invalid) => kind_of_invalid(invalid),
            Self::Configuration { .. } | Self::OlderRelease { .. } | Self::SessionFull(_) => {
                ErrorKind::Invalid
            }
            Self::Credentials(_) | Self::Auth(_) => ErrorKind::Auth,
            Self::Unreachable { .. } => ErrorKind::Unreachable,
            Self::Failed { operation, failure, .. } => kind_of_failure(*operation, failure),
            Self::Lost { operation: Operation::Read, .. } => ErrorKind::Unreachable,
            Self::Lost { operation: Operation::Write, .. } => ErrorKind::Unknown,
            Self::Deadline { outcome: Outcome::Unknown, .. } => ErrorKind::Unknown,
            Self::Deadline { outcome: Outcome::NotApplied, .. } | Self::NotSent => {
                ErrorKind::Deadline
            }
            Self::Backlog { .. } => ErrorKind::Overloaded,
            Self::Conflict { .. } | Self::Siblings { .. } => ErrorKind::Conflict,
            Self::Aborted { .. } => ErrorKind::Aborted,
            Self::Socket(_) | Self::Malformed { .. } => ErrorKind::Internal,
            Self::Rejected(Rejection { reason: Reason::Undecided, .. }) => ErrorKind::Unknown,
            Self::Rejected(_) | Self::NotAnInteger | Self::Codec { .. } => ErrorKind::Invalid,
            Self::Closed => ErrorKind::Closed,
            Self::PatchFailed(rejection) => kind_of_rejection(*rejection),
            Self::ConditionFailed { .. } | Self::OutOfBounds { .. } | Self::LeaseHeld { .. } => {
                ErrorKind::ConditionFailed
            }
        }
    }

    /// Returns `true` if the failed write may have been applied, or may be applied later. Always
    /// `false` for a read.
    ///
    /// | What happened to the write | Result |
    /// |---|---|
    /// | It was never sent | `false` |
    /// | The node replied that nothing was written | `false` |
    /// | It was sent, then the connection was lost or the deadline expired | `true` |
    /// | The node replied that the outcome is unknown | `true` |
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Failed { operation, failure, .. } => {
                *operation == Operation::Write && failure.may_have_applied()
            }
            Self::Lost { operation, .. } | Self::Malformed { operation, .. } => {
                *operation == Operation::Write
            }
            Self::Deadline { outcome, .. } => *outcome == Outcome::Unknown,
            Self::Conflict { .. } => true,
            Self::Rejected(rejection) => rejection.reason == Reason::Undecided,
            Self::Invalid(_)
            | Self::Configuration { .. }
            | Self::Credentials(_)
            | Self::Socket(_)
            | Self::Auth(_)
            | Self::OlderRelease { .. }
            | Self::Unreachable { .. }
            | Self::Backlog { .. }
            | Self::NotSent
            | Self::NotCommitted { .. }
            | Self::SessionFull(_)
            | Self::ConditionFailed { .. }
            | Self::OutOfBounds { .. }
            | Self::LeaseHeld { .. }
            | Self::NotAnInteger
            | Self::PatchFailed(_)
            | Self::Aborted { .. }
            | Self::Codec { .. }
            | Self::Siblings { .. }
            | Self::Closed => false,
        }
    }

    /// Returns `true` if the node's release or the cluster version does not support the request.
    /// Nothing was written.
    pub fn is_not_understood(&self) -> bool {
        matches!(self, Self::OlderRelease { .. }) || self.code() == Some(ErrorCode::Unsupported)
    }

    /// The code of the node's failure, if it has one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Invalid(invalid) => Failure::Invalid(invalid.clone()).code(),
            Self::NotCommitted { cause, .. } => cause.code(),
            Self::PatchFailed(rejection) => Failure::from(*rejection).code(),
            _ => self.failure()?.code(),
        }
    }

    /// Returns `true` if a read failed because the key holds a Redis collection. Use
    /// [`Get::with_types`](crate::Get::with_types) to read it.
    pub fn is_typed_value(&self) -> bool {
        self.code() == Some(ErrorCode::TypedValue)
    }

    /// Returns `true` if the same request may succeed when retried. Before retrying a write, also
    /// check [`Self::may_have_applied`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Failed { failure, .. } => {
                failure.is_retryable() || failure.code() == Some(ErrorCode::IndexBuilding)
            }
            Self::Rejected(rejection) => {
                matches!(rejection.reason, Reason::Overtaken | Reason::Undecided)
            }
            Self::Unreachable { .. }
            | Self::Lost { .. }
            | Self::Deadline { .. }
            | Self::Backlog { .. }
            | Self::NotSent
            | Self::Conflict { .. } => true,
            Self::Invalid(_)
            | Self::Configuration { .. }
            | Self::Credentials(_)
            | Self::Socket(_)
            | Self::Auth(_)
            | Self::OlderRelease { .. }
            | Self::Malformed { .. }
            | Self::NotCommitted { .. }
            | Self::SessionFull(_)
            | Self::ConditionFailed { .. }
            | Self::OutOfBounds { .. }
            | Self::LeaseHeld { .. }
            | Self::NotAnInteger
            | Self::PatchFailed(_)
            | Self::Aborted { .. }
            | Self::Codec { .. }
            | Self::Siblings { .. }
            | Self::Closed => false,
        }
    }

    /// Returns the retry delay requested by an overloaded node, if any.
    pub fn retry_after(&self) -> Option<Duration> {
        match self.failure() {
            Some(Failure::Overloaded { retry_after, .. }) => Some(*retry_after),
            _ => None,
        }
    }

    /// Returns the error that a node reported, if any.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Failed { failure, .. } => Some(failure),
            Self::Deadline { last: Some(last), .. } => last.failure(),
            _ => None,
        }
    }

    /// The message without what it says about the outcome, which the enclosing error knows better.
    fn cause(&self) -> String {
        self.to_string().replace(NOT_WRITTEN, "")
    }

    /// Whether a write was refused because its counter or collection changed after the read.
    pub(crate) fn is_stale_context(&self) -> bool {
        self.code() == Some(ErrorCode::StaleContext)
    }

    /// An error for an invalid name or a request that cannot be encoded.
    pub(crate) fn message(problem: &impl fmt::Display) -> Self {
        Self::Invalid(Invalid::Message { detail: problem.to_string() })
    }

    pub(crate) fn not_committed(index: usize, cause: Self) -> Self {
        Self::NotCommitted { index, key: None, keyspace: None, cause: Box::new(cause) }
    }

    pub(crate) fn aborted(cause: BoxError) -> Self {
        Self::Aborted { cause: Arc::from(cause) }
    }

    pub(crate) fn codec(cause: BoxError) -> Self {
        Self::Codec { cause: Arc::from(cause) }
    }

    /// A failed dial of `node`.
    pub(crate) fn from_connect(node: &str, error: ConnectError) -> Self {
        match error {
            ConnectError::Auth { .. } | ConnectError::IdentityMismatch { .. } => {
                Self::Auth(Box::new(error))
            }
            ConnectError::Unreachable { .. }
            | ConnectError::Closed { .. }
            | ConnectError::Local { .. } => Self::unreachable(node, &error),
        }
    }

    /// One node that could not be reached.
    pub(crate) fn unreachable(node: &str, reason: &impl fmt::Display) -> Self {
        let tried = vec![Tried { node: node.to_owned(), reason: reason.to_string() }];
        Self::Unreachable { hint: None, tried }
    }

    /// Combines dial errors. An authentication error takes precedence because it is not transient. An older release does not,
    /// because the other nodes may return.
    pub(crate) fn from_dials(errors: Vec<Self>, hint: Option<String>) -> Self {
        if let Some(first) = errors.first()
            && errors.iter().all(|error| matches!(error, Self::OlderRelease { .. }))
        {
            return first.clone();
        }
        let mut all = Vec::new();
        for error in errors {
            match error {
                Self::Unreachable { tried, .. } => all.extend(tried),
                Self::OlderRelease { node } => {
                    all.push(Tried {
                        node: node.to_string(),
                        reason: format!("it {OLDER_RELEASE}"),
                    });
                }
                refused => return refused,
            }
        }
        Self::Unreachable { hint, tried: all }
    }
}

impl From<PatchError> for Error {
    fn from(error: PatchError) -> Self {
        Self::Invalid(error.into())
    }
}

fn kind_of_rejection(rejection: patch::Rejection) -> ErrorKind {
    use patch::Rejection::{KeyMissing, OutOfBounds, PathMissing, Siblings};
    match rejection {
        KeyMissing | PathMissing(_) | OutOfBounds(_) => ErrorKind::ConditionFailed,
        Siblings(_) => ErrorKind::Conflict,
        _ => ErrorKind::Invalid,
    }
}

fn kind_of_failure(operation: Operation, failure: &Failure) -> ErrorKind {
    match failure {
        _ if failure.code() == Some(ErrorCode::IndexBuilding) => ErrorKind::Unavailable,
        Failure::Invalid(invalid) => kind_of_invalid(invalid),
        Failure::Denied { .. } => ErrorKind::Denied,
        Failure::Unavailable { .. } | Failure::NotServing { .. } => ErrorKind::Unavailable,
        Failure::Unknown { .. } if operation == Operation::Read => ErrorKind::Deadline,
        Failure::Unknown { .. } => ErrorKind::Unknown,
        Failure::Deadline { .. } => ErrorKind::Deadline,
        Failure::Overloaded { .. } => ErrorKind::Overloaded,
        Failure::SessionBehind { .. } => ErrorKind::SessionBehind,
        Failure::Storage { .. } => ErrorKind::Storage,
        Failure::Internal { .. } => ErrorKind::Internal,
    }
}

fn kind_of_invalid(invalid: &Invalid) -> ErrorKind {
    match invalid {
        Invalid::TooManySiblings { .. } => ErrorKind::Conflict,
        _ => ErrorKind::Invalid,
    }
}

fn attributed(node: &Name, failure: &Failure) -> String {
    match failure {
        // Either end of a connection may enforce this limit.
        Failure::Overloaded { what: Limit::ConnectionRequests, .. } => {
            format!("{failure} (connection to {node})")
        }
        _ => format!("{failure} (answered by {node})"),
    }
}

fn unknown(operation: Operation) -> &'static str {
    match operation {
        Operation::Read => "",
        Operation::Write => "; the write may have been applied: read the key before writing again",
    }
}

fn list(tried: &[Tried]) -> String {
    if tried.is_empty() {
        return "there is none to try".to_owned();
    }
    /// Enough for the seeds of five datacenters.
    const LISTED_MAX: usize = 15;
    let line = |Tried { node, reason }: &Tried| format!("{node}: {reason}");
    let mut lines: Vec<_> = tried.iter().take(LISTED_MAX).map(line).collect();
    if tried.len() > LISTED_MAX {
        lines.push(format!("and {} more", tried.len() - LISTED_MAX));
    }
    lines.join("; ")
}

/// The message suffix for a write that was rejected before execution.
fn unwritten(operation: Operation, failure: &Failure) -> &'static str {
    use Failure::{NotServing, Overloaded, SessionBehind, Unavailable};
    let is_refused = matches!(
        failure,
        Unavailable { .. } | Overloaded { .. } | NotServing { .. } | SessionBehind { .. }
    );
    if operation == Operation::Write && is_refused { NOT_WRITTEN } else { "" }
}
