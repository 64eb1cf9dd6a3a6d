//! Session state: for each key, the join of the contexts that the session has received.
//!
//! 1. A session's get or put sends the key's context as `at_least`, and records the context of the reply.
//! 2. The state can be passed to another process or datacenter as a token. Version 1 is shown below; version 2 is in
//!    `compact.rs`.
//!
//! ```text
//! offset size                 all integers little-endian
//!      0    1 version         1
//!      1    4 key count
//!   then per key, in order of (keyspace, key):
//!           1 length of the keyspace's name, and the name
//!           2 length of the key, and the key
//!           4 length of the context, and the context
//!      …    8 xxh3_64 over all bytes before
//! ```
//!
//! Invariants
//! - Keys are never evicted. At [`SESSION_KEYS_MAX`] keys, a request for a new key is rejected before it is sent. Concurrent
//!   requests may still exceed the limit.
//! - Each version has one encoding of a session, and the decoder accepts no other. Its memory is proportional to its input.
//! - In an `lww` keyspace only the newest write is tracked, because older dots would be mistaken for it.

mod compact;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use crate::ids::Name;
use crate::keyspace::Conflict;
use crate::limits::{KEY_BYTES_MAX, SESSION_KEYS_MAX};
use crate::version::{Context, Dot, Timestamp};

/// Version byte of the token.
const TOKEN_VERSION: u8 = 1;

/// Bytes of the checksum at the end.
const CHECKSUM_BYTES: usize = 8;

/// Contexts by keyspace and key.
type Keys = BTreeMap<(Name, Bytes), Context>;

/// The contexts that a session has observed, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionPast {
    keys: Keys,
}

/// The error returned when a session already tracks [`SESSION_KEYS_MAX`] keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the session knows {SESSION_KEYS_MAX} keys already; begin a new one, or have it forget keys that are not needed"
)]
pub struct SessionFull;

/// An error from decoding a corrupt session token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the session token is damaged ({what}); pass it exactly as it was given out")]
pub struct SessionTokenError {
    /// The first problem found.
    pub what: &'static str,
}

impl SessionPast {
    /// The session's context for a key.
    pub fn of(&self, keyspace: &Name, key: &Bytes) -> Option<&Context> {
        self.keys.get(&(keyspace.clone(), key.clone()))
    }

    /// Checks that the key is already tracked, or that there is room for it.
    ///
    /// # Errors
    /// [`SessionFull`].
    pub fn check_room(&self, keyspace: &Name, key: &Bytes) -> Result<(), SessionFull> {
        let is_full = self.keys.len() >= SESSION_KEYS_MAX && self.of(keyspace, key).is_none();
        if is_full { Err(SessionFull) } else { Ok(()) }
    }

    /// Records the context of a reply, unless it is empty. Does not enforce the key limit: concurrent requests may all have
    /// passed `check_room`, and their results must be kept.
    pub fn note(&mut self, keyspace: &Name, key: &Bytes, (seen, conflict): (&Context, Conflict)) {
        if seen.entries().next().is_none() {
            return;
        }
        let place = (keyspace.clone(), key.clone());
        let known = self.keys.entry(place).or_insert_with(|| seen.clone());
        let is_same_key = known.is_of_key_of(seen);
        match conflict {
            Conflict::Siblings if is_same_key => known.join(seen),
            Conflict::Lww if is_same_key && newest(known) >= newest(seen) => {}
            // Replace the known context: either the reply has a newer `lww` write, or the name now refers to a different
            // keyspace.
            Conflict::Siblings | Conflict::Lww => known.clone_from(seen),
        }
    }

    /// Stops tracking a key, which ends the session's guarantees for it.
    pub fn forget(&mut self, keyspace: &Name, key: &Bytes) {
        self.keys.remove(&(keyspace.clone(), key.clone()));
    }

    /// The number of tracked keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// True if no key is tracked.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The token in version 1, which every release reads.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(TOKEN_VERSION);
        out.put_u32_le(u32::try_from(self.keys.len()).unwrap_or(u32::MAX));
        for ((keyspace, key), context) in &self.keys {
            let (name, context) = (keyspace.as_str().as_bytes(), context.encode());
            assert!(name.len() <= usize::from(u8::MAX) && key.len() <= KEY_BYTES_MAX, "bounded");
            out.put_u8(u8::try_from(name.len()).unwrap_or(u8::MAX));
            out.put_slice(name);
            out.put_u16_le(u16::try_from(key.len()).unwrap_or(u16::MAX));
            out.put_slice(key);
            out.put_u32_le(u32::try_from(context.len()).unwrap_or(u32::MAX));
            out.put_slice(&context);
        }
        with_checksum(out)
    }

    /// The token in version 2, or in version 1 if only that can hold this session.
    pub fn encode_compact(&self) -> Bytes {
        if compact::supports(&self.keys) {
            with_checksum(compact::encode(&self.keys))
        } else {
            self.encode()
        }
    }

    /// Reads a token.
    ///
    /// # Errors
    /// [`SessionTokenError`] for anything but the exact bytes of [`SessionPast::encode`] or [`SessionPast::encode_compact`].
    pub fn decode(bytes: &[u8]) -> Result<Self, SessionTokenError> {
        let split = bytes.len().checked_sub(CHECKSUM_BYTES).ok_or(damaged("it is too short"))?;
        let (mut body, mut sum) = bytes.split_at(split);
        if xxh3_64(body) != sum.get_u64_le() {
            return Err(damaged("its checksum does not match"));
        }
        if body.first() == Some(&compact::VERSION) {
            return compact::decode(body).map(|keys| Self { keys });
        }
        if take(&mut body, 1)? != [TOKEN_VERSION] {
            return Err(damaged("its version is unknown"));
        }
        let count = take(&mut body, 4)?.get_u32_le() as usize;
        let mut past = Self::default();
        for _ in 0..count {
            let (place, context) = take_key(&mut body)?;
            if past.keys.last_key_value().is_some_and(|(last, _)| *last >= place) {
                return Err(damaged("its keys are out of order"));
            }
            past.keys.insert(place, context);
        }
        if body.is_empty() { Ok(past) } else { Err(damaged("bytes after the end")) }
    }
}

fn with_checksum(mut body: BytesMut) -> Bytes {
    body.put_u64_le(xxh3_64(&body));
    body.freeze()
}

fn take_name(body: &mut &[u8]) -> Result<Name, SessionTokenError> {
    let length = usize::from(take(body, 1)?.get_u8());
    let name = std::str::from_utf8(take(body, length)?).ok().and_then(|text| Name::new(text).ok());
    name.ok_or(damaged("a keyspace has no proper name"))
}

fn take_key(body: &mut &[u8]) -> Result<((Name, Bytes), Context), SessionTokenError> {
    let name = take_name(body)?;
    let length = usize::from(take(body, 2)?.get_u16_le());
    if length == 0 || length > KEY_BYTES_MAX {
        return Err(damaged("a key has no proper length"));
    }
    let key = Bytes::copy_from_slice(take(body, length)?);
    let length = take(body, 4)?.get_u32_le() as usize;
    let context = Context::decode_any(take(body, length)?);
    let context = context.map_err(|_| damaged("a context cannot be read"))?;
    if context.entries().next().is_none() {
        return Err(damaged("a context has seen nothing"));
    }
    Ok(((name, key), context))
}

fn take<'a>(body: &mut &'a [u8], length: usize) -> Result<&'a [u8], SessionTokenError> {
    body.split_off(..length).ok_or(damaged("it is cut off"))
}

/// The timestamp and dot of the write that an `lww` context refers to.
fn newest(context: &Context) -> (Timestamp, Option<Dot>) {
    let dots = context.entries().map(|(incarnation, counter)| Dot { incarnation, counter });
    (context.timestamp(), dots.max())
}

const fn damaged(what: &'static str) -> SessionTokenError {
    SessionTokenError { what }
}
