//! The JSON of an edit of a map, set or sorted set, and of its result.
//!
//! Invariant: numbers reach the node as they were written, without rounding to floating point.

use std::collections::BTreeMap;

use atoll_client::{Edited, FieldEdit, ValueType};
use atoll_protocol::types::KeyEdit;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::body::parse_object;
use super::problem::Problem;

const EXAMPLE: &str = r#"{"type": "hash", "add": {"apples": 2}, "remove": ["pears"]}"#;

/// An atomic change to one collection. Removals apply first, and additions last.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct EditRequest {
    #[serde(rename = "type")]
    collection: EditedType,
    /// Fields or members to remove.
    #[serde(default)]
    remove: Vec<String>,
    /// For a set: members to insert.
    #[serde(default)]
    insert: Vec<String>,
    /// For a hash: values by field. For a sorted set: scores by member.
    #[serde(default)]
    #[schemars(schema_with = "scalars_schema")]
    set: BTreeMap<String, Box<RawValue>>,
    /// For a hash or sorted set: amounts by field or member.
    #[serde(default)]
    #[schemars(schema_with = "scalars_schema")]
    add: BTreeMap<String, Box<RawValue>>,
    /// Whether all fields, members and hash values are in base64. Scores and amounts never are.
    #[serde(default)]
    base64: bool,
}

/// The type of the collection. `map` is another name for `hash`.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum EditedType {
    Hash,
    Map,
    Set,
    Zset,
}

/// The result of an edit.
#[derive(Serialize, JsonSchema)]
pub(super) struct EditResult {
    /// The value of each field in `add` after the edit, as decimal text.
    pub(super) sums: BTreeMap<String, String>,
    /// Whether the replicas had already counted the `Idempotency-Key`.
    pub(super) repeated: bool,
}

impl EditRequest {
    pub(super) fn parse(body: &[u8]) -> Result<Self, Problem> {
        parse_object(body, EXAMPLE)
    }

    pub(super) fn value_type(&self) -> ValueType {
        match self.collection {
            EditedType::Hash | EditedType::Map => ValueType::Hash,
            EditedType::Set => ValueType::Set,
            EditedType::Zset => ValueType::SortedSet,
        }
    }

    /// The changes, in the order in which they apply.
    pub(super) fn fields(&self) -> Result<Vec<(Bytes, FieldEdit)>, Problem> {
        self.check()?;
        let mut fields: Vec<(Bytes, FieldEdit)> = Vec::new();
        for field in &self.remove {
            fields.push((self.decode(field)?, FieldEdit::Remove));
        }
        for member in &self.insert {
            fields.push((self.decode(member)?, FieldEdit::Set(Bytes::new())));
        }
        for (field, value) in &self.set {
            let text = scalar(field, value)?;
            let value: Bytes = if self.value_type() == ValueType::Hash {
                self.decode(&text)?
            } else {
                text.into()
            };
            fields.push((self.decode(field)?, FieldEdit::Set(value)));
        }
        for (field, amount) in &self.add {
            fields.push((self.decode(field)?, FieldEdit::Add(scalar(field, amount)?.into())));
        }
        Ok(fields)
    }

    pub(super) fn into_result(self, edited: &Edited) -> EditResult {
        let sums = self.add.into_keys().zip(edited.sums().iter().cloned()).collect();
        EditResult { sums, repeated: edited.is_repeat() }
    }

    /// Refuses the members of other types, and more changes than a node would accept.
    fn check(&self) -> Result<(), Problem> {
        let pairs = self.set.len() + self.add.len();
        let unexpected =
            if self.value_type() == ValueType::Set { pairs } else { self.insert.len() };
        if unexpected > 0 {
            return Err(Problem::invalid(
                "a set takes `insert` and `remove`; a hash or zset takes `set`, `add` and `remove`",
            ));
        }
        let (count, limit) = (pairs + self.insert.len() + self.remove.len(), KeyEdit::FIELDS_MAX);
        if count > limit {
            return Err(Problem::invalid(format!(
                "the edit has {count} changes, and the limit is {limit}; split it"
            )));
        }
        Ok(())
    }

    fn decode(&self, text: &str) -> Result<Bytes, Problem> {
        if !self.base64 {
            return Ok(Bytes::copy_from_slice(text.as_bytes()));
        }
        STANDARD.decode(text).map(Bytes::from).map_err(|error| {
            Problem::invalid(format!("`{text:.64}` is not standard base64 with padding: {error}"))
        })
    }
}

/// The contents of a JSON string, or the digits of a JSON number.
fn scalar(field: &str, value: &RawValue) -> Result<String, Problem> {
    let json = value.get();
    if json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return Ok(json.to_owned());
    }
    serde_json::from_str(json).map_err(|_| {
        Problem::invalid(format!("`{field:.64}` must be a string or a number, not `{json:.64}`"))
    })
}

fn scalars_schema(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({"type": "object", "additionalProperties": {"type": ["string", "number"]}})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(body: &str) -> Result<Vec<(Bytes, FieldEdit)>, Problem> {
        EditRequest::parse(body.as_bytes())?.fields()
    }

    #[test]
    fn bytes_and_digits_are_kept_and_removals_come_first() {
        let body = r#"{"type": "map", "base64": true, "add": {"/w==": 9007199254740993.1},
            "set": {"/w==": "MQ=="}, "remove": ["/w=="]}"#;
        let edits = [
            FieldEdit::Remove,
            FieldEdit::Set(Bytes::from("1")),
            FieldEdit::Add(Bytes::from("9007199254740993.1")),
        ];
        assert_eq!(fields(body).unwrap(), edits.map(|edit| (Bytes::from_static(b"\xff"), edit)));
    }

    #[test]
    fn malformed_edits_are_refused() {
        let large =
            serde_json::json!({"type": "set", "insert": vec!["a"; KeyEdit::FIELDS_MAX + 1]});
        for body in [
            "",
            r#"["set", ["a"]]"#,
            r#"{"add": {"a": 1}}"#,
            r#"{"type": "list", "insert": ["a"]}"#,
            r#"{"type": "hash", "insert": ["a"]}"#,
            r#"{"type": "set", "set": {"a": ""}}"#,
            r#"{"type": "hash", "set": {"a": null}}"#,
            r#"{"type": "hash", "remove": ["a"], "ttl": 5}"#,
            r#"{"type": "set", "insert": ["?"], "base64": true}"#,
            large.to_string().as_str(),
        ] {
            assert_eq!(fields(body).unwrap_err().code, "invalid-request", "{body}");
        }
    }
}
