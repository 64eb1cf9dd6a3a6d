//! The failure of a request. All drivers use the SDK's kinds, so that their reports can be compared.

use atoll_client::{ErrorKind, Operation};

/// Why a request failed.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties of a failure")]
pub(crate) struct Failure {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
    pub(crate) may_have_applied: bool,
    pub(crate) is_retryable: bool,
}

impl Failure {
    pub(crate) fn new(kind: ErrorKind, message: impl ToString) -> Self {
        use ErrorKind::{
            Conflict, Deadline, Internal, Overloaded, Unavailable, Unknown, Unreachable,
        };
        Self {
            kind,
            message: message.to_string(),
            may_have_applied: matches!(kind, Unknown | Internal | Conflict),
            is_retryable: matches!(
                kind,
                Unknown | Deadline | Overloaded | Unavailable | Unreachable
            ),
        }
    }

    /// The connection broke after the request was sent.
    pub(super) fn lost(operation: Operation, message: impl ToString) -> Self {
        let is_write = operation == Operation::Write;
        Self::new(if is_write { ErrorKind::Unknown } else { ErrorKind::Unreachable }, message)
    }

    /// The request was sent, and no reply came before its deadline.
    pub(super) fn timed_out(operation: Operation) -> Self {
        let is_write = operation == Operation::Write;
        let kind = if is_write { ErrorKind::Unknown } else { ErrorKind::Deadline };
        Self::new(kind, "no reply within the deadline")
    }

    pub(super) fn malformed(problem: impl std::fmt::Display) -> Self {
        Self::new(ErrorKind::Internal, format!("unexpected reply: {problem}"))
    }

    pub(super) fn no_json() -> Self {
        Self::new(ErrorKind::Invalid, "only Atoll's SDK and HTTP API have queries and patches")
    }

    pub(super) fn contended() -> Self {
        Self::new(ErrorKind::Conflict, "other writers kept changing the key")
    }
}

impl From<atoll_client::Error> for Failure {
    fn from(error: atoll_client::Error) -> Self {
        Self {
            kind: error.kind(),
            message: error.to_string(),
            may_have_applied: error.may_have_applied(),
            is_retryable: error.is_retryable(),
        }
    }
}
