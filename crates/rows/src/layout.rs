//! Chooses the reader for an input: by the options, or else by the start of the content.
//!
//! The file name only decides where the content fits more than one format, or none.

use std::path::Path;

use encoding_rs::Encoding;

use crate::error::Stop;
use crate::header::{HEAD_BYTES, Head};
use crate::input::has_extension;
use crate::json::{self, Shape};
use crate::ledger::Survey;
use crate::options::{Format, LoadOptions};
use crate::records::{Dialect, Quoting};
use crate::table::TableLayout;
use crate::{header, redis};

/// How to read an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Table(TableLayout),
    Json(Shape),
    Redis,
}

impl Layout {
    /// The layout to try after this one found errors. It never changes more bytes than this one.
    pub(crate) fn fallback(&self, survey: &Survey) -> Option<Self> {
        const TSV: Dialect = Dialect { delimiter: b'\t', quoting: Quoting::Doubled };
        match self {
            // If any field is quoted, quotes are significant in all of them.
            Self::Table(table) if table.dialect == TSV && survey.quoted == 0 => {
                Some(Self::Table(table.with_quoting(Quoting::None)))
            }
            Self::Json(Shape::Lines) => Some(Self::Json(Shape::Stream)),
            _ => None,
        }
    }
}

/// True if an input that starts with the undecoded bytes `head` must not be converted to UTF-8.
pub(crate) fn is_binary(head: &[u8], options: &LoadOptions, path: &Path) -> bool {
    let start = Head { bytes: head, open: &|| Ok(Box::new(head)), row_bytes_max: HEAD_BYTES };
    format_of(start, options, path) == Format::Redis && Encoding::for_bom(head).is_none()
}

/// The possible layouts of a text that starts with `head`, in order of preference.
pub(crate) fn candidates(
    head: Head<'_>,
    options: &LoadOptions,
    path: &Path,
) -> Result<Vec<Layout>, Stop> {
    if head.bytes.trim_ascii().is_empty() && !head.bytes.contains(&b'\t') {
        // The export of an empty keyspace. This reader rejects any other text that may follow.
        return Ok(vec![Layout::Json(Shape::Lines)]);
    }
    let format = format_of(head, options, path);
    check_options(format, options)?;
    let copy = |delimiter, quoting| header::of_copy(head, options, Dialect { delimiter, quoting });
    Ok(match format {
        Format::Csv | Format::Tsv => vec![Layout::Table(header::of_csv(head, options)?)],
        Format::Postgres => vec![Layout::Table(copy(b'\t', Quoting::Postgres)?)],
        Format::Cassandra => {
            let once = copy(b',', Quoting::CassandraOnce)?;
            vec![Layout::Table(once.with_quoting(Quoting::Cassandra)), Layout::Table(once)]
        }
        Format::Redis if options.format.is_none() && redis::is_part(path) => {
            return Err(Stop::refused(
                "is only one part of a Redis append-only directory",
                "load the directory that contains it, or pass --format redis to load this part alone",
            ));
        }
        Format::Redis => vec![Layout::Redis],
        Format::Json
        | Format::Jsonl
        | Format::Map
        | Format::DynamoDb
        | Format::MongoDb
        | Format::Consul => {
            json::shapes(head.bytes, options, path).into_iter().map(Layout::Json).collect()
        }
    })
}

fn format_of(head: Head<'_>, options: &LoadOptions, path: &Path) -> Format {
    if let Some(format) = options.format {
        return format;
    }
    let is_named = |extensions: &[&str]| has_extension(path, extensions);
    let has_bracket = matches!(head.bytes.trim_ascii_start().first(), Some(b'{' | b'['));
    if options.columns.is_some() {
        Format::Csv
    } else if redis::has_signature(head.bytes) {
        Format::Redis
    } else if has_bracket && json::starts_validly(head.bytes) && !is_named(&["csv", "tsv"]) {
        Format::Json
    } else if header::of_csv(head, options).is_ok() {
        Format::Csv
    } else if has_bracket || is_named(&["json", "jsonl", "ndjson"]) {
        Format::Json
    } else if redis::is_inline(head.bytes) && !is_named(&["csv", "tsv"]) {
        Format::Redis
    } else {
        Format::Csv
    }
}

/// Refuses an option that `format` would ignore.
fn check_options(format: Format, options: &LoadOptions) -> Result<(), Stop> {
    let is_table =
        matches!(format, Format::Csv | Format::Tsv | Format::Postgres | Format::Cassandra);
    let has_fields = !matches!(format, Format::Redis | Format::Map);
    let unusable = [
        ("--columns", options.columns.is_some() && !is_table),
        ("--header", options.header.is_some() && !is_table),
        ("--null", options.null.is_some() && !is_table),
        ("--key-field", options.key_names().ne(["key"]) && !has_fields),
        ("--whole-row", options.value_name().is_none() && !has_fields),
        ("--value-field", options.value_name() != Some("value") && !has_fields),
        ("--rows-at", options.rows_at.is_some() && (is_table || !has_fields)),
        ("--redis-db", options.redis_db.is_some() && format != Format::Redis),
    ];
    let Some((option, _)) = unusable.iter().find(|(_, is_unusable)| *is_unusable) else {
        return Ok(());
    };
    let name = format!("{format:?}").to_lowercase();
    let what = format!("is read as {name}, where {option} does not apply");
    Err(Stop::refused(what, format!("omit {option}, or pass another --format")))
}
