//! Secondary indexes: the entries of a record, and the range of entries that a query reads.
//!
//! ```text
//! entry = [group] │ one term for each field │ key          `terms.rs`
//! ```
//!
//! 1. Each node indexes its own records ([`Index::entries`]). Entries are never replicated, and can be rebuilt.
//! 2. A query is a scan of a range of entries ([`Index::range`]), at as many replicas as its level needs.
//! 3. An index only proposes keys. The coordinator computes the rows from the records that a get would return ([`Index::rows`]).
//!
//! Invariants
//! - Every row of a record is one of its entries, at any time.
//! - Entries sort by their fields, and then by key.
//!
//! Source: `docs/internals/indexes.md`.

mod query;
mod terms;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_128;

use crate::collections::sort;
use crate::ids::{KeyspaceId, Name};
use crate::json::{self, Container};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Record};
use crate::time::WallTime;
use crate::topology::{FieldType, IndexDefinition, IndexField, IndexScope, RequiredFields};
use crate::wire::to_json;

pub use query::{Bounds, Query, QueryRange};

/// The name of the call with which a coordinator asks a replica for entries.
pub const LIST_METHOD: &str = "index.list";

/// Identifies an index by its keyspace, name and definition.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct IndexId(pub [u8; 16]);

/// An index of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Index {
    /// Its ID.
    pub id: IndexId,
    /// Its keyspace.
    pub keyspace: KeyspaceId,
    /// Its name.
    pub name: Name,
    /// Its definition.
    pub definition: IndexDefinition,
}

/// The JSON values of a record, parsed once for all indexes.
pub struct Documents<'a>(Vec<Document<'a>>);

/// A value. Each nested object or array is parsed when a path first enters it.
struct Document<'a> {
    root: Container<'a>,
    /// By the address of their source text.
    nested: RefCell<BTreeMap<usize, Option<Container<'a>>>>,
}

impl<'a> Documents<'a> {
    /// All strings of `record`, including expired ones: a touch on another replica may have extended them.
    pub fn of(record: &'a Record) -> Self {
        Self::of_cells(&mut record.cells().map(|(_, cell)| cell))
    }

    /// One value.
    pub fn of_value(value: &'a [u8]) -> Self {
        Self(Document::parse(value).into_iter().collect())
    }

    fn of_cells(cells: &mut dyn Iterator<Item = &'a Cell>) -> Self {
        let values = cells.filter_map(|cell| cell.body.typed_value());
        let strings = values.filter(|(value_type, _)| !value_type.is_collection());
        Self(strings.filter_map(|(_, value)| Document::parse(value)).collect())
    }
}

impl Index {
    /// The index `name` of `keyspace`.
    pub fn new(keyspace: KeyspaceId, name: Name, definition: IndexDefinition) -> Self {
        let id = xxh3_128(to_json(&(keyspace, &name, &definition)).as_bytes());
        Self { id: IndexId(id.to_be_bytes()), keyspace, name, definition }
    }

    /// Whether `key` has the index's prefix.
    pub fn covers(&self, key: &[u8]) -> bool {
        key.starts_with(self.definition.key_prefix.as_bytes())
    }

    /// The distinct entries of `key`, in ascending order.
    pub fn entries(&self, key: &[u8], documents: &Documents<'_>) -> Vec<Vec<u8>> {
        let covered = documents.0.iter().filter(|_| self.covers(key));
        let mut entries: Vec<_> =
            covered.filter_map(|document| self.entry(key, document)).collect();
        sort::ascending(&mut entries);
        entries.dedup();
        entries
    }

    /// The entries at which a query returns `key`: those of the values that a get returns at `now`.
    pub fn rows(&self, key: &[u8], record: &Record, now: WallTime) -> Vec<Vec<u8>> {
        let now = if seeded_bug(Mutant::ExpiredRowReturned) { WallTime::default() } else { now };
        let mut cells = record.distinct_values(now).into_iter().map(|(_, cell)| cell);
        let mut rows = self.entries(key, &Documents::of_cells(&mut cells));
        if seeded_bug(Mutant::OneRowPerKey) {
            rows.truncate(1);
        }
        rows
    }

    /// The key at the end of `entry`; `None` if that is no entry of this index.
    pub fn key_in<'a>(&self, entry: &'a [u8]) -> Option<&'a [u8]> {
        let group = (self.definition.scope == IndexScope::Group).then_some(FieldType::Bytes);
        let mut types =
            group.into_iter().chain(self.definition.fields.iter().map(IndexField::field_type));
        types.try_fold(entry, |rest, field_type| terms::skip(field_type, rest))
    }

    fn entry(&self, key: &[u8], document: &Document<'_>) -> Option<Vec<u8>> {
        let mut entry = Vec::with_capacity(key.len() + 32);
        if self.definition.scope == IndexScope::Group {
            terms::push_string(&mut entry, self.keyspace.grouping().ok()?.group(key));
        }
        for (place, field) in self.definition.fields.iter().enumerate() {
            let source = document.find(field);
            if source
                .and_then(|source| terms::push_json(&mut entry, field.field_type, source))
                .is_none()
            {
                if place == 0 || self.definition.requires == RequiredFields::All {
                    return None;
                }
                entry.push(terms::MISSING);
            }
        }
        entry.extend_from_slice(key);
        debug_assert!(seeded_bug(Mutant::ZeroNotEscaped) || self.key_in(&entry) == Some(key));
        Some(entry)
    }
}

impl<'a> Document<'a> {
    fn parse(value: &'a [u8]) -> Option<Self> {
        Some(Self { root: Container::parse(json::source(value)?)?, nested: RefCell::default() })
    }

    /// The source text of `field`.
    fn find(&self, field: &IndexField) -> Option<&'a str> {
        let (mut tokens, mut nested) = (field.pointer.tokens(), self.nested.borrow_mut());
        let first = self.root.child(&tokens.next()?)?;
        tokens.try_fold(first, |parent, token| {
            let parsed = nested.entry(parent.as_ptr().addr());
            parsed.or_insert_with(|| Container::parse(parent)).as_ref()?.child(&token)
        })
    }
}
