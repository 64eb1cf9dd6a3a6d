//! Commands for the bits of a string. Bit 0 is the most significant bit of the first byte.

use std::ops::Range;

use bytes::Bytes;

use super::entries::Positions;
use super::keys::split;
use super::strings::{clamp, padded};
use crate::topology::Right;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

/// An integer within a bitmap.
#[derive(Clone, Copy)]
struct Field {
    offset: usize,
    width: usize,
    /// The lowest value that the field can hold, which is 0 if it is unsigned.
    min: i128,
}

/// What `BITFIELD` does with a field.
#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

pub(super) fn getbit(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([offset], _) = split(args)?;
    let offset = parse_offset(offset, 1)?;
    Ok(Reply::Integer(key.string()?.map_or(0, |bytes| bit(bytes, offset)).into()))
}

pub(super) fn setbit(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([offset, value], _) = split(args)?;
    let field = Field { offset: parse_offset(offset, 1)?, width: 1, min: 0 };
    let Ok(value @ (0 | 1)) = number::integer(value) else {
        return Err(Reply::error("bit is not an integer or out of range"));
    };
    Ok(apply(key, &[(field, Action::Set(value), Overflow::Wrap)])?.pop().unwrap_or(Reply::Null))
}

pub(super) fn bitcount(key: &mut Key, args: &[Bytes]) -> Outcome {
    let Some(bytes) = key.string()? else { return Ok(Reply::Integer(0)) };
    let bits = match args {
        [] => 0..bytes.len() * 8,
        [_, _] | [_, _, _] => match Positions::parse(args)? {
            Positions(start, end) if end < start && start < 0 => 0..0,
            positions => bit_range(positions, parse_unit(args.get(2))?, bytes),
        },
        _ => return Err(Reply::syntax_error()),
    };
    let ones = |bytes: &[u8]| bytes.iter().map(|byte| byte.count_ones() as usize).sum::<usize>();
    let ones_before =
        |end: usize| (end / 8 * 8..end).filter(|offset| bit(bytes, *offset) == 1).count();
    let whole = ones(bytes.get(bits.start / 8..bits.end / 8).unwrap_or_default());
    Ok(Reply::count(whole + ones_before(bits.end) - ones_before(bits.start)))
}

pub(super) fn bitpos(key: &mut Key, args: &[Bytes]) -> Outcome {
    let ([wanted], range) = split(args)?;
    let Ok(wanted @ (0 | 1)) = u8::try_from(number::integer(wanted)?) else {
        return Err(Reply::error("The bit argument must be 1 or 0."));
    };
    let Some(bytes) = key.string()? else { return Ok(Reply::Integer(-i64::from(wanted))) };
    if range.len() > 3 {
        return Err(Reply::syntax_error());
    }
    let start = range.first().map_or(Ok(0), |start| number::integer(start))?;
    let unit = parse_unit(range.get(2))?;
    let end = range.get(1).map(|end| number::integer(end)).transpose()?;
    let bits = bit_range(Positions(start, end.unwrap_or(-1)), unit, bytes);
    let without = if wanted == 1 { 0 } else { u8::MAX };
    let candidates =
        (bits.start / 8..bits.end.div_ceil(8)).filter(|index| bytes.get(*index) != Some(&without));
    let found = candidates
        .flat_map(|index| index * 8..index * 8 + 8)
        .find(|offset| bits.contains(offset) && bit(bytes, *offset) == wanted);
    // If the command gives no end position, a search for 0 treats the string as padded with zeros.
    let padding = (wanted == 0 && end.is_none() && !bits.is_empty()).then_some(bits.end);
    Ok(found.or(padding).map_or(Reply::Integer(-1), Reply::count))
}

/// `BITFIELD`, or `BITFIELD_RO` with [`Right::Read`].
pub(super) fn bitfield(key: &mut Key, mut args: &[Bytes], right: Right) -> Outcome {
    let mut steps = Vec::new();
    let mut overflow = Overflow::Wrap;
    while let Some(name) = args.split_off_first() {
        args = match (&*name.to_ascii_lowercase(), args) {
            (b"overflow", [mode, rest @ ..]) => {
                overflow = match &*mode.to_ascii_lowercase() {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err(Reply::error("Invalid OVERFLOW type specified")),
                };
                rest
            }
            (b"get", [encoding, offset, rest @ ..]) => {
                steps.push((Field::parse(encoding, offset)?, Action::Get, overflow));
                rest
            }
            (name @ (b"set" | b"incrby"), [encoding, offset, value, rest @ ..]) => {
                let action = if name == b"set" { Action::Set } else { Action::Add };
                steps.push((
                    Field::parse(encoding, offset)?,
                    action(number::integer(value)?),
                    overflow,
                ));
                rest
            }
            _ => return Err(Reply::syntax_error()),
        };
    }
    if right == Right::Read && steps.iter().any(|(_, action, _)| !matches!(action, Action::Get)) {
        return Err(Reply::error("BITFIELD_RO only supports the GET subcommand"));
    }
    apply(key, &steps).map(Reply::Array)
}

impl Field {
    fn parse(encoding: &[u8], offset: &[u8]) -> Outcome<Self> {
        let width =
            encoding.get(1..).and_then(|width| usize::try_from(number::integer(width).ok()?).ok());
        let (width, min) = match (encoding.first(), width) {
            (Some(b'i'), Some(width @ 1..=64)) => (width, -1 << (width - 1)),
            (Some(b'u'), Some(width @ 1..=63)) => (width, 0),
            _ => {
                return Err(Reply::error(
                    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let offset = offset
            .strip_prefix(b"#")
            .map_or_else(|| parse_offset(offset, 1), |index| parse_offset(index, width))?;
        Ok(Self { offset, width, min })
    }

    fn bits(self) -> Range<usize> {
        self.offset..self.offset + self.width
    }

    fn wrap(self, value: i128) -> i128 {
        (value - self.min).rem_euclid(1 << self.width) + self.min
    }

    fn read(self, bytes: &[u8]) -> i128 {
        self.wrap(self.bits().fold(0, |value, offset| value << 1 | i128::from(bit(bytes, offset))))
    }

    /// Writes `value` to this bit field. Returns the stored value after overflow handling, or `None` if the write was refused.
    fn write(self, bytes: &mut [u8], value: i128, overflow: Overflow) -> Option<i128> {
        let stored = match overflow {
            Overflow::Wrap => self.wrap(value),
            Overflow::Saturate => value.clamp(self.min, self.wrap(self.min - 1)),
            Overflow::Fail => (self.wrap(value) == value).then_some(value)?,
        };
        for (shift, offset) in self.bits().rev().enumerate() {
            let byte = bytes.get_mut(offset / 8).expect("the string was padded");
            let mask = 0x80 >> (offset % 8);
            *byte = if stored >> shift & 1 == 1 { *byte | mask } else { *byte & !mask };
        }
        debug_assert_eq!(self.read(bytes), stored, "a field reads back");
        Some(stored)
    }
}

fn apply(key: &mut Key, steps: &[(Field, Action, Overflow)]) -> Outcome<Vec<Reply>> {
    let reply = |value: Option<i128>| {
        value.and_then(|value| value.try_into().ok()).map_or(Reply::Null, Reply::Integer)
    };
    let stored = key.string()?.cloned().unwrap_or_default();
    let writes = steps.iter().filter(|(_, action, _)| !matches!(action, Action::Get));
    let Some(length) = writes.map(|(field, ..)| field.bits().end.div_ceil(8)).max() else {
        return Ok(steps.iter().map(|(field, ..)| reply(Some(field.read(&stored)))).collect());
    };
    let mut bytes = padded(key, length)?;
    let mut has_changed = bytes.len() > stored.len();
    let mut replies = Vec::new();
    for &(field, action, overflow) in steps {
        let old = field.read(&bytes);
        replies.push(reply(match action {
            Action::Get => Some(old),
            // Redis reads a negative argument for an unsigned field as a large number.
            Action::Set(value) if field.min == 0 => {
                field.write(&mut bytes, value.cast_unsigned().into(), overflow).map(|_| old)
            }
            Action::Set(value) => field.write(&mut bytes, value.into(), overflow).map(|_| old),
            Action::Add(amount) => field.write(&mut bytes, old + i128::from(amount), overflow),
        }));
        has_changed |= field.read(&bytes) != old;
    }
    if has_changed {
        key.replace_bytes(bytes)?;
    }
    Ok(replies)
}

fn bit(bytes: &[u8], offset: usize) -> u8 {
    bytes.get(offset / 8).map_or(0, |byte| byte >> (7 - offset % 8) & 1)
}

/// An offset in multiples of `scale` bits. Redis's limit is 512 MiB, or 2³² bits.
fn parse_offset(text: &[u8], scale: usize) -> Outcome<usize> {
    let offset = number::integer(text)
        .ok()
        .and_then(|offset| usize::try_from(offset).ok()?.checked_mul(scale));
    offset
        .filter(|offset| u32::try_from(*offset).is_ok())
        .ok_or_else(|| Reply::error("bit offset is not an integer or out of range"))
}

/// Parses the `BYTE` or `BIT` option, and returns the number of bits in that unit.
fn parse_unit(word: Option<&Bytes>) -> Outcome<usize> {
    match word.map(|word| word.to_ascii_lowercase()).as_deref() {
        None | Some(b"byte") => Ok(8),
        Some(b"bit") => Ok(1),
        Some(_) => Err(Reply::syntax_error()),
    }
}

fn bit_range(positions: Positions, unit: usize, bytes: &[u8]) -> Range<usize> {
    let range = clamp(positions, bytes.len() * 8 / unit);
    assert!(range.end * unit <= bytes.len() * 8, "the range is within the string");
    range.start * unit..range.end * unit
}
