//! The JSON documents of Atoll's HTTP API, as far as the driver reads them.

use atoll_client::{ErrorKind, Operation};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;

use crate::driver::Failure;

#[derive(Deserialize)]
pub(super) struct Keyspace {
    pub(super) conflict: String,
    #[serde(default)]
    pub(super) data_types: bool,
    pub(super) ttl_seconds: Option<f64>,
    /// For example `first 13 bytes`.
    pub(super) grouping: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Status {
    pub(super) nodes: Vec<Node>,
}

#[derive(Deserialize)]
pub(super) struct Node {
    pub(super) up: bool,
}

/// An error. A missing key and siblings are reported like this too.
#[derive(Deserialize)]
pub(super) struct Problem {
    pub(super) code: String,
    status: u16,
    detail: String,
    may_have_applied: bool,
    #[serde(default)]
    pub(super) values: Vec<Value>,
}

#[derive(Deserialize)]
pub(super) struct Value {
    value: Option<String>,
    value_base64: Option<String>,
}

/// A page of a scan, or the results of a batch.
#[derive(Deserialize)]
pub(super) struct Page {
    #[serde(alias = "results")]
    pub(super) items: Vec<Item>,
    pub(super) cursor: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Item {
    pub(super) key: String,
    pub(super) values: Vec<Value>,
    pub(super) siblings: u16,
    pub(super) error: Option<Problem>,
}

impl Problem {
    /// Reads an error response. One without Atoll's body comes from a proxy, which may have passed the request on.
    pub(super) fn parse(status: u16, body: &[u8], operation: Operation) -> Self {
        serde_json::from_slice(body).unwrap_or_else(|_| Self {
            code: String::new(),
            status,
            detail: format!("HTTP status {status}, without an error document of Atoll"),
            may_have_applied: status >= 500 && operation == Operation::Write,
            values: Vec::new(),
        })
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        let kind = match (problem.status, problem.code.as_str()) {
            _ if problem.may_have_applied => ErrorKind::Unknown,
            (401, _) | (_, "too-many-failed-logins") => ErrorKind::Auth,
            (403, _) => ErrorKind::Denied,
            (408 | 504, _) => ErrorKind::Deadline,
            (412, _) | (_, "stale-context") => ErrorKind::ConditionFailed,
            (429, _) | (_, "overloaded") => ErrorKind::Overloaded,
            (507, _) | (_, "storage") => ErrorKind::Storage,
            (500, _) => ErrorKind::Internal,
            (501.., _) => ErrorKind::Unavailable,
            _ => ErrorKind::Invalid,
        };
        Self::new(kind, problem.detail)
    }
}

pub(super) fn decode(values: Vec<Value>) -> Result<Vec<Bytes>, Failure> {
    let bytes = |value: Value| match value.value_base64 {
        Some(text) => STANDARD.decode(text).map(Bytes::from).map_err(Failure::malformed),
        None => Ok(value.value.unwrap_or_default().into()),
    };
    values.into_iter().map(bytes).collect()
}
