//! What other stores write around their values.
//!
//! ```text
//! DynamoDB  {"Item": {"key": {"S": "a"}, "value": {"N": "1"}}}, and the Items of a scan    types are taken away
//! MongoDB   {"_id": "a", "value": 1}                                                       `_id` is the key
//! Consul    {"key": "a", "flags": 0, "value": "MQ=="}                                      values are base64
//! ```

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::compact;
use super::members::{Members, parse};

/// Who wrote an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// None of those below.
    Any,
    DynamoDb,
    MongoDb,
    Consul,
}

/// A value without what its store wrote around it.
pub(super) enum Plain<'a> {
    Json(&'a RawValue),
    Bytes(Cow<'a, [u8]>),
}

/// Members that Consul writes beside key and value.
const CONSUL: [&str; 8] = [
    "flags",
    "lockindex",
    "createindex",
    "modifyindex",
    "session",
    "namespace",
    "partition",
    "peername",
];

/// The item in a line of an export of DynamoDB to S3.
pub(super) fn dynamodb_item<'a>(members: &Members<'a>) -> Option<&'a RawValue> {
    match members.0.as_slice() {
        [(name, item)] if name == "Item" => Some(item),
        _ => None,
    }
}

/// True if every field has a DynamoDB type wrapper.
pub(super) fn is_dynamodb(members: &Members<'_>) -> bool {
    members.0.iter().all(|(_, value)| attribute(value).is_some())
}

/// True if an object has only Consul's fields, with numeric flags and a base64 value.
pub(super) fn has_consul_fields(members: &Members<'_>) -> bool {
    let field = |wanted: &str| {
        members.names().position(|name| name.eq_ignore_ascii_case(wanted)).map(|at| members.at(at))
    };
    let is_known = |name: &str| {
        ["key", "value"].iter().chain(&CONSUL).any(|known| name.eq_ignore_ascii_case(known))
    };
    field("flags").is_some_and(|flags| flags.get().parse::<u64>().is_ok())
        && members.names().all(is_known)
        && field("value").is_some_and(|text| value(Origin::Consul, text).is_ok())
}

/// True if the fields are in the order of `consul kv export` and of Consul's HTTP API.
pub(super) fn has_consul_order(members: &Members<'_>) -> bool {
    let names = members.names().map(str::to_ascii_lowercase);
    let order = ["key", "flags", "value"];
    names.filter(|name| order.contains(&name.as_str())).eq(order)
}

/// True if `value` has a MongoDB type wrapper.
pub(super) fn is_extended(value: &RawValue) -> bool {
    !matches!(extended(value), Ok(Plain::Json(_)))
}

/// A DynamoDB item or map as a plain JSON object.
pub(super) fn untyped_item(members: &Members<'_>) -> Result<Vec<u8>, String> {
    let mut out = vec![b'{'];
    for (index, (name, item)) in members.0.iter().enumerate() {
        out.extend_from_slice(if index > 0 { b"," } else { b"" });
        serde_json::to_writer(&mut out, name).map_err(|error| error.to_string())?;
        out.push(b':');
        write_untyped(item, &mut out)?;
    }
    out.push(b'}');
    Ok(out)
}

/// True if a member says something of the store it comes from, and nothing of the value.
pub(super) fn is_own(origin: Origin, name: &str, value: &RawValue) -> bool {
    match origin {
        // Applications store their own data in the flags.
        Origin::Consul if name.eq_ignore_ascii_case("flags") => value.get() == "0",
        Origin::Consul => CONSUL.iter().any(|own| name.eq_ignore_ascii_case(own)),
        Origin::MongoDb => name == "_id",
        Origin::Any | Origin::DynamoDb => false,
    }
}

/// What the user should know.
pub(super) fn note(origin: Origin) -> Option<&'static str> {
    match origin {
        Origin::Any => None,
        Origin::DynamoDb => {
            Some("read as an export of DynamoDB: values are stored without their types")
        }
        Origin::MongoDb => Some("read as an export of MongoDB"),
        Origin::Consul => Some("read as an export of Consul: values are decoded from base64"),
    }
}

/// `value` without its type.
///
/// # Errors
/// It does not have the form that its store gives it.
pub(super) fn plain(origin: Origin, value: &RawValue) -> Result<Plain<'_>, String> {
    match origin {
        Origin::DynamoDb => untyped(value).map(Plain::Bytes),
        Origin::MongoDb => extended(value),
        Origin::Any | Origin::Consul => Ok(Plain::Json(value)),
    }
}

/// The bytes to store for `value`.
///
/// # Errors
/// It does not have the form that its store gives it.
pub(super) fn value(origin: Origin, value: &RawValue) -> Result<Cow<'_, [u8]>, String> {
    if origin == Origin::Consul {
        // A key without a value has null.
        return if value.get() == "null" { Ok(Cow::default()) } else { decoded(value) };
    }
    match plain(origin, value)? {
        Plain::Json(json) => compact::stored(json),
        Plain::Bytes(bytes) => Ok(bytes),
    }
}

fn decoded(value: &RawValue) -> Result<Cow<'static, [u8]>, String> {
    let text = compact::string(value)?;
    let bytes = STANDARD.decode(text.as_bytes());
    bytes.map(Cow::Owned).map_err(|error| format!("the value is not base64: {error}"))
}

/// Type and content of an attribute of DynamoDB.
fn attribute(value: &RawValue) -> Option<(Cow<'_, str>, &RawValue)> {
    if !value.get().starts_with('{') {
        return None;
    }
    let mut members: Members<'_> = serde_json::from_str(value.get()).ok()?;
    let types = ["S", "N", "B", "BOOL", "NULL", "M", "L", "SS", "NS", "BS"];
    if members.0.len() != 1 {
        return None;
    }
    members.0.pop().filter(|(name, _)| types.contains(&name.as_ref()))
}

fn untyped(value: &RawValue) -> Result<Cow<'_, [u8]>, String> {
    match attribute(value) {
        Some((kind, text)) if kind == "S" || kind == "N" => compact::stored(text),
        Some((kind, text)) if kind == "B" => decoded(text),
        _ => {
            let mut out = Vec::new();
            write_untyped(value, &mut out)?;
            Ok(Cow::Owned(out))
        }
    }
}

/// Writes an attribute as plain JSON; binary ones stay base64.
fn write_untyped(value: &RawValue, out: &mut Vec<u8>) -> Result<(), String> {
    let Some((kind, content)) = attribute(value) else {
        return Err("an attribute without a type of DynamoDB".to_owned());
    };
    let failed = |error: serde_json::Error| error.to_string();
    match kind.as_ref() {
        "N" => out.extend_from_slice(&compact::stored(content)?),
        "NULL" => out.extend_from_slice(b"null"),
        "NS" => {
            let numbers: Vec<String> = serde_json::from_str(content.get()).map_err(failed)?;
            out.extend_from_slice(format!("[{}]", numbers.join(",")).as_bytes());
        }
        "L" => {
            let items: Vec<&RawValue> = serde_json::from_str(content.get()).map_err(failed)?;
            out.push(b'[');
            for (index, item) in items.into_iter().enumerate() {
                out.extend_from_slice(if index > 0 { b"," } else { b"" });
                write_untyped(item, out)?;
            }
            out.push(b']');
        }
        "M" => out.extend(untyped_item(&serde_json::from_str(content.get()).map_err(failed)?)?),
        _ => out.extend_from_slice(&compact::compact(content.get().as_bytes())),
    }
    Ok(())
}

/// Removes the Extended JSON wrapper of a scalar. Documents and arrays stay as they are written.
fn extended(value: &RawValue) -> Result<Plain<'_>, String> {
    let texts =
        ["$oid", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal", "$date", "$uuid"];
    if !value.get().starts_with('{') {
        return Ok(Plain::Json(value));
    }
    let Ok(members) = serde_json::from_str::<Members<'_>>(value.get()) else {
        return Ok(Plain::Json(value));
    };
    let bytes = match members.0.as_slice() {
        [(name, content)] if texts.contains(&name.as_ref()) && content.get().starts_with('"') => {
            compact::stored(content)?
        }
        [(name, content)] if name == "$date" => {
            date(content).ok_or("`$date` is not a time in the years 0 to 9999")?.into_bytes().into()
        }
        [(name, content)] if name == "$binary" => {
            let fields: Members<'_> = parse(content.get().as_bytes())?;
            let parts = fields.get("base64").zip(fields.get("subType"));
            let (base64, subtype) = parts.ok_or("`$binary` needs `base64` and `subType`")?;
            binary(base64, subtype)?
        }
        // Extended JSON v1.
        [(first, base64), (second, subtype)] if first == "$binary" && second == "$type" => {
            binary(base64, subtype)?
        }
        _ => return Ok(Plain::Json(value)),
    };
    Ok(Plain::Bytes(bytes))
}

/// Milliseconds since 1970 in RFC 3339, the form that mongoexport uses for other dates.
fn date(content: &RawValue) -> Option<String> {
    let wrapper = serde_json::from_str::<Members<'_>>(content.get());
    let number = wrapper.map_or(Some(content), |wrapper| wrapper.get("$numberLong"))?;
    let millis: i64 = number.get().trim_matches('"').parse().ok()?;
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * 1_000_000)
        .ok()?
        .format(&Rfc3339)
        .ok()
}

/// The bytes of a BSON binary, or the usual text of a UUID (subtype 4).
fn binary(base64: &RawValue, subtype: &RawValue) -> Result<Cow<'static, [u8]>, String> {
    let bytes = decoded(base64)?;
    let ("04" | "4", Ok(uuid)) = (subtype.get().trim_matches('"'), uuid::Uuid::from_slice(&bytes))
    else {
        return Ok(bytes);
    };
    Ok(uuid.to_string().into_bytes().into())
}
