//! Reads users' JSON values for indexes and patches, one level at a time, so that scalars keep their source text.
//!
//! Invariants
//! - A byte order mark is skipped, and the last of duplicate members counts.
//! - No number is converted, so none is rounded.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Most objects have at most this many members, and so need one allocation.
const MEMBERS_USUAL: usize = 24;

/// The decoded bytes of a JSON string. An unpaired surrogate is encoded like a character.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text<'a>(pub(crate) Cow<'a, [u8]>);

/// An object or an array, with the source text of each child.
#[derive(Clone, Debug)]
pub(crate) enum Container<'a> {
    /// The members in their order, including duplicates.
    Object(Vec<(Text<'a>, &'a RawValue)>),
    Array(Vec<&'a RawValue>),
}

/// The text of a stored value; `None` if it is not UTF-8.
pub(crate) fn source(value: &[u8]) -> Option<&str> {
    let text = str::from_utf8(value).ok()?;
    Some(text.strip_prefix('\u{feff}').unwrap_or(text))
}

impl<'a> Text<'a> {
    /// `None` unless `source` is a JSON string.
    pub(crate) fn parse(source: &'a str) -> Option<Self> {
        source.starts_with('"').then(|| serde_json::from_str(source).ok())?
    }
}

impl<'a> Container<'a> {
    /// `None` if `source` is a scalar, or not JSON.
    pub(crate) fn parse(source: &'a str) -> Option<Self> {
        serde_json::from_str(source).ok()
    }

    /// The source text of the child that a token of a JSON Pointer names.
    pub(crate) fn child(&self, token: &jsonptr::Token<'_>) -> Option<&'a str> {
        let child = match self {
            Self::Object(members) => {
                let name = token.decoded();
                members.iter().rfind(|(own, _)| *own.0 == *name.as_bytes())?.1
            }
            Self::Array(items) => *items.get(token.to_index().ok()?.for_len(items.len()).ok()?)?,
        };
        Some(child.get())
    }
}

impl<'de> Deserialize<'de> for Text<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(TextVisitor)
    }
}

impl<'de> Deserialize<'de> for Container<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ContainerVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<Self::Value, E> {
        Ok(Text(Cow::Borrowed(bytes)))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
        Ok(Text(Cow::Owned(bytes.to_vec())))
    }
}

struct ContainerVisitor;

impl<'de> Visitor<'de> for ContainerVisitor {
    type Value = Container<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::with_capacity(MEMBERS_USUAL);
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(Container::Object(members))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let items = std::iter::from_fn(|| seq.next_element().transpose());
        items.collect::<Result<_, _>>().map(Container::Array)
    }
}
