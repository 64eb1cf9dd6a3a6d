//! Bytes, values and times in JSON. As in `atoll export`, bytes that are not UTF-8 go into a member with the suffix `_base64`.

use std::time::SystemTime;

use atoll_client::{Collection, ValueType, Versions};
use atoll_protocol::units::{Precision, format_timestamp};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

/// One value of a key.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Value {
    /// For a Redis collection: `hash`, `set`, `list` or `zset`. Absent for a string.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    collection_type: Option<&'static str>,
    /// The contents of a collection, instead of `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<Element>>")]
    elements: Option<Elements>,
    /// The value, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// The memcached flags, unless they are 0. Pass them to a put to keep them.
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<u32>,
    /// When it was written, by the coordinator's clock (RFC 3339).
    written_at: String,
    /// When it expires (RFC 3339); absent without a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// A collection as a JSON array.
///
/// Converts each element only while it is serialized, which saves memory for large collections.
#[derive(Debug)]
#[non_exhaustive]
pub struct Elements(Collection);

/// One element of a Redis collection.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Element {
    /// In a hash: the field, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    /// The field in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    field_base64: Option<String>,
    /// The field's value, the member or the list element, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The same in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// In a sorted set: the score. It is a string because it can be `inf` or `-inf`.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<String>,
}

impl From<&atoll_client::Value> for Value {
    fn from(stored: &atoll_client::Value) -> Self {
        let value_type = stored.value_type();
        let (value, value_base64) =
            if value_type.is_collection() { (None, None) } else { text_or_base64(stored.bytes()) };
        Self {
            collection_type: value_type.is_collection().then(|| value_type.name()),
            elements: stored.collection().map(Elements),
            value,
            value_base64,
            flags: flags_of(value_type),
            written_at: rfc3339(stored.written_at()),
            expires_at: stored.expires_at().map(rfc3339),
        }
    }
}

impl From<Collection> for Elements {
    fn from(collection: Collection) -> Self {
        Self(collection)
    }
}

impl Serialize for Elements {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Collection::Hash(fields) => {
                to.collect_seq(fields.iter().map(|(field, value)| Element::named(field, value)))
            }
            Collection::Set(values) | Collection::List(values) => {
                to.collect_seq(values.iter().map(|value| Element::new(value)))
            }
            Collection::SortedSet(members) => {
                to.collect_seq(members.iter().map(|(value, score)| Element::scored(value, *score)))
            }
            _ => to.serialize_none(),
        }
    }
}

impl Element {
    fn new(value: &[u8]) -> Self {
        let (value, value_base64) = text_or_base64(value);
        Self { value, value_base64, ..Self::default() }
    }

    fn named(field: &[u8], value: &[u8]) -> Self {
        let (field, field_base64) = text_or_base64(field);
        Self { field, field_base64, ..Self::new(value) }
    }

    fn scored(member: &[u8], score: f64) -> Self {
        Self { score: Some(score_text(score)), ..Self::new(member) }
    }
}

/// The shortest text that parses to `score`.
pub fn score_text(score: f64) -> String {
    // Unlike `Display`, `Debug` uses an exponent for very large and very small numbers.
    format!("{score:?}").trim_end_matches(".0").to_owned()
}

pub(super) fn values_of(found: &Versions) -> Vec<Value> {
    found.values().iter().map(Value::from).collect()
}

/// The memcached flags, unless they are 0.
pub(super) fn flags_of(value_type: ValueType) -> Option<u32> {
    if let ValueType::String(flags @ 1..) = value_type { Some(flags) } else { None }
}

/// Exactly one of the two is `Some`.
pub(super) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

pub(super) fn rfc3339(time: SystemTime) -> String {
    format_timestamp(time, Precision::Micros)
}

pub(super) fn encode(document: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(document).expect("all maps in responses have text keys")
}
