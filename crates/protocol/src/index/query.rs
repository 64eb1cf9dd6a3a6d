//! The call with which a client reads a page of a query, and the range of entries that its operands select.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Index;
use super::terms::{self, Extent};
use crate::ids::Name;
use crate::limits::{INDEX_FIELD_BYTES_MAX, KEY_BYTES_MAX};
use crate::quorum::Level;
use crate::scan::{Order, after_prefix};
use crate::token::Grouping;
use crate::topology::{FieldType, IndexField, IndexScope, Refusal, Right};
use crate::wire::{Effect, Method, Rule, Wanted};

/// Reads one page of a query. Like a scan, it is answered with `Reply::Page`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Query {
    /// The keyspace.
    pub keyspace: Name,
    /// The index.
    pub index: Name,
    /// The values to return.
    pub bounds: Bounds,
    /// The direction.
    pub order: Order,
    /// The consistency level.
    pub level: Level,
    /// The cursor of the previous page, or `None` for the first page.
    pub cursor: Option<Bytes>,
    /// Maximum items in the page, or 0 for the default of scans.
    pub items_max: u32,
    /// Whether to return values or only keys.
    pub wanted: Wanted,
    /// Whether values carry the tag of their type, as in a typed scan.
    pub is_typed: bool,
}

/// Selects values by their fields. Each operand is text, which the node parses by the type of its field.
///
/// `gt`, `gte`, `lt`, `lte` and `prefix` apply to the first field without an `eq`. A value must meet all that are given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Bounds {
    /// The key group. An index of groups needs one, and others refuse it.
    pub group: Option<Bytes>,
    /// The values of the leading fields.
    pub eq: Vec<String>,
    /// An exclusive lower bound.
    pub gt: Option<String>,
    /// An inclusive lower bound.
    pub gte: Option<String>,
    /// An exclusive upper bound.
    pub lt: Option<String>,
    /// An inclusive upper bound.
    pub lte: Option<String>,
    /// The beginning of a string, or of bytes.
    pub prefix: Option<String>,
}

/// What a query reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryRange {
    /// The matching entries. It may be empty, or end before its start.
    pub entries: Range<Vec<u8>>,
    /// The group of all their keys.
    pub group: Option<Bytes>,
}

impl Query {
    /// The first page of all values of `index`, in ascending order.
    pub fn new(keyspace: Name, index: Name, level: Level) -> Self {
        Self {
            keyspace,
            index,
            bounds: Bounds::default(),
            order: Order::Forward,
            level,
            cursor: None,
            items_max: 0,
            wanted: Wanted::Values,
            is_typed: false,
        }
    }
}

impl Method for Query {
    const NAME: &'static str = "index.query";
    const EFFECT: Effect = Effect::Report;
    type Reply = ();

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, Right::Read)
    }
}

impl Index {
    /// The entries that `bounds` select.
    ///
    /// # Errors
    /// An operand does not fit its field, or has none.
    pub fn range(&self, bounds: &Bounds) -> Result<QueryRange, Refusal> {
        let Bounds { group, eq, gt, gte, lt, lte, prefix } = bounds;
        let group = self.check_group(group.as_ref())?;
        let mut head = Vec::new();
        if let Some(group) = &group {
            terms::push_string(&mut head, group);
        }
        let mut fields = self.definition.fields.iter();
        for operand in eq {
            let field = fields.next().ok_or_else(|| self.lacks_field("an `eq`"))?;
            head = with_operand(head, field, operand)?;
        }
        let mut entries = head.clone()..after_prefix(head.clone());
        if head.is_empty() {
            entries.end = vec![u8::MAX];
        }
        if [gt, gte, lt, lte, prefix].iter().all(|bound| bound.is_none()) {
            return Ok(QueryRange { entries, group });
        }
        let field = fields.next().ok_or_else(|| self.lacks_field("the range"))?;
        if prefix.is_some() && !matches!(field.field_type, FieldType::String | FieldType::Bytes) {
            let found =
                format!("`prefix` needs a string or bytes, and applies to the field `{field}`");
            return Err(Refusal::new(found, "use `eq`, or `gte` and `lt`"));
        }
        let term = |bound: &Option<String>| {
            bound.as_ref().map(|operand| with_operand(head.clone(), field, operand)).transpose()
        };
        let mut prefix = term(prefix)?;
        prefix.iter_mut().for_each(terms::open_string);
        let starts = [term(gt)?.map(after_prefix), term(gte)?, prefix.clone()];
        let ends = [term(lt)?, term(lte)?.map(after_prefix), prefix.map(after_prefix)];
        let present = [&head[..], &[terms::MISSING + 1]].concat();
        let start = starts.into_iter().flatten().fold(present, Ord::max);
        let end = ends.into_iter().flatten().fold(entries.end, Ord::min);
        Ok(QueryRange { entries: start..end, group })
    }

    /// The group that a query names, which may end with its separator.
    fn check_group(&self, given: Option<&Bytes>) -> Result<Option<Bytes>, Refusal> {
        let name = &self.name;
        let given = match (self.definition.scope, given) {
            (IndexScope::Keyspace, None) => return Ok(None),
            (IndexScope::Group, Some(given)) => given,
            (IndexScope::Keyspace, Some(_)) => {
                let found = format!("index `{name}` sorts the whole keyspace");
                return Err(Refusal::new(
                    found,
                    "omit the group, or create an index with --per-group",
                ));
            }
            (IndexScope::Group, None) => {
                let found = format!("index `{name}` sorts each key group");
                return Err(Refusal::new(found, "name the group in the query"));
            }
        };
        let grouping = self.keyspace.grouping().unwrap_or_default();
        let group = grouping.group(given);
        let separator = usize::from(matches!(grouping, Grouping::Before(_)));
        if !(1..=KEY_BYTES_MAX).contains(&group.len()) || given.len() > group.len() + separator {
            let found = format!("the keys of this keyspace are grouped by the rule `{grouping}`");
            return Err(Refusal::new(found, "give exactly that part of a key as the group"));
        }
        Ok(Some(given.slice(..group.len())))
    }

    fn lacks_field(&self, operand: &str) -> Refusal {
        let fields: Vec<_> = self.definition.fields.iter().map(IndexField::to_string).collect();
        Refusal::new(
            format!("index `{}` has no field left for {operand}", self.name),
            format!(
                "give `eq` for leading fields, and a range for the next one of: {}",
                fields.join(", ")
            ),
        )
    }
}

/// Appends the term of `operand`. A refusal does not repeat the operand, because it may be logged.
fn with_operand(mut head: Vec<u8>, field: &IndexField, operand: &str) -> Result<Vec<u8>, Refusal> {
    let (problem, fix) = match terms::push_text(&mut head, field.field_type, operand.as_bytes()) {
        Some(Extent::Whole) => return Ok(head),
        Some(Extent::Cut) => (
            "is too long",
            format!(
                "use at most {INDEX_FIELD_BYTES_MAX} bytes or digits, and an exponent of at most 18 digits"
            ),
        ),
        None => {
            let example = match field.field_type {
                FieldType::Number => "a decimal number, such as 7 or -1.5e3",
                FieldType::Boolean => "true or false",
                FieldType::String | FieldType::Bytes => "standard base64, with padding",
            };
            ("does not have that type", format!("write {example}"))
        }
    };
    Err(Refusal::new(format!("the operand for the field `{field}` {problem}"), fix))
}
