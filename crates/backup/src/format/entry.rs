//! The content of data objects: entries ordered by token and then by key. Numbers are little-endian.
//!
//! ```text
//! every entry      u16 key length, key, u8 state (0 removed, 1 deleted, 2 live, 3 live with tagged values)
//! in a key list    u64 record digest, u64 size of key and values
//! with values      u32 count; for each: u64 expiry time in microseconds (all bits set: none), u32 length, bytes
//! ```

use atoll_protocol::record::ValueType;
use atoll_protocol::time::WallTime;
use bytes::{Buf, BufMut, Bytes};

use crate::record::{Record, Value, Values, size_of};

const NO_EXPIRY: u64 = u64::MAX;

/// The state of a live key whose values begin with their type and flags.
const TAGGED: u8 = 3;

/// The two copies of a run's entries. An incremental backup reads only the first, and a restore only the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Keys,
    Values,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The cluster has no record any more. This hides the entries of earlier runs.
    Removed = 0,
    /// The record has no value. Its digest is kept, so that it is not fetched again.
    Deleted = 1,
    Live = 2,
}

/// One key in a run.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    pub(crate) state: State,
    /// Zero if it was read from [`Part::Values`].
    pub(crate) digest: u64,
    /// The size of key and values.
    pub(crate) size: u64,
    /// Empty if it was read from [`Part::Keys`].
    pub(crate) values: Values,
}

impl Entry {
    pub(crate) fn removed(key: Bytes) -> Self {
        Self {
            size: key.len() as u64,
            key,
            state: State::Removed,
            digest: 0,
            values: Values::new(),
        }
    }

    pub(crate) fn encode(&self, part: Part, out: &mut Vec<u8>) {
        out.put_uint_le(self.key.len() as u64, 2);
        out.put_slice(&self.key);
        let is_tagged = part == Part::Values
            && self.values.iter().any(|value| value.value_type != ValueType::PLAIN);
        out.put_u8(if is_tagged { TAGGED } else { self.state as u8 });
        if part == Part::Keys {
            out.put_u64_le(self.digest);
            return out.put_u64_le(self.size);
        }
        out.put_uint_le(self.values.len() as u64, 4);
        for Value { bytes, value_type, expires_at } in &self.values {
            let bytes = if is_tagged { &value_type.tagged(bytes) } else { bytes };
            out.put_u64_le(expires_at.map_or(NO_EXPIRY, WallTime::as_micros));
            out.put_uint_le(bytes.len() as u64, 4);
            out.put_slice(bytes);
        }
    }

    /// Takes the first entry off `input`; `None` if it is malformed.
    pub(crate) fn decode(part: Part, input: &mut Bytes) -> Option<Self> {
        let key = take(input.try_get_u16_le().ok()?.into(), input)?;
        let number = input.try_get_u8().ok()?;
        let is_tagged = number == TAGGED;
        let number = if is_tagged { State::Live as u8 } else { number };
        let states = [State::Removed, State::Deleted, State::Live];
        let state = states.into_iter().find(|state| *state as u8 == number)?;
        let mut values = Values::new();
        if part == Part::Keys {
            let (digest, size) = (input.try_get_u64_le().ok()?, input.try_get_u64_le().ok()?);
            return Some(Self { key, state, digest, size, values });
        }
        for _ in 0..input.try_get_u32_le().ok()? {
            let expires_at = Some(input.try_get_u64_le().ok()?)
                .filter(|at| *at != NO_EXPIRY)
                .map(WallTime::from_micros);
            let bytes = take(input.try_get_u32_le().ok()?, input)?;
            let (value_type, bytes) =
                if is_tagged { ValueType::untag(&bytes)? } else { (ValueType::PLAIN, bytes) };
            values.push(Value { bytes, value_type, expires_at });
        }
        Some(Self { size: size_of(&key, &values), key, state, digest: 0, values })
    }
}

impl From<Record> for Entry {
    fn from(Record { key, digest, values, .. }: Record) -> Self {
        let state = if values.is_empty() { State::Deleted } else { State::Live };
        Self { size: size_of(&key, &values), key, state, digest, values }
    }
}

/// Takes `length` bytes off `input`, if it has that many.
fn take(length: u32, input: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(length).ok()?;
    (length <= input.len()).then(|| input.split_to(length))
}
