//! A serial record without its value, which is that of an earlier round: its *base*.
//!
//! ```text
//! offset size                      all integers little-endian
//!      0    1 marker               128, which is no record version
//!      1   24 base                 time, incarnation and counter of its round
//!     25    4 head length
//!     29    … head                 the record, with an empty value
//!           … rest                 only in storage, and optional: the join of the whole records that were merged with it
//! ```
//!
//! An accept request that keeps a large value is sent and stored in this form. A prepare request has only a promise as its head,
//! and its base is the round that the proposer already has.
//!
//! Invariants
//! - [`Record::decode`] refuses an operand, so no reader can take one for a record.
//! - An operand gets its value from exactly its base. Its round never reaches another cell.
//! - Neighbouring entries of a key [join](Operand::join) in any grouping, and a join drops no whole record.

use bytes::{Buf, BufMut, Bytes};

use super::{CellBody, Record, RecordError, RoundId, Term};
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::version::Timestamp;

/// The first byte of an operand.
const MARKER: u8 = 128;

/// Bytes before the head: the marker, the base and a length.
const PREFIX_BYTES: usize = 1 + 3 * 8 + 4;

const MALFORMED: RecordError = RecordError { what: "malformed operand" };

/// A prepare or accept request that refers to an earlier round instead of carrying a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operand {
    base: RoundId,
    head: Record,
}

/// The join of neighbouring entries of a serial key.
struct Joined {
    /// The join of the whole records and of all promises.
    whole: Record,
    /// The latest operand, while it lacks its base and is later than `whole`.
    open: Option<Operand>,
}

impl Operand {
    /// The short form of `offer` for replicas that have the round of `stored`. An accept request has one only if it keeps a value
    /// of more than `bytes_min`.
    pub fn of(offer: &Record, stored: &Record, bytes_min: usize) -> Option<Self> {
        let base = stored.accepted()?;
        let Some((_, new)) = offer.cells().next() else { return Some(Self::on(base, offer)) };
        let (_, old) = stored.cells().next()?;
        let keeps = new.body.value()?.len() > bytes_min && new.body == old.body;
        (keeps && offer.accepted()? > base).then(|| Self::on(base, offer))
    }

    /// `record` without its value, which must be that of the round `base`.
    pub fn on(base: RoundId, record: &Record) -> Self {
        debug_assert!(record.accepted().is_none_or(|round| round > base), "the base is earlier");
        Self { base, head: with_body(record, &CellBody::Value(Bytes::new())) }
    }

    /// Whether `bytes` are an operand, and not a whole record.
    #[inline]
    pub fn is_encoded(bytes: &[u8]) -> bool {
        bytes.first() == Some(&MARKER)
    }

    /// The round that it refers to.
    pub fn base(&self) -> RoundId {
        self.base
    }

    /// The request with an empty value. It decides a vote, but must never be stored as a record.
    pub fn head(&self) -> &Record {
        &self.head
    }

    /// The whole record of an accept request, if `stored` has exactly its base.
    pub fn onto(&self, stored: &Record) -> Option<Record> {
        let (_, cell) = stored.cells().next()?;
        let is_base = stored.accepted() == Some(self.base) || seeded_bug(Mutant::OperandOnAnyBase);
        (is_base && self.head.accepted().is_some()).then(|| with_body(&self.head, &cell.body))
    }

    /// The bytes of this operand.
    pub fn encode(&self) -> Bytes {
        self.encode_with(&[])
    }

    /// Reads a request.
    ///
    /// # Errors
    /// [`RecordError`] for anything that [`encode`](Self::encode) does not produce.
    pub fn decode(mut bytes: Bytes) -> Result<Self, RecordError> {
        let operand = Self::take(&mut bytes)?;
        bytes.is_empty().then_some(operand).ok_or(MALFORMED)
    }

    /// Joins the stored entries of a serial key, oldest first. The result is an operand if the latest round lacks its base.
    ///
    /// # Errors
    /// [`RecordError`] if an entry is neither an operand nor a record of a serial keyspace.
    pub fn join<'a>(entries: impl Iterator<Item = &'a Bytes>) -> Result<Bytes, RecordError> {
        let mut joined = Joined { whole: Record::empty(Conflict::Lww), open: None };
        for entry in entries {
            joined.add(Joined::decode(entry.clone())?);
        }
        Ok(match joined.open {
            None => joined.whole.encode(),
            Some(open) if joined.whole.is_empty() => open.encode(),
            Some(open) => open.encode_with(&joined.whole.encode()),
        })
    }

    /// What a salvage keeps of a stored operand whose base is lost: the whole records beside it, and its term as a promise.
    ///
    /// # Errors
    /// As [`join`](Self::join).
    pub fn without_lost_round(stored: Bytes) -> Result<Record, RecordError> {
        let Joined { mut whole, open } = Joined::decode(stored)?;
        if let Some(term) = open.and_then(|open| open.head.top_term()) {
            whole.join(&Record::promising(term));
        }
        Ok(whole)
    }

    fn encode_with(&self, rest: &[u8]) -> Bytes {
        let (RoundId { term, counter }, head) = (self.base, self.head.encode());
        let mut out = Vec::with_capacity(PREFIX_BYTES + head.len() + rest.len());
        out.put_u8(MARKER);
        out.put_slice(
            [term.time.0, term.incarnation.0, counter].map(u64::to_le_bytes).as_flattened(),
        );
        out.put_u32_le(u32::try_from(head.len()).expect("it fits a frame"));
        out.put_slice(&head);
        out.put_slice(rest);
        out.into()
    }

    fn take(bytes: &mut Bytes) -> Result<Self, RecordError> {
        if bytes.len() < PREFIX_BYTES || bytes.get_u8() != MARKER {
            return Err(MALFORMED);
        }
        let time = Timestamp(bytes.get_u64_le());
        let term = Term { time, incarnation: Incarnation(bytes.get_u64_le()) };
        let base = RoundId { term, counter: bytes.get_u64_le() };
        let length = bytes.get_u32_le() as usize;
        if length > bytes.len() {
            return Err(MALFORMED);
        }
        let head = Record::decode(bytes.split_to(length))?;
        let is_head = head.is_serial()
            && head.accepted().is_none_or(|round| round > base)
            && head.cells().all(|(_, cell)| cell.body == CellBody::Value(Bytes::new()));
        is_head.then_some(Self { base, head }).ok_or(MALFORMED)
    }
}

impl Joined {
    fn decode(mut bytes: Bytes) -> Result<Self, RecordError> {
        let open = Operand::is_encoded(&bytes).then(|| Operand::take(&mut bytes)).transpose()?;
        let has_rest = open.is_none() || !bytes.is_empty();
        let mut whole =
            if has_rest { Record::decode(bytes)? } else { Record::empty(Conflict::Lww) };
        if whole.conflict() != Conflict::Lww {
            return Err(RecordError { what: "an operand beside a record with siblings" });
        }
        if let Some(open) = open.as_ref().filter(|_| !seeded_bug(Mutant::OperandDropsPromise)) {
            whole.join(&open.head.promise_alone());
        }
        Ok(Self { whole, open })
    }

    /// Joins the entries that were written next.
    fn add(&mut self, later: Self) {
        let (older, mut newer) = (self.open.take(), later.open);
        if let (Some(older), Some(newer)) = (&older, &mut newer)
            && older.head.accepted() == Some(newer.base)
        {
            newer.base = older.base;
        }
        // Look for the bases first, because a join keeps only the later of two cells.
        let complete = |open: &Operand| open.onto(&self.whole).or_else(|| open.onto(&later.whole));
        let completed = [&older, &newer].map(|open| open.as_ref().and_then(complete));
        for record in completed.iter().flatten().chain([&later.whole]) {
            self.whole.join(record);
        }
        let latest = newer.into_iter().chain(older).max_by_key(|open| open.head.accepted());
        self.open = latest.filter(|open| open.head.accepted() > self.whole.accepted());
    }
}

fn with_body(record: &Record, body: &CellBody) -> Record {
    let mut record = record.clone();
    for (_, entry) in record.entries.iter_mut() {
        entry.cells.iter_mut().for_each(|(_, cell)| cell.body = body.clone());
    }
    record
}
