//! Receives a request body within its limits of size, time and memory.
//!
//! Invariant: a body is used only if it is complete, and means what its bytes say.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::HeaderMap;
use hyper::header::{CONTENT_ENCODING, CONTENT_RANGE, IF_UNMODIFIED_SINCE};
use serde::Deserialize;

use super::problem::{Code, Problem};
use crate::memory::Reservation;

/// Time for the whole body: the largest value at 1 Mbit/s.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for which the body of a refused request is discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits for the end of an unwanted body. An earlier response resets an HTTP/2 stream, and some clients then lose the response.
pub(super) async fn discard(body: &mut Body) {
    let ended = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, ended).await;
}

/// Refuses headers that would change the meaning of a write if they were honoured.
pub(super) fn check_write_headers(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.get_all(CONTENT_ENCODING).iter().any(|encoding| encoding != "identity") {
        return Err(Problem::new(
            Code::UnsupportedEncoding,
            "the body is stored as it is sent; remove Content-Encoding",
        ));
    }
    let unsupported = [IF_UNMODIFIED_SINCE, CONTENT_RANGE];
    match unsupported.iter().find(|name| headers.contains_key(*name)) {
        None => Ok(()),
        Some(name) => Err(Problem::invalid(format!(
            "`{name}` is not supported: a write replaces the whole value, and its only conditions are If-Match and If-None-Match"
        ))),
    }
}

/// Parses a body that must be a JSON object like `example`.
pub(super) fn parse_object<'a, T: Deserialize<'a>>(
    body: &'a [u8],
    example: &str,
) -> Result<T, Problem> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let malformed = |error: &dyn std::fmt::Display| {
        Problem::invalid(format!("the body must be JSON such as {example}: {error}"))
    };
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(malformed(&"it is not an object"));
    }
    serde_json::from_slice(body).map_err(|error| malformed(&error))
}

/// The bytes of a request's `member`, which is given as text or in base64.
pub(super) fn bytes_of(
    member: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Vec<u8>, Problem> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => STANDARD.decode(base64).map_err(|error| {
            Problem::invalid(format!(
                "`{member}_base64` is not standard base64 with padding: {error}"
            ))
        }),
        _ => Err(Problem::invalid(format!("give exactly one of `{member}` and `{member}_base64`"))),
    }
}

/// Reads at most `limit` bytes. Memory is reserved as they arrive, so announcing a length holds none.
pub(super) async fn read(
    body: &mut Body,
    limit: usize,
    memory: &mut Reservation,
) -> Result<Bytes, Problem> {
    let too_large = || match limit {
        0 => Problem::invalid("this request takes no body; put its parameters into the query"),
        _ => Problem::new(Code::TooLarge, format!("the body exceeds the limit of {limit} bytes")),
    };
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let received = async {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame
                .map_err(|error| Problem::invalid(format!("the body is incomplete: {error}")))?;
            let Ok(chunk) = frame.into_data() else { continue };
            let length = bytes.len() + chunk.len();
            if length > limit {
                return Err(too_large());
            }
            if length > bytes.capacity() {
                let remaining =
                    body.size_hint().exact().and_then(|left| usize::try_from(left).ok());
                let capacity = limit.min(length + remaining.unwrap_or(length).min(length));
                memory.grow(capacity - bytes.capacity())?;
                bytes.reserve_exact(capacity - bytes.len());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.into())
    };
    tokio::time::timeout(BODY_TIMEOUT, received).await.unwrap_or_else(|_| {
        Err(Problem::new(
            Code::BodyTimeout,
            format!("the body did not arrive within {} s", BODY_TIMEOUT.as_secs()),
        ))
    })
}
