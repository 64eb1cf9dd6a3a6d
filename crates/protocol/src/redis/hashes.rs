//! Commands for hashes.

use bytes::Bytes;

use super::keys::split;
use super::reply::Outcome;
use super::scan::scan_whole;
use super::value::{Hash, LENGTH_BYTES};
use super::{Key, Reply, number};

pub(super) fn hset(key: &mut Key, args: &[Bytes], command: &str) -> Outcome {
    let (pairs, []) = args.as_chunks::<2>() else { return Err(Reply::wrong_arity(command)) };
    assert!(!pairs.is_empty(), "the arity was checked");
    let (hash, new) = (key.read::<Hash>()?, Hash::from_iter(pairs.iter().cloned().map(Into::into)));
    let size = |(field, value): (&Bytes, &Bytes)| 2 * LENGTH_BYTES + field.len() + value.len();
    let replaced = || new.keys().filter_map(|field| hash.get_key_value(field));
    let added = new.len() - replaced().count();
    let growth = new.iter().map(size).sum::<usize>().saturating_sub(replaced().map(size).sum());
    key.edit(growth, |hash: &mut Hash| hash.extend(new))?;
    key.note_fields(args.iter().step_by(2));
    Ok(Reply::count(added))
}

pub(super) fn hsetnx(key: &mut Key, args: &[Bytes]) -> Outcome {
    if field(key, args)?.is_some() { Ok(Reply::Integer(0)) } else { hset(key, args, "hsetnx") }
}

pub(super) fn hget(key: &mut Key, args: &[Bytes]) -> Outcome {
    field(key, args).map(Reply::optional)
}

pub(super) fn hexists(key: &mut Key, args: &[Bytes]) -> Outcome {
    Ok(Reply::Integer(field(key, args)?.is_some().into()))
}

pub(super) fn hmget(key: &mut Key, fields: &[Bytes]) -> Outcome {
    let hash = key.read::<Hash>()?;
    Ok(Reply::Array(fields.iter().map(|field| Reply::optional(hash.get(field))).collect()))
}

pub(super) fn hgetall(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Map(Reply::bulks(key.read::<Hash>()?.iter().flat_map(<[_; 2]>::from))))
}

pub(super) fn hkeys(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(Reply::bulks(key.read::<Hash>()?.keys())))
}

pub(super) fn hvals(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(Reply::bulks(key.read::<Hash>()?.values())))
}

pub(super) fn hlen(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(key.read::<Hash>()?.len()))
}

pub(super) fn hdel(key: &mut Key, fields: &[Bytes]) -> Outcome {
    let hash = key.read::<Hash>()?;
    if !fields.iter().any(|field| hash.contains_key(field)) {
        return Ok(Reply::Integer(0));
    }
    key.edit(0, |hash: &mut Hash| {
        Reply::count(fields.iter().filter_map(|field| hash.remove(field)).count())
    })
}

pub(super) fn hincrby(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([name, amount], _) = split(args)?;
    let amount = number::integer(amount)?;
    let old = field(key, args)?.map_or(Ok(0), |old| number::integer(old));
    let sum = number::add_integers(
        old.map_err(|_| Reply::error("hash value is not an integer"))?,
        amount,
    )?;
    hset(key, &[name.clone(), sum.to_string().into()], "hincrby").map(|_| Reply::Integer(sum))
}

pub(super) fn hscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    scan_whole(key, args, key.read::<Hash>().map(|hash| hash.iter().map(<[_; 2]>::from)))
}

/// The value of the field that the first argument names.
fn field<'a>(key: &'a Key, args: &[Bytes]) -> Outcome<Option<&'a Bytes>> {
    let ([name], _) = split(args)?;
    Ok(key.read::<Hash>()?.get(name))
}
