//! Detects the structure of a JSON document from its start.

use std::fmt;
use std::path::Path;

use serde::de::{DeserializeOwned, Deserializer, IgnoredAny, MapAccess, Visitor};

use crate::input::has_extension;
use crate::options::{Format, LoadOptions};

/// The field of a DynamoDB scan that holds the rows.
pub(super) const ITEMS: &str = "Items";

/// Fields of a scan which mean that more pages follow.
pub(super) const CONTINUATIONS: [&str; 2] = ["LastEvaluatedKey", "NextToken"];

/// The other fields of a scan, as the API, the CLI and the SDKs write them.
const STATISTICS: [&str; 5] =
    ["Count", "ScannedCount", "ConsumedCapacity", "ResponseMetadata", "$metadata"];

/// Levels of objects that are searched for an array of rows. API responses use two or three.
const WRAPPERS_MAX: usize = 4;

/// Where the rows are in a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// One per line.
    Lines,
    /// Concatenated objects and arrays of rows.
    Stream,
    /// In the `Items` of concatenated DynamoDB scan results.
    Scan,
    /// In the array that `--rows-at` names, in each object.
    Nested,
    /// Each field of each object is a row.
    Map,
    /// A map, provided that the document is a single object, outside any array, that does not look like a row.
    DetectedMap,
}

/// The possible shapes of a document that starts with `head`, in order of preference.
pub(crate) fn shapes(head: &[u8], options: &LoadOptions, path: &Path) -> Vec<Shape> {
    if options.format == Some(Format::Map) {
        return vec![Shape::Map];
    }
    if options.rows_at.is_some() {
        return vec![Shape::Nested];
    }
    let mut shapes = Vec::new();
    let names = field_names(head);
    if names.iter().any(|name| name == ITEMS)
        && names.iter().all(|name| name == ITEMS || is_scan_metadata(name))
    {
        return vec![Shape::Scan];
    }
    let selects_fields = options.key_field.is_some() || options.value_field.is_some();
    if matches!(options.format, None | Some(Format::Json))
        && !selects_fields
        && !has_extension(path, &["jsonl", "ndjson"])
    {
        shapes.push(Shape::DetectedMap);
    }
    let first_element =
        head.trim_ascii_start().strip_prefix(b"[").map(|rest| rest.trim_ascii_start().first());
    let is_array = matches!(first_element, Some(None | Some(b'{' | b'[' | b']')));
    shapes.push(if is_array || !is_line_by_line(head) { Shape::Stream } else { Shape::Lines });
    shapes
}

/// True if the first value in `head` has no syntax error, although it may be cut off.
pub(crate) fn starts_validly(head: &[u8]) -> bool {
    let first = serde_json::Deserializer::from_slice(head).into_iter::<IgnoredAny>().next();
    first.is_some_and(|first| first.err().is_none_or(|error| error.is_eof()))
}

/// The path of the first array of objects in the object that `head` starts with.
pub(crate) fn nested_rows(head: &[u8]) -> Option<String> {
    find_array(head, WRAPPERS_MAX)
}

pub(super) fn is_scan_metadata(name: &str) -> bool {
    CONTINUATIONS.contains(&name) || STATISTICS.contains(&name)
}

/// The field names of the object at the start of `text`, as far as it is valid.
pub(super) fn field_names(text: &[u8]) -> Vec<String> {
    struct Names<'a>(&'a mut Vec<String>);

    impl<'de> Visitor<'de> for Names<'_> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
            while let Some(name) = map.next_key()? {
                self.0.push(name);
                map.next_value::<IgnoredAny>()?;
            }
            Ok(())
        }
    }

    let mut names = Vec::new();
    // The reader reports errors. Here the text may simply be cut off.
    let _ = serde_json::Deserializer::from_slice(text).deserialize_map(Names(&mut names));
    names
}

fn find_array(text: &[u8], levels: usize) -> Option<String> {
    let levels = levels.checked_sub(1)?;
    let mut fields = text.trim_ascii_start().strip_prefix(b"{")?;
    loop {
        let (name, rest) = split_value::<String>(fields)?;
        let value = rest.strip_prefix(b":")?.trim_ascii_start();
        if value.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{")) {
            return Some(name);
        }
        if let Some(inner) = find_array(value, levels) {
            return Some(format!("{name}.{inner}"));
        }
        fields = split_value::<IgnoredAny>(value)?.1.strip_prefix(b",")?;
    }
}

/// The first value of `text`, and what follows it.
fn split_value<T: DeserializeOwned>(text: &[u8]) -> Option<(T, &[u8])> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<T>();
    let value: T = values.next()?.ok()?;
    Some((value, text.get(values.byte_offset()..)?.trim_ascii_start()))
}

/// False if the first line has several values, or one that continues on the second line.
fn is_line_by_line(head: &[u8]) -> bool {
    let mut lines =
        head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let mut values = serde_json::Deserializer::from_slice(first).into_iter::<IgnoredAny>();
    match values.next() {
        Some(Ok(_)) => !matches!(values.next(), Some(Ok(_))),
        // A line that was cut off is followed by other rows. The second of them is a syntax error, because no comma precedes it.
        Some(Err(error)) if error.is_eof() => {
            !first.ends_with(b"[")
                && lines.next().is_none_or(|second| matches!(second.first(), Some(b'{' | b'[')))
                && (lines.next().is_none() || !starts_validly(head))
        }
        _ => true,
    }
}
