//! Commands for sorted sets. They are small, so a range sorts its members when it is read.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;

use super::keys::split;
use super::lists::Positions;
use super::reply::Outcome;
use super::scan::scan_whole;
use super::value::{LENGTH_BYTES, Score, SortedSet};
use super::{Key, Reply, number};

const ADD_OPTIONS: [&[u8]; 6] = [b"nx", b"xx", b"gt", b"lt", b"ch", b"incr"];

/// What the bounds of a range are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A member, or an end of all members.
#[derive(PartialEq, PartialOrd)]
enum Lex<'a> {
    Least,
    Member(&'a [u8]),
    Greatest,
}

enum Bounds<'a> {
    Rank(Positions),
    Score((Bound<f64>, Bound<f64>)),
    Lex((Bound<Lex<'a>>, Bound<Lex<'a>>)),
}

impl<'a> Bounds<'a> {
    fn parse(by: By, args: &'a [Bytes]) -> Outcome<Self> {
        let ([min, max], _) = split(args)?;
        let score = |text: &[u8]| match text {
            [b'(', rest @ ..] => number::float(rest).ok().map(Bound::Excluded),
            _ => number::float(text).ok().map(Bound::Included),
        };
        let lex = |text: &'a [u8]| match text {
            b"-" => Some(Bound::Excluded(Lex::Least)),
            b"+" => Some(Bound::Excluded(Lex::Greatest)),
            [b'(', rest @ ..] => Some(Bound::Excluded(Lex::Member(rest))),
            [b'[', rest @ ..] => Some(Bound::Included(Lex::Member(rest))),
            _ => None,
        };
        match by {
            By::Rank => Positions::parse(args).map(Self::Rank),
            By::Score => score(min)
                .zip(score(max))
                .map(Self::Score)
                .ok_or_else(|| Reply::error("min or max is not a float")),
            By::Lex => lex(min)
                .zip(lex(max))
                .map(Self::Lex)
                .ok_or_else(|| Reply::error("min or max not valid string range item")),
        }
    }

    /// Ranks are applied after sorting.
    fn admits(&self, (member, score): (&Bytes, &Score)) -> bool {
        match self {
            Self::Rank(_) => true,
            Self::Score(range) => range.contains(&score.number),
            Self::Lex(range) => range.contains(&Lex::Member(member)),
        }
    }
}

pub(super) fn zadd(key: &mut Key, args: &[Bytes]) -> Outcome {
    let is_option = |arg: &&Bytes| ADD_OPTIONS.iter().any(|name| arg.eq_ignore_ascii_case(name));
    let (options, rest) = args.split_at(args.iter().take_while(is_option).count());
    let [nx, xx, gt, lt, ch, incr] =
        ADD_OPTIONS.map(|name| options.iter().any(|arg| arg.eq_ignore_ascii_case(name)));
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
    let scored = pairs.iter().map(|[score, member]| Ok((member, number::float(score)?)));
    let (scored, set) = (scored.collect::<Outcome<Vec<_>>>()?, key.read::<SortedSet>()?);
    let (mut new, mut counted, mut last) = (SortedSet::new(), 0, Reply::Null);
    for (member, score) in scored {
        let old = new.get(member).or_else(|| set.get(member)).map(|old| old.number);
        let score = score + old.filter(|_| incr).unwrap_or(0.0);
        if old.map_or(xx, |old| nx || (gt && score <= old) || (lt && score >= old)) {
            continue;
        }
        if score.is_nan() {
            return Err(Reply::error("resulting score is not a number (NaN)"));
        }
        let score = Score::new(score);
        last = Reply::Double(score.text.clone());
        if old != Some(score.number) {
            counted += usize::from(ch || old.is_none());
            new.insert(member.clone(), score);
        }
    }
    assert!(counted == 0 || !new.is_empty(), "only writes count");
    let size =
        |(member, score): (&Bytes, &Score)| 2 * LENGTH_BYTES + member.len() + score.text.len();
    let replaced = new.keys().filter_map(|member| set.get_key_value(member)).map(size).sum();
    if !new.is_empty() {
        key.edit(
            new.iter().map(size).sum::<usize>().saturating_sub(replaced),
            |set: &mut SortedSet| set.extend(new),
        )?;
    }
    Ok(if incr { last } else { Reply::count(counted) })
}

pub(super) fn zrem(key: &mut Key, members: &[Bytes]) -> Outcome {
    let set = key.read::<SortedSet>()?;
    if !members.iter().any(|member| set.contains_key(member)) {
        return Ok(Reply::Integer(0));
    }
    key.edit(0, |set: &mut SortedSet| {
        Reply::count(members.iter().filter_map(|member| set.remove(member)).count())
    })
}

pub(super) fn zscore(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([member], _) = split(args)?;
    Ok(key
        .read::<SortedSet>()?
        .get(member)
        .map_or(Reply::Null, |score| Reply::Double(score.text.clone())))
}

pub(super) fn zcard(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(key.read::<SortedSet>()?.len()))
}

pub(super) fn zcount(key: &mut Key, args: &[Bytes]) -> Outcome {
    Ok(Reply::count(members_by_score(key, args)?.len()))
}

pub(super) fn zremrangebyscore(key: &mut Key, args: &[Bytes]) -> Outcome {
    zrem(key, &members_by_score(key, args)?)
}

/// `ZRANGE`, or with `fixed` an older command that takes no option for the kind of bounds or the direction.
pub(super) fn zrange(key: &mut Key, args: &[Bytes], fixed: Option<By>) -> Outcome {
    let (ends, mut options) = split::<2>(args)?;
    let (mut by, mut is_reversed, mut has_scores, mut offset, mut count) =
        (fixed, false, false, 0, -1);
    while let Some(name) = options.split_off_first() {
        match (&*name.to_ascii_lowercase(), options) {
            (b"withscores", _) => has_scores = true,
            (b"limit", [first, second, rest @ ..]) => {
                (offset, count, options) = (number::integer(first)?, number::integer(second)?, rest)
            }
            (b"rev", _) if fixed.is_none() && !is_reversed => is_reversed = true,
            (b"byscore", _) if by.is_none() => by = Some(By::Score),
            (b"bylex", _) if by.is_none() => by = Some(By::Lex),
            _ => return Err(Reply::syntax_error()),
        }
    }
    if by.is_none() && count != -1 {
        return Err(Reply::error(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    }
    if by == Some(By::Lex) && has_scores {
        return Err(Reply::error(
            "syntax error, WITHSCORES not supported in combination with BYLEX",
        ));
    }
    let mut ends = ends.clone();
    if is_reversed && by.is_some() {
        ends.reverse();
    }
    let bounds = Bounds::parse(by.unwrap_or(By::Rank), &ends)?;
    let mut entries = ranked(key.read::<SortedSet>()?.iter().filter(|entry| bounds.admits(*entry)));
    if is_reversed {
        entries.reverse();
    }
    let [mut skip, mut take] =
        [offset, count].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    if let Bounds::Rank(positions) = bounds {
        let range = positions.within(entries.len());
        (skip, take) = (range.start, range.len());
    }
    let page = entries.into_iter().skip(skip).take(take);
    Ok(match has_scores {
        true => Reply::Pairs(
            page.flat_map(|(member, score)| {
                [Reply::Bulk(member.clone()), Reply::Double(score.text.clone())]
            })
            .collect(),
        ),
        false => Reply::Array(Reply::bulks(page.map(|(member, _)| member))),
    })
}

pub(super) fn zscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    let entries = key.read::<SortedSet>().map(|set| ranked(set.iter()));
    scan_whole(
        key,
        args,
        entries.map(|all| all.into_iter().map(|(member, score)| [member, &score.text])),
    )
}

fn members_by_score(key: &Key, args: &[Bytes]) -> Outcome<Vec<Bytes>> {
    let bounds = Bounds::parse(By::Score, args)?;
    let within = key.read::<SortedSet>()?.iter().filter(|entry| bounds.admits(*entry));
    Ok(within.map(|(member, _)| member.clone()).collect())
}

fn ranked<'a>(
    entries: impl Iterator<Item = (&'a Bytes, &'a Score)>,
) -> Vec<(&'a Bytes, &'a Score)> {
    let mut ranked = Vec::from_iter(entries);
    debug_assert!(
        ranked.is_sorted_by_key(|(member, _)| *member),
        "a stable sort breaks ties by member"
    );
    ranked.sort_by(|(_, left), (_, right)| left.number.total_cmp(&right.number));
    ranked
}
