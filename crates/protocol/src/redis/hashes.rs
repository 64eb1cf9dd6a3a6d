//! Commands for hashes.

use bytes::Bytes;

use super::keys::split;
use super::scan::scan_whole;
use crate::collections::tree_of;
use crate::record::ValueType::Hash;
use crate::record::{Field, Range};
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

pub(super) fn hset(key: &mut Key, args: &[Bytes], command: &str) -> Outcome {
    let (pairs, []) = args.as_chunks::<2>() else { return Err(Reply::wrong_arity(command)) };
    assert!(!pairs.is_empty(), "the arity was checked");
    let added = key.upsert(Hash, tree_of(pairs.iter().cloned().map(Into::into)))?;
    key.note_fields(Hash, args.iter().step_by(2));
    Ok(Reply::count(added))
}

pub(super) fn hsetnx(key: &mut Key, args: &[Bytes]) -> Outcome {
    if field(key, args)?.is_some() { Ok(Reply::Integer(0)) } else { hset(key, args, "hsetnx") }
}

pub(super) fn hget(key: &mut Key, args: &[Bytes]) -> Outcome {
    Ok(field(key, args)?.map_or(Reply::Null, Reply::Bulk))
}

pub(super) fn hstrlen(key: &mut Key, args: &[Bytes]) -> Outcome {
    Ok(Reply::count(field(key, args)?.map_or(0, |value| value.len())))
}

pub(super) fn hmget(key: &mut Key, fields: &[Bytes]) -> Outcome {
    let hash = key.read(Hash)?;
    Ok(Reply::Array(
        fields.iter().map(|field| hash.get(field).map_or(Reply::Null, Reply::Bulk)).collect(),
    ))
}

pub(super) fn hgetall(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Map(Reply::bulks(key.read(Hash)?.entries().flatten())))
}

pub(super) fn hkeys(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(Reply::bulks(key.read(Hash)?.entries().map(|[field, _]| field))))
}

pub(super) fn hvals(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(Reply::bulks(key.read(Hash)?.entries().map(|[_, value]| value))))
}

pub(super) fn hincrby(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([name, amount], _) = split(args)?;
    let amount = number::integer(amount)?;
    let old = field(key, args)?.map_or(Ok(0), |old| number::integer(&old));
    let sum = number::add_integers(
        old.map_err(|_| Reply::error("hash value is not an integer"))?,
        amount,
    )?;
    key.add(Field::new(Hash, name), sum.to_string().into(), Range::Signed)
        .map(|()| Reply::Integer(sum))
}

pub(super) fn hincrbyfloat(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([name, amount], _) = split(args)?;
    if number::float(amount)?.is_infinite() {
        return Err(Reply::error("value is NaN or Infinity"));
    }
    let old = field(key, args)?.unwrap_or(Bytes::from_static(b"0"));
    number::float(&old).map_err(|_| Reply::error("hash value is not a float"))?;
    let sum = Bytes::from(number::add_floats(&old, amount)?);
    key.add(Field::new(Hash, name), sum.clone(), Range::Decimal).map(|()| Reply::Bulk(sum))
}

pub(super) fn hscan(key: &mut Key, args: &[Bytes]) -> Outcome {
    scan_whole(key, args, key.read(Hash).map(|hash| hash.entries()))
}

/// The value of the field that the first argument names.
fn field(key: &Key, args: &[Bytes]) -> Outcome<Option<Bytes>> {
    let ([name], _) = split(args)?;
    Ok(key.read(Hash)?.get(name))
}
