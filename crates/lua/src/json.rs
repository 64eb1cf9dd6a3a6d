//! `cjson`. Its output is Redis's to the byte: 14 digits, escaped slashes, `{}` for an empty table, and strings of any bytes.

use std::collections::BTreeMap;

use atoll_protocol::redis::number;
use mlua::{Error, IntoLua, Lua, LuaString, Result, Value};
use rmpv::Value as Document;

use crate::document::{admit_input, from_lua};
use crate::fuel::{Allowance, Fuel};

/// An array with holes may have this length, or twice as many places as values.
const SPARSE_LENGTH: u64 = 10;

pub(crate) fn encode(lua: &Lua, value: Value) -> Result<LuaString> {
    let mut text = Vec::new();
    write(&from_lua(&value, &mut Allowance::new(), 0)?, &mut text)?;
    Fuel::spend(lua, text.len())?;
    lua.create_string(text)
}

pub(crate) fn decode(lua: &Lua, text: LuaString) -> Result<Value> {
    admit_input(lua, &text.as_bytes())?;
    Parsed(serde_json::from_slice(&text.as_bytes()).map_err(Error::runtime)?).into_lua(lua)
}

struct Parsed(serde_json::Value);

impl IntoLua for Parsed {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        use serde_json::Value as Json;
        match self.0 {
            Json::Null => Ok(Value::NULL),
            Json::Bool(flag) => Ok(Value::Boolean(flag)),
            Json::Number(number) => number.as_f64().into_lua(lua),
            Json::String(text) => text.into_lua(lua),
            Json::Array(items) => {
                lua.create_sequence_from(items.into_iter().map(Self)).map(Value::Table)
            }
            Json::Object(members) => lua
                .create_table_from(members.into_iter().map(|(name, value)| (name, Self(value))))
                .map(Value::Table),
        }
    }
}

fn write(document: &Document, out: &mut Vec<u8>) -> Result<()> {
    match document {
        Document::Nil => out.extend(b"null"),
        Document::Boolean(flag) => out.extend(flag.to_string().bytes()),
        Document::String(_) | Document::Binary(_) => {
            write_string(document.as_slice().unwrap_or_default(), out)
        }
        Document::Array(items) if items.is_empty() => out.extend(b"{}"),
        Document::Array(items) => write_array(items, out)?,
        Document::Map(pairs) => write_map(pairs, out)?,
        number => out.extend(text_of(number)?.bytes()),
    }
    Ok(())
}

fn write_array<'a>(items: impl IntoIterator<Item = &'a Document>, out: &mut Vec<u8>) -> Result<()> {
    for (index, item) in items.into_iter().enumerate() {
        out.push(if index == 0 { b'[' } else { b',' });
        write(item, out)?;
    }
    out.push(b']');
    Ok(())
}

fn write_map(pairs: &[(Document, Document)], out: &mut Vec<u8>) -> Result<()> {
    let indexed =
        pairs.iter().map(|(key, value)| Some((key.as_u64().filter(|index| *index > 0)?, value)));
    if let Some(items) = indexed.collect::<Option<BTreeMap<_, _>>>() {
        let length = items
            .keys()
            .next_back()
            .filter(|last| **last <= SPARSE_LENGTH.max(2 * items.len() as u64));
        let length = length
            .ok_or_else(|| Error::runtime("Cannot serialise table: excessively sparse array"))?;
        return write_array(
            (1..=*length).map(|index| items.get(&index).copied().unwrap_or(&Document::Nil)),
            out,
        );
    }
    for (index, (key, value)) in pairs.iter().enumerate() {
        out.push(if index == 0 { b'{' } else { b',' });
        match key.as_slice() {
            Some(name) => write_string(name, out),
            None => write_string(text_of(key)?.as_bytes(), out),
        }
        out.push(b':');
        write(value, out)?;
    }
    out.push(b'}');
    Ok(())
}

fn write_string(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
            b'\t' | b'\n' | b'\r' => out.extend(byte.escape_ascii()),
            0x08 => out.extend(b"\\b"),
            0x0c => out.extend(b"\\f"),
            _ if byte.is_ascii_control() => out.extend(format!("\\u{byte:04x}").bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

fn text_of(number: &Document) -> Result<String> {
    let finite = number.as_f64().filter(|number| number.is_finite());
    finite.map(|number| number::general(number, 14)).ok_or_else(|| {
        Error::runtime("Cannot serialise: numbers must be finite, and keys numbers or strings")
    })
}
