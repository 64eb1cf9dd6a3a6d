//! Redis collections in an export: the value is the JSON array of the elements, and `type` names the collection.

use atoll_protocol::record::ValueType;
use atoll_protocol::types::{elements_of, encode_collection};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Element {
    Text(String),
    Binary { base64: String },
}

/// A value as an export shows it.
pub fn readable(value_type: ValueType, data: &Bytes) -> Bytes {
    let Some(elements) = value_type.is_collection().then(|| elements_of(data.clone())).flatten()
    else {
        return data.clone();
    };
    let element = |bytes: Bytes| {
        String::from_utf8(bytes.to_vec())
            .map_or_else(|_| Element::Binary { base64: STANDARD.encode(bytes) }, Element::Text)
    };
    serde_json::to_vec(&elements.into_iter().map(element).collect::<Vec<_>>())
        .expect("strings are valid JSON")
        .into()
}

/// The member `flags`.
pub(crate) fn flags_of(value_type: ValueType) -> Option<u32> {
    if let ValueType::String(flags @ 1..) = value_type { Some(flags) } else { None }
}

/// The type and data of a value with the members `type` and `flags`.
pub(super) fn parse(
    name: Option<&str>,
    flags: Option<u32>,
    value: Bytes,
) -> Result<(ValueType, Bytes), String> {
    let Some(name) = name.filter(|name| *name != "string") else {
        return Ok((ValueType::String(flags.unwrap_or(0)), value));
    };
    let value_type =
        ValueType::COLLECTIONS.into_iter().find(|known| known.name() == name && flags.is_none());
    let value_type = value_type.ok_or_else(|| {
        format!("the type `{name}` is unknown, or has flags; write string, hash, set, list or zset")
    })?;
    let bytes = |element| match element {
        Element::Text(text) => Some(Bytes::from(text)),
        Element::Binary { base64 } => STANDARD.decode(base64).ok().map(Bytes::from),
    };
    let elements = serde_json::from_slice::<Vec<Element>>(&value)
        .ok()
        .and_then(|all| all.into_iter().map(bytes).collect());
    let data = elements.and_then(|elements| encode_collection(value_type, elements));
    data.map(|data| (value_type, data)).ok_or_else(|| {
        format!("the value is not a {name}; write a JSON array of strings, which for a hash alternates fields and values, and for a zset members and scores")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_is_read_back_or_refused() {
        let text = r#"["a",{"base64":"/w=="},"b",""]"#;
        let (value_type, data) = parse(Some("hash"), None, text.into()).unwrap();
        assert_eq!((value_type, readable(value_type, &data)), (ValueType::Hash, text.into()));
        for (name, text) in [
            ("hash", r#"["a"]"#),
            ("set", "[]"),
            ("zset", r#"["a","b"]"#),
            ("list", "a"),
            ("stream", r#"["a"]"#),
        ] {
            assert!(parse(Some(name), None, text.into()).unwrap_err().contains(name));
        }
    }
}
