//! A JSON value that is parsed only along the paths that a patch visits. Everything else stays source text.
//!
//! Invariant: callers keep a tree within [`DEPTH_MAX`](super::DEPTH_MAX) levels, because its functions are recursive.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jsonptr::{Pointer, Token};
use serde_json::value::RawValue;

use super::decimal::Decimal;
use crate::collections::sort;
use crate::json::{Container, Text};

/// A JSON value.
#[derive(Clone)]
pub(super) enum Node<'a> {
    /// Valid JSON without surrounding white space.
    Source(&'a str),
    /// The result of an `increment`.
    Sum(String),
    Object(Members<'a>),
    Array(Vec<Node<'a>>),
}

/// The members of an object.
#[derive(Clone, Default)]
pub(super) struct Members<'a> {
    /// The position and the value of each member, by its [`escaped`] name.
    by_name: BTreeMap<Cow<'a, [u8]>, (usize, Node<'a>)>,
    /// The position of the next new member.
    end: usize,
}

impl<'a> Node<'a> {
    /// Validates `source`.
    pub(super) fn parse(source: &'a str) -> Result<Self, serde_json::Error> {
        match Container::parse(source) {
            Some(container) => Ok(container.into()),
            None => serde_json::from_str(source).map(|raw: &RawValue| Self::Source(raw.get())),
        }
    }

    /// Splits the text of an object or an array into its children.
    pub(super) fn open(&mut self) -> &mut Self {
        if let Self::Source(source) = *self
            && source.starts_with(['{', '['])
            && let Some(container) = Container::parse(source)
        {
            *self = container.into();
        }
        self
    }

    /// Its text, unless it has been opened.
    pub(super) fn source(&self) -> Option<&str> {
        match self {
            Self::Source(source) => Some(*source),
            Self::Sum(sum) => Some(sum.as_str()),
            Self::Object(_) | Self::Array(_) => None,
        }
    }

    /// The value at `path`.
    pub(super) fn find(&mut self, path: &Pointer) -> Option<&mut Self> {
        path.tokens().try_fold(self, |node, token| match node.open() {
            Self::Object(members) => members.get(token.decoded().as_bytes()),
            Self::Array(items) => index_of(&token, items.len()).and_then(|at| items.get_mut(at)),
            Self::Source(_) | Self::Sum(_) => None,
        })
    }

    /// Sets a member, or inserts an element. `None` if `path` has no such place.
    pub(super) fn add(&mut self, path: &Pointer, value: Self) -> Option<()> {
        let Some((parent, last)) = path.split_back() else {
            *self = value;
            return Some(());
        };
        match self.find(parent)?.open() {
            Self::Object(members) => {
                let name = last.decoded().into_owned().into_bytes();
                *members.entry(escaped(name.into())) = value;
            }
            Self::Array(items) => {
                let at = last.to_index().ok()?.for_len_incl(items.len()).ok()?;
                items.insert(at, value);
            }
            Self::Source(_) | Self::Sum(_) => return None,
        }
        Some(())
    }

    /// Takes a member or an element. The root cannot be removed.
    pub(super) fn remove(&mut self, path: &Pointer) -> Option<Self> {
        let (parent, last) = path.split_back()?;
        match self.find(parent)?.open() {
            Self::Object(members) => members.take(last.decoded().as_bytes()),
            Self::Array(items) => index_of(&last, items.len()).map(|at| items.remove(at)),
            Self::Source(_) | Self::Sum(_) => None,
        }
    }

    /// Applies a merge patch (RFC 7396, section 2).
    pub(super) fn merge(&mut self, mut patch: Self) {
        if patch.source().is_some_and(|source| source.starts_with('{')) {
            patch.open();
        }
        let Self::Object(changes) = patch else {
            *self = patch;
            return;
        };
        let mut members = match self.open() {
            Self::Object(members) => std::mem::take(members),
            _ => Members::default(),
        };
        let mut changes: Vec<_> = changes.by_name.into_iter().collect();
        sort::by_key(&mut changes, |(_, (position, _))| *position);
        for (name, (_, change)) in changes {
            if change.source() == Some("null") {
                members.by_name.remove(&*name);
            } else {
                members.entry(name).merge(change);
            }
        }
        *self = Self::Object(members);
    }

    /// Compares like `test` (RFC 6902, section 4.6): numbers by value, strings by their characters, and members in any order.
    pub(super) fn equals(mut self, mut other: Self) -> bool {
        self.open();
        other.open();
        match (self, other) {
            (Self::Object(left), Self::Object(right)) => {
                left.by_name.keys().eq(right.by_name.keys())
                    && (left.by_name.into_values().zip(right.by_name.into_values()))
                        .all(|((_, left), (_, right))| left.equals(right))
            }
            (Self::Array(left), Self::Array(right)) => {
                left.len() == right.len()
                    && left.into_iter().zip(right).all(|(left, right)| left.equals(right))
            }
            (left, right) => left.source().zip(right.source()).is_some_and(|(left, right)| {
                left == right
                    || Text::parse(left).is_some_and(|text| Some(text) == Text::parse(right))
                    || Decimal::parse(left).is_some_and(|own| Some(own) == Decimal::parse(right))
            }),
        }
    }

    /// The length of its [text](Self::write).
    pub(super) fn size(&self) -> usize {
        // Each child is followed by a comma or the closing bracket.
        let children: usize = match self {
            Self::Source(source) => return source.len(),
            Self::Sum(sum) => return sum.len(),
            Self::Object(members) => (members.by_name.iter())
                .map(|(name, (_, value))| name.len() + r#""":"#.len() + value.size() + 1)
                .sum(),
            Self::Array(items) => items.iter().map(|item| item.size() + 1).sum(),
        };
        1 + children.max(1)
    }

    /// The levels of objects and arrays in it; 0 for a scalar.
    pub(super) fn depth(&self) -> usize {
        let children = match self {
            Self::Source(source) => return depth_of(source),
            Self::Sum(_) => return 0,
            Self::Object(members) => members.by_name.values().map(|(_, value)| value.depth()).max(),
            Self::Array(items) => items.iter().map(Self::depth).max(),
        };
        1 + children.unwrap_or(0)
    }

    /// Appends its text. Opened objects and arrays have no white space.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        match self {
            Self::Source(source) => text.extend_from_slice(source.as_bytes()),
            Self::Sum(sum) => text.extend_from_slice(sum.as_bytes()),
            Self::Object(members) => {
                let mut ordered: Vec<_> = members.by_name.iter().collect();
                sort::by_key(&mut ordered, |(_, (position, _))| *position);
                text.push(b'{');
                for (index, (name, (_, value))) in ordered.into_iter().enumerate() {
                    text.extend((index > 0).then_some(b','));
                    text.push(b'"');
                    text.extend_from_slice(name);
                    text.extend_from_slice(b"\":");
                    value.write(text);
                }
                text.push(b'}');
            }
            Self::Array(items) => {
                text.push(b'[');
                for (index, item) in items.iter().enumerate() {
                    text.extend((index > 0).then_some(b','));
                    item.write(text);
                }
                text.push(b']');
            }
        }
    }
}

impl<'a> From<Container<'a>> for Node<'a> {
    fn from(container: Container<'a>) -> Self {
        match container {
            Container::Array(items) => {
                Self::Array(items.into_iter().map(|item| Self::Source(item.get())).collect())
            }
            Container::Object(all) => {
                let mut members = Members::default();
                for (Text(name), value) in all {
                    *members.entry(escaped(name)) = Self::Source(value.get());
                }
                Self::Object(members)
            }
        }
    }
}

impl<'a> Members<'a> {
    /// Removes the member with this decoded name.
    pub(super) fn take(&mut self, name: &[u8]) -> Option<Node<'a>> {
        self.by_name.remove(&*escaped(name.into())).map(|(_, value)| value)
    }

    /// The member with this decoded name.
    pub(super) fn peek(&self, name: &[u8]) -> Option<&Node<'a>> {
        self.by_name.get(&*escaped(name.into())).map(|(_, value)| value)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    fn get(&mut self, name: &[u8]) -> Option<&mut Node<'a>> {
        self.by_name.get_mut(&*escaped(name.into())).map(|(_, value)| value)
    }

    /// The member with this escaped name. A new one is the last, and is null.
    fn entry(&mut self, name: Cow<'a, [u8]>) -> &mut Node<'a> {
        self.end += 1;
        &mut self.by_name.entry(name).or_insert((self.end, Node::Source("null"))).1
    }
}

fn index_of(token: &Token<'_>, length: usize) -> Option<usize> {
    token.to_index().ok()?.for_len(length).ok()
}

/// The shortest JSON text of a decoded name, without the quotes.
fn escaped(name: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    if !name.iter().any(|byte| matches!(*byte, ..0x20 | b'"' | b'\\' | 0xed)) {
        return name;
    }
    let (mut text, mut rest) = (Vec::new(), &*name);
    while let [first, tail @ ..] = rest {
        rest = tail;
        match (*first, tail) {
            (b'"' | b'\\', _) => text.extend([b'\\', *first]),
            (0x08, _) => text.extend(br"\b"),
            (0x0c, _) => text.extend(br"\f"),
            (b'\n', _) => text.extend(br"\n"),
            (b'\r', _) => text.extend(br"\r"),
            (b'\t', _) => text.extend(br"\t"),
            (..0x20, _) => text.extend(format!(r"\u{first:04x}").bytes()),
            // An unpaired surrogate, which is not valid UTF-8.
            (0xed, [high @ 0xa0..=0xbf, low, tail @ ..]) => {
                let unit = 0xd000 | (u16::from(high & 0x3f) << 6) | u16::from(low & 0x3f);
                text.extend(format!(r"\u{unit:04x}").bytes());
                rest = tail;
            }
            _ => text.push(*first),
        }
    }
    text.into()
}

/// The levels of objects and arrays in valid JSON. It uses no recursion, because the text can be nested to any depth.
fn depth_of(source: &str) -> usize {
    if !source.starts_with(['{', '[']) {
        return 0;
    }
    let (mut bytes, mut is_in_string, mut depth, mut deepest) = (source.bytes(), false, 0, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'{' | b'[' if !is_in_string => {
                depth += 1;
                deepest = depth.max(deepest);
            }
            b'}' | b']' if !is_in_string => depth -= 1,
            _ => {}
        }
    }
    deepest
}
