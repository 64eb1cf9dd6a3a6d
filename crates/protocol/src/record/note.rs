//! What transactions store in a serial record beside its cell: a lock on the key, or the decision of one transaction.
//!
//! ```text
//! size                             all integers little-endian
//!    1 kind                        1 lock, 2 decision
//!   16 attempt                     time and incarnation of its term
//!   16 request ID of a lock, or request digest of a decision
//!   then, for a decision:
//!    8 kept until                  microseconds since the Unix epoch
//!    4 result length, and the result
//!    4 cell count
//!    … each key (4 + bytes) and its cell, as in a record, with the counter 0
//! ```
//!
//! Invariant: a note belongs to the accepted round, so a join takes it together with the cell.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::encoding::{decode_cell, encode_cell};
use super::{Cell, Term};
use crate::ids::Incarnation;
use crate::time::WallTime;
use crate::version::Timestamp;

const LOCK: u8 = 1;
const VERDICT: u8 = 2;

/// The hold of one attempt of a transaction on a key. Locks are ordered by the age of their transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lock {
    /// The request ID.
    pub(crate) id: u128,
    /// The term of the transaction's decision key under which this attempt may commit.
    pub attempt: Term,
}

/// The decision of a transaction: the result that all its retries get.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Verdict {
    /// The attempt that has won.
    pub attempt: Term,
    /// Identifies the request, so that its ID is not used for another one.
    pub(crate) digest: u128,
    /// The deadline of the request ID.
    pub(crate) kept_until: WallTime,
    /// The encoded result.
    pub(crate) result: Bytes,
    /// The new cells with their keys, until all of them are written.
    pub cells: Vec<(Bytes, Cell)>,
}

/// The state of a transaction in a serial record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    Lock(Arc<Lock>),
    Verdict(Arc<Verdict>),
}

impl Note {
    pub(crate) fn lock(&self) -> Option<Lock> {
        if let Self::Lock(lock) = self { Some(**lock) } else { None }
    }

    pub(crate) fn verdict(&self) -> Option<&Arc<Verdict>> {
        if let Self::Verdict(verdict) = self { Some(verdict) } else { None }
    }

    pub(super) fn encoded_len(&self) -> usize {
        let mut length = 0;
        self.encode(&mut |part| length += part.len());
        length
    }

    pub(super) fn encode(&self, mut out: &mut dyn FnMut(&[u8])) {
        let (kind, attempt, name) = match self {
            Self::Lock(lock) => (LOCK, lock.attempt, lock.id),
            Self::Verdict(verdict) => (VERDICT, verdict.attempt, verdict.digest),
        };
        out(&[kind]);
        out([attempt.time.0, attempt.incarnation.0].map(u64::to_le_bytes).as_flattened());
        out(&name.to_le_bytes());
        let Self::Verdict(verdict) = self else { return };
        let length = |count: usize| u32::try_from(count).expect("it fits a frame").to_le_bytes();
        out(&verdict.kept_until.as_micros().to_le_bytes());
        out(&length(verdict.result.len()));
        out(&verdict.result);
        out(&length(verdict.cells.len()));
        for (key, cell) in &verdict.cells {
            out(&length(key.len()));
            out(key);
            encode_cell(0, cell, &mut out);
        }
    }

    pub(super) fn decode(bytes: &mut Bytes) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let time = Timestamp(bytes.try_get_u64_le().ok()?);
        let attempt = Term { time, incarnation: Incarnation(bytes.try_get_u64_le().ok()?) };
        let name = bytes.try_get_u128_le().ok()?;
        if kind != VERDICT {
            return (kind == LOCK).then(|| Self::Lock(Arc::new(Lock { id: name, attempt })));
        }
        let kept_until = WallTime::from_micros(bytes.try_get_u64_le().ok()?);
        let result = take_bytes(bytes)?;
        let count = bytes.try_get_u32_le().ok()?;
        let cells = (0..count).map(|_| Some((take_bytes(bytes)?, take_cell(bytes)?)));
        let cells = cells.collect::<Option<_>>()?;
        Some(Self::Verdict(Arc::new(Verdict { attempt, digest: name, kept_until, result, cells })))
    }
}

/// A cell in a message has the bytes that it has in a record.
impl Serialize for Cell {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        encode_cell(0, self, &mut |part| bytes.extend_from_slice(part));
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for Cell {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = Bytes::deserialize(deserializer)?;
        let cell = take_cell(&mut bytes).filter(|_| bytes.is_empty());
        cell.ok_or_else(|| serde::de::Error::custom("a malformed cell"))
    }
}

fn take_bytes(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

fn take_cell(bytes: &mut Bytes) -> Option<Cell> {
    let (counter, cell) = decode_cell(bytes).ok()?;
    (counter == 0 && !cell.body.is_mergeable()).then_some(cell)
}
