//! How a [`Failure`] holds an [`ErrorCode`].
//!
//! `Failure` is an exhaustive type of the SDK, and cannot gain a field. It holds a code as a fixed prefix of its text, which is what
//! programs without extensions send and expect. No other module knows these prefixes.
//!
//! The limits of clients are newer than wire format 1. They travel as an older limit with a code.

use super::{Failure, Invalid};
use crate::keyspace::{ExpectedKeyspace, Keyspace};
use crate::limits::Limit;
use crate::wire::ErrorCode;

const TYPED_VALUE: &str = "the value has a type: ";
const UNSUPPORTED: &str = "malformed message: ";
const CURSOR_EXPIRED: &str = "the feed cursor has expired: ";
const CURSOR_INVALID: &str = "the feed cursor is invalid: ";
const CURSOR_NOT_LOCAL: &str = "the feed cursor cannot be used here: ";
const KEYSPACE_CHANGED: &str = "the keyspace was replaced: ";
const QUOTA_EXCEEDED: &str = "storage quota exceeded: ";

impl ExpectedKeyspace {
    /// Checks the keyspace that has the requested name now.
    ///
    /// # Errors
    /// The name belongs to another keyspace. As a failure, the error has [`ErrorCode::KeyspaceChanged`].
    pub fn check(self, found: &Keyspace) -> Result<(), Invalid> {
        if self == Self::of(found) {
            return Ok(());
        }
        let (name, mode) = (&found.name, found.conflict_name());
        let detail = format!(
            "{KEYSPACE_CHANGED}`{name}` is now another keyspace, with the conflict mode {mode}; repeat the operation if it applies to that one"
        );
        Err(Invalid::Keyspace { detail })
    }
}

impl Failure {
    /// Refuses a request that the node cannot decode or does not support.
    pub fn unsupported(detail: impl Into<String>) -> Self {
        Self::from(Invalid::Message { detail: detail.into() }).with_code(ErrorCode::Unsupported)
    }

    /// The error code, if the failure has one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Invalid(Invalid::Keyspace { detail }) if detail.starts_with(TYPED_VALUE) => {
                Some(ErrorCode::TypedValue)
            }
            Self::Invalid(Invalid::Keyspace { detail }) if detail.starts_with(KEYSPACE_CHANGED) => {
                Some(ErrorCode::KeyspaceChanged)
            }
            Self::Invalid(Invalid::Keyspace { detail }) if detail.starts_with(QUOTA_EXCEEDED) => {
                Some(ErrorCode::QuotaExceeded)
            }
            Self::Overloaded { what: Limit::ClientRate, .. } => Some(ErrorCode::RateLimited),
            Self::Overloaded { what: Limit::ClientShare, .. } => Some(ErrorCode::ShareExceeded),
            Self::Invalid(Invalid::Message { detail }) => [
                (UNSUPPORTED, ErrorCode::Unsupported),
                (CURSOR_EXPIRED, ErrorCode::CursorExpired),
                (CURSOR_INVALID, ErrorCode::CursorInvalid),
                (CURSOR_NOT_LOCAL, ErrorCode::CursorNotLocal),
            ]
            .into_iter()
            .find_map(|(prefix, code)| detail.starts_with(prefix).then_some(code)),
            _ => None,
        }
    }

    /// What to send instead, if wire format 1 cannot express this failure.
    #[doc(hidden)]
    pub fn to_released(&self) -> Option<Self> {
        let Self::Overloaded { retry_after, .. } = *self else { return None };
        let code: ErrorCode = self.code()?;
        let released: Self = Self::Overloaded { what: Limit::OperationsInflight, retry_after };
        debug_assert_eq!(released.clone().with_code(code), *self, "the code restores it");
        Some(released)
    }

    /// Attaches `code` to a failure of its kind, whatever its text. Other failures are returned unchanged.
    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Self {
        if let Self::Overloaded { what, retry_after } = self {
            let what: Limit = match code {
                ErrorCode::RateLimited => Limit::ClientRate,
                ErrorCode::ShareExceeded => Limit::ClientShare,
                _ => what,
            };
            return Self::Overloaded { what, retry_after };
        }
        if self.code() == Some(code) || !matches!(self, Self::Invalid(_)) {
            return self;
        }
        let message = |prefix| Invalid::Message { detail: format!("{prefix}{self}") };
        let coded = Self::Invalid(match code {
            ErrorCode::BaseMissing | ErrorCode::RateLimited | ErrorCode::ShareExceeded => {
                return self;
            }
            ErrorCode::TypedValue => Invalid::Keyspace { detail: format!("{TYPED_VALUE}{self}") },
            ErrorCode::KeyspaceChanged => {
                Invalid::Keyspace { detail: format!("{KEYSPACE_CHANGED}{self}") }
            }
            ErrorCode::QuotaExceeded => {
                Invalid::Keyspace { detail: format!("{QUOTA_EXCEEDED}{self}") }
            }
            ErrorCode::Unsupported => message(UNSUPPORTED),
            ErrorCode::CursorExpired => message(CURSOR_EXPIRED),
            ErrorCode::CursorInvalid => message(CURSOR_INVALID),
            ErrorCode::CursorNotLocal => message(CURSOR_NOT_LOCAL),
        });
        debug_assert_eq!(coded.code(), Some(code));
        coded
    }
}
