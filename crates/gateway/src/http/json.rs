//! Bytes, values and times in JSON. As in `atoll export`, bytes that are not UTF-8 go into a member with the suffix `_base64`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::Versions;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::Serialize;

/// The last second of the year 9999, where RFC 3339 ends.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

/// One value of a key.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Value {
    /// The value, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// When it was written, by the coordinator's clock (RFC 3339).
    written_at: String,
    /// When it expires (RFC 3339); absent without a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

pub(super) fn values_of(found: &Versions) -> Vec<Value> {
    let convert = |stored: &atoll_client::Value| {
        let (value, value_base64) = text_or_base64(stored.bytes());
        Value {
            value,
            value_base64,
            written_at: rfc3339(stored.written_at()),
            expires_at: stored.expires_at().map(rfc3339),
        }
    };
    found.values().iter().map(convert).collect()
}

/// Exactly one of the two is `Some`.
pub(super) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

pub(super) fn rfc3339(time: SystemTime) -> String {
    humantime::format_rfc3339_micros(time.clamp(UNIX_EPOCH, UNIX_EPOCH + TIME_MAX)).to_string()
}

pub(super) fn encode(document: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(document).expect("all maps in responses have text keys")
}
