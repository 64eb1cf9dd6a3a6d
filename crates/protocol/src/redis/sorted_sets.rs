//! Commands for the members of sorted sets. `ranges.rs` has those for ranges.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::entries::{End, multi_pop_args, pop_count};
use super::keys::split;
use super::ranges::{ALL, select_ranks, with_score};
use super::scan::scan_whole;
use crate::record::ValueType::SortedSet;
use crate::record::{Field, Range};
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, Requirement, number};

const ADD_OPTIONS: [&[u8]; 6] = [b"nx", b"xx", b"gt", b"lt", b"ch", b"incr"];

/// Which of `ADD_OPTIONS` the arguments of `ZADD` begin with, and the other arguments.
fn add_options(args: &[Bytes]) -> ([bool; ADD_OPTIONS.len()], &[Bytes]) {
    let is_option = |arg: &&Bytes| ADD_OPTIONS.iter().any(|name| arg.eq_ignore_ascii_case(name));
    let (options, rest) = args.split_at(args.iter().take_while(is_option).count());
    (ADD_OPTIONS.map(|name| options.iter().any(|arg| arg.eq_ignore_ascii_case(name))), rest)
}

/// The guarantee that the options of `ZADD` require.
pub(super) fn requirement_of_add(args: &[Bytes]) -> Requirement {
    let ([nx, xx, gt, lt, ..], _) = add_options(args);
    if nx || xx || gt || lt { Requirement::Existence } else { Requirement::Any }
}

pub(super) fn zadd(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([nx, xx, gt, lt, ch, incr], rest) = add_options(args);
    let (pairs @ [_, ..], []) = rest.as_chunks() else { return Err(Reply::syntax_error()) };
    let conflicts = [
        (nx && xx, "XX and NX options at the same time are not compatible"),
        (
            (gt && lt) || (nx && (gt || lt)),
            "GT, LT, and/or NX options at the same time are not compatible",
        ),
        (incr && pairs.len() > 1, "INCR option supports a single increment-element pair"),
    ];
    if let Some((_, message)) = conflicts.into_iter().find(|(applies, _)| *applies) {
        return Err(Reply::error(message));
    }
    let scored = pairs
        .iter()
        .map(|[score, member]| Ok((member, number::float(score)?)))
        .collect::<Outcome<Vec<_>>>()?;
    let set = key.read(SortedSet)?;
    let mut new = BTreeMap::<Bytes, Bytes>::new();
    let mut counted = 0;
    let mut last = None;
    for (member, score) in scored {
        let old = new
            .get(member)
            .cloned()
            .or_else(|| set.get(member))
            .map(|old| number::stored_score(&old));
        let score = old.filter(|_| incr).map_or(score, |old| old + score);
        if old.map_or(xx, |old| nx || (gt && score <= old) || (lt && score >= old)) {
            continue;
        }
        if score.is_nan() {
            return Err(Reply::error("resulting score is not a number (NaN)"));
        }
        last = Some(score);
        counted += usize::from(old != Some(score) && (ch || old.is_none()));
        // In a merged keyspace, rewrite an unchanged score too: another region may be removing the member concurrently.
        if old != Some(score) || key.journal.is_some() {
            new.insert(member.clone(), number::score_text(score));
        }
    }
    assert!(counted == 0 || !new.is_empty(), "only writes count");
    if incr && let Some((member, sum)) = new.pop_first() {
        key.add(Field::new(SortedSet, &member), sum, Range::Decimal)?;
    } else if !new.is_empty() {
        let members: Vec<Bytes> = new.keys().cloned().collect();
        key.upsert(SortedSet, new)?;
        key.note_fields(SortedSet, &members);
    }
    // Unlike a stored score, this reply keeps the sign of a zero.
    let sum = |score| Reply::Double(number::general(score, 17).into());
    Ok(if incr { last.map_or(Reply::Null, sum) } else { Reply::count(counted) })
}

pub(super) fn zincrby(key: &mut Key, args: &[Bytes]) -> Outcome {
    zadd(key, &[&[Bytes::from_static(b"incr")], args].concat())
}

pub(super) fn zscore(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([member], _) = split(args)?;
    Ok(key.read(SortedSet)?.get(member).map_or(Reply::Null, Reply::Double))
}

pub(super) fn zmscore(key: &mut Key, members: &[Bytes]) -> Outcome {
    members.chunks(1).map(|member| zscore(key, member)).collect::<Outcome<_>>().map(Reply::Array)
}

pub(super) fn zrank(key: &Key, args: &[Bytes], from: End) -> Outcome {
    let ([member], _) = split(args)?;
    let set = key.read(SortedSet)?;
    let Some(position) = set.position(member) else { return Ok(Reply::Null) };
    let own = (number::stored_score(&set.entry(position)[1]), position);
    let below = match set.ranking() {
        Some(ranking) => ranking.partition_point(|other| *other < own),
        None => set.scores().filter(|other| *other < own).count(),
    };
    assert!(below < set.len(), "a member is not below itself");
    Ok(Reply::count(if from == End::First { below } else { set.len() - 1 - below }))
}

pub(super) fn zpop(key: &mut Key, args: &[Bytes], end: End) -> Outcome {
    match args {
        [] => Ok(Reply::Array(take(key, end, 1)?.into_flattened())),
        [count] => Ok(Reply::Pairs(take(key, end, pop_count(count)?)?.into_flattened())),
        _ => Err(Reply::syntax_error()),
    }
}

pub(super) fn zmpop(key: &mut Key, args: &[Bytes]) -> Outcome {
    let (name, end, count) = multi_pop_args(args, ["min", "max"])?;
    if !key.exists() {
        return Ok(Reply::NullArray);
    }
    let members = take(key, end, count)?.into_iter().map(|pair| Reply::Array(pair.into()));
    Ok(Reply::Array(vec![Reply::Bulk(name.clone()), Reply::Array(members.collect())]))
}

pub(super) fn zscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    let entries = key.read(SortedSet).map(|set| {
        select_ranks(set.scores().collect(), End::First, ALL)
            .into_iter()
            .map(|position| set.entry(position))
    });
    scan_whole(key, args, entries)
}

fn take(key: &mut Key, end: End, count: usize) -> Outcome<Vec<[Reply; 2]>> {
    let set = key.read(SortedSet)?;
    let positions = select_ranks(set.scores().collect(), end, 0..count);
    let members = positions.iter().map(|position| with_score(set, *position)).collect();
    key.remove(SortedSet, positions).map(|_| members)
}
