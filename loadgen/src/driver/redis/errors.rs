//! The meaning of Redis errors.

use atoll_client::{ErrorKind, Operation};
use redis::{RedisError, Value};

use crate::driver::Failure;

pub(super) fn checked(reply: Value, operation: Operation) -> Result<Value, Failure> {
    reply.extract_error().map_err(|error| classify(&error, operation))
}

pub(super) fn classify(error: &RedisError, operation: Operation) -> Failure {
    let kind = match (error.code(), error.kind()) {
        (Some("NOAUTH" | "WRONGPASS"), _) | (_, redis::ErrorKind::AuthenticationFailed) => {
            ErrorKind::Auth
        }
        (Some("NOPERM" | "READONLY"), _) => ErrorKind::Denied,
        (Some("TRYAGAIN" | "NOTRUN" | "BUSY"), _) => ErrorKind::Overloaded,
        (Some("LOADING" | "MOVED" | "ASK" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS"), _) => {
            ErrorKind::Unavailable
        }
        (Some("MISCONF"), _) => ErrorKind::Storage,
        // Redis refuses a command with this code, whereas Atoll's gateway may have dropped only its reply.
        (Some("OOM"), _) if error.to_string().contains("maxmemory") => ErrorKind::Storage,
        (None, redis::ErrorKind::InvalidClientConfig) => ErrorKind::Invalid,
        (Some("UNKNOWN" | "OOM") | None, _) => return Failure::lost(operation, error),
        (Some(_), _) => ErrorKind::Invalid,
    };
    Failure::new(kind, error)
}
