//! Finds the delimiter, the header and the columns of delimited text.
//!
//! Invariants
//! - Only a record with a single non-empty field is taken for a title.
//! - A header has the limits of any row.
//! - A first row that may be a header is never loaded without a message.

use std::io::{self, BufRead};

use atoll_protocol::shell::shell_word;

use crate::error::Stop;
use crate::export::REST;
use crate::options::{Format, Header, LoadOptions, position};
use crate::records::{Dialect, Quoting, Record, Records};
use crate::table::{Spacing, Start, TableLayout};

/// Bytes from which the layout is detected: enough for titles, a header and some rows.
pub(crate) const HEAD_BYTES: usize = 64 * 1_024;

/// Records that are searched for the header: a table has few titles.
const HEADER_WITHIN: usize = 12;

/// Characters of the first line that an error shows.
const SHOWN_CHARS: usize = 60;

/// Column names that mark a first row as a probable header.
const KEY_NAMES: [&str; 5] = ["key", "id", "_id", "pk", "uuid"];
const VALUE_NAMES: [&str; 3] = ["value", "name", "data"];

/// The start of a text.
#[derive(Clone, Copy)]
pub(crate) struct Head<'a> {
    /// The first [`HEAD_BYTES`].
    pub(crate) bytes: &'a [u8],
    /// Opens the whole text, in which a record may continue.
    pub(crate) open: &'a dyn Fn() -> io::Result<Box<dyn BufRead + 'a>>,
    pub(crate) row_bytes_max: usize,
}

/// The layout of CSV or TSV. The delimiter is the one that yields the wanted columns.
pub(crate) fn of_csv(head: Head<'_>, options: &LoadOptions) -> Result<TableLayout, Stop> {
    let delimiters = if options.format == Some(Format::Tsv) { b"\t,;|" } else { b",;\t|" };
    let (mut widest, mut unreadable) = (Record::default(), None);
    for &delimiter in delimiters {
        let dialect = Dialect { delimiter, quoting: Quoting::Doubled };
        let records = match records(head, dialect) {
            Ok(records) => records,
            Err(stop) => {
                unreadable.get_or_insert(stop);
                continue;
            }
        };
        let found = if options.columns.is_some() || options.header == Some(Header::Absent) {
            by_position(&records, dialect, options)?
        } else {
            by_name(&records, dialect, options)
        };
        if let Some(layout) = found {
            return Ok(layout);
        }
        let first = records.into_iter().find(|record| !record.is_blank()).unwrap_or_default();
        if first.len() > widest.len() {
            widest = first;
        }
    }
    Err(unreadable.unwrap_or_else(|| no_header(&widest, options)))
}

/// The layout of `COPY` output, which has no titles and an optional header.
pub(crate) fn of_copy(
    head: Head<'_>,
    options: &LoadOptions,
    dialect: Dialect,
) -> Result<TableLayout, Stop> {
    let records = records(head, dialect)?;
    // The export of an empty table can still contain messages.
    if records.is_empty()
        && dialect.is_cassandra()
        && let Some(names) = column_names(options)
        && let Some(layout) = layout(names, Start::Data, dialect, options)
    {
        return Ok(layout);
    }
    if options.columns.is_none()
        && options.header != Some(Header::Absent)
        && let Some(layout) = by_name(records.get(..1).unwrap_or_default(), dialect, options)
    {
        return Ok(layout);
    }
    by_position(&records, dialect, options)?
        .ok_or_else(|| no_header(&records.into_iter().next().unwrap_or_default(), options))
}

/// The first records that start within `head`. Only a damaged first one is an error: the reader reports the others.
fn records(head: Head<'_>, dialect: Dialect) -> Result<Vec<Record>, Stop> {
    let mut records = Records::new((head.open)()?, dialect, head.row_bytes_max);
    let (mut found, mut bytes) = (Vec::new(), 0);
    while found.len() < HEADER_WITHIN && bytes < HEAD_BYTES {
        let mut record = Record::default();
        match records.next(&mut record) {
            Ok(true) => bytes += record.raw.len(),
            Err(stop) if found.is_empty() => return Err(stop),
            Ok(false) | Err(_) => break,
        }
        if !record.is_message {
            found.push(record);
        }
    }
    Ok(found)
}

fn layout(
    names: Vec<String>,
    start: Start,
    dialect: Dialect,
    options: &LoadOptions,
) -> Option<TableLayout> {
    let all = names.iter().map(String::as_str);
    let selection = options.select(all.clone()).ok()?;
    let rest = position(REST, all.clone())
        .filter(|at| !selection.includes(*at) && selection.is_default(all));
    Some(TableLayout { dialect, names, selection, rest, start, spacing: Spacing::None })
}

/// Finds the header among the first records.
fn by_name(records: &[Record], dialect: Dialect, options: &LoadOptions) -> Option<TableLayout> {
    for (index, record) in records.iter().enumerate() {
        let texts = record.texts();
        if let Some(mut layout) = layout(texts.clone(), Start::Header(index), dialect, options) {
            if record.len() > 1 && record.fields().skip(1).all(|field| field.starts_with(b" ")) {
                layout.spacing = Spacing::AfterDelimiters;
            }
            return Some(layout);
        }
        if texts.iter().filter(|text| !text.is_empty()).count() > 1 {
            return None;
        }
    }
    None
}

/// Uses `--columns`, or else key and value in that order, if the first record has that many fields.
fn by_position(
    records: &[Record],
    dialect: Dialect,
    options: &LoadOptions,
) -> Result<Option<TableLayout>, Stop> {
    let Some(names) = column_names(options) else { return Ok(None) };
    let index = records.iter().position(|record| !record.is_blank()).unwrap_or(0);
    let Some([first, following @ ..]) = records.get(index..) else { return Ok(None) };
    let layout = layout(names, Start::Data, dialect, options);
    let Some(layout) = layout.filter(|layout| layout.names.len() == first.len()) else {
        return Ok(None);
    };
    let texts = first.texts();
    let start = match options.header {
        Some(Header::Present) => Start::Header(index),
        Some(Header::Absent) => Start::Data,
        None if texts
            .iter()
            .zip(&layout.names)
            .all(|(text, name)| text.eq_ignore_ascii_case(name)) =>
        {
            Start::Header(index)
        }
        None if !texts.iter().all(|text| is_column_name(text)) => Start::Data,
        None if is_probable_header(&texts, following, &layout) => {
            return Err(Stop::refused(
                format!("may start with a header: {}", show(first)),
                "pass --header yes to skip that line, or --header no to load it",
            ));
        }
        None => Start::ProbablyData,
    };
    Ok(Some(TableLayout { start, ..layout }))
}

/// The columns of a table without a header.
fn column_names(options: &LoadOptions) -> Option<Vec<String>> {
    options.columns.clone().or_else(|| {
        let value = options.value_name()?;
        Some(options.key_names().chain([value]).map(str::to_owned).collect())
    })
}

fn is_column_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_alphanumeric() || "_ -".contains(c))
}

/// True if `texts` has typical column names, or is a word above numeric keys.
fn is_probable_header(texts: &[String], following: &[Record], layout: &TableLayout) -> bool {
    let name = |index: usize| texts.get(index).map(|text| text.to_lowercase()).unwrap_or_default();
    let (key, value) =
        (name(layout.selection.key), layout.selection.value.map(name).unwrap_or_default());
    let has_numeric_key = |record: &Record| {
        let key = record.field(layout.selection.key).unwrap_or_default();
        !key.is_empty() && key.iter().all(u8::is_ascii_digit)
    };
    KEY_NAMES.contains(&key.as_str())
        || VALUE_NAMES.contains(&value.as_str())
        || layout.names.contains(&key)
        || (!following.is_empty() && following.iter().all(has_numeric_key))
}

fn show(record: &Record) -> String {
    let shown: String = String::from_utf8_lossy(&record.raw).chars().take(SHOWN_CHARS).collect();
    format!("line {} is `{}`", record.line.max(1), shown.escape_debug())
}

fn no_header(first: &Record, options: &LoadOptions) -> Stop {
    let value = options.value_name().map(|name| format!(" and `{name}`")).unwrap_or_default();
    let wanted = format!("`{}`{value}", options.key_names().collect::<Vec<_>>().join("`, `"));
    if let Some(names) = &options.columns {
        let fix = format!(
            "--columns lists {} column(s); list all of them, including {wanted}",
            names.len()
        );
        return Stop::refused(format!("does not match --columns: {}", show(first)), fix);
    }
    let fix = match first.texts().as_slice() {
        [one, two, ..] => format!(
            "if that is the header, select columns, such as --key-field {} with --value-field {} or --whole-row",
            shell_word(one),
            shell_word(two)
        ),
        _ => "add a header such as `key,value`, or pass --format".to_owned(),
    };
    let columns: Vec<_> = options.key_names().chain(options.value_name()).map(shell_word).collect();
    let columns = columns.join(",");
    let headless = format!(
        "if the file has no header, list its columns in order, such as --columns {columns}"
    );
    Stop::Refused {
        what: format!("has no header with {wanted}: {}", show(first)),
        fixes: vec![fix, headless],
    }
}
