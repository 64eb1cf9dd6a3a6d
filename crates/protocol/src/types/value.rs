//! Values in memory, and the validation of collections that clients send.
//!
//! Invariant: a stored collection is never empty.

use bytes::Bytes;

use super::collection::{Collection, has_values, put_entry};
use super::number;
use crate::collections::tree_of;
use crate::record::ValueType;

#[derive(Clone, Debug)]
pub(crate) enum Value {
    String(Bytes, u32),
    Collection(Box<Collection>),
}

/// The elements in the data of a collection; `None` if it is malformed.
pub fn elements_of(data: Bytes) -> Option<Vec<Bytes>> {
    Some(
        Collection::decode(ValueType::List, &data)?.entries().map(|[element, _]| element).collect(),
    )
}

/// The data of a collection with these elements, which need not be sorted; `None` if they do not make one.
pub fn encode_collection(value_type: ValueType, elements: Vec<Bytes>) -> Option<Bytes> {
    let entry = |elements: &[Bytes]| match (value_type, elements) {
        (ValueType::Set | ValueType::List, [name]) => Some((name.clone(), Bytes::new())),
        (ValueType::Hash, [field, value]) => Some((field.clone(), value.clone())),
        (ValueType::SortedSet, [member, score]) => {
            Some((member.clone(), number::score_text(number::float(score).ok()?)))
        }
        _ => None,
    };
    let mut entries: Vec<_> = elements
        .chunks(1 + usize::from(has_values(value_type)))
        .map(entry)
        .collect::<Option<_>>()?;
    if value_type != ValueType::List {
        entries = tree_of(entries).into_iter().collect();
    }
    let mut data = Vec::new();
    entries.iter().for_each(|(name, value)| put_entry(&mut data, value_type, [name, value]));
    (!data.is_empty()).then(|| data.into())
}

/// Whether `data` may be stored as a value of this type.
pub fn is_valid(value_type: ValueType, data: &Bytes) -> bool {
    match Value::decode(value_type, data) {
        Some(Value::Collection(entries)) if value_type != ValueType::List => {
            entries.iter().is_sorted_by(|[left, _], [right, _]| left < right)
                && (value_type != ValueType::SortedSet
                    || entries.iter().all(|[_, score]| number::float(score).is_ok()))
        }
        other => other.is_some(),
    }
}

impl Value {
    /// Decodes stored data, which was validated when it was written.
    pub(super) fn decode(value_type: ValueType, data: &Bytes) -> Option<Self> {
        match value_type {
            ValueType::String(flags) => Some(Self::String(data.clone(), flags)),
            _ if data.is_empty() => None,
            _ => Some(Self::Collection(Box::new(Collection::decode(value_type, data)?))),
        }
    }

    /// Decodes a client's data, and sorts it if necessary.
    pub(crate) fn import(value_type: ValueType, data: Bytes) -> Option<Self> {
        if is_valid(value_type, &data) {
            return Self::decode(value_type, &data);
        }
        Self::decode(value_type, &encode_collection(value_type, elements_of(data)?)?)
    }

    pub(crate) fn encode(&self) -> Bytes {
        assert!(!self.is_empty(), "an empty collection is deleted");
        match self {
            Self::String(bytes, _) => bytes.clone(),
            Self::Collection(entries) => entries.encode(),
        }
    }

    /// The length of its data.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::String(bytes, _) => bytes.len(),
            Self::Collection(entries) => entries.size(),
        }
    }

    pub(crate) fn value_type(&self) -> ValueType {
        match self {
            Self::String(_, flags) => ValueType::String(*flags),
            Self::Collection(entries) => entries.value_type(),
        }
    }

    /// Whether it is a collection without elements.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Collection(entries) if entries.is_empty())
    }
}
