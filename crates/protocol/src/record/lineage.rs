//! The lineage of a typed cell: what the merge of siblings needs to know about it. `docs/internals/formats.md` has the layout.
//!
//! Version 2 appends [`ExpiryHistory`] to version 1, unless that is empty. The arrays with an item per field stay encoded, so that
//! decoding takes constant time. Version 3, that of a native deletion, ends after the context.

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use super::{Cell, Record, ValueType};
use crate::codec;
use crate::ids::Incarnation;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::{Context, Dot, Timestamp};

/// The size of an encoded [`Origin`]: timestamp, incarnation and counter, 8 bytes each.
pub(crate) const ORIGIN_BYTES: usize = 3 * 8;

/// The size of an encoded index into [`FieldOrigins::writes`].
pub(crate) const INDEX_BYTES: usize = 4;

/// The size of an encoded [`Dot`]: incarnation and counter, 8 bytes each.
const DOT_BYTES: usize = 2 * 8;

/// The tag of [`ExpiryHistory::copy_of`] for an untyped write.
const NATIVE_COPY: u8 = 2;

/// The write that set a value or a field.
pub(crate) type Origin = (Timestamp, Dot);

#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// The causal context of the cell's write: the highest dot that it had seen of each incarnation, sorted.
    pub(crate) seen: Vec<Dot>,
    pub(crate) fields: FieldOrigins,
    pub(crate) history: ExpiryHistory,
}

/// Records which write last set each field of a hash or set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FieldOrigins {
    /// The encoded timestamps and dots of the writes that set the fields.
    pub(crate) writes: Bytes,
    /// An index into `writes` for each field. A missing index, or one past the end, means the cell itself.
    pub(crate) indices: Bytes,
    /// Older concurrent values of fields, each as the field, its value and an index into `writes`.
    pub(crate) hidden: Vec<(Bytes, Bytes, u32)>,
}

/// Metadata that lets a merge distinguish a change of expiry from a write or a removal.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ExpiryHistory {
    /// Present if the cell changed only the expiry: the write whose value it copies.
    pub(crate) copy_of: Option<Origin>,
    /// Whether that write was untyped, so that its deletion may have no merge metadata. Encoded in the tag of `copy_of`.
    #[serde(skip)]
    pub(crate) is_native: bool,
    /// Fields that had expired when the cell was written, latest first. Another region may have renewed them.
    pub(crate) expired: Vec<ExpiredFields>,
}

/// Fields that expired together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ExpiredFields {
    pub(crate) value_type: ValueType,
    pub(crate) expired_at: WallTime,
    pub(crate) data: Bytes,
    pub(crate) origins: FieldOrigins,
}

impl Lineage {
    /// The merge metadata of a cell that is written with `context` and inherits nothing.
    pub(crate) fn after(context: &Context) -> Self {
        let seen = context.entries().map(|(incarnation, counter)| Dot { incarnation, counter });
        Self { seen: seen.collect(), ..Self::default() }
    }

    pub(crate) fn has_seen(&self, dot: Dot) -> bool {
        let next = self.seen.get(self.seen.partition_point(|seen| *seen < dot));
        next.is_some_and(|seen| seen.incarnation == dot.incarnation)
    }

    /// Encodes only the causal context, which is version 3 of the lineage format.
    pub(super) fn encode_context(&self) -> Bytes {
        let mut out = Vec::with_capacity(8 + DOT_BYTES * self.seen.len());
        self.put_context(&mut out);
        out.into()
    }

    /// Whether `encoded` consists only of a causal context, which is version 3 of the lineage format.
    pub(super) fn is_context(mut encoded: &[u8]) -> bool {
        let length = encoded.try_get_u64_le().map(|dots| dots.saturating_mul(DOT_BYTES as u64));
        length.is_ok_and(|length| length == encoded.len() as u64)
    }

    pub(super) fn encode(&self) -> Bytes {
        let FieldOrigins { writes, indices, hidden } = &self.fields;
        let mut out =
            Vec::with_capacity(32 + DOT_BYTES * self.seen.len() + writes.len() + indices.len());
        self.put_context(&mut out);
        put_array(&mut out, writes, ORIGIN_BYTES);
        put_array(&mut out, indices, INDEX_BYTES);
        out.put_u64_le(hidden.len() as u64);
        for (field, value, index) in hidden {
            put_array(&mut out, field, 1);
            put_array(&mut out, value, 1);
            out.put_u32_le(*index);
        }
        if self.history.copy_of.is_some() || !self.history.expired.is_empty() {
            let start = out.len();
            out.put(codec::encode_payload(&self.history).unwrap_or_default());
            if let Some(tag @ 1) = out.get_mut(start)
                && self.history.is_native
            {
                *tag = NATIVE_COPY;
            }
        }
        out.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let dots = take_array(&mut bytes, DOT_BYTES)?;
        let seen = dots.as_chunks::<DOT_BYTES>().0.iter().map(|dot| decode_dot(dot)).collect();
        if bytes.is_empty() {
            return Some(Self { seen, ..Self::default() });
        }
        let writes = take_array(&mut bytes, ORIGIN_BYTES)?;
        let indices = take_array(&mut bytes, INDEX_BYTES)?;
        let mut hidden = Vec::new();
        for _ in 0..bytes.try_get_u64_le().ok()? {
            let field = take_array(&mut bytes, 1)?;
            let value = take_array(&mut bytes, 1)?;
            hidden.push((field, value, bytes.try_get_u32_le().ok()?));
        }
        let history = match bytes.split_first() {
            None => ExpiryHistory::default(),
            Some((&NATIVE_COPY, rest)) => {
                let plain = Bytes::from([&[1], rest].concat());
                ExpiryHistory { is_native: true, ..codec::decode_payload(&plain).ok()? }
            }
            Some(_) => codec::decode_payload(&bytes).ok()?,
        };
        Some(Self { seen, fields: FieldOrigins { writes, indices, hidden }, history })
    }

    /// Whether `encoded` is valid for a cell in a merged keyspace: it has a sorted context, and is not a copy.
    pub(super) fn is_mergeable(encoded: &Bytes) -> bool {
        let is_valid = |Self { seen, history, .. }: Self| {
            seen.is_sorted_by(|left, right| left.incarnation < right.incarnation)
                && history.copy_of.is_none()
        };
        !Self::is_context(encoded) && Self::decode(encoded.clone()).is_some_and(is_valid)
    }

    fn put_context(&self, out: &mut Vec<u8>) {
        debug_assert!(self.seen.is_sorted(), "contexts are sorted");
        out.put_u64_le(self.seen.len() as u64);
        for dot in &self.seen {
            out.put_u64_le(dot.incarnation.0);
            out.put_u64_le(dot.counter);
        }
    }
}

impl FieldOrigins {
    /// The index into `writes` for the field at `position`; `u32::MAX`, which means the cell itself, if none is stored.
    pub(crate) fn index(&self, position: usize) -> u32 {
        self.indices
            .as_chunks()
            .0
            .get(position)
            .map_or(u32::MAX, |bytes| u32::from_le_bytes(*bytes))
    }

    /// The write with this index; `None` for the cell itself.
    pub(crate) fn write(&self, index: u32) -> Option<Origin> {
        let mut bytes = self.writes.as_chunks::<ORIGIN_BYTES>().0.get(index as usize)?.as_slice();
        Some((Timestamp(bytes.get_u64_le()), decode_dot(bytes)))
    }

    /// Appends `origin` to encoded `writes`, and returns its index.
    pub(crate) fn push_write(writes: &mut Vec<u8>, (timestamp, dot): Origin) -> u32 {
        let index = u32::try_from(writes.len() / ORIGIN_BYTES).unwrap_or(u32::MAX);
        writes.put_slice(
            [timestamp.0, dot.incarnation.0, dot.counter].map(u64::to_le_bytes).as_flattened(),
        );
        index
    }
}

impl Record {
    /// Whether `cell` only changed the expiry of a string that a sibling has replaced or deleted.
    pub(crate) fn is_outdated_copy(&self, cell: &Cell) -> bool {
        if self.sibling_count() < 2
            || !matches!(cell.body.typed_value(), Some((ValueType::String(_), _)))
        {
            return false;
        }
        let history = cell.body.lineage().history;
        let Some(origin @ (timestamp, dot)) = history.copy_of else {
            return false;
        };
        let replaces = |sibling: &Cell| {
            let lineage = sibling.body.lineage();
            // A tombstone from before cluster version 3 does not record which writes it had seen.
            let is_later_deletion = history.is_native
                && sibling.body == super::CellBody::Tombstone
                && sibling.timestamp > timestamp;
            is_later_deletion || (lineage.has_seen(dot) && lineage.history.copy_of != Some(origin))
        };
        self.cells().any(|(_, sibling)| replaces(sibling))
            && !seeded_bug(Mutant::ExpiryOutlivesDeletion)
    }
}

fn decode_dot(mut bytes: &[u8]) -> Dot {
    Dot { incarnation: Incarnation(bytes.get_u64_le()), counter: bytes.get_u64_le() }
}

fn put_array(out: &mut Vec<u8>, items: &[u8], item_bytes: usize) {
    assert!(items.len().is_multiple_of(item_bytes), "an array has whole items");
    out.put_u64_le((items.len() / item_bytes) as u64);
    out.put_slice(items);
}

fn take_array(bytes: &mut Bytes, item_bytes: usize) -> Option<Bytes> {
    let length = usize::try_from(bytes.try_get_u64_le().ok()?).ok()?.checked_mul(item_bytes)?;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}
