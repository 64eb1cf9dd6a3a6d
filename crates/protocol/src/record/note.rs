//! What transactions store in a serial record beside its cell: a lock, a claim, or a decision. `docs/internals/formats.md` has the bytes.
//!
//! Invariant: a note belongs to the accepted round, so a join takes it together with the cell.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::encoding::{decode_cell, encode_cell};
use super::{Cell, Term};
use crate::ids::{Incarnation, KeyspaceId, NodeIndex, ReaderId};
use crate::time::WallTime;
use crate::version::Timestamp;

/// The kinds of record version 4, which cluster version 7 writes.
const LOCK_V4: u8 = 1;
const VERDICT_V4: u8 = 2;

/// The kinds of record version 5.
const LOCK: u8 = 3;
const CLAIM: u8 = 4;
const VERDICT: u8 = 5;

/// The flags of a lock or a claim.
const WAITS: u8 = 1;
const CONFIRMED: u8 = 2;

/// The flag of a decision that backups ignore.
const IGNORED: u8 = 1;

/// Identifies one attempt of a group of transactions. Locks are ordered by the age of their IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lock {
    /// The ID that names the decision key: that of a group, or the request ID of a lone transaction.
    pub(crate) id: u128,
    /// The term of the decision key under which this attempt may commit.
    pub attempt: Term,
}

/// A lock with what its waiters need to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Holder {
    /// The attempt.
    pub lock: Lock,
    /// The node that runs it; `None` before cluster version 8.
    pub driver: Option<NodeIndex>,
    /// Whether the attempt waits for the locks of other drivers.
    pub waits: bool,
}

/// The hold of a group on a request ID. Unless the group releases it, the group's decision has that request's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Claim {
    /// The group.
    pub holder: Holder,
    /// The claim and the group's decision are kept at least until then.
    pub(crate) kept_until: WallTime,
    /// Whether it counts for the group's staged decision. It is then kept until that is final.
    pub is_confirmed: bool,
}

/// The result that all retries of one transaction get.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoredResult {
    /// The request ID; zero in version 4, where the decision key names it.
    pub(crate) id: u128,
    /// Identifies the request, so that its ID is not used for another one.
    pub(crate) digest: u128,
    pub(crate) encoded: Bytes,
}

/// The decision of a group of transactions. A group with several keyspaces stores a *part* in each, which has nothing of the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Verdict {
    /// The attempt that has won.
    pub attempt: Term,
    /// Whether it is stored in record version 4, which has exactly one result and no checked keys.
    pub(crate) is_v4: bool,
    /// It is not purged before the deadlines of its request IDs.
    pub(crate) kept_until: WallTime,
    /// How far the group has come in this keyspace.
    pub state: PartState,
    /// The keyspaces of the group in their order, if it has several.
    pub keyspaces: Vec<KeyspaceId>,
    /// The backup programs for which it keeps its keys; `None` if backups can take its writes for plain ones.
    pub readers: Option<Vec<ReaderId>>,
    pub(crate) results: Vec<StoredResult>,
    /// The new cells with their keys, until it is done.
    pub cells: Vec<(Bytes, Cell)>,
    /// The other locked keys, for as long.
    pub checked: Vec<Checked>,
}

/// The state of a [`Verdict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum PartState {
    /// It has committed if all its keys have their confirmed locks, and the IDs of its results their confirmed claims.
    Staged = 0,
    /// It takes the outcome of the part in the nearest earlier keyspace.
    Prepared = 1,
    /// Its cells may be written.
    Committed = 2,
    /// It has committed, and forgotten its keys.
    Done = 3,
}

/// A key that a group has read or checked, but not written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Checked {
    /// The key.
    pub key: Bytes,
    /// The version that the group has found.
    pub version: Timestamp,
    /// That version's cell, for backups.
    pub cell: CheckedCell,
}

/// Where a backup finds the cell of a [`Checked`] key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CheckedCell {
    /// The decision has no readers, or no room for it.
    Omitted,
    /// Here.
    Included(Cell),
    /// In a decision that had committed before this group locked the key, and that backups do not ignore.
    Earlier,
}

/// The state of transactions in a serial record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    Lock(Arc<Holder>),
    /// A lock that counts for a staged decision.
    Confirmed(Arc<Holder>),
    Claim(Arc<Claim>),
    Verdict(Arc<Verdict>),
}

type Out<'a> = &'a mut dyn FnMut(&[u8]);

impl Holder {
    /// The holder of `lock`.
    pub fn new(lock: Lock, driver: Option<NodeIndex>) -> Self {
        Self { lock, driver, waits: false }
    }

    fn encode(&self, kind: u8, flags: u8, out: Out<'_>) {
        encode_head(kind, self.lock.attempt, out);
        out(&self.lock.id.to_le_bytes());
        if let Some(NodeIndex(driver)) = self.driver {
            out(&driver.to_le_bytes());
            out(&[if self.waits { flags | WAITS } else { flags }]);
        }
    }

    /// Also returns whether it is confirmed.
    fn decode(attempt: Term, bytes: &mut Bytes) -> Option<(Self, bool)> {
        let lock = Lock { id: bytes.try_get_u128_le().ok()?, attempt };
        let driver = Some(NodeIndex(bytes.try_get_u16_le().ok()?));
        let flags = bytes.try_get_u8().ok().filter(|flags| *flags <= WAITS | CONFIRMED)?;
        Some((Self { lock, driver, waits: flags & WAITS != 0 }, flags & CONFIRMED != 0))
    }
}

impl Checked {
    /// `key` at `version`.
    pub fn new(key: Bytes, version: Timestamp, cell: CheckedCell) -> Self {
        Self { key, version, cell }
    }

    /// Its cell, if the decision has it.
    pub fn included(&self) -> Option<&Cell> {
        if let CheckedCell::Included(cell) = &self.cell { Some(cell) } else { None }
    }

    fn encode(&self, mut out: Out<'_>) {
        put_bytes(&self.key, out);
        out(&self.version.0.to_le_bytes());
        match &self.cell {
            CheckedCell::Omitted => out(&[0]),
            CheckedCell::Included(cell) => {
                out(&[1]);
                encode_cell(0, cell, &mut out);
            }
            CheckedCell::Earlier => out(&[2]),
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let (key, version) = (take_bytes(bytes)?, Timestamp(bytes.try_get_u64_le().ok()?));
        let cell = match bytes.try_get_u8().ok()? {
            0 => CheckedCell::Omitted,
            1 => CheckedCell::Included(take_cell(bytes)?),
            2 => CheckedCell::Earlier,
            _ => return None,
        };
        Some(Self { key, version, cell })
    }
}

impl Verdict {
    /// This decision, once its keys are unlocked.
    pub(crate) fn done(&self) -> Self {
        Self {
            state: PartState::Done,
            keyspaces: self.keyspaces.clone(),
            readers: self.readers.clone(),
            results: self.results.clone(),
            cells: Vec::new(),
            checked: Vec::new(),
            ..*self
        }
    }

    /// Its bytes in a record.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode(&mut |part| bytes.extend_from_slice(part));
        bytes.into()
    }

    /// Decodes [`to_bytes`](Self::to_bytes).
    pub fn from_bytes(mut bytes: Bytes) -> Option<Arc<Self>> {
        Note::decode(&mut bytes)?.verdict().filter(|_| bytes.is_empty()).cloned()
    }

    /// Whether it keeps any key.
    pub(crate) fn has_keys(&self) -> bool {
        !self.cells.is_empty() || !self.checked.is_empty()
    }

    /// Whether a backup program may still need its keys.
    pub fn has_readers(&self) -> bool {
        self.readers.as_ref().is_some_and(|readers| !readers.is_empty())
    }

    /// The size of the values that it stores.
    pub fn value_bytes(&self) -> usize {
        let checked = self.checked.iter().filter_map(Checked::included);
        self.cells.iter().map(|(_, cell)| cell).chain(checked).map(Cell::value_bytes).sum()
    }

    fn encode(&self, out: Out<'_>) {
        encode_head(VERDICT, self.attempt, out);
        out(&self.kept_until.as_micros().to_le_bytes());
        let readers = self.readers.as_deref().unwrap_or_default();
        let count = |count: usize| u8::try_from(count).expect("both lists are short");
        let flags = if self.readers.is_none() { IGNORED } else { 0 };
        out(&[self.state as u8, flags, count(self.keyspaces.len()), count(readers.len())]);
        self.keyspaces.iter().for_each(|keyspace| out(&keyspace.0.to_le_bytes()));
        readers.iter().for_each(|reader| out(&reader.0.to_le_bytes()));
        out(&length(self.results.len()));
        for StoredResult { id, digest, encoded } in &self.results {
            out([*id, *digest].map(u128::to_le_bytes).as_flattened());
            put_bytes(encoded, out);
        }
        self.encode_cells(out);
        out(&length(self.checked.len()));
        self.checked.iter().for_each(|checked| checked.encode(out));
    }

    fn encode_v4(&self, out: Out<'_>) {
        let [result] = self.results.as_slice() else { unreachable!("version 4 has one result") };
        encode_head(VERDICT_V4, self.attempt, out);
        out(&result.digest.to_le_bytes());
        out(&self.kept_until.as_micros().to_le_bytes());
        put_bytes(&result.encoded, out);
        self.encode_cells(out);
    }

    fn encode_cells(&self, mut out: Out<'_>) {
        out(&length(self.cells.len()));
        for (key, cell) in &self.cells {
            put_bytes(key, out);
            encode_cell(0, cell, &mut out);
        }
    }

    fn decode(attempt: Term, bytes: &mut Bytes) -> Option<Self> {
        let kept_until = take_time(bytes)?;
        let [state, flags, keyspaces, readers] = bytes.try_get_u32_le().ok()?.to_le_bytes();
        let states =
            [PartState::Staged, PartState::Prepared, PartState::Committed, PartState::Done];
        let state = states.into_iter().find(|known| *known as u8 == state)?;
        let keyspaces = take_ids(bytes, keyspaces, KeyspaceId)?;
        let readers = match (flags, readers) {
            (0, count) => Some(take_ids(bytes, count, ReaderId)?),
            (IGNORED, 0) => None,
            _ => return None,
        };
        let results = take_list(bytes, |bytes| {
            let (id, digest) = (bytes.try_get_u128_le().ok()?, bytes.try_get_u128_le().ok()?);
            Some(StoredResult { id, digest, encoded: take_bytes(bytes)? })
        })?;
        let (cells, checked) = (take_cells(bytes)?, take_list(bytes, Checked::decode)?);
        (state != PartState::Done || cells.is_empty() && checked.is_empty()).then_some(Self {
            attempt,
            is_v4: false,
            kept_until,
            state,
            keyspaces,
            readers,
            results,
            cells,
            checked,
        })
    }

    fn decode_v4(attempt: Term, bytes: &mut Bytes) -> Option<Self> {
        let (digest, kept_until) = (bytes.try_get_u128_le().ok()?, take_time(bytes)?);
        let results = vec![StoredResult { id: 0, digest, encoded: take_bytes(bytes)? }];
        let cells = take_cells(bytes)?;
        Some(Self {
            attempt,
            is_v4: true,
            kept_until,
            state: if cells.is_empty() { PartState::Done } else { PartState::Committed },
            keyspaces: Vec::new(),
            readers: Some(Vec::new()),
            results,
            cells,
            checked: Vec::new(),
        })
    }
}

impl Note {
    pub(crate) fn holder(&self) -> Option<Holder> {
        if let Self::Lock(holder) | Self::Confirmed(holder) = self { Some(**holder) } else { None }
    }

    pub(crate) fn lock(&self) -> Option<Lock> {
        Some(self.holder()?.lock)
    }

    pub(crate) fn claim(&self) -> Option<Claim> {
        if let Self::Claim(claim) = self { Some(**claim) } else { None }
    }

    /// The attempt that has this lock or claim.
    pub(crate) fn owner(&self) -> Option<Lock> {
        self.lock().or_else(|| Some(self.claim()?.holder.lock))
    }

    /// Whether it is a lock or a claim that counts for a staged decision.
    pub(crate) fn is_confirmed(&self) -> bool {
        matches!(self, Self::Confirmed(_)) || self.claim().is_some_and(|claim| claim.is_confirmed)
    }

    pub(crate) fn verdict(&self) -> Option<&Arc<Verdict>> {
        if let Self::Verdict(verdict) = self { Some(verdict) } else { None }
    }

    /// The oldest version of a record that can hold it.
    pub(super) fn record_version(&self) -> u8 {
        match self {
            Self::Lock(holder) if holder.driver.is_none() => 4,
            Self::Verdict(verdict) if verdict.is_v4 => 4,
            _ => 5,
        }
    }

    pub(super) fn encoded_len(&self) -> usize {
        let mut length = 0;
        self.encode(&mut |part| length += part.len());
        length
    }

    pub(super) fn encode(&self, out: Out<'_>) {
        match self {
            Self::Lock(holder) => holder.encode(holder.driver.map_or(LOCK_V4, |_| LOCK), 0, out),
            Self::Confirmed(holder) => holder.encode(LOCK, CONFIRMED, out),
            Self::Claim(claim) => {
                claim.holder.encode(CLAIM, if claim.is_confirmed { CONFIRMED } else { 0 }, out);
                out(&claim.kept_until.as_micros().to_le_bytes());
            }
            Self::Verdict(verdict) if verdict.is_v4 => verdict.encode_v4(out),
            Self::Verdict(verdict) => verdict.encode(out),
        }
    }

    pub(super) fn decode(bytes: &mut Bytes) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let time = Timestamp(bytes.try_get_u64_le().ok()?);
        let attempt = Term { time, incarnation: Incarnation(bytes.try_get_u64_le().ok()?) };
        Some(match kind {
            LOCK_V4 => {
                let lock = Lock { id: bytes.try_get_u128_le().ok()?, attempt };
                Self::Lock(Arc::new(Holder::new(lock, None)))
            }
            VERDICT_V4 => Self::Verdict(Arc::new(Verdict::decode_v4(attempt, bytes)?)),
            LOCK => match Holder::decode(attempt, bytes)? {
                (holder, false) => Self::Lock(Arc::new(holder)),
                (holder, true) => Self::Confirmed(Arc::new(holder)),
            },
            CLAIM => {
                let (holder, is_confirmed) = Holder::decode(attempt, bytes)?;
                Self::Claim(Arc::new(Claim { holder, kept_until: take_time(bytes)?, is_confirmed }))
            }
            VERDICT => Self::Verdict(Arc::new(Verdict::decode(attempt, bytes)?)),
            _ => return None,
        })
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

fn take_cells(bytes: &mut Bytes) -> Option<Vec<(Bytes, Cell)>> {
    take_list(bytes, |bytes| Some((take_bytes(bytes)?, take_cell(bytes)?)))
}

fn take_ids<T>(bytes: &mut Bytes, count: u8, id: fn(u64) -> T) -> Option<Vec<T>> {
    (0..count).map(|_| bytes.try_get_u64_le().ok().map(id)).collect()
}

fn take_list<T>(bytes: &mut Bytes, take: fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    (0..bytes.try_get_u32_le().ok()?).map(|_| take(bytes)).collect()
}

fn take_time(bytes: &mut Bytes) -> Option<WallTime> {
    bytes.try_get_u64_le().ok().map(WallTime::from_micros)
}

fn encode_head(kind: u8, attempt: Term, out: Out<'_>) {
    out(&[kind]);
    out([attempt.time.0, attempt.incarnation.0].map(u64::to_le_bytes).as_flattened());
}

fn put_bytes(bytes: &[u8], out: Out<'_>) {
    out(&length(bytes.len()));
    out(bytes);
}

fn length(count: usize) -> [u8; 4] {
    u32::try_from(count).expect("it fits a frame").to_le_bytes()
}
