//! What an export says of a key beside its value: the member or column `atoll`.
//!
//! A key with one value, both text, needs none of it. Then a row is what every store writes: `{"key": "u:1", "value": "Ada"}`.
//!
//! Invariants
//! - What `atoll export` writes, `atoll load` reads back: keys and values to the byte, siblings, and expiry to the microsecond.
//! - Equal keys give equal rows, whatever cluster they are in.

use std::time::SystemTime;

use atoll_protocol::units::{Precision, format_timestamp};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::typed::{self, flags_of, readable};
use crate::row::{ExpiringValue, Row};

/// The name of the member or column.
pub(crate) const REST: &str = "atoll";

/// What a row has beside key and value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Rest {
    /// The key, if it is no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// The value, if it is no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// The kind of collection, if the value is one.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    type_name: Option<String>,
    /// The memcached flags of a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<u32>,
    /// When the value expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    /// Values that were written concurrently.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    siblings: Vec<Sibling>,
    /// Cells to which an apostrophe was prepended, so that a spreadsheet does not run them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    escaped: Vec<Cell>,
}

/// A value beside the first one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Sibling {
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// A key as a row of an export.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ExportedRow {
    pub(crate) key: String,
    pub(crate) value: String,
    #[serde(rename = "atoll", skip_serializing_if = "Option::is_none")]
    pub(crate) rest: Option<Rest>,
}

/// A cell of a CSV row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Cell {
    Key,
    Value,
}

impl ExportedRow {
    /// Puts an apostrophe before the cells that match, and records which they are.
    pub(crate) fn escape(&mut self, matches: fn(&str) -> bool) {
        for (cell, text) in [(Cell::Key, &mut self.key), (Cell::Value, &mut self.value)] {
            if matches(text) {
                text.insert(0, '\'');
                self.rest.get_or_insert_default().escaped.push(cell);
            }
        }
    }

    /// The row of a key; `None` if it has no value.
    pub(crate) fn of(key: &[u8], values: &[ExpiringValue]) -> Option<Self> {
        let (first, others) = values.split_first()?;
        let (key, key_base64) = text(key);
        let (value, value_base64) = text(&readable(first.value_type, &first.value));
        let sibling = |value: &ExpiringValue| {
            let (flags, expires_at) = (flags_of(value.value_type), value.expires_at.map(timestamp));
            let (value, value_base64) = text(&value.value);
            Sibling { flags, value, value_base64, expires_at }
        };
        let siblings = others.iter().map(sibling).collect();
        let expires_at = first.expires_at.map(timestamp);
        let type_name =
            first.value_type.is_collection().then(|| first.value_type.name().to_owned());
        let rest = Rest {
            key_base64,
            value_base64,
            type_name,
            flags: flags_of(first.value_type),
            expires_at,
            siblings,
            escaped: Vec::new(),
        };
        let rest = Some(rest).filter(|rest| *rest != Rest::default());
        Some(Self { key: key.unwrap_or_default(), value: value.unwrap_or_default(), rest })
    }
}

impl Rest {
    /// Reads what stands in the member or column; `None` if another store has written it.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn read(text: &str) -> Result<Option<Self>, String> {
        if !text.trim_start().starts_with('{') {
            return Ok(None);
        }
        let rest = serde_json::from_str(text);
        rest.map(Some).map_err(|error| {
            format!("`{REST}` is not what `atoll export` writes: {error}; rename it if it is yours")
        })
    }

    /// Completes `row` with binary data, expiry and siblings.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn restore(self, row: Row) -> Result<Row, String> {
        let Self { key_base64, value_base64, type_name, flags, expires_at, siblings, escaped } =
            self;
        // A spreadsheet may have removed the apostrophe already.
        let unescape = |cell, text: Bytes| {
            text.slice(usize::from(escaped.contains(&cell) && text.starts_with(b"'"))..)
        };
        let (key, value) = (unescape(Cell::Key, row.key), unescape(Cell::Value, row.value));
        let key = key_base64.map_or(Ok(key), |text| bytes(&text))?;
        let value = value_base64.map_or(Ok(value), |text| bytes(&text))?;
        let (value_type, value) = typed::parse(type_name.as_deref(), flags, value)?;
        let first = ExpiringValue { value, value_type, expires_at: moment(expires_at)? };
        let sibling = |sibling: Sibling| {
            let value = match sibling.value_base64 {
                Some(text) => bytes(&text)?,
                None => sibling.value.unwrap_or_default().into(),
            };
            let (value_type, value) = typed::parse(None, sibling.flags, value)?;
            Ok(ExpiringValue { value, value_type, expires_at: moment(sibling.expires_at)? })
        };
        Ok(Row::new(
            row.line,
            key,
            first,
            siblings.into_iter().map(sibling).collect::<Result<_, String>>()?,
        ))
    }
}

/// Bytes as text, or else as base64.
fn text(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

fn bytes(text: &str) -> Result<Bytes, String> {
    let decoded = STANDARD.decode(text);
    decoded.map(Bytes::from).map_err(|error| format!("`{REST}` has no base64: {error}"))
}

/// A moment as exactly as nodes keep it.
fn timestamp(at: SystemTime) -> String {
    format_timestamp(at, Precision::Micros)
}

fn moment(text: Option<String>) -> Result<Option<SystemTime>, String> {
    let read = |text: String| {
        let at = OffsetDateTime::parse(&text, &Rfc3339).map(SystemTime::from);
        at.map_err(|error| format!("`{REST}` has a wrong time of expiry, {text}: {error}; write it as 2027-01-31T18:00:00+01:00"))
    };
    text.map(read).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        Row { line: 1, key: Bytes::new(), value: "a".into(), more: None }
    }

    #[test]
    fn what_was_written_is_read_back() {
        let text = r#"{"key_base64":"/w==","expires_at":"2030-01-02T03:04:05.000006Z","siblings":[{"value":"b"},{"value_base64":"/g=="}]}"#;
        let rest = Rest::read(text).unwrap().unwrap();
        assert_eq!(serde_json::to_string(&rest).unwrap(), text);
        let row = rest.restore(row()).unwrap();
        let (key, first, siblings) = (&row.key, row.values().next().unwrap(), row.siblings());
        assert_eq!((&key[..], &first.value[..]), (&[0xFF][..], &b"a"[..]));
        assert_eq!(first.expires_at.map(timestamp).as_deref(), Some("2030-01-02T03:04:05.000006Z"));
        let siblings: Vec<&[u8]> = siblings.iter().map(|sibling| &sibling.value[..]).collect();
        assert_eq!(siblings, [&b"b"[..], &[0xFE]]);
    }

    #[test]
    fn an_expiry_may_name_any_time_zone_but_must_name_one() {
        let read = |text: &str| moment(Some(text.to_owned())).map(|at| timestamp(at.unwrap()));
        for text in ["2030-01-02 03:04:05Z", "2030-01-02T08:34:05+05:30"] {
            assert_eq!(read(text).unwrap(), "2030-01-02T03:04:05.000000Z");
        }
        assert!(read("2030-01-02T03:04:05").is_err());
    }

    #[test]
    fn what_others_have_written_is_left_alone_or_refused() {
        assert_eq!(Rest::read("an island"), Ok(None));
        assert_eq!(Rest::read(""), Ok(None));
        assert!(Rest::read(r#"{"lagoon":1}"#).unwrap_err().contains("rename it"));
        let wrong = Rest::read(r#"{"expires_at":"soon"}"#).unwrap().unwrap();
        assert!(wrong.restore(row()).unwrap_err().contains("soon"));
    }
}
