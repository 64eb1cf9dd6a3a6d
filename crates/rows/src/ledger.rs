//! Validates and counts rows. Every reader reports each of its rows here.
//!
//! Invariants
//! - A row that passes validation also passes when it is written, because both passes use this code.
//! - Different fields give different compound keys, because only the last field may contain the separator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::error::Stop;
use crate::options::{Limits, LoadOptions, Losses};
use crate::row::{Arena, Row};
use crate::target::Target;

/// Rejected rows that an error lists: one screen.
const LISTED_MAX: usize = 20;

/// Ignored fields that are named: one line.
const IGNORED_MAX: usize = 8;

/// The rows of an input by outcome. The header and empty lines are not rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Rows to load.
    pub valid: u64,
    /// Rows that cannot be stored.
    pub rejected: u64,
    /// Rows with nothing to store, by reason.
    pub skipped: BTreeMap<Skip, u64>,
}

/// Why a row is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skip {
    /// A title above the header, or a message of cqlsh.
    Title,
    /// All fields are blank.
    Blank,
    /// The header again, as in concatenated files.
    RepeatedHeader,
    /// All values have expired.
    Expired,
    /// A Redis command whose effect is part of another row, or whose key was deleted.
    Superseded,
    /// It belongs to a Redis database that was not selected.
    OtherDatabase,
}

/// The result of one pass over an input.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) counts: Counts,
    /// Line and problem of the first rejected rows.
    pub(crate) listed: Vec<String>,
    /// Fields that are not loaded.
    pub(crate) ignored: BTreeSet<String>,
    /// Notices for the user.
    pub(crate) notes: BTreeSet<&'static str>,
    /// Another way to read the input, which the user may have meant.
    pub(crate) suggestion: Option<String>,
    /// Correctly quoted fields in delimited text.
    pub(crate) quoted: u64,
    /// Rows that are rejected only because a part of them would be dropped.
    pub(crate) refused_losses: u64,
    /// Rows that are loaded without their siblings.
    pub(crate) with_siblings: u64,
    /// Hashes that are loaded without the TTLs of their fields.
    pub(crate) with_field_ttls: u64,
    /// The first of their keys.
    pub(crate) field_ttl_keys: Vec<String>,
    /// Whether any row is a collection, whose validity depends on the target.
    pub(crate) has_collections: bool,
}

/// A row that cannot be stored.
pub(crate) struct Reject<'a> {
    pub(crate) line: u64,
    pub(crate) problem: &'a str,
    /// The row as it is written.
    pub(crate) text: &'a [u8],
}

/// Receives the valid and the rejected rows of a pass.
pub(crate) type Sink<'a> = dyn FnMut(Result<Row, Reject<'_>>) -> ControlFlow<()> + 'a;

/// The state of one pass.
pub(crate) struct Ledger<'a> {
    pub(crate) options: &'a LoadOptions,
    pub(crate) limits: Limits,
    pub(crate) target: Target,
    pub(crate) survey: Survey,
    arena: Arena,
    sink: &'a mut Sink<'a>,
}

impl Counts {
    /// Adds `rows` skipped rows.
    pub fn skip(&mut self, reason: Skip, rows: u64) {
        if rows > 0 {
            *self.skipped.entry(reason).or_default() += rows;
        }
    }

    /// All rows of the input.
    pub fn total(&self) -> u64 {
        self.valid + self.rejected + self.skipped.values().sum::<u64>()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let skipped: u64 = self.skipped.values().sum();
        write!(f, "{} loaded, {} rejected, {skipped} skipped", self.valid, self.rejected)?;
        let describe = |(reason, rows): (&Skip, &u64)| match reason {
            Skip::Title => format!("{rows} title"),
            Skip::Blank => format!("{rows} blank"),
            Skip::RepeatedHeader => format!("{rows} repeated header"),
            Skip::Expired => format!("{rows} expired"),
            Skip::Superseded => format!("{rows} superseded or deleted"),
            Skip::OtherDatabase => format!("{rows} in other databases"),
        };
        let reasons: Vec<String> = self.skipped.iter().map(describe).collect();
        if reasons.is_empty() { Ok(()) } else { write!(f, " ({})", reasons.join(", ")) }
    }
}

impl<'a> Ledger<'a> {
    pub(crate) fn new(
        options: &'a LoadOptions,
        limits: Limits,
        target: Target,
        sink: &'a mut Sink<'a>,
    ) -> Self {
        Self { options, limits, target, survey: Survey::default(), arena: Arena::default(), sink }
    }

    /// Builds a row from its fields, decoding them as the options say.
    pub(crate) fn row(&mut self, line: u64, key: &[u8], value: &[u8]) -> Result<Row, String> {
        let (key, mut value) = (self.key_field(key)?, self.arena.keep(value));
        if let Some(encoding) = self.options.value_encoding {
            value = encoding.decode(value).map_err(|name| format!("the value is not {name}"))?;
        }
        Ok(Row { line, key, value, more: None })
    }

    /// Appends the other `fields` of a compound key, if there are any, to the key of `row`.
    pub(crate) fn extend_key<T: AsRef<[u8]>>(
        &mut self,
        row: Row,
        fields: impl ExactSizeIterator<Item = Result<T, String>>,
    ) -> Result<Row, String> {
        if fields.len() == 0 {
            return Ok(row);
        }
        let options: &LoadOptions = self.options;
        // A leading separator would not end the key's group.
        if row.key.is_empty() {
            return Err(format!("the first key field, `{}`, is empty", options.key_name()));
        }
        let mut key: Vec<u8> = row.key.to_vec();
        let mut previous: Bytes = row.key.clone();
        for (previous_name, field) in options.key_names().zip(fields) {
            if previous.contains(&options.key_separator) {
                return Err(format!(
                    "the key field `{previous_name}` contains the separator `{}`; make it the last --key-field, or pass another --key-separator",
                    char::from(options.key_separator)
                ));
            }
            previous = self.key_field(field?.as_ref())?;
            key.push(options.key_separator);
            key.extend_from_slice(&previous);
        }
        Ok(Row { key: self.arena.keep(&key), ..row })
    }

    /// Counts a row as valid or rejected, and passes it on. `text` is called only for a rejected row.
    pub(crate) fn record<T: AsRef<[u8]>>(
        &mut self,
        line: u64,
        row: Result<Row, String>,
        text: impl FnOnce() -> T,
    ) -> Result<(), Stop> {
        if let Ok(row @ Row { more: Some(_), .. }) = &row {
            self.survey.has_collections |=
                row.values().any(|value| value.value_type.is_collection());
        }
        let row = row.and_then(|row| check(row, &self.limits, self.target));
        let flow = match row.and_then(|row| self.drop_siblings(&row).map(|()| row)) {
            Ok(row) => {
                self.survey.counts.valid += 1;
                (self.sink)(Ok(row))
            }
            Err(problem) => {
                self.survey.counts.rejected += 1;
                if self.survey.listed.len() < LISTED_MAX {
                    self.survey.listed.push(format!("line {line}: {problem}"));
                }
                (self.sink)(Err(Reject { line, problem: &problem, text: text().as_ref() }))
            }
        };
        if flow.is_break() { Err(Stop::Cancelled) } else { Ok(()) }
    }

    /// Refuses column names that fit in no value, before `--whole-row` copies them for every row.
    pub(crate) fn check_columns(&self, names: &[String]) -> Result<(), Stop> {
        let (bytes, limit) =
            (names.iter().map(String::len).sum::<usize>(), self.limits.record_bytes);
        if self.options.value_name().is_some() || bytes <= limit {
            return Ok(());
        }
        Err(Stop::refused(
            format!("has {bytes} bytes of column names, which --whole-row stores in every value"),
            format!(
                "the keyspace allows {limit}; raise its --record-bytes-max, or use --value-field"
            ),
        ))
    }

    pub(crate) fn skip(&mut self, reason: Skip) {
        self.survey.counts.skip(reason, 1);
    }

    pub(crate) fn note(&mut self, note: &'static str) {
        self.survey.notes.insert(note);
    }

    /// Notes that the hash `key` is loaded without the TTLs of its fields. The error rejects its row instead.
    pub(crate) fn drop_field_ttls(&mut self, key: String) -> Result<(), String> {
        self.accept_loss(|| {
            format!("key {key} is a hash with field TTLs; --lossy loads it without them")
        })?;
        self.survey.with_field_ttls += 1;
        if self.survey.field_ttl_keys.len() < IGNORED_MAX {
            self.survey.field_ttl_keys.push(key);
        }
        Ok(())
    }

    /// Notes that the field called `name` is not loaded.
    pub(crate) fn ignore(&mut self, name: &str) {
        let name = if name.trim().is_empty() { "a field without a name" } else { name };
        let ignored = &mut self.survey.ignored;
        if ignored.len() < IGNORED_MAX && !ignored.contains(name) {
            ignored.insert(name.to_owned());
        }
    }

    /// Notes the siblings of `row` that the keyspace cannot keep. The error rejects the row instead.
    fn drop_siblings(&mut self, row: &Row) -> Result<(), String> {
        if !row.siblings().is_empty() && self.target.drops_siblings() {
            let count = row.siblings().len() + 1;
            self.accept_loss(|| {
                format!(
                    "the key has {count} siblings, and this keyspace would keep only one; resolve them in the source, or pass --lossy"
                )
            })?;
            self.survey.with_siblings += 1;
        }
        Ok(())
    }

    fn accept_loss(&mut self, problem: impl FnOnce() -> String) -> Result<(), String> {
        if self.options.losses == Losses::Accepted {
            return Ok(());
        }
        self.survey.refused_losses += 1;
        Err(problem())
    }

    /// Decodes one field of a key.
    fn key_field(&mut self, field: &[u8]) -> Result<Bytes, String> {
        let field: Bytes = self.arena.keep(field);
        let Some(encoding) = self.options.key_encoding else { return Ok(field) };
        encoding.decode(field).map_err(|name| format!("the key is not {name}"))
    }
}

/// Checks everything for which a node would refuse the row.
fn check(row: Row, limits: &Limits, target: Target) -> Result<Row, String> {
    let Limits { key_bytes, record_bytes, siblings, siblings_bytes, .. } = *limits;
    let mut longest = row.value.len();
    if row.more.is_some() {
        let types = row.values().try_for_each(|value| target.check_type(value.value_type));
        types.map_err(|reason| format!("the key {reason}"))?;
        let limited = row.values().filter(|value| !target.allows_oversized(value, limits));
        longest = limited.map(|value| value.value.len()).max().unwrap_or(0);
    }
    let key = row.key.len();
    let (record, count, total) = (key + longest, row.siblings().len() + 1, row.size() - key);
    Err(if key == 0 {
        format!("the key is empty; keys are 1 to {key_bytes} bytes")
    } else if key > key_bytes {
        format!("the key has {key} bytes; keys are at most {key_bytes} bytes")
    } else if record > record_bytes {
        format!(
            "key and value have {record} bytes together; the keyspace allows {record_bytes} (record_bytes_max)"
        )
    } else if count > 1 && target.rejects_siblings() {
        format!(
            "the key has {count} siblings, and a merged keyspace would keep only one; resolve them in the source, and export again"
        )
    } else if count > siblings {
        format!("the key has {count} siblings; the limit is {siblings}")
    } else if total > siblings_bytes {
        format!("the siblings have {total} bytes together; the limit is {siblings_bytes}")
    } else {
        return Ok(row);
    })
}
