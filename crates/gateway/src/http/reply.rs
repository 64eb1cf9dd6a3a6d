//! Responses, and the headers that all of them have.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use serde::Serialize;

use super::json::encode;
use super::problem::Problem;

pub(super) const BINARY: &str = "application/octet-stream";
pub(super) const JSON: &str = "application/json";
pub(super) const PROBLEM: &str = "application/problem+json";

pub(super) const CONTEXT: HeaderName = HeaderName::from_static("atoll-context");
pub(super) const SESSION: HeaderName = HeaderName::from_static("atoll-session");
pub(super) const SIBLINGS: HeaderName = HeaderName::from_static("atoll-siblings");
pub(super) const FLAGS: HeaderName = HeaderName::from_static("atoll-flags");
pub(super) const SUM: HeaderName = HeaderName::from_static("atoll-sum");
pub(super) const REPEATED: HeaderName = HeaderName::from_static("atoll-repeated");
pub(super) const TYPE: HeaderName = HeaderName::from_static("atoll-type");
pub(super) const EXPIRES_AT: HeaderName = HeaderName::from_static("atoll-expires-at");

/// A response whose body is complete.
pub(super) struct Reply {
    status: StatusCode,
    headers: HeaderMap,
    pub(super) body: Bytes,
    /// `ok` or the error code, for metrics.
    pub(super) result: &'static str,
}

impl Reply {
    pub(super) fn no_content() -> Self {
        let mut headers = HeaderMap::with_capacity(8);
        headers.insert(header::CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
        headers
            .insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        Self { status: StatusCode::NO_CONTENT, headers, body: Bytes::new(), result: "ok" }
    }

    pub(super) fn ok(content_type: &'static str, body: Bytes) -> Self {
        let mut reply = Self { status: StatusCode::OK, body, ..Self::no_content() };
        reply.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        reply
    }

    pub(super) fn json(document: &impl Serialize) -> Self {
        let mut text = encode(document);
        text.push(b'\n');
        Self::ok(JSON, text.into())
    }

    /// Adds a header, if there is a `value`. It must be printable ASCII.
    pub(super) fn with(mut self, name: HeaderName, value: impl Into<Option<String>>) -> Self {
        if let Some(Ok(value)) = value.into().map(HeaderValue::try_from) {
            self.headers.insert(name, value);
        }
        self
    }

    /// Adds the version of a serial key as its entity tag.
    pub(super) fn tagged(self, version: Option<impl std::fmt::Display>) -> Self {
        self.with(header::ETAG, version.map(|version| format!("\"{version}\"")))
    }

    pub(super) fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.body));
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

impl From<Problem> for Reply {
    fn from(problem: Problem) -> Self {
        let status =
            StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then(|| "Bearer realm=\"atoll\"".to_owned());
        Self { status, result: problem.code, ..Self::json(&problem) }
            .with(header::CONTENT_TYPE, PROBLEM.to_owned())
            .with(header::WWW_AUTHENTICATE, challenge)
            .with(header::RETRY_AFTER, problem.retry_after.map(|seconds| seconds.to_string()))
            .with(CONTEXT, problem.context)
            .tagged(problem.version)
    }
}
