//! The options and limits of a load. An option that is `None` is detected or has a default.

use std::fmt;
use std::iter::once;
use std::ops::Deref;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoding_rs::Encoding;

/// Maximum columns or fields per row: four times the columns of an Excel sheet.
pub(crate) const FIELDS_MAX: usize = 65_536;

/// How to read an input.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The file format.
    pub format: Option<Format>,
    /// The text encoding of an input without a byte order mark.
    pub charset: Option<Charset>,
    /// The column or field that contains the key.
    pub key_field: Option<String>,
    /// What to store as the value.
    pub value_field: Option<ValueField>,
    /// How keys are encoded in their field.
    pub key_encoding: Option<FieldEncoding>,
    /// How values are encoded in their field.
    pub value_encoding: Option<FieldEncoding>,
    /// The names of all columns.
    pub columns: Option<Vec<String>>,
    /// Whether the first row is a header.
    pub header: Option<Header>,
    /// The text that stands for NULL in a column.
    pub null: Option<String>,
    /// The Redis database to load.
    pub redis_db: Option<u64>,
    /// What to do about fields that are not loaded.
    pub extra: Extra,
    /// The file for invalid rows. Without it, an invalid row fails the load.
    pub rejects: Option<PathBuf>,
}

/// [`Options`] with compound keys, nested rows and accepted losses.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LoadOptions {
    /// The other options.
    pub base: Options,
    /// The fields that follow [`Options::key_field`] in a compound key.
    pub more_key_fields: Vec<String>,
    /// The byte between the fields of a compound key; `/` by default.
    pub key_separator: u8,
    /// The path of the JSON array that holds the rows, with dots between field names.
    pub rows_at: Option<String>,
    /// Whether data of the input may be dropped.
    pub losses: Losses,
}

/// The sizes that a row may have.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The key.
    pub key_bytes: usize,
    /// The key and any one value together.
    pub record_bytes: usize,
    /// The number of values.
    pub siblings: usize,
    /// All values together.
    pub siblings_bytes: usize,
    /// The row as it is written in the file.
    pub text_bytes: usize,
}

/// An input format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Delimited text.
    Csv,
    /// Delimited text; tabs are tried first.
    Tsv,
    /// Arrays of objects, or concatenated objects.
    Json,
    /// One JSON object per line.
    Jsonl,
    /// A JSON object whose fields are the rows.
    Map,
    /// The text format of PostgreSQL's `COPY`.
    Postgres,
    /// The output of cqlsh's `COPY`.
    Cassandra,
    /// A Redis snapshot, commands, or both.
    Redis,
    /// DynamoDB JSON.
    DynamoDb,
    /// MongoDB Extended JSON.
    MongoDb,
    /// The output of `consul kv export`.
    Consul,
}

/// The text encoding of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charset {
    /// No conversion.
    Bytes,
    /// Converted from this encoding to UTF-8.
    Named(&'static Encoding),
}

/// What is stored as the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueField {
    /// One column or field.
    Named(String),
    /// The whole row, as a JSON object.
    WholeRow,
}

/// How bytes are written in a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldEncoding {
    /// Literally.
    Text,
    /// As hexadecimal digits, optionally after `\x` or `0x`.
    Hex,
    /// As base64.
    Base64,
}

/// Whether delimited text starts with a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// The first row is a header.
    Present,
    /// The first row is data.
    Absent,
}

/// What happens to columns and fields that are not loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extra {
    /// They are reported once if an option has chosen the value. Otherwise they are a [loss](Losses).
    #[default]
    Ignored,
    /// They fail the load.
    Refused,
}

/// What happens if a load would drop siblings, a row that a different one replaces, fields that no option chose, or TTLs of hash fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Losses {
    /// The row is rejected, or the input is refused.
    Refused,
    /// They are reported.
    Accepted,
}

/// The positions of the fields that are loaded.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) key: usize,
    /// The other fields of a compound key.
    pub(crate) more_keys: Vec<usize>,
    /// `None` for the whole row.
    pub(crate) value: Option<usize>,
}

impl From<Options> for LoadOptions {
    fn from(base: Options) -> Self {
        Self {
            base,
            more_key_fields: Vec::new(),
            key_separator: b'/',
            rows_at: None,
            losses: Losses::Refused,
        }
    }
}

impl Deref for LoadOptions {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.base
    }
}

impl LoadOptions {
    /// The options that determine the valid rows. Unused additions are omitted, so that checkpoints of earlier releases stay valid.
    pub(crate) fn describe(&self, charset: Option<Charset>) -> String {
        let Self { base, more_key_fields, key_separator, rows_at, losses: _ } = self;
        let base = Options { charset, rejects: None, extra: Extra::Ignored, ..base.clone() };
        if more_key_fields.is_empty() && rows_at.is_none() {
            return format!("{base:?}");
        }
        format!("{base:?} {more_key_fields:?} {key_separator} {rows_at:?}")
    }

    /// The names of all fields of the key.
    pub(crate) fn key_names(&self) -> impl Iterator<Item = &str> {
        once(self.key_name()).chain(self.more_key_fields.iter().map(String::as_str))
    }

    pub(crate) fn key_name(&self) -> &str {
        self.key_field.as_deref().unwrap_or("key")
    }

    /// `None` if the whole row is the value.
    pub(crate) fn value_name(&self) -> Option<&str> {
        match &self.value_field {
            None => Some("value"),
            Some(ValueField::Named(name)) => Some(name),
            Some(ValueField::WholeRow) => None,
        }
    }

    /// Finds key and value among `names`. The error is the missing name and the option that changes it.
    pub(crate) fn select<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<Selection, (&str, &'static str)> {
        let keys: &[&str] = match (&self.key_field, self.value_name()) {
            (Some(name), _) => &[name],
            (None, Some(_)) => &["key", "_id"],
            (None, None) => &["key", "_id", "id"],
        };
        let key = keys.iter().find_map(|name| position(name, names.clone()));
        let key = key.ok_or((self.key_name(), "--key-field"))?;
        let mut more_keys: Vec<usize> = Vec::new();
        for name in &self.more_key_fields {
            more_keys.push(position(name, names.clone()).ok_or((name.as_str(), "--key-field"))?);
        }
        let find =
            |name| position(name, names).filter(|at| *at != key).ok_or((name, "--value-field"));
        Ok(Selection { key, more_keys, value: self.value_name().map(find).transpose()? })
    }
}

/// Checkpoints hash this text. It omits `more_keys`, which follows from the options.
impl fmt::Debug for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Selection").field("key", &self.key).field("value", &self.value).finish()
    }
}

impl Selection {
    /// Whether the field at `index` is stored.
    pub(crate) fn includes(&self, index: usize) -> bool {
        index == self.key
            || self.more_keys.contains(&index)
            || self.value.is_none_or(|value| value == index)
    }

    /// False if options select something other than the fields `key` and `value` among `names`.
    pub(crate) fn is_default<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> bool {
        self.more_keys.is_empty()
            && position("key", names.clone()).is_none_or(|at| at == self.key)
            && self.value.is_some_and(|value| position("value", names).is_none_or(|at| at == value))
    }
}

impl FieldEncoding {
    /// The error is the name of the encoding.
    pub(crate) fn decode(self, field: Bytes) -> Result<Bytes, &'static str> {
        match self {
            Self::Text => Ok(field),
            Self::Hex => {
                let digits = field.strip_prefix(b"\\x").or(field.strip_prefix(b"0x"));
                hex::decode(digits.unwrap_or(&field)).map(Bytes::from).map_err(|_| "hex")
            }
            Self::Base64 => {
                // PostgreSQL and MIME encoders wrap lines.
                let text: Vec<u8> =
                    field.into_iter().filter(|byte| !b"\r\n".contains(byte)).collect();
                STANDARD.decode(text).map(Bytes::from).map_err(|_| "base64")
            }
        }
    }
}

/// The position of `wanted` in `names`: an exact match, falling back to a unique match that ignores case and padding.
pub(crate) fn position<'a>(
    wanted: &str,
    names: impl Iterator<Item = &'a str> + Clone,
) -> Option<usize> {
    names.clone().position(|name| name == wanted).or_else(|| {
        let wanted = wanted.trim().to_lowercase();
        let mut similar =
            names.enumerate().filter(|(_, name)| name.trim().to_lowercase() == wanted);
        let (index, _) = similar.next()?;
        similar.next().is_none().then_some(index)
    })
}
