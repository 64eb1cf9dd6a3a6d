//! Version 2 of the session token, which stores each key relative to the keys before it. `docs/internals/formats.md` has the layout.
//!
//! Invariant: a short token cannot decode to an arbitrarily large session, because shared prefixes and keys are bounded.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{Keys, SessionTokenError, damaged, take, take_name};
use crate::ids::{Incarnation, Name};
use crate::limits::{KEY_BYTES_MAX, SESSION_KEYS_MAX, VERSION_ENTRIES_MAX};
use crate::version::{Context, Timestamp};

pub(super) const VERSION: u8 = 2;

/// The longest prefix that a key takes from the previous one.
const SHARED_BYTES_MAX: u8 = 127;

/// Marks the first key of a keyspace. It is written in place of the length of the prefix shared with the previous key.
const NEW_KEYSPACE: u8 = 0xff;

/// Whether `keys` can be encoded as a version 2 token. An empty session cannot, because its token would be shorter than the HTTP
/// API accepts.
pub(super) fn supports(keys: &Keys) -> bool {
    (1..=SESSION_KEYS_MAX).contains(&keys.len()) && !keys.values().any(Context::is_backfill)
}

/// The token without its checksum.
pub(super) fn encode(keys: &Keys) -> BytesMut {
    debug_assert!(supports(keys), "other sessions use version 1");
    let mut out = BytesMut::from(&[VERSION][..]);
    let mut previous: Option<&(Name, Bytes)> = None;
    let mut timestamp: u64 = 0;
    // The index and the previous counter of each incarnation.
    let mut actors: BTreeMap<Incarnation, (usize, u64)> = BTreeMap::new();
    for (place, context) in keys {
        put_key(&mut out, place, previous.replace(place));
        out.put_u64_le(context.token());
        put_delta(&mut out, &mut timestamp, context.timestamp().0);
        put_varint(&mut out, context.entries().count() as u64);
        for (incarnation, counter) in context.entries() {
            let unused = actors.len();
            let (index, last) = actors.entry(incarnation).or_insert((unused, 0));
            put_varint(&mut out, *index as u64);
            if *index == unused {
                out.put_u64_le(incarnation.0);
            }
            put_delta(&mut out, last, counter);
        }
    }
    out
}

/// Reads exactly what [`encode`] writes.
pub(super) fn decode(token: &[u8]) -> Result<Keys, SessionTokenError> {
    let mut body = token;
    let version = take(&mut body, 1)?;
    assert_eq!(version, [VERSION], "the caller has checked the version");
    let mut keys = Keys::new();
    let mut timestamp: u64 = 0;
    let mut actors: Vec<(Incarnation, u64)> = Vec::new();
    while !body.is_empty() && keys.len() < SESSION_KEYS_MAX {
        let place: (Name, Bytes) = take_key(&mut body, keys.keys().next_back())?;
        let mut context = Context::new(take(&mut body, 8)?.get_u64_le());
        context.observe_timestamp(Timestamp(take_delta(&mut body, &mut timestamp)?));
        take_entries(&mut body, &mut actors, &mut context)?;
        keys.insert(place, context);
    }
    if !supports(&keys) || encode(&keys) != token {
        return Err(damaged("its encoding is not canonical"));
    }
    Ok(keys)
}

fn put_key(out: &mut BytesMut, place: &(Name, Bytes), previous: Option<&(Name, Bytes)>) {
    debug_assert!(previous < Some(place), "keys are sorted");
    let (keyspace, key) = place;
    assert!(key.len() <= KEY_BYTES_MAX, "a node has accepted the key");
    let mut shared: usize = 0;
    if let Some((_, before)) = previous.filter(|(name, _)| name == keyspace) {
        let pairs = key.iter().zip(before).take(SHARED_BYTES_MAX.into());
        shared = pairs.take_while(|(own, other)| own == other).count();
        put_varint(out, shared as u64);
    } else {
        out.put_u8(NEW_KEYSPACE);
        out.put_u8(u8::try_from(keyspace.as_str().len()).unwrap_or(u8::MAX));
        out.put_slice(keyspace.as_str().as_bytes());
    }
    put_varint(out, (key.len() - shared) as u64);
    out.put_slice(key.split_at(shared).1);
}

fn take_key(
    body: &mut &[u8],
    previous: Option<&(Name, Bytes)>,
) -> Result<(Name, Bytes), SessionTokenError> {
    let (keyspace, prefix): (Name, &[u8]) = match (take(body, 1)?.get_u8(), previous) {
        (NEW_KEYSPACE, _) => (take_name(body)?, &[]),
        (shared @ ..=SHARED_BYTES_MAX, Some((name, key))) => {
            (name.clone(), take(&mut key.as_ref(), shared.into())?)
        }
        _ => return Err(damaged("a key has an invalid prefix")),
    };
    let length = take_count(body, KEY_BYTES_MAX - prefix.len())?;
    let key: Vec<u8> = [prefix, take(body, length)?].concat();
    if key.is_empty() { Err(damaged("a key is empty")) } else { Ok((keyspace, key.into())) }
}

fn take_entries(
    body: &mut &[u8],
    actors: &mut Vec<(Incarnation, u64)>,
    context: &mut Context,
) -> Result<(), SessionTokenError> {
    let mut previous: Option<Incarnation> = None;
    for _ in 0..take_count(body, VERSION_ENTRIES_MAX)? {
        let index = take_count(body, actors.len())?;
        if index == actors.len() {
            actors.push((Incarnation(take(body, 8)?.get_u64_le()), 0));
        }
        let (incarnation, last) = actors
            .get_mut(index)
            .filter(|(incarnation, _)| previous < Some(*incarnation))
            .ok_or(damaged("its incarnations are out of order"))?;
        previous = Some(*incarnation);
        context.observe(*incarnation, take_delta(body, last)?);
    }
    previous.map(drop).ok_or(damaged("a context is empty"))
}

/// Writes the zigzag-encoded difference from `last`, and updates `last`.
fn put_delta(out: &mut BytesMut, last: &mut u64, value: u64) {
    let delta = value.wrapping_sub(std::mem::replace(last, value)).cast_signed();
    put_varint(out, ((delta << 1) ^ (delta >> 63)).cast_unsigned());
}

fn take_delta(body: &mut &[u8], last: &mut u64) -> Result<u64, SessionTokenError> {
    let zigzag = take_varint(body)?;
    *last = last.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
    Ok(*last)
}

fn take_count(body: &mut &[u8], max: usize) -> Result<usize, SessionTokenError> {
    let count: Option<usize> = take_varint(body)?.try_into().ok();
    count.filter(|count| *count <= max).ok_or(damaged("a number is out of range"))
}

/// Unsigned LEB128.
fn put_varint(out: &mut BytesMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.put_u8(value.to_le_bytes()[0]);
}

fn take_varint(body: &mut &[u8]) -> Result<u64, SessionTokenError> {
    let mut value: u64 = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = take(body, 1)?.get_u8();
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(damaged("a number is out of range"))
}
