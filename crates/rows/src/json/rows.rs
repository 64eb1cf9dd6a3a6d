//! Turns JSON values into rows: objects, map entries, and arrays below an array of column names.
//!
//! Invariants
//! - Without `--format consul`, values are decoded from base64 only if every row has exactly Consul's form.

use std::borrow::Cow;

use serde::Serializer;
use serde_json::value::RawValue;

use super::compact;
use super::exports::{self, Origin, Plain};
use super::members::{Members, parse};
use crate::error::Stop;
use crate::export::{REST, Rest};
use crate::ledger::{Ledger, Skip};
use crate::options::{FIELDS_MAX, Format, LoadOptions, Selection};
use crate::row::Row;

/// Field names that an error lists: one line.
pub(super) const LISTED_MAX: usize = 8;

const UNDECODED_CONSUL: &str =
    "warning: values are stored as written; for a Consul export, pass --format consul";
const UNDECODED_MONGODB: &str =
    "warning: type wrappers are stored as written; for a MongoDB export, pass --format mongodb";

/// Converts the values of one document.
pub(super) struct Rows<'a, 'b> {
    pub(super) ledger: &'a mut Ledger<'b>,
    /// Whether the current row is an element of a top-level array.
    pub(super) in_array: bool,
    /// The column names for rows that are arrays.
    header: Option<(Vec<String>, Selection)>,
    /// The first line whose value could be Consul's base64.
    consul_line: Option<u64>,
    /// The first line that Consul cannot have written.
    other_line: Option<u64>,
}

impl<'a, 'b> Rows<'a, 'b> {
    pub(super) fn new(ledger: &'a mut Ledger<'b>) -> Self {
        Self { ledger, in_array: false, header: None, consul_line: None, other_line: None }
    }

    /// Reports an object or array, which may be malformed.
    pub(super) fn element(&mut self, line: u64, text: &[u8]) -> Result<(), Stop> {
        let is_array = text.trim_ascii_start().starts_with(b"[");
        if is_array && self.take_header(text)? {
            return Ok(());
        }
        let inside = text.trim_ascii_start().strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
        if self.header.is_none() && matches!(inside, Some([] | [b'{', ..])) {
            // Rejecting it would count all of its rows as one.
            return Err(Stop::syntax(
                line,
                "an array of rows is nested, or mixed with comments or invalid rows",
            ));
        }
        let row = compact::check_depth(text)
            .and_then(|()| if is_array { self.array(line, text) } else { self.object(line, text) });
        if let (Some(consul), Some(_)) = (self.consul_line, self.other_line) {
            return Err(Stop::refused(
                format!(
                    "may be a Consul export: line {consul} has `flags` and a value that is valid base64"
                ),
                "pass --format consul to decode the values, or --format json to store them as written",
            ));
        }
        self.ledger.record(line, row, || text)
    }

    /// Reports a field of a map.
    pub(super) fn entry(&mut self, line: u64, name: &str, value: &RawValue) -> Result<(), Stop> {
        let row = compact::check_depth(value.get().as_bytes())
            .and_then(|()| self.ledger.row(line, name.as_bytes(), &compact::stored(value)?));
        self.ledger.record(line, row, || format!("{{{}:{value}}}", serde_json::Value::from(name)))
    }

    fn object(&mut self, line: u64, mut text: &[u8]) -> Result<Row, String> {
        let mut members: Members<'_> = parse(text)?;
        if let Some(item) = exports::dynamodb_item(&members) {
            text = item.get().as_bytes();
            members = parse(text)?;
        }
        if let Some(twice) = members.repeated() {
            return Err(format!("`{twice}` is there twice; keep one of them"));
        }
        let options: &LoadOptions = self.ledger.options;
        let own_members = members.0.len();
        options.key_names().chain(options.value_name()).for_each(|path| members.lift(path));
        let selection = options.select(members.names()).map_err(|(name, option)| {
            let names: Vec<&str> = members.names().take(LISTED_MAX).collect();
            format!("no field `{name}` among [{}]; select another with {option}", names.join(", "))
        })?;
        let origin = self.origin(line, &members, &selection);
        let rest = members
            .get(REST)
            .filter(|_| origin == Origin::Any && selection.is_default(members.names()));
        let rest = rest.map_or(Ok(None), |rest| Rest::read(rest.get()))?;
        for (index, name) in members.names().enumerate() {
            let is_used = selection.includes(index) || (name == REST && rest.is_some());
            if !is_used
                && !exports::is_own(origin, name, members.at(index))
                && !members.is_lifted(own_members, name, members.at(index))
            {
                self.ledger.ignore(name);
            }
        }
        if let Some(note) = exports::note(origin) {
            self.ledger.note(note);
        }
        let key_at = |index: usize| exports::plain(origin, members.at(index)).and_then(key_bytes);
        let key = key_at(selection.key)?;
        let value = match selection.value {
            Some(index) => exports::value(origin, members.at(index))?,
            None if origin == Origin::DynamoDb => {
                let own = Members(members.0.iter().take(own_members).cloned().collect());
                exports::untyped_item(&own)?.into()
            }
            None => compact::compact(text),
        };
        let row = self.ledger.row(line, &key, &value)?;
        let row = self.ledger.extend_key(row, selection.more_keys.iter().copied().map(key_at))?;
        match rest {
            Some(rest) => rest.restore(row),
            None => Ok(row),
        }
    }

    /// Decides whose conventions apply to an object.
    fn origin(&mut self, line: u64, members: &Members<'_>, selection: &Selection) -> Origin {
        let options = self.ledger.options;
        let may_be_consul = options.value_encoding.is_none()
            && exports::has_consul_fields(members)
            && selection.is_default(members.names());
        let is_mongodb = members.get("_id").is_some();
        let is_wrapped = |index| exports::is_extended(members.at(index));
        match options.format {
            Some(Format::DynamoDb) => Origin::DynamoDb,
            Some(Format::MongoDb) => Origin::MongoDb,
            Some(Format::Consul) => Origin::Consul,
            // A key with a type wrapper has no literal reading, so it is unambiguous.
            _ if exports::is_dynamodb(members) => Origin::DynamoDb,
            _ if is_mongodb && is_wrapped(selection.key) => Origin::MongoDb,
            _ if is_mongodb && selection.more_keys.iter().copied().any(is_wrapped) => {
                Origin::MongoDb
            }
            Some(_) => {
                if may_be_consul {
                    self.ledger.note(UNDECODED_CONSUL);
                } else if is_mongodb && selection.value.is_some_and(is_wrapped) {
                    self.ledger.note(UNDECODED_MONGODB);
                }
                Origin::Any
            }
            None => {
                if may_be_consul {
                    self.consul_line.get_or_insert(line);
                    if self.in_array && exports::has_consul_order(members) {
                        return Origin::Consul;
                    }
                }
                self.other_line.get_or_insert(line);
                if is_mongodb { Origin::MongoDb } else { Origin::Any }
            }
        }
    }

    /// True if the array `text` is the header or a repetition of it, possibly in another order.
    fn take_header(&mut self, text: &[u8]) -> Result<bool, Stop> {
        let names = serde_json::from_slice::<Vec<String>>(text).ok();
        let Some(names) = names.filter(|names| names.len() <= FIELDS_MAX) else { return Ok(false) };
        let Ok(selection) = self.ledger.options.select(names.iter().map(String::as_str)) else {
            return Ok(false);
        };
        if let Some((known, _)) = &self.header {
            let sorted = |names: &[String]| {
                let mut names = names.to_vec();
                names.sort();
                names
            };
            if known.len() != names.len() || sorted(known) != sorted(&names) {
                return Ok(false);
            }
            self.ledger.skip(Skip::RepeatedHeader);
        }
        for (_, name) in names.iter().enumerate().filter(|(index, _)| !selection.includes(*index)) {
            self.ledger.ignore(name);
        }
        self.ledger.check_columns(&names)?;
        self.header = Some((names, selection));
        Ok(true)
    }

    fn array(&mut self, line: u64, text: &[u8]) -> Result<Row, String> {
        let fields: Vec<&RawValue> = parse(text)?;
        let Some((names, selection)) = &self.header else {
            return Err(
                "an array; expected an object, or an array of column names first".to_owned()
            );
        };
        let wrong_length = || format!("{} element(s), expected {}", fields.len(), names.len());
        if fields.len() > names.len() {
            return Err(wrong_length());
        }
        let field = |index: usize| fields.get(index).copied().ok_or_else(wrong_length);
        let key_at = |index: usize| field(index).map(Plain::Json).and_then(key_bytes);
        let key = key_at(selection.key)?;
        let row: Row = if let Some(index) = selection.value {
            self.ledger.row(line, &key, &compact::stored(field(index)?)?)?
        } else {
            let mut json = serde_json::Serializer::new(Vec::new());
            json.collect_map(names.iter().zip(&fields)).map_err(|error| error.to_string())?;
            self.ledger.row(line, &key, &compact::compact(&json.into_inner()))?
        };
        self.ledger.extend_key(row, selection.more_keys.iter().copied().map(key_at))
    }
}

/// The bytes of a key: a string's text, or a number as it is written.
fn key_bytes(key: Plain<'_>) -> Result<Cow<'_, [u8]>, String> {
    match key {
        Plain::Bytes(bytes) => Ok(bytes),
        Plain::Json(json) => match json.get().as_bytes().first() {
            Some(b'"' | b'-' | b'0'..=b'9') => compact::stored(json),
            _ => Err("the key must be a string or a number".to_owned()),
        },
    }
}
