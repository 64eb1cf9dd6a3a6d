//! Commands for strings, counters and HyperLogLogs.

use std::ops::Range;

use bytes::Bytes;

use super::entries::Positions;
use super::keys::{Unit, invalid_expiry, persist, split};
use crate::record::{self, Field};
use crate::types::hyperloglog::Sketch;
use crate::types::reply::Outcome;
use crate::types::value::Value;
use crate::types::{Key, Reply, Requirement, number};

/// Redis's limit for a string. Atoll's own is lower.
const REDIS_BYTES_MAX: usize = 512 << 20;

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct Options<'a> {
    /// `Some(true)` for the option `XX`, and `Some(false)` for `NX`.
    must_exist: Option<bool>,
    returns_old: bool,
    ttl: Option<Ttl>,
    amount: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ttl {
    Set(Unit),
    Keep,
    Persist,
}

pub(super) fn pfadd(key: &mut Key, elements: &[Bytes]) -> Outcome {
    let mut sketch = Sketch::of(key)?;
    let mut has_changed = !key.exists();
    elements.iter().for_each(|element| has_changed |= sketch.add(element));
    if has_changed {
        key.grow_sketch(sketch.encode())?;
    }
    Ok(Reply::Integer(has_changed.into()))
}

/// `PFCOUNT`. Unlike in Redis, the count is not cached in the value, so this is a plain read.
pub(super) fn pfcount(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Integer(Sketch::of(key)?.estimate()))
}

/// `PFMERGE` with only a destination, which creates the key if necessary.
pub(super) fn pfmerge(key: &mut Key, _: &[Bytes]) -> Outcome {
    key.grow_sketch(Sketch::of(key)?.encode()).map(|()| Reply::OK)
}

impl<'a> Options<'a> {
    fn parse(args: &'a [Bytes]) -> Option<Self> {
        let (mut options, mut args) = (Self::default(), args.iter());
        while let Some(name) = args.next() {
            match &*name.to_ascii_lowercase() {
                b"nx" if options.must_exist != Some(true) => options.must_exist = Some(false),
                b"xx" if options.must_exist != Some(false) => options.must_exist = Some(true),
                b"get" => options.returns_old = true,
                name => {
                    let ttl = Ttl::named(name)
                        .filter(|ttl| options.ttl.is_none_or(|earlier| earlier == *ttl))?;
                    if let Ttl::Set(_) = options.ttl.insert(ttl) {
                        options.amount = args.next()?;
                    }
                }
            }
        }
        Some(options)
    }

    fn expiry(&self, key: &Key, command: &str) -> Outcome<Option<i64>> {
        let Some(Ttl::Set(unit)) = self.ttl else { return Ok(None) };
        match number::integer(self.amount)? {
            ..=0 => Err(invalid_expiry(command)),
            amount => unit.expiry(key, amount, command).map(Some),
        }
    }

    fn set(&self, key: &mut Key, value: &Bytes, command: &str) -> Outcome {
        assert!(self.ttl != Some(Ttl::Persist), "only GETEX has that option");
        let expiry = self.expiry(key, command)?;
        let old = self.returns_old.then(|| get(key, &[])).transpose()?;
        if self.must_exist == Some(!key.exists()) {
            return Ok(old.unwrap_or(Reply::Null));
        }
        let value = Value::String(value.clone(), 0);
        if self.ttl == Some(Ttl::Keep) { key.replace(value) } else { key.set(value, expiry) }?;
        Ok(old.unwrap_or(Reply::OK))
    }
}

impl Ttl {
    fn named(name: &[u8]) -> Option<Self> {
        Some(match name {
            b"ex" => Self::Set(Unit::Seconds),
            b"px" => Self::Set(Unit::Millis),
            b"exat" => Self::Set(Unit::AtSeconds),
            b"pxat" => Self::Set(Unit::AtMillis),
            b"keepttl" => Self::Keep,
            b"persist" => Self::Persist,
            _ => return None,
        })
    }
}

/// The guarantee that these `SET` options require.
pub(super) fn requirement_of_set(options: &[Bytes]) -> Requirement {
    match Options::parse(options) {
        Some(Options { returns_old: true, .. }) => Requirement::Serial,
        Some(Options { must_exist: Some(_), .. }) => Requirement::Existence,
        _ => Requirement::Any,
    }
}

pub(super) fn get(key: &mut Key, _: &[Bytes]) -> Outcome {
    key.string().map(Reply::optional)
}

pub(super) fn mget(key: &mut Key, args: &[Bytes]) -> Outcome {
    Ok(Reply::Array(vec![get(key, args).unwrap_or(Reply::Null)]))
}

pub(super) fn set(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([value], options) = split(args)?;
    let options = Options::parse(options).filter(|options| options.ttl != Some(Ttl::Persist));
    options.ok_or_else(Reply::syntax_error)?.set(key, value, "set")
}

pub(super) fn setex(key: &mut Key, args: &[Bytes], unit: Unit, command: &str) -> Outcome {
    let ([amount, value], _) = split(args)?;
    Options { ttl: Some(Ttl::Set(unit)), amount, ..Options::default() }.set(key, value, command)
}

pub(super) fn setnx(key: &mut Key, args: &[Bytes]) -> Outcome {
    if key.exists() { Ok(Reply::Integer(0)) } else { set(key, args).map(|_| Reply::Integer(1)) }
}

pub(super) fn getset(key: &mut Key, args: &[Bytes]) -> Outcome {
    let old = get(key, &[])?;
    set(key, args).map(|_| old)
}

pub(super) fn getdel(key: &mut Key, args: &[Bytes]) -> Outcome {
    let old = get(key, args)?;
    key.delete();
    Ok(old)
}

pub(super) fn getex(key: &mut Key, args: &[Bytes]) -> Outcome {
    let is_valid = |options: &Options<'_>| {
        options.must_exist.is_none() && !options.returns_old && options.ttl != Some(Ttl::Keep)
    };
    let options = Options::parse(args).filter(is_valid).ok_or_else(Reply::syntax_error)?;
    let Some(value) = key.string()?.cloned() else { return Ok(Reply::Null) };
    if let Some(at) = options.expiry(key, "getex")? {
        key.expire(Some(at));
    } else if options.ttl == Some(Ttl::Persist) {
        persist(key, &[])?;
    }
    Ok(Reply::Bulk(value))
}

pub(super) fn strlen(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(key.string()?.map_or(0, Bytes::len)))
}

pub(super) fn append(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([suffix], _) = split(args)?;
    key.replace_bytes([key.string()?.map_or(&[][..], |old| old), suffix].concat())?;
    strlen(key, &[])
}

/// Adds the argument, or 1 without one, times `sign`.
pub(super) fn add(key: &mut Key, args: &[Bytes], sign: i64) -> Outcome {
    assert_eq!(sign.abs(), 1, "it is only a sign");
    let amount = args.first().map_or(Ok(1), |amount| number::integer(amount))?;
    let amount =
        amount.checked_mul(sign).ok_or_else(|| Reply::error("decrement would overflow"))?;
    let sum =
        number::add_integers(key.string()?.map_or(Ok(0), |old| number::integer(old))?, amount)?;
    key.add(Field::STRING, sum.to_string().into(), record::Range::Signed)?;
    Ok(Reply::Integer(sum))
}

pub(super) fn incrbyfloat(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([amount], _) = split(args)?;
    let sum = number::add_floats(key.string()?.map_or(b"0", |old| old), amount)?;
    key.add(Field::STRING, sum.into(), record::Range::Decimal)?;
    get(key, &[])
}

/// `MSETNX` on a single key. Further key-value pairs in `args` can only repeat that key, so the last value is stored.
pub(super) fn msetnx(key: &mut Key, args: &[Bytes]) -> Outcome {
    match args.last_chunk::<1>().filter(|_| args.len() % 2 == 1) {
        Some(value) => setnx(key, value),
        None => Err(Reply::wrong_arity("msetnx")),
    }
}

pub(super) fn getrange(key: &mut Key, args: &[Bytes]) -> Outcome {
    let positions = Positions::parse(args)?;
    let bytes = key.string()?.cloned().unwrap_or_default();
    Ok(Reply::Bulk(match positions {
        Positions(start, end) if end < start && start < 0 => Bytes::new(),
        _ => bytes.slice(clamp(positions, bytes.len())),
    }))
}

pub(super) fn setrange(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([offset, value], _) = split(args)?;
    let offset = usize::try_from(number::integer(offset)?)
        .map_err(|_| Reply::error("offset is out of range"))?;
    if !value.is_empty() {
        let end = offset.saturating_add(value.len());
        let mut bytes = padded(key, end)?;
        bytes.get_mut(offset..end).expect("the string was padded").copy_from_slice(value);
        key.replace_bytes(bytes)?;
    }
    strlen(key, &[])
}

/// A copy of the string, padded with zeros to at least `length` bytes.
pub(super) fn padded(key: &mut Key, length: usize) -> Outcome<Vec<u8>> {
    let mut bytes = key.string()?.map(|bytes| bytes.to_vec()).unwrap_or_default();
    if length > REDIS_BYTES_MAX {
        return Err(Reply::error("string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    key.check_size(length)?;
    bytes.resize(length.max(bytes.len()), 0);
    Ok(bytes)
}

/// Converts inclusive positions to a range within a string. Unlike for a list, a negative end that points before the start of the
/// string is treated as position 0.
pub(super) fn clamp(Positions(start, end): Positions, length: usize) -> Range<usize> {
    Positions(start, end.max(-i64::try_from(length).unwrap_or(i64::MAX))).within(length)
}
