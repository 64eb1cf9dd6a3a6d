//! HTTP requests and complete responses.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::http::{self, request};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but the unreserved characters of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Holds a usual path.
const TARGET_BYTES: usize = 96;

/// A request that is still open for headers.
pub(super) struct Request {
    head: request::Builder,
    body: Bytes,
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: Headers,
    pub(super) body: Bytes,
}

pub(super) struct Headers(pub(super) HeaderMap);

impl Request {
    /// `base` is an encoded path without a final slash. `path` and `query` are encoded here.
    pub(super) fn new<'a>(
        method: &str,
        base: &str,
        path: impl IntoIterator<Item = &'a str>,
        query: &[(&str, &str)],
    ) -> Self {
        let mut target = String::with_capacity(TARGET_BYTES);
        target.push_str(base);
        for segment in path {
            target.push('/');
            target.extend(utf8_percent_encode(segment, ESCAPED));
        }
        for (index, (name, value)) in query.iter().enumerate() {
            target.extend([if index == 0 { "?" } else { "&" }, name, "="]);
            target.extend(utf8_percent_encode(value, ESCAPED));
        }
        Self { head: request::Builder::new().method(method).uri(target), body: Bytes::new() }
    }

    pub(super) fn header<N, V>(self, name: N, value: V) -> Self
    where
        N: TryInto<HeaderName, Error: Into<http::Error>>,
        V: TryInto<HeaderValue, Error: Into<http::Error>>,
    {
        Self { head: self.head.header(name, value), ..self }
    }

    pub(super) fn body(self, body: Bytes) -> Self {
        Self { body, ..self }
    }

    pub(super) fn build(self) -> http::Result<hyper::Request<Full<Bytes>>> {
        self.head.body(Full::new(self.body))
    }
}

impl Headers {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.to_str().ok()
    }
}
