//! Lookups: native reads of a part of a collection. Each runs one Redis command on the value that a get has found.

use bytes::Bytes;

use super::Command;
use crate::outcome::{ErrorCode, Failure};
use crate::record::{Cell, CellBody, ValueType};
use crate::time::WallTime;
use crate::topology::IfAbsent;
use crate::types::{Key, Kind, Part, RankOrder, Reply, Rules};
use crate::version::Timestamp;

/// Allows every read. The value is already merged, so the kind of its keyspace does not matter.
const READING: Rules =
    Rules { kind: Kind::Serial, if_absent: IfAbsent::Refuse, bytes_max: 0, default_ttl: None };

impl Part {
    /// Reads this part of a stored value. Numbers are decimal text, and the result is empty if the element is missing.
    ///
    /// # Errors
    /// [`ErrorCode::WrongType`] if the value has another type.
    pub fn select(&self, value_type: ValueType, data: Bytes) -> Result<Vec<Bytes>, Failure> {
        let (wanted, words) = self.command();
        if value_type != wanted {
            let (found, wanted) = (value_type.name(), wanted.name());
            let detail = format!("the key holds a {found}, not a {wanted}; get the whole value");
            return Err(Failure::coded(ErrorCode::WrongType, detail));
        }
        let body = CellBody::of_type(value_type, data);
        let cell = Cell { timestamp: Timestamp(0), expires_at: None, body };
        let reply: Reply = Command::run(&mut Key::new(&cell, READING, WallTime::default()), &words)
            .map_err(|error| Failure::Internal { detail: format!("a lookup failed: {error:?}") })?;
        Ok(match (self, reply) {
            (Self::Contains(_), Reply::Integer(0)) => Vec::new(),
            (_, Reply::Pairs(pairs)) => pairs.into_iter().filter_map(text_of).collect(),
            (_, reply) => text_of(reply).into_iter().collect(),
        })
    }

    /// The type that has this part, and the command that reads it.
    fn command(&self) -> (ValueType, Vec<Bytes>) {
        let (value_type, name) = match self {
            Self::Field(_) => (ValueType::Hash, "hget"),
            Self::Contains(_) => (ValueType::Set, "sismember"),
            Self::Score(_) => (ValueType::SortedSet, "zscore"),
            Self::Rank(_, RankOrder::HighestFirst) => (ValueType::SortedSet, "zrevrank"),
            Self::Rank(_, RankOrder::LowestFirst) => (ValueType::SortedSet, "zrank"),
            Self::Top(_, RankOrder::HighestFirst) => (ValueType::SortedSet, "zrevrange"),
            Self::Top(_, RankOrder::LowestFirst) => (ValueType::SortedSet, "zrange"),
        };
        let mut words: Vec<Bytes> = vec![Bytes::from(name), Bytes::from("key")];
        match self {
            Self::Field(name) | Self::Contains(name) | Self::Score(name) | Self::Rank(name, _) => {
                words.push(name.clone())
            }
            Self::Top(count, _) => {
                // Both ends are inclusive, so an empty range must be reversed.
                let ends: [u32; 2] = count.checked_sub(1).map_or([1, 0], |last| [0, last]);
                words.extend(ends.map(|rank| Bytes::from(rank.to_string())));
                words.push(Bytes::from("withscores"));
            }
        }
        (value_type, words)
    }
}

fn text_of(reply: Reply) -> Option<Bytes> {
    match reply {
        Reply::Bulk(text) | Reply::Double(text) => Some(text),
        Reply::Integer(number) => Some(number.to_string().into()),
        _ => None,
    }
}
