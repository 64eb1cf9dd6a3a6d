//! How a [`Failure`] holds an [`ErrorCode`].
//!
//! `Failure` is an exhaustive type of the SDK, and cannot gain a field. It holds a code as a fixed prefix of its text, which is what
//! programs without extensions send and expect. No other module knows these prefixes.
//!
//! The limits of clients are newer than wire format 1. They travel as an older limit with a code.

use super::{Failure, Invalid};
use crate::keyspace::{ExpectedKeyspace, Keyspace};
use crate::limits::Limit;
use crate::quorum::Level;

const TYPED_VALUE: &str = "the value has a type: ";
const UNSUPPORTED: &str = "malformed message: ";
const CURSOR_EXPIRED: &str = "the feed cursor has expired: ";
const CURSOR_INVALID: &str = "the feed cursor is invalid: ";
const CURSOR_NOT_LOCAL: &str = "the feed cursor cannot be used here: ";
const KEYSPACE_CHANGED: &str = "the keyspace was replaced: ";
const QUOTA_EXCEEDED: &str = "storage quota exceeded: ";
const WRONG_TYPE: &str = "wrong type: ";
const NOT_A_NUMBER: &str = "not a number: ";
const OUT_OF_RANGE: &str = "out of range: ";
const REQUEST_EXPIRED: &str = "the request ID is not valid now: ";
const TOO_MANY_TALLIES: &str = "too many recent additions: ";
const STALE_CONTEXT: &str = "the context is out of date: ";
const NEEDS_DATA_TYPES: &str = "the keyspace has no data types: ";
const INDEX_NOT_FOUND: &str = "index not found: ";
const INDEX_BUILDING: &str = "the index is being built: ";
const PATCH_FAILED: &str = "the patch does not apply: ";
const MAY_HAVE_COMMITTED: &str = "it is more than ten minutes old, and an earlier attempt may have committed; read the keys, or check the client's clock";

/// Identifies a failure more precisely than its variant does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    /// An untyped read found a Redis collection, or a backup found memcached flags. A typed read returns the value.
    TypedValue = 1,
    /// The node cannot decode the request, or its release does not support it.
    Unsupported = 2,
    /// Between nodes: a write was sent as a difference from a record that the receiver lacks. It must be resent in full.
    #[doc(hidden)]
    BaseMissing = 3,
    /// The client has exceeded its rate limit.
    RateLimited = 4,
    /// The client has more than its share of the requests in flight on an overloaded node.
    ShareExceeded = 5,
    /// A change feed may have missed deletions. The consumer must discard its copy and read from the start.
    CursorExpired = 8,
    /// A feed cursor is damaged, or belongs to another feed or keyspace.
    CursorInvalid = 9,
    /// A feed cursor of a local level was used in another datacenter. It is still valid in its own.
    CursorNotLocal = 10,
    /// The request was prepared for another keyspace of that name. Nothing was written.
    KeyspaceChanged = 11,
    /// The keyspace has reached its storage quota. Deletes still succeed.
    QuotaExceeded = 14,
    /// The key holds another type than the edit is for.
    WrongType = 15,
    /// The value that an edit adds to is not a number.
    NotANumber = 16,
    /// An amount or a sum is too large.
    OutOfRange = 17,
    /// The request ID is too old, or from the future. An earlier attempt of the request may have been applied.
    RequestExpired = 18,
    /// The key has too many recent request IDs or counted fields.
    TooManyTallies = 19,
    /// A put or delete would replace writes that its context has not seen.
    StaleContext = 20,
    /// The request needs a merged keyspace.
    NeedsDataTypes = 21,
    /// A read found no memory in time.
    NoReadMemory = 22,
    /// A transaction has kept the key locked for half of the request's timeout. Nothing was written.
    Locked = 23,
    /// The keyspace has no index of that name.
    IndexNotFound = 24,
    /// Too few replicas of a partition have built the index. The query succeeds once they have.
    IndexBuilding = 25,
    /// A patch does not apply to the value, for example because a path is missing. Nothing was written.
    PatchFailed = 26,
}

impl ErrorCode {
    /// The error code with this number; `None` if it was added in a later release.
    pub(crate) fn from_number(number: u16) -> Option<Self> {
        [
            Self::TypedValue,
            Self::Unsupported,
            Self::BaseMissing,
            Self::RateLimited,
            Self::ShareExceeded,
            Self::CursorExpired,
            Self::CursorInvalid,
            Self::CursorNotLocal,
            Self::KeyspaceChanged,
            Self::QuotaExceeded,
            Self::WrongType,
            Self::NotANumber,
            Self::OutOfRange,
            Self::RequestExpired,
            Self::TooManyTallies,
            Self::StaleContext,
            Self::NeedsDataTypes,
            Self::NoReadMemory,
            Self::Locked,
            Self::IndexNotFound,
            Self::IndexBuilding,
            Self::PatchFailed,
        ]
        .into_iter()
        .find(|code| *code as u16 == number)
    }
}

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

    /// Ends a request that has waited too long for the lock of a transaction.
    pub fn locked(level: Level) -> Self {
        Self::Deadline { level, dc: None, needed: 0, answered: 0 }
    }

    /// Ends a transaction whose ID is so old that its decision may have been dropped.
    #[doc(hidden)]
    pub fn expired_transaction() -> Self {
        // Release 0.1.4 recognizes this error by the end of its text.
        let detail = format!("it predates a clock correction or {MAY_HAVE_COMMITTED}");
        Self::coded(ErrorCode::RequestExpired, detail)
    }

    pub(super) fn is_expired_transaction(&self) -> bool {
        matches!(self, Self::Invalid(Invalid::Keyspace { detail }) if detail.starts_with(REQUEST_EXPIRED) && detail.ends_with(MAY_HAVE_COMMITTED))
    }

    /// An invalid request with this code.
    #[doc(hidden)]
    pub fn coded(code: ErrorCode, detail: impl std::fmt::Display) -> Self {
        Self::from(Invalid::Message { detail: detail.to_string() }).with_code(code)
    }

    /// The error code, if the failure has one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Invalid(Invalid::Keyspace { detail }) => [
                (TYPED_VALUE, ErrorCode::TypedValue),
                (KEYSPACE_CHANGED, ErrorCode::KeyspaceChanged),
                (QUOTA_EXCEEDED, ErrorCode::QuotaExceeded),
                (WRONG_TYPE, ErrorCode::WrongType),
                (NOT_A_NUMBER, ErrorCode::NotANumber),
                (OUT_OF_RANGE, ErrorCode::OutOfRange),
                (REQUEST_EXPIRED, ErrorCode::RequestExpired),
                (TOO_MANY_TALLIES, ErrorCode::TooManyTallies),
                (NEEDS_DATA_TYPES, ErrorCode::NeedsDataTypes),
                (INDEX_NOT_FOUND, ErrorCode::IndexNotFound),
                (INDEX_BUILDING, ErrorCode::IndexBuilding),
                (PATCH_FAILED, ErrorCode::PatchFailed),
            ]
            .into_iter()
            .find_map(|(prefix, code)| detail.starts_with(prefix).then_some(code)),
            Self::Invalid(Invalid::Context { detail }) if detail.starts_with(STALE_CONTEXT) => {
                Some(ErrorCode::StaleContext)
            }
            Self::Overloaded { what: Limit::ClientRate, .. } => Some(ErrorCode::RateLimited),
            Self::Overloaded { what: Limit::ClientShare, .. } => Some(ErrorCode::ShareExceeded),
            Self::Overloaded { what: Limit::ReadMemory, .. } => Some(ErrorCode::NoReadMemory),
            Self::Deadline { needed: 0, .. } => Some(ErrorCode::Locked),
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
                ErrorCode::NoReadMemory => Limit::ReadMemory,
                _ => what,
            };
            return Self::Overloaded { what, retry_after };
        }
        if self.code() == Some(code) || !matches!(self, Self::Invalid(_)) {
            return self;
        }
        let message = |prefix| Invalid::Message { detail: format!("{prefix}{self}") };
        let keyspace = |prefix| Invalid::Keyspace { detail: format!("{prefix}{self}") };
        let coded = Self::Invalid(match code {
            ErrorCode::BaseMissing
            | ErrorCode::RateLimited
            | ErrorCode::ShareExceeded
            | ErrorCode::NoReadMemory
            | ErrorCode::Locked => {
                return self;
            }
            ErrorCode::TypedValue => keyspace(TYPED_VALUE),
            ErrorCode::KeyspaceChanged => keyspace(KEYSPACE_CHANGED),
            ErrorCode::QuotaExceeded => keyspace(QUOTA_EXCEEDED),
            ErrorCode::WrongType => keyspace(WRONG_TYPE),
            ErrorCode::NotANumber => keyspace(NOT_A_NUMBER),
            ErrorCode::OutOfRange => keyspace(OUT_OF_RANGE),
            ErrorCode::RequestExpired => keyspace(REQUEST_EXPIRED),
            ErrorCode::TooManyTallies => keyspace(TOO_MANY_TALLIES),
            ErrorCode::NeedsDataTypes => keyspace(NEEDS_DATA_TYPES),
            ErrorCode::IndexNotFound => keyspace(INDEX_NOT_FOUND),
            ErrorCode::IndexBuilding => keyspace(INDEX_BUILDING),
            ErrorCode::PatchFailed => keyspace(PATCH_FAILED),
            ErrorCode::StaleContext => {
                Invalid::Context { detail: format!("{STALE_CONTEXT}{self}") }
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
