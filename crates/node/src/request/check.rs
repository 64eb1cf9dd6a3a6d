//! Validates keys, sizes and contexts before a request is executed.

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::record::ValueType;
use atoll_protocol::types::{self, Kind, Requirement};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{ErrorCode, Failure, Invalid, PutBody};
use bytes::Bytes;

use crate::request::coordinator::Target;

/// The refusal of a request that names an unknown index.
pub(super) fn no_such_index(keyspace: &Name, index: &Name) -> Failure {
    let detail = format!(
        "keyspace `{keyspace}` has no index `{index}`; see `atoll index list -k {keyspace}`"
    );
    Failure::coded(ErrorCode::IndexNotFound, detail)
}

/// Checks the length of a key.
///
/// # Errors
/// [`Invalid::EmptyKey`], [`Invalid::KeyTooLong`].
pub(super) fn check_key(key: &[u8]) -> Result<(), Invalid> {
    if key.is_empty() {
        return Err(Invalid::EmptyKey);
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Invalid::KeyTooLong { got: saturating_u32(key.len()) });
    }
    Ok(())
}

/// Checks key plus value against the keyspace's cap.
///
/// # Errors
/// [`Invalid::TooLarge`].
pub(super) fn check_size(keyspace: &Keyspace, key: &[u8], value: &[u8]) -> Result<(), Invalid> {
    let got = saturating_u32(key.len() + value.len());
    let limit = keyspace.record_bytes_max;
    if got > limit { Err(Invalid::TooLarge { limit, got }) } else { Ok(()) }
}

/// Checks the value of a put.
///
/// # Errors
/// As [`check_typed`].
pub(super) fn check_value(target: &Target, body: PutBody, value: &Bytes) -> Result<(), Invalid> {
    match body {
        // A delete skips the size check, because the limit may have been lowered since the key was written.
        PutBody::Tombstone => Ok(()),
        PutBody::Typed(value_type, _) => check_typed(target, value_type, value),
        PutBody::Value | PutBody::ValueUntil(_) => check_size(&target.keyspace, &target.key, value),
    }
}

/// Checks the size and form of a typed value, and that its keyspace can hold it.
///
/// # Errors
/// [`Invalid::TooLarge`], [`Invalid::Keyspace`], [`Invalid::Message`].
pub(super) fn check_typed(
    target: &Target,
    value_type: ValueType,
    value: &Bytes,
) -> Result<(), Invalid> {
    let (keyspace, name) = (&target.keyspace, value_type.name());
    let is_merged = match (target.kind, Requirement::of_type(value_type)) {
        (Kind::Siblings | Kind::Merged, Requirement::Fields)
        | (Kind::Merged, Requirement::Merged) => true,
        (Kind::Serial, _) | (_, Requirement::Any) => false,
        (_, requirement) => {
            let alternative =
                if requirement == Requirement::Serial { "" } else { ", or add --kind merged" };
            let detail = format!(
                "keyspace `{}` cannot hold a {name}; use a serial one: atoll redis create NUMBER KEYSPACE{alternative}",
                keyspace.name
            );
            return Err(Invalid::Keyspace { detail });
        }
    };
    let is_exempt =
        is_merged && target.kind.accepts_merged(value.len(), keyspace.record_bytes_max as usize);
    if !is_exempt {
        check_size(keyspace, &target.key, value)?;
    }
    types::is_valid(value_type, value)
        .then_some(())
        .ok_or_else(|| Invalid::Message { detail: format!("the value is not an encoded {name}") })
}

/// Reads the context that came with a put; without one the put has seen no version of the key.
///
/// # Errors
/// [`Invalid::Context`].
pub(super) fn check_context(target: &Target, context: Option<&Bytes>) -> Result<Context, Invalid> {
    let token = target.stored.binding();
    match context {
        None => Ok(Context::new(token)),
        Some(bytes) => Context::decode(bytes, token)
            .map_err(|error| Invalid::Context { detail: error.to_string() }),
    }
}

/// Decodes the session's context for the key of a request.
///
/// # Errors
/// [`Invalid::Context`].
pub(super) fn check_session(
    target: &Target,
    session: Option<&Bytes>,
) -> Result<Option<Context>, Invalid> {
    session.map(|bytes| check_context(target, Some(bytes))).transpose()
}

fn saturating_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
