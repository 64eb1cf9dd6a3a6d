//! The members of an object in their order, each value as it is written.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use smallvec::SmallVec;

use crate::options::{FIELDS_MAX, position};

/// One member; its name is borrowed unless it has escapes.
type Member<'a> = (Cow<'a, str>, &'a RawValue);

/// The members of one object.
#[derive(Debug)]
pub(super) struct Members<'a>(pub(super) SmallVec<Member<'a>, 4>);

impl<'a> Members<'a> {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.iter().map(|(name, _)| name.as_ref())
    }

    /// A name that occurs more than once.
    pub(super) fn repeated(&self) -> Option<&str> {
        let mut names: SmallVec<&str, 4> = self.names().collect();
        names.sort_unstable();
        names.iter().zip(names.iter().skip(1)).find(|(a, b)| a == b).map(|(name, _)| *name)
    }

    /// The value of `wanted`.
    pub(super) fn get(&self, wanted: &str) -> Option<&'a RawValue> {
        self.0.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value)
    }

    /// Adds the value at a path such as `properties.code` as a member, unless one has that name.
    pub(super) fn lift(&mut self, path: &str) {
        if path.contains('.')
            && position(path, self.names()).is_none()
            && let Some(value) = self.at_path(path)
        {
            self.0.push((Cow::Owned(path.to_owned()), value));
        }
    }

    /// Whether all of `value`, which is at `path`, is in the lifted members. These follow the first `own` members.
    pub(super) fn is_lifted(&self, own: usize, path: &str, value: &RawValue) -> bool {
        let rests = || self.names().skip(own).filter_map(|lifted| lifted.strip_prefix(path));
        let has_all = |inner: Members<'_>| {
            inner
                .0
                .iter()
                .all(|(name, value)| self.is_lifted(own, &format!("{path}.{name}"), value))
        };
        rests().any(str::is_empty)
            || rests().any(|rest| rest.starts_with('.'))
                && parse(value.get().as_bytes()).is_ok_and(has_all)
    }

    fn at_path(&self, path: &str) -> Option<&'a RawValue> {
        if let Some(index) = position(path, self.names()) {
            return Some(self.at(index));
        }
        let (outer, rest) = path.split_once('.')?;
        let inner: Self = parse(self.at_path(outer)?.get().as_bytes()).ok()?;
        inner.repeated().is_none().then(|| inner.at_path(rest))?
    }

    /// The value at `index`, which is a position among [`Self::names`].
    pub(super) fn at(&self, index: usize) -> &'a RawValue {
        self.0.get(index).map_or(RawValue::NULL, |(_, value)| *value)
    }
}

/// Parses the text of one row.
pub(super) fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(text)
        .map_err(|error| format!("{} (column {})", describe(&error), error.column()))
}

/// The parser's message without its position, which is relative to the current value.
pub(super) fn describe(error: &serde_json::Error) -> String {
    if error.is_eof() {
        return "the JSON value is cut off".to_owned();
    }
    error
        .to_string()
        .replace(&format!(" at line {} column {}", error.line(), error.column()), "")
        .replace(
            "expected value",
            "expected a JSON value; comments, NaN and unquoted text are not JSON",
        )
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Collect;

        impl<'de> Visitor<'de> for Collect {
            type Value = Members<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object such as {\"key\": …, \"value\": …}")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                /// `serde` borrows text only where a field asks for it.
                #[derive(serde::Deserialize)]
                struct Name<'a>(#[serde(borrow)] Cow<'a, str>);
                let mut members = SmallVec::new();
                while let Some((Name(name), value)) = map.next_entry()? {
                    if members.len() == FIELDS_MAX {
                        return Err(Error::custom(format!(
                            "the object exceeds the limit of {FIELDS_MAX} fields"
                        )));
                    }
                    members.push((name, value));
                }
                Ok(Members(members))
            }
        }

        deserializer.deserialize_map(Collect)
    }
}
