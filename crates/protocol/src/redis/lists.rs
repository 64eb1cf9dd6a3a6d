//! Commands for lists.

use std::ops::Range;

use bytes::Bytes;

use super::entries::{End, Positions, at_least, multi_pop_args, pop_count, signed_count};
use super::keys::split;
use crate::record::ValueType::List;
use crate::types::collection::{Collection, entry_size};
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

const ENDS: [&str; 2] = ["left", "right"];

pub(super) fn push(key: &mut Key, items: &[Bytes], end: End) -> Outcome {
    assert!(!items.is_empty(), "the arity was checked");
    let length = key.read(List)?.len();
    match end {
        End::First => splice(key, 0..0, items.iter().rev().cloned().collect()),
        End::Last => splice(key, length..length, items.to_vec()),
    }
}

pub(super) fn push_existing(key: &mut Key, items: &[Bytes], end: End) -> Outcome {
    if key.exists() { push(key, items, end) } else { Ok(Reply::Integer(0)) }
}

pub(super) fn pop(key: &mut Key, args: &[Bytes], end: End, command: &str) -> Outcome {
    match args {
        [] => Ok(take(key, end, 1)?.pop().unwrap_or(Reply::Null)),
        [count] => {
            let count = pop_count(count)?;
            if key.exists() {
                take(key, end, count).map(Reply::Array)
            } else {
                Ok(Reply::NullArray)
            }
        }
        _ => Err(Reply::wrong_arity(command)),
    }
}

pub(super) fn lmpop(key: &mut Key, args: &[Bytes]) -> Outcome {
    let (name, end, count) = multi_pop_args(args, ENDS)?;
    if !key.exists() {
        return Ok(Reply::NullArray);
    }
    Ok(Reply::Array(vec![Reply::Bulk(name.clone()), Reply::Array(take(key, end, count)?)]))
}

pub(super) fn lmove(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([_, from, to], _) = split(args)?;
    rotate(key, End::parse(from, ENDS)?, End::parse(to, ENDS)?)
}

/// Moves one element within the list.
pub(super) fn rotate(key: &mut Key, from: End, to: End) -> Outcome {
    let Some(last) = key.read(List)?.len().checked_sub(1) else { return Ok(Reply::Null) };
    let position = |end| if end == End::First { 0 } else { last };
    key.edit(List, 0, |list| {
        let entry = list.entry(position(from));
        list.remove(vec![position(from)]);
        list.splice(position(to)..position(to), [entry]);
        Reply::Bulk(list.name(position(to)))
    })
}

pub(super) fn lindex(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([index], _) = split(args)?;
    let list = key.read(List)?;
    let position = if list.is_empty() { None } else { position_of(list, index)? };
    Ok(position.map_or(Reply::Null, |position| Reply::Bulk(list.name(position))))
}

pub(super) fn lset(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([index, item], _) = split(args)?;
    if !key.exists() {
        return Err(Reply::error("no such key"));
    }
    let position =
        position_of(key.read(List)?, index)?.ok_or_else(|| Reply::error("index out of range"))?;
    splice(key, position..position + 1, vec![item.clone()]).map(|_| Reply::OK)
}

pub(super) fn linsert(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([side, pivot, item], _) = split(args)?;
    let offset = usize::from(End::parse(side, ["before", "after"])? == End::Last);
    let found = matches(key.read(List)?, pivot, End::First, usize::MAX).next();
    match found.map(|position| position + offset) {
        Some(position) => splice(key, position..position, vec![item.clone()]),
        None => Ok(Reply::Integer(-i64::from(key.exists()))),
    }
}

pub(super) fn lrange(key: &mut Key, args: &[Bytes]) -> Outcome {
    let positions = Positions::parse(args)?;
    let list = key.read(List)?;
    Ok(Reply::Array(Reply::bulks(positions.within(list.len()).map(|position| list.name(position)))))
}

pub(super) fn ltrim(key: &mut Key, args: &[Bytes]) -> Outcome {
    let kept = Positions::parse(args)?.within(key.read(List)?.len());
    if key.exists() {
        key.edit(List, 0, |list| {
            list.splice(kept.end..list.len(), []);
            list.splice(0..kept.start, []);
            assert_eq!(list.len(), kept.len(), "the range is within the list");
        })?;
    }
    Ok(Reply::OK)
}

pub(super) fn lrem(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([count, item], _) = split(args)?;
    let (from, count) = directed(number::integer(count)?);
    let positions = matches(key.read(List)?, item, from, usize::MAX).take(or_all(count)).collect();
    key.remove(List, positions).map(Reply::count)
}

pub(super) fn lpos(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([item], options) = split(args)?;
    let mut rank = 1;
    let mut count = None;
    let mut scanned = 0;
    for option in options.chunks(2) {
        let [name, value] = option else { return Err(Reply::syntax_error()) };
        match &*name.to_ascii_lowercase() {
            b"rank" if value == "0" => {
                return Err(Reply::error(
                    "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
                ));
            }
            b"rank" => rank = signed_count(value)?,
            b"count" => count = Some(at_least(value, 0, "COUNT can't be negative")?),
            b"maxlen" => scanned = at_least(value, 0, "MAXLEN can't be negative")?,
            _ => return Err(Reply::syntax_error()),
        }
    }
    let (from, rank) = directed(rank);
    let mut found =
        matches(key.read(List)?, item, from, or_all(scanned)).skip(rank - 1).map(Reply::count);
    Ok(match count {
        Some(count) => Reply::Array(found.take(or_all(count)).collect()),
        None => found.next().unwrap_or(Reply::Null),
    })
}

/// Replaces the elements at `positions`, and returns the new length.
fn splice(key: &mut Key, positions: Range<usize>, items: Vec<Bytes>) -> Outcome {
    let list = key.read(List)?;
    let size = |item: &Bytes| entry_size(List, [item, &[]]);
    let replaced = positions.clone().map(|position| size(&list.name(position))).sum();
    key.edit(List, items.iter().map(size).sum::<usize>().saturating_sub(replaced), |list| {
        list.splice(positions, items.into_iter().map(|item| [item, Bytes::new()]));
        Reply::count(list.len())
    })
}

fn take(key: &mut Key, end: End, count: usize) -> Outcome<Vec<Reply>> {
    let list = key.read(List)?;
    let positions: Vec<_> = starting_at(end, 0..list.len()).take(count).collect();
    let items = Reply::bulks(positions.iter().map(|position| list.name(*position)));
    key.remove(List, positions).map(|_| items)
}

/// The positions at which `item` occurs among the first `scanned` elements, starting at the end `from`.
fn matches(
    list: &Collection,
    item: &[u8],
    from: End,
    scanned: usize,
) -> impl Iterator<Item = usize> {
    starting_at(from, list.iter().enumerate())
        .take(scanned)
        .filter(move |(_, [name, _])| *name == item)
        .map(|(position, _)| position)
}

fn starting_at<T>(
    end: End,
    mut items: impl DoubleEndedIterator<Item = T>,
) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || if end == End::First { items.next() } else { items.next_back() })
}

fn position_of(list: &Collection, index: &[u8]) -> Outcome<Option<usize>> {
    let index = number::integer(index)?;
    let mut range = Positions(index, index).within(list.len());
    assert!(range.len() <= 1, "an index has one element");
    Ok(range.next())
}

/// Splits a signed count into the end of the list to start from (the tail if it is negative) and its magnitude.
fn directed(count: i64) -> (End, usize) {
    (
        if count < 0 { End::Last } else { End::First },
        usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX),
    )
}

/// Converts a count argument, in which 0 means no limit, to an upper bound.
fn or_all(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
