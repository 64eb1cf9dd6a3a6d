//! Cells with a type, flags or a lineage (metadata for merging siblings). A record that has one is encoded in version 2, or in
//! version 3 if a cell has a ledger (metadata for merging counters).
//!
//! ```text
//! offset size
//!      0    1 type      0 string, 1 hash, 2 set, 3 list, 4 sorted set, 255 deleted
//!      1    4 flags     of a string; otherwise 0
//!      5    4 length of the data
//!      9    … data      a string's own bytes, or the elements of a collection (`types/collection.rs`)
//!      …  4+… ledger    after its length, only in a mergeable cell (`ledger/`)
//!      …    … lineage   see `lineage.rs`; may be empty
//! ```

use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::{CellBody, Ledger, Lineage, Record};
use crate::mutants::{Mutant, seeded_bug};
use crate::version::Context;

/// Bytes of a type and its flags.
pub const TAG_BYTES: usize = 1 + 4;

/// The tag of a deletion.
const DELETED: [u8; TAG_BYTES] = [u8::MAX, 0, 0, 0, 0];

/// The data type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ValueType {
    /// Opaque bytes, with the flags of a memcached client.
    String(u32),
    /// A Redis hash.
    Hash,
    /// A Redis set.
    Set,
    /// A Redis list.
    List,
    /// A Redis sorted set.
    SortedSet,
}

/// The content of a [`CellBody::Typed`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypedBody {
    /// `None` for a deletion.
    value_type: Option<ValueType>,
    data: Bytes,
    lineage: Bytes,
    ledger: Option<Bytes>,
}

impl Default for ValueType {
    fn default() -> Self {
        Self::PLAIN
    }
}

impl ValueType {
    /// A string without flags: the default type of a put.
    pub const PLAIN: Self = Self::String(0);

    /// All collection types, in tag order.
    pub const COLLECTIONS: [Self; 4] = [Self::Hash, Self::Set, Self::List, Self::SortedSet];

    /// The name that Redis's `TYPE` returns.
    pub fn name(self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash => "hash",
            Self::Set => "set",
            Self::List => "list",
            Self::SortedSet => "zset",
        }
    }

    /// Returns `true` for every type except strings.
    pub fn is_collection(self) -> bool {
        !matches!(self, Self::String(_))
    }

    /// Prefixes `data` with this type's tag. Typed reads and puts carry values in this form.
    pub fn tagged(self, data: &[u8]) -> Bytes {
        [&self.tag(), data].concat().into()
    }

    /// Splits a tagged value into its type and data. Returns `None` if the tag is invalid.
    pub fn untag(tagged: &Bytes) -> Option<(Self, Bytes)> {
        Some((Self::from_tag(*tagged.first_chunk()?)?, tagged.slice(TAG_BYTES..)))
    }

    pub(crate) fn without_flags(self) -> Self {
        if self.is_collection() { self } else { Self::PLAIN }
    }

    fn tag(self) -> [u8; TAG_BYTES] {
        let (number, flags) = match self {
            Self::String(flags) => (0, flags),
            Self::Hash => (1, 0),
            Self::Set => (2, 0),
            Self::List => (3, 0),
            Self::SortedSet => (4, 0),
        };
        let [a, b, c, d] = flags.to_le_bytes();
        [number, a, b, c, d]
    }

    fn from_tag(tag: [u8; TAG_BYTES]) -> Option<Self> {
        match tag {
            [0, flags @ ..] => Some(Self::String(u32::from_le_bytes(flags))),
            _ => Self::COLLECTIONS.into_iter().find(|candidate| candidate.tag() == tag),
        }
    }
}

impl CellBody {
    /// A value of any type.
    pub fn of_type(value_type: ValueType, data: Bytes) -> Self {
        match value_type {
            ValueType::PLAIN => Self::Value(data),
            _ => Self::Typed(Arc::new(TypedBody {
                value_type: Some(value_type),
                data,
                lineage: Bytes::new(),
                ledger: None,
            })),
        }
    }

    /// A delete made through Atoll's own API in a `siblings` keyspace, from cluster version 3. It stores its context, which
    /// decides whether it also removes a concurrent change of expiry. In every other respect it is a
    /// [`Tombstone`](Self::Tombstone).
    pub fn deletion_of(context: &Context) -> Self {
        if seeded_bug(Mutant::DeletionForgetsContext) {
            return Self::Tombstone;
        }
        let lineage = Lineage::after(context).encode_context();
        Self::Typed(Arc::new(TypedBody {
            value_type: None,
            data: Bytes::new(),
            lineage,
            ledger: None,
        }))
    }

    /// A value or deletion in a merged keyspace.
    pub(crate) fn mergeable(
        value: Option<(ValueType, Bytes)>,
        lineage: &Lineage,
        ledger: &Ledger,
    ) -> Self {
        let (value_type, data) = value.unzip();
        Self::Typed(Arc::new(TypedBody {
            value_type,
            data: data.unwrap_or_default(),
            lineage: lineage.encode(),
            ledger: Some(ledger.encode()),
        }))
    }

    /// Whether this body has the metadata of a merged keyspace.
    pub fn is_mergeable(&self) -> bool {
        self.encoded_ledger().is_some()
    }

    /// Like [`ledger`](Self::ledger), but without the additions.
    pub(crate) fn ledger_head(&self) -> Option<Ledger> {
        Ledger::decode_head(&mut &**self.encoded_ledger()?)
    }

    /// The encoded size of the metadata for merging siblings and counters.
    pub fn metadata_bytes(&self) -> usize {
        let Self::Typed(typed) = self else { return 0 };
        typed.lineage.len() + typed.ledger.as_ref().map_or(0, Bytes::len)
    }

    /// The counter and expiry metadata as stored. The cell's own write is not applied yet, because that needs its dot.
    pub(crate) fn ledger(&self) -> Option<Ledger> {
        let encoded: &Bytes = self.encoded_ledger()?;
        Some(Ledger::decode(encoded).expect("decoding the record has checked its ledgers"))
    }

    pub(super) fn encoded_ledger(&self) -> Option<&Bytes> {
        if let Self::Typed(typed) = self { typed.ledger.as_ref() } else { None }
    }

    /// The same value or deletion, without the metadata for merging siblings and counters.
    pub(crate) fn without_metadata(&self) -> Self {
        self.typed_value()
            .map_or(Self::Tombstone, |(value_type, data)| Self::of_type(value_type, data.clone()))
    }

    /// The type and bytes of its value; `None` for a deletion.
    #[inline]
    pub fn typed_value(&self) -> Option<(ValueType, &Bytes)> {
        match self {
            Self::Value(value) => Some((ValueType::PLAIN, value)),
            Self::Tombstone => None,
            Self::Typed(typed) => Some((typed.value_type?, &typed.data)),
        }
    }

    /// The bytes of its value; `None` for a deletion.
    #[inline]
    pub fn value(&self) -> Option<&Bytes> {
        self.typed_value().map(|(_, data)| data)
    }

    /// Whether this body is a deletion.
    #[inline]
    pub fn is_deletion(&self) -> bool {
        self.typed_value().is_none()
    }

    /// Whether this body repeats the value of an earlier write, to give it another expiry.
    pub fn is_expiry_change(&self) -> bool {
        self.lineage().history.copy_of.is_some()
    }

    /// Decodes the cell's merge metadata. A cell without any counts as having seen no other write and as having written all its
    /// fields.
    pub(crate) fn lineage(&self) -> Lineage {
        match self {
            Self::Typed(typed) => Lineage::decode(typed.lineage.clone()).unwrap_or_default(),
            Self::Value(_) | Self::Tombstone => Lineage::default(),
        }
    }

    /// Attaches the merge metadata `lineage`, unless the body already has some. A deletion that stores only its context gets
    /// `lineage` instead.
    pub(crate) fn or_lineage(self, lineage: &Lineage) -> Self {
        if matches!(&self, Self::Typed(typed) if !typed.lineage.is_empty() && !typed.is_native_deletion())
        {
            return self;
        }
        let (value_type, data) = self.typed_value().unzip();
        let lineage = lineage.encode();
        Self::Typed(Arc::new(TypedBody {
            value_type,
            data: data.cloned().unwrap_or_default(),
            lineage,
            ledger: None,
        }))
    }
}

impl TypedBody {
    pub(super) fn encoded_len(&self) -> usize {
        let ledger: usize = self.ledger.as_ref().map_or(0, |ledger| 4 + ledger.len());
        TAG_BYTES + 4 + self.data.len() + ledger + self.lineage.len()
    }

    pub(super) fn encode(&self, out: &mut impl FnMut(&[u8])) {
        assert!(self.value_type.is_some() || self.data.is_empty(), "a deletion has no data");
        out(&self.value_type.map_or(DELETED, ValueType::tag));
        for part in [&self.data].into_iter().chain(&self.ledger) {
            out(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_le_bytes());
            out(part);
        }
        out(&self.lineage);
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let tag = *bytes.first_chunk()?;
        bytes.advance(TAG_BYTES);
        let length = bytes.try_get_u32_le().ok()? as usize;
        let value_type =
            if (tag, length) == (DELETED, 0) { None } else { Some(ValueType::from_tag(tag)?) };
        (length <= bytes.len()).then(|| Self {
            value_type,
            data: bytes.split_to(length),
            lineage: bytes,
            ledger: None,
        })
    }

    /// Decodes a body with counter metadata. The metadata is validated at once, because ignoring it later would change sums.
    pub(super) fn decode_mergeable(bytes: Bytes) -> Option<Self> {
        let mut body = Self::decode(bytes)?;
        let length = body.lineage.try_get_u32_le().ok()? as usize;
        let ledger: Bytes =
            (length <= body.lineage.len()).then(|| body.lineage.split_to(length))?;
        let is_valid = body.value_type != Some(ValueType::List)
            && Lineage::is_mergeable(&body.lineage)
            && Ledger::is_valid(&ledger);
        is_valid.then_some(Self { ledger: Some(ledger), ..body })
    }

    fn is_native_deletion(&self) -> bool {
        self.value_type.is_none() && Lineage::is_context(&self.lineage)
    }
}

impl Record {
    /// Whether the record has a typed cell other than a [native deletion](CellBody::deletion_of). In such a record, deleted and
    /// expired siblings still affect the merged value.
    pub fn is_typed(&self) -> bool {
        self.cells().any(
            |(_, cell)| matches!(&cell.body, CellBody::Typed(typed) if !typed.is_native_deletion()),
        )
    }

    /// Whether the record has a cell of a merged keyspace. Readers then get one merged value.
    pub fn is_mergeable(&self) -> bool {
        self.cells().any(|(_, cell)| cell.body.is_mergeable())
    }

    /// Whether the record is encoded in version 2 or later.
    pub(super) fn has_typed_body(&self) -> bool {
        self.cells().any(|(_, cell)| matches!(cell.body, CellBody::Typed(_)))
    }
}
