//! Records of separated values: CSV in its dialects, TSV, and the files that COPY of PostgreSQL and Cassandra writes.
//!
//! `quoted.rs` reads what quotes fields, with the parser of the `csv` crate; `escaped.rs` reads what writes a backslash
//! before special characters.

use std::io::BufRead;

use crate::error::Stop;
use crate::options::FIELDS_MAX;

mod escaped;
mod quoted;

use escaped::Escaped;
use quoted::Quoted;

/// How fields are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quoting {
    /// A field may stand in quotes, and then writes a quote twice (RFC 4180).
    Doubled,
    /// Quotes are letters like others.
    None,
    /// `COPY` of PostgreSQL: no quotes, escapes with a backslash, `\N` is NULL.
    Postgres,
    /// `COPY` of Cassandra: optional quotes, and two layers of backslash escapes.
    Cassandra,
    /// The same with one layer of escapes.
    CassandraOnce,
}

/// What separates fields, and how they are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dialect {
    pub(crate) delimiter: u8,
    pub(crate) quoting: Quoting,
}

/// One record. It is filled again and again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The line that it begins on, from 1.
    pub(crate) line: u64,
    /// As it is written.
    pub(crate) raw: Vec<u8>,
    /// Its fields, one behind the other.
    text: Vec<u8>,
    /// Where each field ends in `text`.
    ends: Vec<usize>,
    /// Fields that are NULL.
    nulls: Vec<usize>,
    /// How many fields stand in quotes, which are no part of them.
    pub(crate) quoted: u64,
    /// Why its fields cannot be told, if so.
    pub(crate) problem: Option<String>,
    /// Whether the line is a message of cqlsh. It then has no fields.
    pub(crate) is_message: bool,
}

/// The records of one source.
pub(crate) enum Records<R> {
    /// Those with quotes, or without anything.
    Quoted(Box<Quoted<R>>),
    /// Those with escapes.
    Escaped(Box<Escaped<R>>),
}

impl Dialect {
    pub(crate) fn is_cassandra(self) -> bool {
        matches!(self.quoting, Quoting::Cassandra | Quoting::CassandraOnce)
    }

    pub(crate) fn is_copy(self) -> bool {
        self.quoting == Quoting::Postgres || self.is_cassandra()
    }
}

impl Record {
    /// The field at `index`.
    pub(crate) fn field(&self, index: usize) -> Option<&[u8]> {
        let begin = match index.checked_sub(1) {
            None => 0,
            Some(before) => *self.ends.get(before)?,
        };
        self.text.get(begin..*self.ends.get(index)?)
    }

    /// All fields.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.ends.len()).filter_map(|index| self.field(index))
    }

    /// How many fields it has.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// True if the field at `index` is NULL.
    pub(crate) fn is_null(&self, index: usize) -> bool {
        self.nulls.binary_search(&index).is_ok()
    }

    /// True for the empty rows that spreadsheets write below their data. Quoted whitespace is data.
    pub(crate) fn is_blank(&self) -> bool {
        let text = if self.quoted > 0 { &self.text } else { self.text.trim_ascii() };
        self.problem.is_none() && text.is_empty() && self.nulls.is_empty()
    }

    /// The fields as column names.
    pub(crate) fn texts(&self) -> Vec<String> {
        self.fields().map(|field| String::from_utf8_lossy(field).trim().to_owned()).collect()
    }

    fn end_field(&mut self) -> Result<(), Stop> {
        self.ends.push(self.text.len());
        self.check_width()
    }

    fn check_width(&self) -> Result<(), Stop> {
        if self.len() > FIELDS_MAX {
            return Err(Stop::syntax(
                self.line,
                format!("the row exceeds the limit of {FIELDS_MAX} fields"),
            ));
        }
        Ok(())
    }

    fn clear(&mut self) {
        self.raw.clear();
        self.text.clear();
        self.ends.clear();
        self.nulls.clear();
        self.quoted = 0;
        self.problem = None;
        self.is_message = false;
    }
}

impl<R: BufRead> Records<R> {
    /// The records of `source`.
    pub(crate) fn new(source: R, dialect: Dialect, bytes_max: usize) -> Self {
        match dialect.quoting {
            Quoting::Doubled | Quoting::None => {
                Self::Quoted(Box::new(Quoted::new(source, dialect, bytes_max)))
            }
            Quoting::Postgres | Quoting::Cassandra | Quoting::CassandraOnce => {
                Self::Escaped(Box::new(Escaped::new(source, dialect, bytes_max)))
            }
        }
    }

    /// Reads the next record into `record`; false at the end.
    ///
    /// # Errors
    /// The source is unreadable, or the end of the record cannot be found.
    pub(crate) fn next(&mut self, record: &mut Record) -> Result<bool, Stop> {
        record.clear();
        match self {
            Self::Quoted(records) => records.next(record),
            Self::Escaped(records) => records.next(record),
        }
    }
}
