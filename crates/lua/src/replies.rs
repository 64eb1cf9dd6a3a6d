//! Converts between Lua values and commands or replies, by the rules of RESP2.

use atoll_protocol::types::{Reply, number};
use bytes::Bytes;
use mlua::{IntoLua, Lua, Result, Table, Value};

use crate::fuel::{Allowance, Fuel};

/// A reply as a script gets it.
pub(crate) struct ForScript(pub(crate) Reply);

impl IntoLua for ForScript {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        let tagged = |tag, text: &[u8]| {
            lua.create_table_from([(tag, lua.create_string(text)?)]).map(Value::Table)
        };
        match self.0 {
            Reply::Status(text) => tagged("ok", &text),
            Reply::Error(text) => tagged("err", text.as_bytes()),
            Reply::Integer(number) => number.into_lua(lua),
            Reply::Bulk(bytes) | Reply::Double(bytes) => Fuel::string(lua, &bytes),
            Reply::Null | Reply::NullArray | Reply::Item(_) | Reply::Publishing(_) => {
                Ok(Value::Boolean(false))
            }
            Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Pairs(items) => {
                lua.create_sequence_from(items.into_iter().map(Self)).map(Value::Table)
            }
        }
    }
}

/// The first `count` values of `table` as a command; `None` unless all are strings or numbers.
pub(crate) fn words(table: &Table, count: usize) -> Result<Option<Vec<Bytes>>> {
    let (mut words, mut allowance) = (Vec::new(), Allowance::new());
    for index in 1..=count {
        let word = match table.raw_get(index)? {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(_) | Value::Number(_) => {
                number::general(table.raw_get(index)?, 17).into()
            }
            _ => return Ok(None),
        };
        allowance.take(word.len(), 0)?;
        words.push(word);
    }
    Ok(Some(words))
}

/// What a script has returned, as a reply.
pub(crate) fn reply(value: &Value, allowance: &mut Allowance, depth: usize) -> Result<Reply> {
    allowance.take(value.as_string().map_or(0, |text| text.as_bytes().len()), depth)?;
    let mut inner = |value: Result<Value>| reply(&value?, allowance, depth + 1);
    Ok(match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        #[expect(clippy::cast_possible_truncation, reason = "Redis drops the fraction")]
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(text) => Reply::Bulk(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Table(table) => match (inner(table.raw_get("err"))?, inner(table.raw_get("ok"))?) {
            (Reply::Bulk(text), _) => Reply::Error(String::from_utf8_lossy(&text).into_owned()),
            (_, Reply::Bulk(text)) => Reply::Status(text),
            _ => table_reply(table, &mut inner)?,
        },
        _ => Reply::Null,
    })
}

/// An array, unless the table is tagged with a type of RESP3.
fn table_reply(
    table: &Table,
    inner: &mut dyn FnMut(Result<Value>) -> Result<Reply>,
) -> Result<Reply> {
    let mut items = Vec::new();
    if let Value::Integer(_) | Value::Number(_) = table.raw_get("double")? {
        Ok(Reply::Double(number::general(table.raw_get("double")?, 17).into()))
    } else if let Value::Table(map) = table.raw_get("map")? {
        for pair in map.pairs() {
            let (key, value) = pair?;
            items.extend([inner(Ok(key))?, inner(Ok(value))?]);
        }
        Ok(Reply::Map(items))
    } else if let Value::Table(set) = table.raw_get("set")? {
        set.for_each(|key, _: Value| inner(Ok(key)).map(|member| items.push(member)))?;
        Ok(Reply::Set(items))
    } else {
        table.sequence_values().map(inner).collect::<Result<_>>().map(Reply::Array)
    }
}
