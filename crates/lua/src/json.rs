//! `cjson`. Its output is Redis's to the byte: 14 digits, escaped slashes, `{}` for an empty table, and strings of any bytes.

use std::collections::BTreeMap;

use atoll_protocol::types::number;
use mlua::{Error, Lua, LuaString, Result, Value};
use rmpv::Value as Document;

use crate::document::{admit_input, from_lua};
use crate::fuel::{Allowance, DEPTH_MAX, Fuel};

/// An array with holes may have this length, or twice as many places as values.
const SPARSE_LENGTH: u64 = 10;

pub(crate) fn encode(lua: &Lua, value: Value) -> Result<LuaString> {
    let mut text = Vec::new();
    write(&from_lua(&value, &mut Allowance::new(), 0)?, &mut text)?;
    Fuel::spend(lua, text.len())?;
    lua.create_string(text)
}

pub(crate) fn decode(lua: &Lua, text: LuaString) -> Result<Value> {
    let text = &*text.as_bytes();
    admit_input(lua, text)?;
    let mut reader = Reader { lua, rest: text, length: text.len() };
    let value = reader.value(0)?;
    if reader.rest.trim_ascii().is_empty() { Ok(value) } else { Err(reader.invalid()) }
}

/// Unlike `serde_json`, it takes strings that are not UTF-8, which `encode` writes.
struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    length: usize,
}

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        if depth > DEPTH_MAX {
            return Err(Error::runtime("Found too many nested data structures"));
        }
        for (open, close) in [(b'[', b']'), (b'{', b'}')] {
            if self.skip(open) {
                return self.table(close, depth + 1);
            }
        }
        if self.rest.starts_with(b"\"") {
            return self.string();
        }
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let length = self.rest.iter().take_while(is_in_word).count();
        match self.rest.split_off(..length).unwrap_or_default() {
            b"null" => Ok(Value::NULL),
            b"true" => Ok(Value::Boolean(true)),
            b"false" => Ok(Value::Boolean(false)),
            word => number::parse(word).map(Value::Number).ok_or_else(|| self.invalid()),
        }
    }

    fn table(&mut self, close: u8, depth: usize) -> Result<Value> {
        let (table, mut count) = (self.lua.create_table()?, 0);
        while !self.skip(close) {
            if count > 0 {
                self.require(b',')?;
            }
            count += 1;
            let mut key = Value::Integer(count);
            if close == b'}' {
                key = self.string()?;
                self.require(b':')?;
            }
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }

    fn string(&mut self) -> Result<Value> {
        self.require(b'"')?;
        let mut text = Vec::new();
        loop {
            match *self.rest.split_off_first().ok_or_else(|| self.invalid())? {
                b'"' => return Fuel::string(self.lua, &text),
                b'\\' => text.extend(
                    self.escaped().ok_or_else(|| self.invalid())?.encode_utf8(&mut [0; 4]).bytes(),
                ),
                byte => text.push(byte),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match *self.rest.split_off_first()? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit()?;
                // Only read after a high surrogate.
                let second = std::iter::from_fn(|| {
                    self.rest = self.rest.strip_prefix(b"\\u")?;
                    self.code_unit()
                });
                char::decode_utf16([first].into_iter().chain(second)).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        u16::from_str_radix(str::from_utf8(self.rest.split_off(..4)?).ok()?, 16).ok()
    }

    /// Skips white space, and `mark` if it follows.
    fn skip(&mut self, mark: u8) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.starts_with(&[mark]) && self.rest.split_off_first().is_some()
    }

    fn require(&mut self, mark: u8) -> Result<()> {
        if self.skip(mark) { Ok(()) } else { Err(self.invalid()) }
    }

    fn invalid(&self) -> Error {
        Error::runtime(format!("invalid JSON near character {}", self.length - self.rest.len()))
    }
}

fn write(document: &Document, out: &mut Vec<u8>) -> Result<()> {
    match document {
        Document::Nil => out.extend(b"null"),
        Document::Boolean(flag) => out.extend(flag.to_string().bytes()),
        Document::Binary(text) => write_string(text, out),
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
