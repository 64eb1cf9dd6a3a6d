//! Errors as problem details (RFC 9457), and how those of the SDK map to them.

use std::num::NonZeroU64;

use atoll_client::{Error, ErrorCode, ErrorKind, Failure, Invalid, PatchRejection};
use atoll_protocol::limits::Limit;
use hyper::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;

use super::json::Value;
use crate::connections::Full;
use crate::console::RouteError;
use crate::login::LoginError;
use crate::memory::Exhausted;

/// Characters of a detail, which may quote the request.
const DETAIL_MAX: usize = 1_000;

macro_rules! codes {
    ($($code:ident = $name:literal, $status:ident;)+) => {
        /// The kind of an error. Released names never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Code {
            $($code,)+
        }

        impl Code {
            pub(super) const ALL: &[Self] = &[$(Self::$code),+];

            pub(super) fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)+
                }
            }

            pub(super) fn status(self) -> StatusCode {
                match self {
                    $(Self::$code => StatusCode::$status,)+
                }
            }
        }
    };
}

codes! {
    Invalid = "invalid-request", BAD_REQUEST;
    SessionTooLarge = "session-too-large", BAD_REQUEST;
    NeedsDataTypes = "needs-data-types", BAD_REQUEST;
    RequestExpired = "request-expired", BAD_REQUEST;
    Unauthenticated = "unauthenticated", UNAUTHORIZED;
    Denied = "denied", FORBIDDEN;
    CrossSite = "cross-site", FORBIDDEN;
    UnknownHost = "unknown-host", FORBIDDEN;
    KeyNotFound = "key-not-found", NOT_FOUND;
    KeyspaceNotFound = "keyspace-not-found", NOT_FOUND;
    IndexNotFound = "index-not-found", NOT_FOUND;
    RouteNotFound = "route-not-found", NOT_FOUND;
    MethodNotAllowed = "method-not-allowed", METHOD_NOT_ALLOWED;
    BodyTimeout = "body-timeout", REQUEST_TIMEOUT;
    Siblings = "siblings", CONFLICT;
    TooManySiblings = "too-many-siblings", CONFLICT;
    TokenMismatch = "token-mismatch", CONFLICT;
    LevelImpossible = "level-impossible", CONFLICT;
    NotAnInteger = "not-an-integer", CONFLICT;
    OutOfBounds = "out-of-bounds", CONFLICT;
    NotANumber = "not-a-number", CONFLICT;
    WrongType = "wrong-type", CONFLICT;
    PatchFailed = "patch-failed", CONFLICT;
    StaleContext = "stale-context", CONFLICT;
    StalePlan = "stale-plan", CONFLICT;
    CursorNotLocal = "cursor-not-local", CONFLICT;
    CursorExpired = "cursor-expired", GONE;
    ConditionFailed = "condition-failed", PRECONDITION_FAILED;
    TooLarge = "too-large", PAYLOAD_TOO_LARGE;
    UnsupportedEncoding = "unsupported-encoding", UNSUPPORTED_MEDIA_TYPE;
    LoginThrottled = "too-many-failed-logins", TOO_MANY_REQUESTS;
    RateLimited = "rate-limited", TOO_MANY_REQUESTS;
    TooManyTallies = "too-many-tallies", TOO_MANY_REQUESTS;
    Internal = "internal", INTERNAL_SERVER_ERROR;
    Storage = "storage", SERVICE_UNAVAILABLE;
    Unavailable = "unavailable", SERVICE_UNAVAILABLE;
    IndexBuilding = "index-building", SERVICE_UNAVAILABLE;
    Overloaded = "overloaded", SERVICE_UNAVAILABLE;
    SessionBehind = "session-behind", SERVICE_UNAVAILABLE;
    Timeout = "timeout", GATEWAY_TIMEOUT;
    OutcomeUnknown = "outcome-unknown", GATEWAY_TIMEOUT;
    QuotaExceeded = "quota-exceeded", INSUFFICIENT_STORAGE;
}

/// An error, as problem details (RFC 9457).
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Problem {
    /// The name of the HTTP status.
    title: &'static str,
    /// The HTTP status.
    pub(super) status: u16,
    /// A stable name for the kind of error. Later releases may add names.
    pub(super) code: &'static str,
    /// With `invalid-request`: `wrong-type` if a read without `types=true` has found a collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    reason: Option<Reason>,
    /// The cause and the fix, for people.
    pub(super) detail: String,
    /// Whether the write may have been applied, or may still be.
    pub(super) may_have_applied: bool,
    /// Seconds to wait before a retry; absent if a retry does not help.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retry_after: Option<u32>,
    /// With `siblings` and `key-not-found`, except after a patch: a write with this context replaces exactly what was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Option<String>,
    /// With `siblings`, except after a patch: the concurrent values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) values: Option<Box<[Value]>>,
    /// With `condition-failed`: the version of the value, if the key has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<NonZeroU64>,
    /// For an atomic batch: the index of the operation that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    operation: Option<u16>,
}

/// Refines a released code that is too general.
#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Reason {
    WrongType,
    /// A transaction has kept a key locked. Nothing was written, and a retry is safe.
    Locked,
}

impl Problem {
    pub(super) fn new(code: Code, detail: impl AsRef<str>) -> Self {
        let status = code.status();
        Self {
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            code: code.name(),
            reason: None,
            detail: detail.as_ref().chars().take(DETAIL_MAX).collect(),
            may_have_applied: false,
            retry_after: matches!(status.as_u16(), 408 | 429 | 503 | 504).then_some(1),
            context: None,
            values: None,
            version: None,
            operation: None,
        }
    }

    pub(super) fn invalid(detail: impl AsRef<str>) -> Self {
        Self::new(Code::Invalid, detail)
    }

    /// A read without `types=true` has found a collection.
    pub(super) fn needs_types(key: &[u8], type_name: &str) -> Self {
        let key = key.escape_ascii().to_string();
        let detail = format!(
            "key `{key:.256}` holds a Redis {type_name}; add `types=true` to the query to read collections"
        );
        Self { reason: Some(Reason::WrongType), ..Self::invalid(detail) }
    }
}

impl Problem {
    /// This problem, as that of the operation `index` of an atomic batch.
    pub(super) fn at(self, index: usize) -> Self {
        Self {
            detail: format!("operations[{index}]: {}", self.detail),
            operation: index.try_into().ok(),
            ..self
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        if let Error::NotCommitted { index, cause, .. } = error {
            return Self::from(*cause).at(index);
        }
        let mut problem = Self::new(code_of(&error), error.to_string());
        problem.may_have_applied = error.may_have_applied();
        if error.code() == Some(ErrorCode::Locked) {
            problem.reason = Some(Reason::Locked);
        }
        if let Error::ConditionFailed { current: Some(version) } = error {
            problem.version = NonZeroU64::new(version.0);
        }
        let asked =
            error.retry_after().and_then(|wait| wait.as_millis().div_ceil(1_000).try_into().ok());
        problem.retry_after = problem.retry_after.max(asked);
        problem
    }
}

impl From<LoginError> for Problem {
    fn from(error: LoginError) -> Self {
        let refused = |detail: &str| Self::new(Code::Unauthenticated, detail);
        match error {
            LoginError::NoCredentials => refused(
                "send the header `Authorization: Bearer PASSWORD`; `atoll password create NAME` creates a password",
            ),
            LoginError::WrongPassword => refused(
                "the password is wrong or revoked; `atoll password create NAME` creates a new one",
            ),
            LoginError::Certificate(reason) => {
                refused(&format!("the client certificate is refused: {reason}"))
            }
            LoginError::Throttled => Self::new(
                Code::LoginThrottled,
                "too many wrong or revoked passwords from this address; a correct one is still accepted",
            ),
            LoginError::NotReady => Self::new(
                Code::Unavailable,
                "this node is starting and knows no passwords yet; retry, or use another node",
            ),
        }
    }
}

impl From<RouteError> for Problem {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Client(error) => error.into(),
            RouteError::Invalid(detail) => Self::invalid(detail),
            RouteError::StalePlan(detail) => Self::new(Code::StalePlan, detail),
            RouteError::Incomplete(detail) => {
                Self { may_have_applied: true, ..Self::new(Code::OutcomeUnknown, detail) }
            }
        }
    }
}

impl From<Exhausted> for Problem {
    fn from(_: Exhausted) -> Self {
        Self::new(
            Code::Overloaded,
            "this client's share of the gateway's buffers is full; read pending responses and retry, or use another node",
        )
    }
}

impl From<Full> for Problem {
    fn from(_: Full) -> Self {
        Self::new(
            Code::Overloaded,
            "this client has its share of gateway.connections_max; retry, or use fewer connections",
        )
    }
}

fn code_of_rejection(rejection: PatchRejection) -> Code {
    match rejection {
        PatchRejection::KeyMissing => Code::KeyNotFound,
        PatchRejection::NotJson => Code::WrongType,
        PatchRejection::Siblings(_) => Code::Siblings,
        PatchRejection::TooLarge { .. } => Code::TooLarge,
        PatchRejection::NotANumber(_) => Code::NotANumber,
        PatchRejection::OutOfBounds(_) | PatchRejection::Inexact(_) => Code::OutOfBounds,
        _ => Code::PatchFailed,
    }
}

fn code_of(error: &Error) -> Code {
    if let Error::PatchFailed(rejection) = error {
        return code_of_rejection(*rejection);
    }
    if let Error::Invalid(invalid) | Error::Failed { failure: Failure::Invalid(invalid), .. } =
        error
    {
        return match (invalid, error.code()) {
            (_, Some(ErrorCode::QuotaExceeded)) => Code::QuotaExceeded,
            (_, Some(ErrorCode::WrongType)) => Code::WrongType,
            (_, Some(ErrorCode::NotANumber)) => Code::NotANumber,
            (_, Some(ErrorCode::OutOfRange)) => Code::OutOfBounds,
            (_, Some(ErrorCode::RequestExpired)) => Code::RequestExpired,
            (_, Some(ErrorCode::TooManyTallies)) => Code::TooManyTallies,
            (_, Some(ErrorCode::StaleContext)) => Code::StaleContext,
            (_, Some(ErrorCode::NeedsDataTypes)) => Code::NeedsDataTypes,
            (_, Some(ErrorCode::IndexNotFound)) => Code::IndexNotFound,
            (_, Some(ErrorCode::IndexBuilding)) => Code::IndexBuilding,
            (_, Some(ErrorCode::PatchFailed)) => Code::PatchFailed,
            (Invalid::TooLarge { .. }, _) => Code::TooLarge,
            (Invalid::UnknownKeyspace { .. }, _) => Code::KeyspaceNotFound,
            (Invalid::Level { .. }, _) => Code::LevelImpossible,
            (Invalid::Context { .. }, _) => Code::TokenMismatch,
            (Invalid::TooManySiblings { .. }, _) => Code::TooManySiblings,
            _ => Code::Invalid,
        };
    }
    if let Some(Failure::Overloaded { what: Limit::ClientRate, .. }) = error.failure()
        && !error.may_have_applied()
    {
        return Code::RateLimited;
    }
    match error.kind() {
        ErrorKind::Invalid if matches!(error, Error::SessionFull(_)) => Code::SessionTooLarge,
        ErrorKind::Invalid if matches!(error, Error::NotAnInteger) => Code::NotAnInteger,
        ErrorKind::ConditionFailed if matches!(error, Error::OutOfBounds { .. }) => {
            Code::OutOfBounds
        }
        ErrorKind::ConditionFailed => Code::ConditionFailed,
        ErrorKind::Invalid => Code::Invalid,
        ErrorKind::Denied => Code::Denied,
        ErrorKind::Unavailable | ErrorKind::Unreachable | ErrorKind::Closed => Code::Unavailable,
        ErrorKind::Unknown => Code::OutcomeUnknown,
        ErrorKind::Deadline => Code::Timeout,
        ErrorKind::Overloaded => Code::Overloaded,
        ErrorKind::SessionBehind => Code::SessionBehind,
        ErrorKind::Storage => Code::Storage,
        _ => Code::Internal,
    }
}

#[cfg(test)]
mod tests {
    use atoll_client::{Level, Operation};

    use super::*;

    #[test]
    fn only_a_write_with_an_unknown_outcome_may_have_applied() {
        let unknown = Failure::Unknown { level: Level::All, dc: None, needed: 3, acked: 2 };
        let refused = Failure::Unavailable { level: Level::All, dc: None, needed: 3, alive: 2 };
        for (operation, failure, expected) in [
            (Operation::Write, unknown.clone(), ("outcome-unknown", true, Some(1))),
            (Operation::Read, unknown, ("timeout", false, Some(1))),
            (Operation::Write, refused, ("unavailable", false, Some(1))),
            (Operation::Write, Invalid::EmptyKey.into(), ("invalid-request", false, None)),
        ] {
            let problem =
                Problem::from(Error::Failed { node: "n".parse().unwrap(), operation, failure });
            assert_eq!((problem.code, problem.may_have_applied, problem.retry_after), expected);
        }
    }

    #[test]
    fn the_manual_names_every_code() {
        let page = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/http-api.md"
        ))
        .unwrap();
        for code in Code::ALL {
            assert!(page.contains(&format!("`{}`", code.name())), "{code:?}");
        }
    }
}
