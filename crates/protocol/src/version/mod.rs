//! Causality tracking: dots, contexts and hybrid timestamps.
//!
//! A dot identifies one write: (incarnation, counter). A context is the causal past that a get returns and a put sends back: the
//! highest counter seen of each incarnation. Both come from the dotted version vector in `record`.
//!
//! 1. A get returns the context of the joined record.
//! 2. A put that carries it supersedes every dot that it covers; everything else survives as a sibling.
//! 3. An acknowledged put returns its own context with its new dot, and so never covers what its client has not read
//!    (`record/put.rs`; `actor.rs` has the incarnations that this takes).
//! 4. A context contains its key's token and a checksum, so a corrupt context or one of another key is rejected instead of
//!    discarding unrelated writes.
//!
//! Invariants
//! - A context entry (actor, n) implies that its holder has seen every live dot of that actor up to n.
//! - A timestamp decides only between concurrent writes of an `lww` keyspace; it never discards a sibling.
//!
//! Source: Preguiça et al., "Dotted Version Vectors", 2010; Kulkarni et al., "Logical Physical Clocks", 2014.

mod actor;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::ids::Incarnation;
use crate::limits::VERSION_ENTRIES_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;

pub use actor::{ACTORS_MAX, actors, is_of_life};

/// Version byte of the context encoding.
const CONTEXT_VERSION: u8 = 1;

/// Version byte of a [backfill](Context::backfill) context.
const BACKFILL_VERSION: u8 = 0x81;

/// Bytes before the entries: version, token, timestamp, entry count.
const CONTEXT_HEAD_BYTES: usize = 1 + 8 + 8 + 2;

/// Bytes of one entry: incarnation and counter.
const CONTEXT_ENTRY_BYTES: usize = 8 + 8;

/// Bytes of the checksum at the end.
const CONTEXT_CHECKSUM_BYTES: usize = 4;

/// One write event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The incarnation of the node that made the write.
    pub incarnation: Incarnation,
    /// The write's number. It starts at 1, and increases per incarnation and partition.
    pub counter: u64,
}

impl std::fmt::Display for Dot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.incarnation, self.counter)
    }
}

/// Hybrid-logical timestamp: microseconds since the Unix epoch, pushed forward so that it grows along causality.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The timestamp for a new event: the later of `now` and `seen + 1`.
    #[must_use]
    pub fn next(now: WallTime, seen: Self) -> Self {
        if seen.0 >= now.as_micros() && seeded_bug(Mutant::WallClockOnly) {
            return Self(now.as_micros());
        }
        Self(now.as_micros().max(seen.0.saturating_add(1)))
    }
}

/// A reserved incarnation that is the only entry in the context of a serial key. It tells clients that the context's timestamp is
/// the key's version. Its counter is 0 if the key had no value.
const SERIAL: Incarnation = Incarnation(u64::from_le_bytes(*b"\0serial\0"));

/// The versions of one key that a client has seen. Opaque to clients; see [`Context::encode`] for the encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    token: u64,
    timestamp: Timestamp,
    /// Sorted by incarnation. Three are stored inline, because most keys are written by three replicas.
    entries: SmallVec<(Incarnation, u64), 3>,
    is_backfill: bool,
}

/// An error from decoding a context.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContextError {
    /// Truncated, altered or never a context.
    #[error("the context is damaged ({what}); pass it exactly as a get or put returned it")]
    Damaged {
        /// The first problem found.
        what: &'static str,
    },
    /// A context of another key.
    #[error(
        "the context belongs to another key; pass the one that a get or put of this key returned"
    )]
    OtherKey,
}

impl Context {
    /// The context of a serial key whose value has the timestamp `version`.
    pub fn serial(token: u64, version: Timestamp) -> Self {
        let mut context = Self { timestamp: version, ..Self::new(token) };
        context.observe(SERIAL, version.0.max(1));
        context
    }

    /// The context of a serial key without a value, whose last write has the timestamp `version`.
    #[doc(hidden)]
    pub fn serial_missing(token: u64, version: Timestamp) -> Self {
        let mut context = Self { timestamp: version, ..Self::new(token) };
        context.observe(SERIAL, 0);
        context
    }

    /// Whether this is the context of a serial key that had no value. Up to 0.1.4, it showed that only for an unwritten key.
    pub(crate) fn is_serial_missing(&self) -> bool {
        self.is_serial()
            && (self.counter(SERIAL) == Some(0) || self.timestamp == Timestamp::default())
    }

    /// The context of a put that restores a missing value. It covers the same writes, but the put is dated directly after `after`
    /// instead of now. See [`Record::backfill_timestamp`](crate::record::Record::backfill_timestamp).
    #[doc(hidden)]
    #[must_use]
    pub fn backfill(&self, after: Timestamp) -> Self {
        Self { timestamp: after, is_backfill: true, ..self.clone() }
    }

    /// Whether this context was made by [`backfill`](Self::backfill).
    #[doc(hidden)]
    pub fn is_backfill(&self) -> bool {
        self.is_backfill
    }

    /// A copy of this context without the backfill flag, for use in ordinary puts.
    pub(crate) fn to_ordinary(&self) -> Self {
        Self { is_backfill: false, ..self.clone() }
    }

    /// Whether this is the context of a serial key.
    pub fn is_serial(&self) -> bool {
        matches!(self.entries[..], [(SERIAL, _)])
    }

    /// An empty context of the key with `token`: nothing seen.
    pub fn new(token: u64) -> Self {
        Self { token, ..Self::default() }
    }

    /// This context as the result of a read of a merged key. It is never [empty](Self::is_empty): that of a missing key
    /// gets the lowest timestamp.
    #[must_use]
    pub fn into_read(mut self) -> Self {
        if self.is_empty() && !seeded_bug(Mutant::MissingKeyContextEmpty) {
            self.timestamp = Timestamp(1);
        }
        self
    }

    /// Whether it has neither entries nor a timestamp. In a merged keyspace, a put with such a context replaces everything.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.timestamp == Timestamp::default()
    }

    /// Records that every live dot of `incarnation` up to `counter` was seen.
    pub fn observe(&mut self, incarnation: Incarnation, counter: u64) {
        let place = self.entries.partition_point(|(actor, _)| *actor < incarnation);
        match self.entries.get_mut(place) {
            Some((of, seen)) if *of == incarnation => *seen = counter.max(*seen),
            Some(_) | None => self.entries.insert(place, (incarnation, counter)),
        }
    }

    /// Records that a cell of this timestamp was seen.
    pub fn observe_timestamp(&mut self, timestamp: Timestamp) {
        self.timestamp = self.timestamp.max(timestamp);
    }

    /// True if the holder has seen `dot`.
    pub fn covers(&self, dot: Dot) -> bool {
        self.counter(dot.incarnation).is_some_and(|seen| dot.counter <= seen)
    }

    /// Token of the key that it belongs to.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The highest counter seen for `incarnation`.
    pub fn counter(&self, incarnation: Incarnation) -> Option<u64> {
        let place = self.entries.binary_search_by_key(&incarnation, |(actor, _)| *actor).ok()?;
        self.entries.get(place).map(|(_, counter)| *counter)
    }

    /// Greatest timestamp seen.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// Incarnations with the greatest counter seen of each, in order.
    pub fn entries(&self) -> impl Iterator<Item = (Incarnation, u64)> + '_ {
        self.entries.iter().copied()
    }

    /// Merges `other` into this context.
    ///
    /// # Panics
    /// If the contexts are of different keys.
    pub fn join(&mut self, other: &Self) {
        assert_eq!(self.token, other.token, "a context belongs to one key");
        for (incarnation, counter) in other.entries() {
            self.observe(incarnation, counter);
        }
        self.observe_timestamp(other.timestamp);
        debug_assert!(
            other.entries().all(|(incarnation, counter)| self.covers(Dot { incarnation, counter })),
            "a join forgets nothing"
        );
    }

    /// Encodes the context for clients.
    ///
    /// ```text
    /// offset size                all integers little-endian
    ///      0    1 version        1; 0x81 for a backfill
    ///      1    8 token of the key
    ///      9    8 greatest timestamp
    ///     17    2 entry count n
    ///     19 16·n incarnation (8), counter (8), in order of incarnation
    ///      …    4 low half of xxh3_64 over all bytes before
    /// ```
    pub fn encode(&self) -> Bytes {
        assert!(self.entries.len() <= usize::from(u16::MAX), "context counts fit 16 bits");
        let length =
            CONTEXT_HEAD_BYTES + self.entries.len() * CONTEXT_ENTRY_BYTES + CONTEXT_CHECKSUM_BYTES;
        let mut out: Vec<u8> = Vec::with_capacity(length);
        out.put_u8(if self.is_backfill { BACKFILL_VERSION } else { CONTEXT_VERSION });
        out.put_u64_le(self.token);
        out.put_u64_le(self.timestamp.0);
        out.put_u16_le(u16::try_from(self.entries.len()).unwrap_or(u16::MAX));
        for (incarnation, counter) in self.entries() {
            out.put_u64_le(incarnation.0);
            out.put_u64_le(counter);
        }
        let sum = checksum(&out);
        out.put_u32_le(sum);
        debug_assert_eq!(out.len(), length);
        out.into()
    }

    /// True if both are contexts of one key.
    pub fn is_of_key_of(&self, other: &Self) -> bool {
        self.token == other.token
    }

    /// Reads a context and checks that it belongs to the key with `token`.
    ///
    /// # Errors
    /// [`ContextError::Damaged`] for anything but the exact bytes of [`Context::encode`];
    /// [`ContextError::OtherKey`] when it was returned for another key.
    pub fn decode(bytes: &[u8], token: u64) -> Result<Self, ContextError> {
        let context = Self::decode_any(bytes)?;
        if context.token == token { Ok(context) } else { Err(ContextError::OtherKey) }
    }

    /// Decodes a context without checking which key it belongs to.
    ///
    /// # Errors
    /// [`ContextError::Damaged`] for anything but the exact bytes of [`Context::encode`].
    pub fn decode_any(bytes: &[u8]) -> Result<Self, ContextError> {
        let damaged = |what| ContextError::Damaged { what };
        let split = bytes
            .len()
            .checked_sub(CONTEXT_CHECKSUM_BYTES)
            .filter(|&at| at >= CONTEXT_HEAD_BYTES)
            .ok_or(damaged("it is too short"))?;
        let (body, mut sum) = bytes.split_at(split);
        if checksum(body) != sum.get_u32_le() {
            return Err(damaged("its checksum does not match"));
        }
        let mut body = body;
        let version = body.get_u8();
        if !matches!(version, CONTEXT_VERSION | BACKFILL_VERSION) {
            return Err(damaged("its version is unknown"));
        }
        let mut context = Self::new(body.get_u64_le());
        context.is_backfill = version == BACKFILL_VERSION;
        context.timestamp = Timestamp(body.get_u64_le());
        let count = usize::from(body.get_u16_le());
        if count > VERSION_ENTRIES_MAX || body.len() != count * CONTEXT_ENTRY_BYTES {
            return Err(damaged("its length does not match"));
        }
        let mut previous = None;
        for _ in 0..count {
            let incarnation = Incarnation(body.get_u64_le());
            if previous.is_some_and(|before| before >= incarnation) {
                return Err(damaged("its incarnations are out of order"));
            }
            previous = Some(incarnation);
            context.observe(incarnation, body.get_u64_le());
        }
        debug_assert_eq!(context.entries.len(), count);
        Ok(context)
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    // The checksum is deliberately truncated to the low 32 bits of the hash.
    #[expect(clippy::cast_possible_truncation, reason = "the low half is the checksum")]
    let sum = xxh3_64(bytes) as u32;
    sum
}

#[cfg(test)]
mod tests;
