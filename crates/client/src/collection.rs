//! Redis collections, decoded from their stored form.

use atoll_protocol::record::ValueType;
use atoll_protocol::types::elements_of;
use bytes::Bytes;

/// The elements of a Redis collection, returned by [`Value::collection`](crate::Value::collection).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Collection {
    /// Fields with their values, sorted by field.
    Hash(Vec<(Bytes, Bytes)>),
    /// Members, sorted.
    Set(Vec<Bytes>),
    /// Elements, from head to tail.
    List(Vec<Bytes>),
    /// Members with their scores, sorted by score and then by member.
    SortedSet(Vec<(Bytes, f64)>),
}

impl Collection {
    /// Returns `None` for a string, and for malformed data.
    pub(crate) fn decode(value_type: ValueType, data: &Bytes) -> Option<Self> {
        let elements = || elements_of(data.clone());
        match value_type {
            ValueType::String(_) => None,
            ValueType::Hash => pairs(&elements()?).map(Self::Hash),
            ValueType::Set => elements().map(Self::Set),
            ValueType::List => elements().map(Self::List),
            ValueType::SortedSet => ranked(pairs(&elements()?)?).map(Self::SortedSet),
        }
    }
}

fn pairs(elements: &[Bytes]) -> Option<Vec<(Bytes, Bytes)>> {
    let (pairs, []) = elements.as_chunks::<2>() else { return None };
    Some(pairs.iter().cloned().map(Into::into).collect())
}

fn ranked(members: Vec<(Bytes, Bytes)>) -> Option<Vec<(Bytes, f64)>> {
    let mut ranked = Vec::with_capacity(members.len());
    for (member, score) in members {
        ranked.push((member, std::str::from_utf8(&score).ok()?.parse::<f64>().ok()?));
    }
    // Adding zero removes the sign of a negative zero, which Redis ranks as zero.
    ranked.sort_by(|a, b| (a.1 + 0.0).total_cmp(&(b.1 + 0.0)).then_with(|| a.0.cmp(&b.0)));
    Some(ranked)
}
