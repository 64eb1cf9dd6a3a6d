//! Commands for lists.

use std::ops::Range;

use bytes::Bytes;

use super::keys::split;
use super::reply::Outcome;
use super::value::{LENGTH_BYTES, List};
use super::{Key, Reply, number};

/// Two inclusive positions; negative ones count from the end.
#[derive(Clone, Copy)]
pub(super) struct Positions(i64, i64);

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

pub(super) fn push(key: &mut Key, items: &[Bytes], push: fn(&mut List, Bytes)) -> Outcome {
    assert!(!items.is_empty(), "the arity was checked");
    key.edit(items.iter().map(|item| LENGTH_BYTES + item.len()).sum(), |list: &mut List| {
        items.iter().for_each(|item| push(list, item.clone()));
        Reply::count(list.len())
    })
}

pub(super) fn pop(
    key: &mut Key,
    args: &[Bytes],
    pop: fn(&mut List) -> Option<Bytes>,
    command: &str,
) -> Outcome {
    let count = match args {
        [] if !key.exists() => return Ok(Reply::Null),
        [] => return key.edit(0, |list| Reply::optional(pop(list).as_ref())),
        [count] => number::integer(count).ok().filter(|count| *count >= 0),
        _ => return Err(Reply::wrong_arity(command)),
    };
    let count = count.ok_or_else(|| Reply::error("value is out of range, must be positive"))?;
    match (key.read::<List>()?.len(), count) {
        (0, _) => Ok(Reply::NullArray),
        (_, 0) => Ok(Reply::Array(Vec::new())),
        _ => key.edit(0, |list| {
            Reply::Array((0..count).map_while(|_| pop(list)).map(Reply::Bulk).collect())
        }),
    }
}

pub(super) fn lindex(key: &mut Key, args: &[Bytes]) -> Outcome {
    let (list, ([position], _)) = (key.read::<List>()?, split(args)?);
    let position = if list.is_empty() { 0 } else { number::integer(position)? };
    let range = Positions(position, position).within(list.len());
    assert!(range.len() <= 1, "a position has one element");
    Ok(Reply::optional(list.range(range).next()))
}

pub(super) fn llen(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(key.read::<List>()?.len()))
}

pub(super) fn lrange(key: &mut Key, args: &[Bytes]) -> Outcome {
    let (positions, list) = (Positions::parse(args)?, key.read::<List>()?);
    Ok(Reply::Array(Reply::bulks(list.range(positions.within(list.len())))))
}

pub(super) fn ltrim(key: &mut Key, args: &[Bytes]) -> Outcome {
    let kept = Positions::parse(args)?.within(key.read::<List>()?.len());
    if key.exists() {
        key.edit(0, |list: &mut List| {
            list.truncate(kept.end);
            list.drain(..kept.start);
            assert_eq!(list.len(), kept.len(), "the range is within the list");
        })?;
    }
    Ok(Reply::OK)
}
