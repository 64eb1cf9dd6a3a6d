//! Ranges of a sorted set. Members are stored in name order, so a range is selected in linear time, and only its members are sorted.
//! Consecutive queries share a ranking instead.

use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;

use super::entries::{End, Positions};
use super::keys::split;
use crate::record::ValueType::SortedSet;
use crate::types::collection::Collection;
use crate::types::reply::Outcome;
use crate::types::score_order::{Scored, by_rank};
use crate::types::{Key, Reply, number};

/// The index range that selects every member of a sorted set.
pub(super) const ALL: Range<usize> = 0..usize::MAX;

/// The kind of a range's bounds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A bound of a lexicographic range: a member, or `-` or `+`, which sort before and after all members.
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

    /// The scores and positions of the members within bounds by score or name.
    fn admitted(&self, set: &Collection) -> impl Iterator<Item = Scored> {
        set.iter().enumerate().filter_map(move |(position, [member, score])| {
            let score = number::stored_score(score);
            let is_admitted = match self {
                Self::Rank(_) => true,
                Self::Score(range) => range.contains(&score),
                Self::Lex(range) => range.contains(&Lex::Member(member)),
            };
            is_admitted.then_some((score, position))
        })
    }

    /// The same in score order, if the set has a ranking in which they are adjacent.
    fn ranked<'s>(&self, set: &'s Collection) -> Option<&'s [Scored]> {
        let ranking = set.ranking()?;
        let score = |member: Option<&Scored>| member.map(|(score, _)| *score);
        match self {
            Self::Rank(_) => Some(ranking),
            Self::Score(range) => {
                Some(between(ranking, |bound, (score, _)| bound_of(bound, range).contains(score)))
            }
            Self::Lex(range) => (score(ranking.first()) == score(ranking.last())).then(|| {
                between(ranking, |bound, (_, position)| {
                    let name = set.name(*position);
                    bound_of(bound, range).contains(&Lex::Member(&name))
                })
            }),
        }
    }

    /// The positions of the members in this range, in score order. `limit` does not apply to a range by index (Redis's rank).
    fn select(&self, set: &Collection, from: End, limit: Range<usize>) -> Vec<usize> {
        let ranks =
            if let Self::Rank(positions) = self { positions.within(set.len()) } else { limit };
        let Some(ranked) = self.ranked(set) else {
            return select_ranks(self.admitted(set).collect(), from, ranks);
        };
        let (members, position) = (ranked.iter(), |(_, position): &Scored| *position);
        match from {
            End::First => members.skip(ranks.start).take(ranks.len()).map(position).collect(),
            End::Last => members.rev().skip(ranks.start).take(ranks.len()).map(position).collect(),
        }
    }
}

/// The range that has only the bound at one `end` of `range`.
fn bound_of<T>(end: End, (min, max): &(Bound<T>, Bound<T>)) -> (Bound<&T>, Bound<&T>) {
    match end {
        End::First => (min.as_ref(), Bound::Unbounded),
        End::Last => (Bound::Unbounded, max.as_ref()),
    }
}

/// The part of `ranking` that `meets` the bounds at both ends.
fn between(ranking: &[Scored], meets: impl Fn(End, &Scored) -> bool) -> &[Scored] {
    let (_, rest) = ranking.split_at(ranking.partition_point(|member| !meets(End::First, member)));
    rest.split_at(rest.partition_point(|member| meets(End::Last, member))).0
}

/// The positions of the `members` with these ranks: indices in score order, counted from one end.
pub(super) fn select_ranks(mut members: Vec<Scored>, from: End, ranks: Range<usize>) -> Vec<usize> {
    assert!(ranks.start <= ranks.end, "a range is not reversed");
    let compare = |left: &Scored, right: &Scored| {
        if from == End::First { by_rank(left, right) } else { by_rank(right, left) }
    };
    if ranks.end < members.len() {
        members.select_nth_unstable_by(ranks.end, compare);
        members.truncate(ranks.end);
    }
    if ranks.start < members.len() {
        members.select_nth_unstable_by(ranks.start, compare);
    }
    let page = members.get_mut(ranks.start..).unwrap_or_default();
    page.sort_unstable_by(compare);
    page.iter().map(|(_, position)| *position).collect()
}

/// A member and its score.
pub(super) fn with_score(set: &Collection, position: usize) -> [Reply; 2] {
    let [member, score] = set.entry(position);
    [Reply::Bulk(member), Reply::Double(score)]
}

pub(super) fn count(key: &Key, args: &[Bytes], by: By) -> Outcome {
    assert!(by != By::Rank, "no command counts ranks");
    let (bounds, set) = (Bounds::parse(by, args)?, key.read(SortedSet)?);
    Ok(Reply::count(bounds.ranked(set).map_or_else(|| bounds.admitted(set).count(), <[_]>::len)))
}

pub(super) fn remove(key: &mut Key, args: &[Bytes], by: By) -> Outcome {
    let positions = Bounds::parse(by, args)?.select(key.read(SortedSet)?, End::First, ALL);
    key.remove(SortedSet, positions).map(Reply::count)
}

/// `ZRANGE`, or with `fixed` an older command that takes no option for the kind of bounds or the direction.
pub(super) fn zrange(key: &Key, args: &[Bytes], fixed: Option<(By, End)>) -> Outcome {
    let (ends, mut options) = split::<2>(args)?;
    let (mut by, mut from) = fixed.unzip();
    let mut has_scores = false;
    let mut offset = 0;
    let mut count = -1;
    while let Some(name) = options.split_off_first() {
        match (&*name.to_ascii_lowercase(), options) {
            (b"withscores", _) => has_scores = true,
            (b"limit", [first, second, rest @ ..]) => {
                offset = number::integer(first)?;
                count = number::integer(second)?;
                options = rest;
            }
            (b"rev", _) if from.is_none() => from = Some(End::Last),
            (b"byscore", _) if by.is_none() => by = Some(By::Score),
            (b"bylex", _) if by.is_none() => by = Some(By::Lex),
            _ => return Err(Reply::syntax_error()),
        }
    }
    let by = by.unwrap_or(By::Rank);
    let from = from.unwrap_or(End::First);
    if by == By::Rank && count != -1 {
        return Err(Reply::error(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    }
    if by == By::Lex && has_scores {
        return Err(Reply::error(
            "syntax error, WITHSCORES not supported in combination with BYLEX",
        ));
    }
    let mut ends = ends.clone();
    if from == End::Last && by != By::Rank {
        ends.reverse();
    }
    let bounds = Bounds::parse(by, &ends)?;
    let set = key.read(SortedSet)?;
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    let page = bounds
        .select(
            set,
            from,
            start..start.saturating_add(usize::try_from(count).unwrap_or(usize::MAX)),
        )
        .into_iter();
    Ok(if has_scores {
        Reply::Pairs(page.flat_map(|position| with_score(set, position)).collect())
    } else {
        Reply::Array(Reply::bulks(page.map(|position| set.name(position))))
    })
}
