//! Commands for sets.

use bytes::Bytes;

use super::entries::{at_least, distinct_positions, pop_count};
use super::keys::split;
use super::scan::scan_whole;
use crate::collections::tree_of;
use crate::record::ValueType::Set;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply};

pub(super) fn sadd(key: &mut Key, members: &[Bytes]) -> Outcome {
    let set = key.read(Set)?;
    let new = members.iter().filter(|member| set.position(member).is_none());
    let added = key.upsert(Set, tree_of(new.map(|member| (member.clone(), Bytes::new()))))?;
    assert!(key.exists(), "the set has a member");
    // Rewrite existing members too: another region may be removing them concurrently.
    key.note_fields(Set, members);
    Ok(Reply::count(added))
}

pub(super) fn smembers(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Set(Reply::bulks(key.read(Set)?.entries().map(|[member, _]| member))))
}

pub(super) fn smismember(key: &mut Key, members: &[Bytes]) -> Outcome {
    let set = key.read(Set)?;
    Ok(Reply::Array(
        members
            .iter()
            .map(|member| Reply::Integer(set.position(member).is_some().into()))
            .collect(),
    ))
}

pub(super) fn spop(key: &mut Key, args: &[Bytes]) -> Outcome {
    let count = match args {
        [] => 1,
        [count] => pop_count(count)?,
        _ => return Err(Reply::syntax_error()),
    };
    let positions = distinct_positions(key, Set, count)?;
    let set = key.read(Set)?;
    let mut members = Reply::bulks(positions.iter().map(|position| set.name(*position)));
    let removed = key.remove(Set, positions)?;
    assert_eq!(removed, members.len(), "no member is returned twice");
    Ok(if args.is_empty() { members.pop().unwrap_or(Reply::Null) } else { Reply::Set(members) })
}

/// `SDIFF`. Commands are limited to one key, so any `others` name that same key, and the difference is then empty.
pub(super) fn sdiff(key: &mut Key, others: &[Bytes]) -> Outcome {
    if others.is_empty() {
        smembers(key, others)
    } else {
        key.read(Set).map(|_| Reply::Set(Vec::new()))
    }
}

pub(super) fn sintercard(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([keys], rest) = split(args)?;
    let options = rest.get(at_least(keys, 1, "numkeys should be greater than 0")?..);
    let options = options
        .ok_or_else(|| Reply::error("Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for option in options.chunks(2) {
        limit = match option {
            [name, limit] if name.eq_ignore_ascii_case(b"limit") => {
                at_least(limit, 0, "LIMIT can't be negative")?
            }
            _ => return Err(Reply::syntax_error()),
        };
    }
    let count = key.read(Set)?.len();
    Ok(Reply::count(if limit == 0 { count } else { count.min(limit) }))
}

pub(super) fn sscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    scan_whole(key, args, key.read(Set).map(|set| set.entries().map(|[member, _]| [member])))
}
