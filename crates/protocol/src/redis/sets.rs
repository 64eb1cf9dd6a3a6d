//! Commands for sets.

use bytes::Bytes;

use super::keys::split;
use super::reply::Outcome;
use super::scan::scan_whole;
use super::value::{LENGTH_BYTES, Set};
use super::{Key, Reply};

pub(super) fn sadd(key: &mut Key, members: &[Bytes]) -> Outcome {
    let set = key.read::<Set>()?;
    let new = Set::from_iter(members.iter().filter(|member| !set.contains(*member)).cloned());
    let (added, growth) = (new.len(), new.iter().map(|member| LENGTH_BYTES + member.len()).sum());
    if added > 0 {
        key.edit(growth, |set: &mut Set| set.extend(new))?;
    }
    assert!(key.exists(), "the set has a member");
    // Also those that it has: another region may be removing them.
    key.note_fields(members);
    Ok(Reply::count(added))
}

pub(super) fn srem(key: &mut Key, members: &[Bytes]) -> Outcome {
    let set = key.read::<Set>()?;
    if !members.iter().any(|member| set.contains(member)) {
        return Ok(Reply::Integer(0));
    }
    key.edit(0, |set: &mut Set| {
        Reply::count(members.iter().filter_map(|member| set.take(member)).count())
    })
}

pub(super) fn smembers(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Set(Reply::bulks(key.read::<Set>()?)))
}

pub(super) fn sismember(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([member], _) = split(args)?;
    Ok(Reply::Integer(key.read::<Set>()?.contains(member).into()))
}

pub(super) fn scard(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(key.read::<Set>()?.len()))
}

pub(super) fn sscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    scan_whole(key, args, key.read::<Set>().map(|set| set.iter().map(|member| [member])))
}
