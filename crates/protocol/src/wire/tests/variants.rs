//! Counts an enum's variants through its serde implementation, so that tests need no hard-coded counts.

use std::fmt;

use serde::de::{DeserializeOwned, Deserializer, Error, Visitor};
use serde::forward_to_deserialize_any;

/// The number of variants of the enum `T`.
pub(super) fn count<T: DeserializeOwned>() -> usize {
    match T::deserialize(Counter) {
        Err(Count(Some(count))) => count,
        _ => panic!("{} is no enum", std::any::type_name::<T>()),
    }
}

/// A deserializer that always fails, with an error that carries the number of variants.
struct Counter;

#[derive(Debug)]
struct Count(Option<usize>);

impl<'de> Deserializer<'de> for Counter {
    type Error = Count;

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        _visitor: V,
    ) -> Result<V::Value, Count> {
        Err(Count(Some(variants.len())))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Count> {
        Err(Count(None))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl std::error::Error for Count {}

impl Error for Count {
    fn custom<T: fmt::Display>(_message: T) -> Self {
        Self(None)
    }
}
