//! Values in memory, and the data of a collection: its elements, each after its length (4 bytes, little-endian).
//!
//! A hash alternates fields and values, and a sorted set members and scores in decimal. All but lists are sorted by field or member.
//!
//! Invariant: a stored collection is never empty.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Buf, BufMut, Bytes};

use super::number;
use crate::record::ValueType;

/// Bytes before each element.
pub(super) const LENGTH_BYTES: usize = 4;

pub(super) type Hash = BTreeMap<Bytes, Bytes>;
pub(super) type Set = BTreeSet<Bytes>;
pub(super) type List = VecDeque<Bytes>;
pub(super) type SortedSet = BTreeMap<Bytes, Score>;

/// A score with its text, so that a write need not format all others again.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Score {
    pub(super) number: f64,
    pub(super) text: Bytes,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    String(Bytes, u32),
    Hash(Hash),
    Set(Set),
    List(List),
    SortedSet(SortedSet),
}

/// The content of one variant of [`Value`].
pub(super) trait Collection: Sized + 'static {
    const EMPTY: &Self;

    fn empty_value() -> Value;
    fn of(value: &Value) -> Option<&Self>;
    fn of_mut(value: &mut Value) -> Option<&mut Self>;
}

macro_rules! collections {
    ($($name:ident),*) => {$(
        impl Collection for $name {
            const EMPTY: &Self = &Self::new();

            fn empty_value() -> Value {
                Value::$name(Self::new())
            }

            fn of(value: &Value) -> Option<&Self> {
                if let Value::$name(inner) = value { Some(inner) } else { None }
            }

            fn of_mut(value: &mut Value) -> Option<&mut Self> {
                if let Value::$name(inner) = value { Some(inner) } else { None }
            }
        }
    )*};
}

collections!(Hash, Set, List, SortedSet);

/// The elements in the data of a collection; `None` if it is malformed.
pub fn elements_of(mut data: Bytes) -> Option<Vec<Bytes>> {
    let mut elements = Vec::new();
    while !data.is_empty() {
        let length = data.try_get_u32_le().ok()? as usize;
        elements.push((length <= data.len()).then(|| data.split_to(length))?);
    }
    Some(elements)
}

/// The data of a collection with these elements, which need not be sorted; `None` if they do not make one.
pub fn encode_collection(value_type: ValueType, elements: Vec<Bytes>) -> Option<Bytes> {
    let mut value = Value::collect(value_type, elements)?;
    if let Value::SortedSet(members) = &mut value {
        members.values_mut().for_each(|score| *score = Score::new(score.number));
    }
    Some(value.encode())
}

/// Whether `data` may be stored as a value of this type.
pub fn is_valid(value_type: ValueType, data: &Bytes) -> bool {
    Value::decode(value_type, data).is_some_and(|value| value.encode() == data)
}

impl Score {
    pub(super) fn new(number: f64) -> Self {
        assert!(!number.is_nan(), "scores are ordered");
        // Adding zero removes the sign of a negative zero.
        Self { number: number + 0.0, text: number::general(number + 0.0, 17).into() }
    }
}

impl Value {
    pub(super) fn decode(value_type: ValueType, data: &Bytes) -> Option<Self> {
        match value_type {
            ValueType::String(flags) => Some(Self::String(data.clone(), flags)),
            _ => Self::collect(value_type, elements_of(data.clone())?),
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        if let Self::String(bytes, _) = self {
            return bytes.clone();
        }
        assert!(!self.is_empty(), "an empty collection is deleted");
        let mut data = Vec::with_capacity(self.size());
        self.for_each(|element| {
            data.put_uint_le(element.len() as u64, LENGTH_BYTES);
            data.put_slice(element);
        });
        debug_assert_eq!(data.len(), self.size(), "the limit counts stored bytes");
        data.into()
    }

    /// The length of its data.
    pub(super) fn size(&self) -> usize {
        let overhead = if self.value_type().is_collection() { LENGTH_BYTES } else { 0 };
        let mut size = 0;
        self.for_each(|element| size += overhead + element.len());
        size
    }

    pub(super) fn value_type(&self) -> ValueType {
        match self {
            Self::String(_, flags) => ValueType::String(*flags),
            Self::Hash(_) => ValueType::Hash,
            Self::Set(_) => ValueType::Set,
            Self::List(_) => ValueType::List,
            Self::SortedSet(_) => ValueType::SortedSet,
        }
    }

    /// Whether it is a collection without elements.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::String(..) => false,
            Self::Hash(fields) => fields.is_empty(),
            Self::Set(members) => members.is_empty(),
            Self::List(items) => items.is_empty(),
            Self::SortedSet(members) => members.is_empty(),
        }
    }

    /// What is merged one by one: the fields of a hash, or the members of a set with empty values.
    pub(super) fn into_fields(self) -> Vec<(Bytes, Bytes)> {
        match self {
            Self::Hash(fields) => fields.into_iter().collect(),
            Self::Set(members) => {
                members.into_iter().map(|member| (member, Bytes::new())).collect()
            }
            Self::String(..) | Self::List(_) | Self::SortedSet(_) => Vec::new(),
        }
    }

    fn collect(value_type: ValueType, elements: Vec<Bytes>) -> Option<Self> {
        let (pairs, odd) = elements.as_chunks();
        let pairs = odd.is_empty().then(|| pairs.iter().cloned());
        let scored = |[member, text]: [Bytes; 2]| {
            Some((member, Score { number: number::float(&text).ok()?, text }))
        };
        let value = match value_type {
            ValueType::String(_) => return None,
            ValueType::Hash => Self::Hash(pairs?.map(Into::into).collect()),
            ValueType::SortedSet => Self::SortedSet(pairs?.map(scored).collect::<Option<_>>()?),
            ValueType::Set => Self::Set(elements.into_iter().collect()),
            ValueType::List => Self::List(elements.into()),
        };
        debug_assert_eq!(value.value_type(), value_type);
        (!value.is_empty()).then_some(value)
    }

    fn for_each(&self, mut visit: impl FnMut(&Bytes)) {
        match self {
            Self::String(bytes, _) => visit(bytes),
            Self::Hash(fields) => fields.iter().flat_map(<[_; 2]>::from).for_each(visit),
            Self::Set(members) => members.iter().for_each(visit),
            Self::List(items) => items.iter().for_each(visit),
            Self::SortedSet(members) => {
                members.iter().flat_map(|(member, score)| [member, &score.text]).for_each(visit)
            }
        }
    }
}
