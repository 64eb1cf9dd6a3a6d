//! The indexes of the workload, and the values that a query selects.
//!
//! This is independent of `protocol::index`, so that a mistake there is not repeated here. Tables map each spelling of a field to its
//! operand, and operands sort as text.

use std::collections::BTreeMap;

use atoll_protocol::index::Bounds;
use atoll_protocol::scan::Order;
use atoll_protocol::topology::{IndexDefinition, IndexScope, RequiredFields};
use serde_json::value::RawValue;

/// A member of the values: its name, and each JSON text that clients write, with its operand unless it counts as missing.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) spellings: &'static [(&'static str, Option<&'static str>)],
}

/// The number of a value.
pub(crate) const NUMBER: Field = Field {
    name: "n",
    spellings: &[
        ("-1", Some("-1")),
        ("0", Some("0")),
        ("1", Some("1")),
        ("1.0", Some("1")),
        (r#""1""#, Some("1")),
        ("15e-1", Some("1.5")),
        ("2", Some("2")),
        ("[1]", None),
    ],
};

/// The string of a value.
pub(crate) const STRING: Field = Field {
    name: "s",
    spellings: &[
        (r#""""#, Some("")),
        (r#""a""#, Some("a")),
        (r#""ab""#, Some("ab")),
        (r#""\u0061b""#, Some("ab")),
        (r#""b""#, Some("b")),
        ("null", None),
    ],
};

/// The key groups. The last one lacks [`KEY_PREFIX`].
pub(crate) const GROUPS: [&str; 6] = ["g0/", "g1/", "g2/", "g3/", "g4/", "x/"];

/// The keys that [`Sorting::ByNumber`] covers.
const KEY_PREFIX: &str = "g";

/// The operands of a value's fields, in the order of an index. A missing one sorts first.
pub(super) type Position = [Option<&'static str>; 2];

/// An index that every keyspace of the workload has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sorting {
    /// All keys with a prefix, by number and string.
    ByNumber,
    /// Each group, by string and number. It is sparse.
    InGroup,
}

/// What a query asks for.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) sorting: Sorting,
    pub(crate) bounds: Bounds,
    pub(crate) order: Order,
}

impl Field {
    /// The entry of the table that `value` has.
    pub(crate) fn spelling_in(&self, value: &[u8]) -> Option<(&'static str, Option<&'static str>)> {
        let members: BTreeMap<&str, &RawValue> = serde_json::from_slice(value).ok()?;
        let text = members.get(self.name)?.get();
        self.spellings.iter().copied().find(|(spelling, _)| *spelling == text)
    }
}

impl Sorting {
    pub(crate) const ALL: [Self; 2] = [Self::ByNumber, Self::InGroup];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ByNumber => "by-number",
            Self::InGroup => "in-group",
        }
    }

    pub(crate) fn fields(self) -> [Field; 2] {
        match self {
            Self::ByNumber => [NUMBER, STRING],
            Self::InGroup => [STRING, NUMBER],
        }
    }

    pub(crate) fn definition(self) -> IndexDefinition {
        let fields = ["n:number", "s:string"].map(|field| field.parse().expect("it is a field"));
        let mut definition = IndexDefinition::new(fields.to_vec());
        match self {
            Self::ByNumber => definition.key_prefix = KEY_PREFIX.to_owned(),
            Self::InGroup => {
                definition.fields.reverse();
                (definition.scope, definition.requires) = (IndexScope::Group, RequiredFields::All);
            }
        }
        definition
    }
}

impl Selection {
    /// Where the query returns `key` because of `value`; `None` if that does not match.
    pub(super) fn position(&self, key: &[u8], value: &[u8]) -> Option<Position> {
        let position = self.sorting.fields().map(|field| field.spelling_in(value)?.1);
        let is_indexed = match (self.sorting, position) {
            (Sorting::ByNumber, [Some(_), _]) => key.starts_with(KEY_PREFIX.as_bytes()),
            (Sorting::InGroup, [Some(_), Some(_)]) => key.starts_with(self.bounds.group.as_ref()?),
            _ => false,
        };
        (is_indexed && self.is_within_bounds(position)).then_some(position)
    }

    /// The distinct positions of `values`, in ascending order.
    pub(super) fn positions(&self, key: &[u8], values: &[impl AsRef<[u8]>]) -> Vec<Position> {
        let mut positions: Vec<_> =
            values.iter().filter_map(|value| self.position(key, value.as_ref())).collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    fn is_within_bounds(&self, position: Position) -> bool {
        let Bounds { eq, gt, gte, lt, lte, prefix, .. } = &self.bounds;
        let next = position.get(eq.len()).copied().flatten();
        let meets = |bound: &Option<String>, test: fn(&str, &str) -> bool| {
            bound.as_deref().is_none_or(|bound| next.is_some_and(|field| test(field, bound)))
        };
        eq.iter().zip(position).all(|(operand, field)| field == Some(operand.as_str()))
            && meets(gt, |field, bound| field > bound)
            && meets(gte, |field, bound| field >= bound)
            && meets(lt, |field, bound| field < bound)
            && meets(lte, |field, bound| field <= bound)
            && meets(prefix, |field, bound| field.starts_with(bound))
    }
}
