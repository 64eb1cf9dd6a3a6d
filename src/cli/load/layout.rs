//! How a text is laid out: JSON or separated values, with which separator, and where key and value are.
//!
//! 1. `{` or `[` at the beginning is JSON; its first lines say how values follow each other.
//! 2. Else there is a header. The separator is the one with which key and value are found in it. Only titles may stand
//!    above: lines with one text and no more.
//! 3. Some files can be read in two ways. [`find`] returns both; the first one that fits every row is taken.
//!
//! Invariants
//! - No record is taken for a title that could be a row.

use std::path::Path;

use clap::ValueEnum;

use super::json::{Arrangement, Closing, is_open};
use super::names::{Names, position};
use super::records::{Dialect, Quoting, Record, Records};
use super::redis::is_redis;
use super::table::{Columns, Spacing, TableLayout};
use crate::cli::exported::REST;

/// Separators that are tried.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// Records among which the header is searched: titles above a table are few.
const HEADER_WITHIN: usize = 12;

/// Longest part of a header that an error shows, in characters.
const SHOWN_CHARS: usize = 60;

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum FileFormat {
    /// Delimited by commas, semicolons, tabs or pipes, with a header.
    Csv,
    /// Same as csv.
    Tsv,
    /// An array of objects, or concatenated objects.
    Json,
    /// One JSON object per line.
    #[value(alias = "ndjson")]
    Jsonl,
    /// PostgreSQL COPY … TO output in text format.
    Postgres,
    /// Cassandra COPY … TO output.
    Cassandra,
    /// Redis commands, inline or in RESP.
    Redis,
}

/// What the command line says of a file.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) format: Option<FileFormat>,
    pub(super) names: Names,
    pub(super) hint: Hint,
    /// The names of all columns, if the file has no header.
    pub(super) columns: Option<Vec<String>>,
}

/// What the name of a file says of its format, where the content says nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hint {
    None,
    Json,
}

impl Hint {
    /// That of the file at `path`.
    pub(super) fn of(path: &Path) -> Self {
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        let is_json = ["json", "jsonl", "ndjson"].into_iter().any(|json| extension == json);
        if is_json { Self::Json } else { Self::None }
    }
}

/// How to read a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Table(TableLayout),
    Json(Arrangement),
    Redis,
}

/// Why no layout fits: what is wrong, and what helps.
pub(super) type Misfit = (String, Vec<String>);

/// The layouts that `head`, the beginning of a text, allows; the likely one first.
pub(super) fn find(head: &[u8], wanted: &Wanted) -> Result<Vec<Layout>, Misfit> {
    if head.trim_ascii().is_empty() {
        return Err((
            "is empty".to_owned(),
            vec!["expected a header and rows, or JSON".to_owned()],
        ));
    }
    match wanted.format {
        Some(FileFormat::Jsonl) if !is_array_of_objects(head) => {
            Ok(vec![Layout::Json(Arrangement::Lines)])
        }
        Some(FileFormat::Json | FileFormat::Jsonl) => Ok(json(head)),
        Some(FileFormat::Redis) => Ok(vec![Layout::Redis]),
        None if is_redis(head) => Ok(vec![Layout::Redis]),
        None if wanted.hint == Hint::Json
            || matches!(head.trim_ascii_start().first(), Some(b'{' | b'[')) =>
        {
            Ok(json(head))
        }
        Some(FileFormat::Postgres) => {
            copied(head, wanted, Dialect { delimiter: b'\t', quoting: Quoting::Postgres })
        }
        Some(FileFormat::Cassandra) => {
            copied(head, wanted, Dialect { delimiter: b',', quoting: Quoting::Cassandra })
        }
        Some(FileFormat::Csv | FileFormat::Tsv) | None => separated(head, wanted),
    }
}

/// A lone object may be a map, with a row in each member.
fn json(head: &[u8]) -> Vec<Layout> {
    vec![Layout::Json(arrangement(head)), Layout::Json(Arrangement::Map)]
}

/// True if an array of objects begins here.
fn is_array_of_objects(head: &[u8]) -> bool {
    let inside = head.trim_ascii_start().strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
    inside.is_some_and(|inside| matches!(inside.first(), None | Some(b'{' | b']')))
}

/// How values follow each other.
fn arrangement(head: &[u8]) -> Arrangement {
    let behind = |rest: &[u8]| Arrangement::Stream {
        skipped: head.len() - rest.len(),
        closing: Closing::Bracket,
    };
    if is_array_of_objects(head) {
        let inside = head.trim_ascii_start().get(1..).unwrap_or_default();
        return behind(inside);
    }
    // What `aws dynamodb scan` prints.
    let mut rest = Some(head);
    for part in [&b"{"[..], b"\"Items\"", b":", b"["] {
        rest = rest.and_then(|rest| rest.trim_ascii_start().strip_prefix(part));
    }
    if let Some(rest) = rest {
        return behind(rest);
    }
    // Old files end their lines with a carriage return alone.
    if !head.contains(&b'\n') && head.trim_ascii_end().contains(&b'\r') {
        return Arrangement::Stream { skipped: 0, closing: Closing::End };
    }
    let mut lines = head.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    let (first, second) = (lines.next().unwrap_or_default(), lines.next());
    // A line that is cut off is followed by another object, one that goes on is not.
    let goes_on = second
        .is_some_and(|second| !matches!(second.trim_ascii_start().first(), Some(b'{' | b'[')));
    if is_open(first) && goes_on {
        Arrangement::Stream { skipped: 0, closing: Closing::End }
    } else {
        Arrangement::Lines
    }
}

/// The first records of `head`.
fn records(head: &[u8], dialect: Dialect) -> Vec<Record> {
    let mut records = Records::new(head, dialect);
    let mut found = Vec::new();
    let mut record = Record::default();
    while found.len() < HEADER_WITHIN && records.next(&mut record).unwrap_or(false) {
        found.push(record.clone());
    }
    found
}

fn texts(record: &Record) -> Vec<String> {
    record.fields().map(|field| String::from_utf8_lossy(field).trim().to_owned()).collect()
}

/// Key and value in `names`, which stand behind `skipped` records.
fn columns(names: &[String], wanted: &Names, skipped: usize) -> Option<(Columns, Vec<String>)> {
    let (key, value) = wanted.find(names.iter().map(String::as_str))?;
    let rest =
        position(REST, names.iter().map(String::as_str)).filter(|at| ![key, value].contains(at));
    let is_taken = |index| index == key || index == value || Some(index) == rest;
    let others = names.iter().enumerate();
    let others = others.filter(|(index, name)| !is_taken(*index) && !name.is_empty());
    let ignored = others.map(|(_, name)| name.clone()).collect();
    Some((
        Columns { key, value, rest, count: names.len(), skipped, spacing: Spacing::None },
        ignored,
    ))
}

/// Files with a header, and without one if the command line names the columns.
fn separated(head: &[u8], wanted: &Wanted) -> Result<Vec<Layout>, Misfit> {
    let mut widest: Option<(usize, Record)> = None;
    for delimiter in DELIMITERS {
        let dialect = Dialect { delimiter, quoting: Quoting::Doubled };
        let records = records(head, dialect);
        let found = match &wanted.columns {
            Some(names) => headless(&records, names, &wanted.names),
            None => below_header(&records, &wanted.names),
        };
        if let Some((columns, ignored)) = found {
            let other = if delimiter == b'\t' {
                (Quoting::None, "quotes are taken as they are")
            } else {
                (
                    Quoting::Cassandra,
                    "read as COPY of Cassandra writes it, with backslashes before quotes",
                )
            };
            let layout = |quoting, warning| {
                let dialect = Dialect { delimiter, quoting };
                let (columns, ignored) = (columns.clone(), ignored.clone());
                Layout::Table(TableLayout { dialect, columns, ignored, warning })
            };
            return Ok(vec![layout(Quoting::Doubled, None), layout(other.0, Some(other.1))]);
        }
        let first = records.into_iter().find(|record| !record.is_blank());
        if let Some(first) = first
            && widest.as_ref().is_none_or(|(most, _)| first.len() > *most)
        {
            widest = Some((first.len(), first));
        }
    }
    Err(no_header(widest.map(|(_, record)| record).unwrap_or_default(), wanted))
}

/// Finds the header among the first records.
fn below_header(records: &[Record], names: &Names) -> Option<(Columns, Vec<String>)> {
    for (index, record) in records.iter().enumerate() {
        let texts = texts(record);
        if let Some((mut columns, ignored)) = columns(&texts, names, index + 1) {
            if record.len() > 1 && record.fields().skip(1).all(|field| field.starts_with(b" ")) {
                columns.spacing = Spacing::BehindSeparators;
            }
            return Some((columns, ignored));
        }
        if texts.iter().filter(|text| !text.is_empty()).count() > 1 {
            return None;
        }
    }
    None
}

/// The columns as the command line names them, if the first record has as many.
fn headless(records: &[Record], given: &[String], names: &Names) -> Option<(Columns, Vec<String>)> {
    let blank = records.iter().take_while(|record| record.is_blank()).count();
    let first = records.get(blank)?;
    let is_header =
        texts(first).iter().zip(given).all(|(text, name)| text.eq_ignore_ascii_case(name));
    let skipped = if is_header { blank + 1 } else { 0 };
    (first.len() == given.len()).then(|| columns(given, names, skipped))?
}

/// Files of COPY, which have a header only if it was asked for.
fn copied(head: &[u8], wanted: &Wanted, dialect: Dialect) -> Result<Vec<Layout>, Misfit> {
    let records = records(head, dialect);
    let default = [wanted.names.key.clone(), wanted.names.value.clone()];
    let given = wanted.columns.as_deref().unwrap_or(&default);
    let found =
        below_header(&records, &wanted.names).or_else(|| headless(&records, given, &wanted.names));
    let Some((columns, ignored)) = found else {
        return Err(no_header(records.into_iter().next().unwrap_or_default(), wanted));
    };
    Ok(vec![Layout::Table(TableLayout { dialect, columns, ignored, warning: None })])
}

fn no_header(first: Record, wanted: &Wanted) -> Misfit {
    let Names { key, value } = &wanted.names;
    let shown: String = String::from_utf8_lossy(&first.raw).chars().take(SHOWN_CHARS).collect();
    let shown = shown.escape_debug();
    let what =
        format!("has no header with `{key}` and `{value}`: line {} is `{shown}`", first.line);
    if let Some(names) = &wanted.columns {
        let fix = format!(
            "--columns names {} column(s); name each one, `key` and `value` among them",
            names.len()
        );
        return (what, vec![fix]);
    }
    let names = texts(&first);
    let fix = match names.as_slice() {
        [one, two, ..] => format!(
            "if that is the header, name two of its columns, such as --key-field {one:?} --value-field {two:?}"
        ),
        _ => "write a header such as `key,value`, or say --format json, postgres or cassandra"
            .to_owned(),
    };
    let headless =
        "if the file has no header, name its columns in their order, such as --columns key,value";
    (what, vec![fix, headless.to_owned()])
}
