//! Turns the records of delimited text into rows.
//!
//! Invariants
//! - A record with more fields than the header is rejected: an unquoted delimiter would cut off its value.
//! - A malformed record that spans lines fails the input, because it may have swallowed other rows.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::BufRead;

use serde::Serializer;

use crate::error::Stop;
use crate::export::{REST, Rest};
use crate::ledger::{Ledger, Skip};
use crate::options::{LoadOptions, Selection};
use crate::records::{Dialect, Quoting, Record, Records};
use crate::row::Row;

const POSTGRES_NULL: &str = "the value is \\N, PostgreSQL's NULL; pass --format postgres, or --format tsv to store it as written";
const CASSANDRA_NULL: &str =
    "an empty field may be NULL; export WITH NULL='<null>' and pass --null '<null>'";
const ESCAPES: &str = "warning: values with a backslash are stored as written; for the output of PostgreSQL's COPY, pass --format postgres";
const HEX_KEYS: &str =
    "warning: hexadecimal keys are stored as text; for a binary column, pass --key-encoding hex";
const HEX_VALUES: &str = "warning: hexadecimal values are stored as text; for a binary column, pass --value-encoding hex";
const FIRST_ROW: &str = "the first line is loaded as a row; if it is a header, pass --header yes";
const CQLSH_MESSAGES: &str = "messages of cqlsh are skipped, and counted as titles";
const ESCAPED_ONCE: &str = "warning: the file has one layer of backslash escapes, but cqlsh 6.2 writes two; check values with backslashes";

/// How to read delimited text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableLayout {
    pub(crate) dialect: Dialect,
    /// The names of all columns.
    pub(crate) names: Vec<String>,
    pub(crate) selection: Selection,
    /// The `atoll` column of an export.
    pub(crate) rest: Option<usize>,
    pub(crate) start: Start,
    pub(crate) spacing: Spacing,
}

/// What a table starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// A header, after this many titles and blank records.
    Header(usize),
    Data,
    /// A row of words, which could also be column names.
    ProbablyData,
}

/// Whether the header has a space after each delimiter. If so, that space is not part of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spacing {
    None,
    AfterDelimiters,
}

/// Reports every record of `text` to `ledger`.
pub(crate) fn read(
    text: impl BufRead,
    layout: &TableLayout,
    ledger: &mut Ledger<'_>,
) -> Result<(), Stop> {
    layout.announce(ledger)?;
    let mut records = Records::new(text, layout.dialect, ledger.limits.text_bytes);
    let (mut record, mut header) = (Record::default(), Record::default());
    let mut index = 0;
    while records.next(&mut record)? {
        if record.is_message {
            ledger.note(CQLSH_MESSAGES);
            ledger.skip(Skip::Title);
            continue;
        }
        if let Some(problem) = &record.problem
            && record.raw.iter().any(|byte| b"\r\n".contains(byte))
        {
            return Err(Stop::syntax(record.line, problem));
        }
        // COPY writes no blank rows, so there whitespace is data.
        let is_blank = record.is_blank() && !(layout.dialect.is_copy() && record.len() > 1);
        match layout.start {
            Start::Header(at) if index == at => header = record.clone(),
            _ if is_blank => ledger.skip(Skip::Blank),
            Start::Header(at) if index < at => ledger.skip(Skip::Title),
            _ if repeats(&header, &record)? => ledger.skip(Skip::RepeatedHeader),
            _ => {
                ledger.survey.quoted += record.quoted;
                let row = layout.row(&record, ledger);
                ledger.record(record.line, row, || &record.raw)?;
            }
        }
        index += 1;
    }
    Ok(())
}

impl TableLayout {
    pub(crate) fn with_quoting(&self, quoting: Quoting) -> Self {
        Self { dialect: Dialect { quoting, ..self.dialect }, ..self.clone() }
    }

    /// Reports what is known before the first row.
    fn announce(&self, ledger: &mut Ledger<'_>) -> Result<(), Stop> {
        ledger.check_columns(&self.names)?;
        let mut seen = BTreeSet::new();
        for (index, name) in self.names.iter().enumerate() {
            if !self.selection.includes(index) && Some(index) != self.rest && !name.is_empty() {
                ledger.ignore(name);
            }
            if self.selection.value.is_none() && !name.is_empty() && !seen.insert(name) {
                let fix = "give each column its own name, with --columns NAME,… --header yes";
                return Err(Stop::refused(format!("has two columns named `{name}`"), fix));
            }
        }
        match self.dialect.quoting {
            Quoting::None => ledger.note("warning: quotes are taken as they are"),
            Quoting::CassandraOnce => ledger.note(ESCAPED_ONCE),
            Quoting::Doubled | Quoting::Postgres | Quoting::Cassandra => {}
        }
        if self.start == Start::ProbablyData {
            ledger.note(FIRST_ROW);
        }
        Ok(())
    }

    fn row(&self, record: &Record, ledger: &mut Ledger<'_>) -> Result<Row, String> {
        if let Some(problem) = &record.problem {
            return Err(problem.clone());
        }
        let (options, got, count) = (ledger.options, record.len(), self.names.len());
        if record.fields().skip(count).any(|field| !field.trim_ascii().is_empty()) {
            return Err(format!(
                "{got} fields, expected {count}; quote a value that contains the delimiter"
            ));
        }
        // Spreadsheets write empty columns without a name, so only those with content count.
        for (index, (name, field)) in self.names.iter().zip(record.fields()).enumerate() {
            if name.is_empty() && !field.trim_ascii().is_empty() && !self.selection.includes(index)
            {
                ledger.ignore(name);
            }
        }
        let required = |index, name| {
            let field = self.field(record, index, options)?;
            field.ok_or_else(|| {
                format!(
                    "the {name} is NULL, which cannot be stored; exclude such rows from the export"
                )
            })
        };
        let key = required(self.selection.key, "key")?;
        let value = match self.selection.value {
            Some(index) => Cow::Borrowed(required(index, "value")?),
            None => Cow::Owned(self.object(record, options)?),
        };
        let row = ledger.row(record.line, key, &value)?;
        let more_keys = self.selection.more_keys.iter().map(|index| required(*index, "key"));
        let row = ledger.extend_key(row, more_keys)?;
        let Some(rest) = self.rest else {
            return self.check_foreign(key, &value, ledger).map(|()| row);
        };
        let text = String::from_utf8_lossy(record.field(rest).unwrap_or_default());
        if let Some(rest) = Rest::read(&text)? {
            return rest.restore(row);
        }
        if !text.trim().is_empty() {
            ledger.ignore(REST);
        }
        Ok(row)
    }

    /// The field at `index`; `None` if it is NULL.
    fn field<'a>(
        &self,
        record: &'a Record,
        index: usize,
        options: &LoadOptions,
    ) -> Result<Option<&'a [u8]>, String> {
        let Some(mut field) = record.field(index) else {
            return Err(format!("{} field(s), expected {}", record.len(), self.names.len()));
        };
        if self.spacing == Spacing::AfterDelimiters && index > 0 {
            field = field.strip_prefix(b" ").unwrap_or(field);
        }
        match &options.null {
            _ if record.is_null(index) => Ok(None),
            Some(null) if null.as_bytes() == field => Ok(None),
            None if field.is_empty() && self.dialect.is_cassandra() => {
                Err(CASSANDRA_NULL.to_owned())
            }
            _ => Ok(Some(field)),
        }
    }

    /// The record as a JSON object of strings and nulls.
    fn object(&self, record: &Record, options: &LoadOptions) -> Result<Vec<u8>, String> {
        let mut fields = Vec::new();
        for (index, name) in self.names.iter().enumerate() {
            if !name.is_empty() {
                let text = self.field(record, index, options)?.map(std::str::from_utf8).transpose();
                fields.push((
                    name,
                    text.map_err(|_| format!("`{name}` is not UTF-8, which JSON requires"))?,
                ));
            } else if record.field(index).is_some_and(|field| !field.trim_ascii().is_empty()) {
                return Err(format!(
                    "column {} has no name; pass --columns NAME,… --header yes",
                    index + 1
                ));
            }
        }
        let mut json = serde_json::Serializer::new(Vec::new());
        json.collect_map(fields).map_err(|error| error.to_string())?;
        Ok(json.into_inner())
    }

    /// Points out notation of PostgreSQL or Cassandra that the options leave undecoded.
    fn check_foreign(
        &self,
        key: &[u8],
        value: &[u8],
        ledger: &mut Ledger<'_>,
    ) -> Result<(), String> {
        let options = ledger.options;
        if self.dialect.delimiter == b'\t' && options.format.is_none() {
            if value == b"\\N" {
                return Err(POSTGRES_NULL.to_owned());
            }
            if has_escape(value) {
                ledger.note(ESCAPES);
            }
        }
        let prefix = if self.dialect.is_cassandra() { b"0x" } else { b"\\x" };
        for (field, encoding, note) in
            [(key, options.key_encoding, HEX_KEYS), (value, options.value_encoding, HEX_VALUES)]
        {
            let digits = field.strip_prefix(prefix);
            if encoding.is_none()
                && digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
            {
                ledger.note(note);
            }
        }
        Ok(())
    }
}

/// True if `record` is the header of a concatenated file. The same words with other quoting are data.
fn repeats(header: &Record, record: &Record) -> Result<bool, Stop> {
    let raw = record.raw.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&record.raw);
    if raw.is_empty() || raw.len() != header.raw.len() {
        return Ok(false);
    }
    if raw.eq_ignore_ascii_case(&header.raw) {
        return Ok(true);
    }
    let names = |record: &Record| -> BTreeSet<String> {
        record
            .texts()
            .iter()
            .map(|name| name.trim_matches(['\u{feff}', '"']).to_lowercase())
            .collect()
    };
    if record.quoted <= header.quoted && names(header) == names(record) {
        return Err(Stop::refused(
            format!("has a second header with another column order at line {}", record.line),
            "load the parts separately; if that line is data, quote its fields",
        ));
    }
    Ok(false)
}

/// True if `value` may contain an escape of PostgreSQL. Backslashes in JSON are JSON's own.
fn has_escape(value: &[u8]) -> bool {
    let is_json = matches!(value.first(), Some(b'{' | b'[' | b'"'));
    !is_json && value.windows(2).any(|pair| matches!(pair, b"\\t" | b"\\n" | b"\\r" | b"\\\\"))
}
