//! Walks a JSON document of any size with serde_json's streaming reader, holding one row at a time.
//!
//! serde_json validates all syntax. It reads byte by byte through [`Metered`], which tracks the line and limits the size of a row.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, Read};

use atoll_protocol::shell::shell_word;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::members::describe;
use super::rows::{LISTED_MAX, Rows};
use super::shape::{CONTINUATIONS, ITEMS, Shape, field_names, is_scan_metadata};
use crate::error::Stop;
use crate::lines::line_feeds;
use crate::options::LoadOptions;

const INCOMPLETE: &str = "warning: the DynamoDB scan has more pages, which are not in this input";

const ROWS_AT_FIX: &str = "pass the path of an array to --rows-at, such as data.items";

/// The position of the parser.
#[derive(Default)]
struct Meter {
    line_feeds: Cell<u64>,
    /// The line of the last byte read. A line feed belongs to the line that it ends.
    line: Cell<u64>,
    /// Bytes read since the last row.
    bytes: Cell<usize>,
}

struct Metered<'a, R> {
    source: R,
    meter: &'a Meter,
    bytes_max: usize,
}

/// The state of a walk.
struct Walk<'a, 'b> {
    rows: Rows<'a, 'b>,
    meter: &'a Meter,
    shape: Shape,
    maps: u64,
    /// Whether the latest scan result names a next page.
    has_next_page: bool,
    /// The reason for an error that was raised to leave the parser.
    stop: Option<Stop>,
}

/// Visits an array of rows.
struct Array<'w, 'a, 'b>(&'w mut Walk<'a, 'b>);

/// Visits a scan result, a map, an object with nested rows, or an array of those. Has the rest of the path to the nested rows.
struct Container<'w, 'a, 'b>(&'w mut Walk<'a, 'b>, &'w str);

/// Reads top-level values until the end of `source`.
pub(super) fn read(source: impl BufRead, shape: Shape, rows: Rows<'_, '_>) -> Result<(), Stop> {
    let (meter, bytes_max) = (&Meter::default(), rows.ledger.limits.text_bytes);
    let options: &LoadOptions = rows.ledger.options;
    let path = options.rows_at.as_deref().unwrap_or_default();
    let mut source = Metered { source, meter, bytes_max };
    let mut walk = Walk { rows, meter, shape, maps: 0, has_next_page: false, stop: None };
    while let Some(first) = source.skip_whitespace()? {
        // An object or array ends with its bracket, so a parser takes nothing from the next value.
        let parser = &mut serde_json::Deserializer::from_reader(&mut source);
        walk.rows.in_array = first == b'[';
        let result = match (first, shape) {
            (b'[', Shape::DetectedMap) => return Err(Stop::Mismatch),
            (b'[', Shape::Stream) => Array(&mut walk).deserialize(parser),
            (b'{', Shape::Stream) => {
                Box::<RawValue>::deserialize(parser).and_then(|row| walk.element(&row))
            }
            (b'{' | b'[', _) => Container(&mut walk, path).deserialize(parser),
            _ => {
                return Err(Stop::syntax(
                    meter.line_feeds.get() + 1,
                    "expected an object or an array",
                ));
            }
        };
        result.map_err(|error| match walk.stop.take() {
            Some(stop) => stop,
            None if meter.bytes.get() > bytes_max => Stop::too_long(meter.line.get(), bytes_max),
            None if error.is_io() => Stop::Io(error.into()),
            None if error.is_data() && shape == Shape::Nested => {
                let (line, problem) = (meter.line.get(), describe(&error));
                Stop::refused(
                    format!("has no array `{path}` at line {line}: {problem}"),
                    ROWS_AT_FIX,
                )
            }
            None => Stop::syntax(meter.line.get(), describe(&error)),
        })?;
    }
    if walk.has_next_page {
        walk.rows.ledger.note(INCOMPLETE);
    }
    if shape == Shape::DetectedMap && walk.maps == 0 { Err(Stop::Mismatch) } else { Ok(()) }
}

impl<R: BufRead> Metered<'_, R> {
    /// Returns the next other byte without consuming it.
    fn skip_whitespace(&mut self) -> io::Result<Option<u8>> {
        loop {
            self.meter.bytes.set(0);
            match self.source.fill_buf()?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => self.read_exact(&mut [0])?,
                next => return Ok(next),
            }
        }
    }
}

impl<R: BufRead> Read for Metered<'_, R> {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Meter { line_feeds, line, bytes } = self.meter;
        let (Some(out), Some(&byte)) = (out.first_mut(), self.source.fill_buf()?.first()) else {
            return Ok(0);
        };
        bytes.set(bytes.get() + 1);
        if bytes.get() > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.source.consume(1);
        line.set(line_feeds.get() + 1);
        line_feeds.set(line_feeds.get() + u64::from(byte == b'\n'));
        *out = byte;
        Ok(1)
    }
}

impl Walk<'_, '_> {
    fn element<E: de::Error>(&mut self, row: &RawValue) -> Result<(), E> {
        let line = self.finish(row);
        self.rows.element(line, row.get().as_bytes()).map_err(|stop| self.abort(stop))
    }

    /// Restarts the size limit after `value`, and returns the line on which `value` started.
    fn finish(&self, value: &RawValue) -> u64 {
        self.meter.bytes.set(0);
        self.meter.line.get() - line_feeds(value.get().as_bytes())
    }

    fn abort<E: de::Error>(&mut self, stop: Stop) -> E {
        self.stop = Some(stop);
        E::custom("stopped")
    }

    fn scan<'de, A: MapAccess<'de>>(&mut self, mut fields: A) -> Result<(), A::Error> {
        self.has_next_page = false;
        while let Some(name) = fields.next_key::<String>()? {
            if name == ITEMS {
                fields.next_value_seed(Array(self))?;
            } else if is_scan_metadata(&name) {
                let value: Option<de::IgnoredAny> = fields.next_value()?;
                self.has_next_page |= value.is_some() && CONTINUATIONS.contains(&name.as_str());
            } else {
                let what = format!(
                    "starts like a DynamoDB scan, but has the field `{name}` at line {}",
                    self.meter.line.get()
                );
                return Err(self.abort(Stop::refused(
                    what,
                    "pass --rows-at Items to load its rows, or --format map",
                )));
            }
        }
        Ok(())
    }

    /// Reads the array at `path`, and skips all other fields.
    fn nested<'de, A: MapAccess<'de>>(
        &mut self,
        mut fields: A,
        path: &str,
    ) -> Result<(), A::Error> {
        let mut others: Vec<String> = Vec::new();
        let mut is_found = false;
        self.has_next_page = false;
        while let Some(name) = fields.next_key::<String>()? {
            let inner: Option<&str> =
                path.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('.'));
            is_found |= name == path || inner.is_some();
            if name == path {
                fields.next_value_seed(Array(self))?;
            } else if let Some(inner) = inner {
                fields.next_value_seed(Container(self, inner))?;
            } else {
                let value: Option<de::IgnoredAny> = fields.next_value()?;
                self.has_next_page |=
                    path == ITEMS && value.is_some() && CONTINUATIONS.contains(&name.as_str());
                self.meter.bytes.set(0);
                if others.len() < LISTED_MAX {
                    others.push(name);
                }
            }
        }
        if is_found {
            return Ok(());
        }
        Err(de::Error::custom(format!("no field `{path}` among [{}]", others.join(", "))))
    }

    fn map<'de, A: MapAccess<'de>>(&mut self, mut fields: A) -> Result<(), A::Error> {
        let is_detected = self.shape == Shape::DetectedMap;
        self.maps += 1;
        if is_detected && self.maps > 1 {
            return Err(self.abort(Stop::Mismatch));
        }
        let mut wrapper = None;
        while let Some(name) = fields.next_key::<String>()? {
            if is_detected && (is_row_field(&name) || name.trim().eq_ignore_ascii_case("id")) {
                return Err(self.abort(Stop::Mismatch));
            }
            let value: Box<RawValue> = fields.next_value()?;
            if is_detected && name == "Item" && value.get().starts_with('{') {
                return Err(self.abort(Stop::Mismatch));
            }
            let line = self.finish(&value);
            self.rows.entry(line, &name, &value).map_err(|stop| self.abort(stop))?;
            if is_detected && wrapper.is_none() && contains_rows(&name, &value) {
                wrapper = Some(name);
            }
        }
        let Some(name) = wrapper else { return Ok(()) };
        let fix = format!(
            "pass --rows-at {} to load them, or --format map to load each top-level field as a row",
            shell_word(&name)
        );
        Err(self.abort(Stop::refused(format!("has its rows inside the field `{name}`"), fix)))
    }
}

impl<'de> DeserializeSeed<'de> for Array<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Array<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of rows")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut rows: A) -> Result<(), A::Error> {
        while let Some(row) = rows.next_element::<Box<RawValue>>()? {
            self.0.element(&row)?;
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Container<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Container<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut objects: A) -> Result<(), A::Error> {
        while objects.next_element_seed(Container(self.0, self.1))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<(), A::Error> {
        match self.0.shape {
            Shape::Scan => self.0.scan(fields),
            Shape::Nested => self.0.nested(fields, self.1),
            _ => self.0.map(fields),
        }
    }
}

/// True if an object with this field is a row rather than a map.
fn is_row_field(name: &str) -> bool {
    ["key", "value", "_id"].iter().any(|field| name.trim().eq_ignore_ascii_case(field))
}

/// True if a field is an array of rows, as in the response of an API.
fn contains_rows(name: &str, value: &RawValue) -> bool {
    let Some(elements) = value.get().strip_prefix('[') else { return false };
    let names = field_names(elements.as_bytes());
    (name == ITEMS && !names.is_empty())
        || names.iter().filter(|name| is_row_field(name)).count() > 1
}
