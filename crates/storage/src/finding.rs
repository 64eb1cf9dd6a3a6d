//! Inspection results: [`Damage`], [`KeyRange`], [`Note`], and [`Item`] for one structure of a file.
//!
//! Produced by the scrub, [`verify_store`](crate::verify_store) and [`dump_file`](crate::dump_file). They are data instead of
//! errors, because an inspection continues after it finds damage.
//!
//! Invariant: an unreadable file counts as damaged, whatever the cause. Only failures unrelated to a specific file are errors.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::error::Error;

/// A corrupt or unreadable part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file, relative to the disk's root.
    pub file: String,
    /// Byte offset of the damaged structure; 0 if it is not known.
    pub offset: u64,
    /// A description of the damage.
    pub what: String,
}

impl Damage {
    pub(crate) fn new(file: &str, offset: u64, what: impl Into<String>) -> Damage {
        Damage { file: file.to_owned(), offset, what: what.into() }
    }

    /// Converts `error` to a damage report.
    ///
    /// # Errors
    /// The error itself, if it concerns no file.
    pub(crate) fn of(error: Error) -> Result<Damage, Error> {
        match error {
            Error::Corrupt { file, offset, what } => Ok(Damage::new(&file, offset, what)),
            Error::Disk { action, file, source } => {
                let what = format!("the disk refuses to {action} it: {source}");
                Ok(Damage::new(&file, 0, what))
            }
            other => Err(other),
        }
    }
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at offset {}: {}", self.file, self.offset, self.what)
    }
}

/// Keys from `first` to `last`, both inclusive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    /// The lowest key.
    pub first: Bytes,
    /// The highest key.
    pub last: Bytes,
}

impl KeyRange {
    /// Whether this range is contained in one of `ranges`, which must be sorted and disjoint.
    pub(crate) fn is_within(&self, ranges: &[KeyRange]) -> bool {
        let at = ranges.partition_point(|range| range.last < self.last);
        ranges.get(at).is_some_and(|range| range.first <= self.first)
    }
}

/// An informational message about a file, which does not indicate damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The file, relative to the disk's root.
    pub file: String,
    /// The message.
    pub what: String,
}

impl Note {
    pub(crate) fn new(file: &str, what: impl Into<String>) -> Note {
        Note { file: file.to_owned(), what: what.into() }
    }
}

/// One structure of a file, as [`dump_file`](crate::dump_file) shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// Byte offset of the structure. For a table entry, the offset of its block.
    pub offset: u64,
    /// The type of the structure; `"damaged"` for bytes that fail verification.
    pub part: &'static str,
    /// The names and values of its fields.
    pub fields: Vec<(&'static str, Field)>,
}

impl Item {
    pub(crate) fn new(offset: u64, part: &'static str) -> Item {
        Item { offset, part, fields: Vec::new() }
    }

    /// An item for a damaged byte range.
    pub(crate) fn damaged(offset: u64, bytes: u64, what: impl Into<String>) -> Item {
        Item::new(offset, "damaged").number("bytes", bytes).text("what", what)
    }

    /// An item for an error that occurred during the dump.
    pub(crate) fn failed(offset: u64, error: Error) -> Item {
        match Damage::of(error) {
            Ok(damage) => {
                let offset = if damage.offset == 0 { offset } else { damage.offset };
                Item::new(offset, "damaged").text("what", damage.what)
            }
            Err(error) => Item::new(offset, "damaged").text("what", error.to_string()),
        }
    }

    pub(crate) fn number(self, name: &'static str, number: impl Into<u64>) -> Item {
        self.with(name, Field::Number(number.into()))
    }

    pub(crate) fn text(self, name: &'static str, text: impl Into<String>) -> Item {
        self.with(name, Field::Text(text.into()))
    }

    pub(crate) fn digest(self, name: &'static str, digest: u64) -> Item {
        self.with(name, Field::Digest(digest))
    }

    pub(crate) fn key(self, name: &'static str, key: &[u8]) -> Item {
        self.with(name, Field::Key(Bytes::copy_from_slice(key)))
    }

    fn with(mut self, name: &'static str, field: Field) -> Item {
        debug_assert!(self.fields.iter().all(|(other, _)| *other != name), "names are unique");
        self.fields.push((name, field));
        self
    }
}

/// The value of a field of an [`Item`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    /// A count, a length, an offset, a sequence number.
    Number(u64),
    /// An XXH3-64 of a value.
    Digest(u64),
    /// Free text.
    Text(String),
    /// A key.
    Key(Bytes),
}

/// A callback that receives items. It returns `Break` to stop the dump.
pub(crate) type Sink<'a> = dyn FnMut(Item) -> ControlFlow<()> + 'a;
