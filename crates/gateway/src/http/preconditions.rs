//! `If-Match` and `If-None-Match` (RFC 9110, section 13). The entity tag of a serial key is its version.
//! `Idempotency-Key` is here too: it makes a write conditional on not having been applied.
//!
//! Invariant: a precondition of a write is enforced or refused, never ignored. Reads ignore them, as they are not cacheable.

use atoll_client::{Precondition, RequestId};
use hyper::HeaderMap;
use hyper::header::{IF_MATCH, IF_NONE_MATCH};

use super::endpoints::Operation;
use super::problem::Problem;

pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The request ID of a request on a keyspace. Those that are always safe to repeat need none.
pub(super) fn request_id(
    operation: Operation,
    headers: &HeaderMap,
) -> Result<Option<RequestId>, Problem> {
    match operation {
        Operation::Add | Operation::Edit | Operation::Batch => parse_request_id(headers),
        Operation::Put | Operation::Delete | Operation::Patch => {
            let fix = "omit the header, or send the write to a serial keyspace as an atomic batch";
            refuse_request_id(headers, fix).map(|()| None)
        }
        Operation::Get
        | Operation::Touch
        | Operation::Lookup
        | Operation::Scan
        | Operation::Query
        | Operation::Indexes
        | Operation::Changes
        | Operation::Keyspaces
        | Operation::Keyspace
        | Operation::Status => Ok(None),
    }
}

/// Refuses `Idempotency-Key` for a request that cannot remember it.
pub(super) fn refuse_request_id(headers: &HeaderMap, fix: &str) -> Result<(), Problem> {
    if headers.contains_key(IDEMPOTENCY_KEY) {
        return Err(Problem::invalid(format!(
            "this request cannot remember an `Idempotency-Key`, so a repeat would apply again; {fix}"
        )));
    }
    Ok(())
}

/// Parses `Idempotency-Key`, which may be quoted.
fn parse_request_id(headers: &HeaderMap) -> Result<Option<RequestId>, Problem> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(Problem::invalid("`Idempotency-Key` is given twice"));
    }
    let parsed = String::from_utf8_lossy(value.as_bytes()).trim_matches('"').parse::<RequestId>();
    parsed.map(Some).map_err(|error| Problem::invalid(format!("`Idempotency-Key`: {error}")))
}

/// The condition in the headers of a request.
pub(super) fn condition(
    operation: Operation,
    headers: &HeaderMap,
) -> Result<Precondition, Problem> {
    if operation.is_read() {
        return Ok(Precondition::Always);
    }
    let (mut matches, mut differs) =
        (headers.get_all(IF_MATCH).iter(), headers.get_all(IF_NONE_MATCH).iter());
    let condition = match (matches.next(), differs.next(), matches.chain(differs).next()) {
        (None, None, _) => return Ok(Precondition::Always),
        _ if !operation.takes_condition() => {
            return Err(Problem::invalid(
                "only PUT, PATCH and DELETE take `If-Match` and `If-None-Match`",
            ));
        }
        (None, Some(tag), None) if tag == "*" => Some(Precondition::Absent),
        (Some(tag), None, None) if tag == "*" => Some(Precondition::Present),
        (Some(tag), None, None) if tag.as_bytes().starts_with(b"W/") => {
            return Err(Problem::invalid(
                "`If-Match` needs a strong ETag, but a proxy has weakened this one by compressing the response; remove the `W/`, or turn off compression in the proxy",
            ));
        }
        // A shell strips the quotes easily.
        (Some(tag), None, None) => tag
            .to_str()
            .ok()
            .and_then(|tag| tag.trim_matches('"').parse().ok())
            .map(Precondition::Version),
        _ => None,
    };
    condition.ok_or_else(|| Problem::invalid("send one of `If-Match: ETAG` with a single strong ETag of this key, `If-Match: *` and `If-None-Match: *`"))
}
