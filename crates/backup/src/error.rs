//! Why a backup command failed, and what the operator can do.

use std::fmt::Display;

/// A failed backup command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct Error {
    /// The category.
    pub kind: ErrorKind,
    /// What happened.
    pub cause: String,
    /// What helps, one line each.
    pub fixes: Vec<String>,
}

/// The category of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The command cannot be carried out as given.
    Invalid,
    /// There is no such backup, or it has no such keyspace.
    NotFound,
    /// The cluster did not answer in time.
    Unavailable,
    /// The store failed or did not answer.
    Store,
    /// The certificate or the encryption key does not fit.
    Denied,
    /// An object is missing or damaged.
    Damaged,
    /// The command was stopped.
    Interrupted,
}

impl Error {
    /// An error with one fix.
    pub fn new(kind: ErrorKind, cause: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { kind, cause: cause.into(), fixes: vec![fix.into()] }
    }

    pub(crate) fn invalid(cause: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, cause, fix)
    }

    pub(crate) fn damaged(object: &str, reason: impl Display) -> Self {
        let fix = "`atoll backup verify` shows which backups are intact, and makes the next backup replace the damaged data";
        Self::new(ErrorKind::Damaged, format!("object {object} {reason}"), fix)
    }

    pub(crate) fn missing(object: &str) -> Self {
        Self::damaged(object, "is missing")
    }

    /// A reply that breaks the protocol.
    pub(crate) fn bad_reply() -> Self {
        Self::new(
            ErrorKind::Unavailable,
            "a node sent a reply that does not match the request",
            "report this as a defect",
        )
    }

    pub(crate) fn and_fix(mut self, fix: impl Into<String>) -> Self {
        self.fixes.push(fix.into());
        self
    }
}
