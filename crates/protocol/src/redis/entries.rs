//! Commands and arguments that several types of collection share.

use std::ops::Range;

use bytes::Bytes;

use super::keys::split;
use crate::record::ValueType;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

/// The most elements that `SRANDMEMBER` and similar commands return for a negative count. Such a reply takes 40 MiB.
const DRAWS_MAX: usize = 1 << 20;

/// Two inclusive positions; negative ones count from the end.
#[derive(Clone, Copy)]
pub(super) struct Positions(pub(super) i64, pub(super) i64);

/// An end of a list, or of a sorted set in score order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    First,
    Last,
}

impl Positions {
    pub(super) fn parse(args: &[Bytes]) -> Outcome<Self> {
        let ([start, stop], _) = split(args)?;
        Ok(Self(number::integer(start)?, number::integer(stop)?))
    }

    /// The indices that exist among `length` elements.
    pub(super) fn within(self, length: usize) -> Range<usize> {
        let index = |position: i64, offset| {
            let base = if position < 0 { length as i128 } else { 0 };
            usize::try_from(base + i128::from(position) + offset).unwrap_or(0).min(length)
        };
        let start = index(self.0, 0);
        start..index(self.1, 1).max(start)
    }
}

impl End {
    pub(super) fn parse(word: &[u8], names: [&str; 2]) -> Outcome<Self> {
        let named = names
            .into_iter()
            .zip([Self::First, Self::Last])
            .find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
        named.map(|(_, end)| end).ok_or_else(Reply::syntax_error)
    }
}

/// Parses an integer of at least `min`. Any other input fails with the error `message`.
pub(super) fn at_least(text: &[u8], min: usize, message: &str) -> Outcome<usize> {
    let count = number::integer(text).ok().and_then(|count| usize::try_from(count).ok());
    count.filter(|count| *count >= min).ok_or_else(|| Reply::error(message))
}

/// The count of `LPOP`, `SPOP` and `ZPOPMIN`.
pub(super) fn pop_count(text: &[u8]) -> Outcome<usize> {
    at_least(text, 0, "value is out of range, must be positive")
}

/// Parses a signed count, and rejects `i64::MIN`, which cannot be negated.
pub(super) fn signed_count(text: &[u8]) -> Outcome<i64> {
    match number::integer(text)? {
        i64::MIN => Err(Reply::error(format_args!(
            "value is out of range, value must between -{0} and {0}",
            i64::MAX
        ))),
        count => Ok(count),
    }
}

/// The key, end and count of `LMPOP` or `ZMPOP`.
pub(super) fn multi_pop_args<'a>(
    args: &'a [Bytes],
    ends: [&str; 2],
) -> Outcome<(&'a Bytes, End, usize)> {
    let ([keys, name], rest) = split(args)?;
    let keys = at_least(keys, 1, "numkeys should be greater than 0")?;
    let Some([end, options @ ..]) = rest.get(keys - 1..) else { return Err(Reply::syntax_error()) };
    let end = End::parse(end, ends)?;
    match options {
        [] => Ok((name, end, 1)),
        [option, count, rest @ ..] if option.eq_ignore_ascii_case(b"count") => {
            let count = at_least(count, 1, "count should be greater than 0")?;
            rest.is_empty().then_some((name, end, count)).ok_or_else(Reply::syntax_error)
        }
        _ => Err(Reply::syntax_error()),
    }
}

pub(super) fn count(key: &Key, value_type: ValueType) -> Outcome {
    Ok(Reply::count(key.read(value_type)?.len()))
}

/// `HEXISTS` and `SISMEMBER`.
pub(super) fn contains(key: &Key, value_type: ValueType, args: &[Bytes]) -> Outcome {
    let ([name], _) = split(args)?;
    Ok(Reply::Integer(key.read(value_type)?.position(name).is_some().into()))
}

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub(super) fn random(key: &mut Key, value_type: ValueType, args: &[Bytes]) -> Outcome {
    let Some((count, options)) = args.split_first() else {
        let position = distinct_positions(key, value_type, 1)?.pop();
        let entries = key.read(value_type)?;
        return Ok(position.map_or(Reply::Null, |position| Reply::Bulk(entries.name(position))));
    };
    if value_type == ValueType::Set && !options.is_empty() {
        return Err(Reply::syntax_error());
    }
    let count = signed_count(count)?;
    let value_reply: Option<fn(Bytes) -> Reply> = match (value_type, options) {
        (_, []) => None,
        (ValueType::Hash, [option]) if option.eq_ignore_ascii_case(b"withvalues") => {
            Some(Reply::Bulk)
        }
        (ValueType::SortedSet, [option]) if option.eq_ignore_ascii_case(b"withscores") => {
            Some(Reply::Double)
        }
        _ => return Err(Reply::syntax_error()),
    };
    if value_reply.is_some() && count.abs() > i64::MAX / 2 {
        return Err(Reply::error("value is out of range"));
    }
    let length = key.read(value_type)?.len();
    let positions = match usize::try_from(count.abs()).unwrap_or(usize::MAX) {
        draws if count >= 0 || length == 0 => distinct_positions(key, value_type, draws)?,
        draws @ ..=DRAWS_MAX => (0..draws).map(|_| key.random_below(length)).collect(),
        _ => {
            return Err(key.refuse(format_args!(
                "value is out of range: a negative count draws at most {DRAWS_MAX} elements"
            )));
        }
    };
    let entries = key.read(value_type)?;
    let drawn = positions.into_iter().map(|position| entries.entry(position));
    Ok(match value_reply {
        Some(value_reply) => Reply::Pairs(
            drawn.flat_map(|[name, value]| [Reply::Bulk(name), value_reply(value)]).collect(),
        ),
        None => Reply::Array(drawn.map(|[name, _]| Reply::Bulk(name)).collect()),
    })
}

/// Up to `count` different random positions, by Floyd's algorithm.
pub(super) fn distinct_positions(
    key: &mut Key,
    value_type: ValueType,
    count: usize,
) -> Outcome<Vec<usize>> {
    let length = key.read(value_type)?.len();
    let mut drawn = std::collections::BTreeSet::new();
    for last in length.saturating_sub(count)..length {
        if !drawn.insert(key.random_below(last + 1)) {
            drawn.insert(last);
        }
    }
    assert_eq!(drawn.len(), count.min(length), "each step adds a position");
    Ok(drawn.into_iter().collect())
}
