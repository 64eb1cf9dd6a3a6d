//! What snapshots and commands do to keys.

use atoll_protocol::record::ValueType;
use bytes::Bytes;

use crate::error::Stop;

/// Receives the operations of an input in order.
pub(super) type Visit<'a> = dyn FnMut(Event) -> Result<(), Stop> + 'a;

pub(super) enum Event {
    Key(Operation),
    /// Empties one database, or all of them.
    Flush(Option<u64>),
}

/// One change of one key. It counts as one row of the input.
pub(super) struct Operation {
    pub(super) line: u64,
    pub(super) database: u64,
    pub(super) key: Bytes,
    pub(super) change: Change,
}

pub(super) enum Change {
    /// A snapshot entry, which is the first operation on its key.
    Restore(Content, Expiry),
    Set(Content, Expiry, Condition),
    Delete,
    Expire(Expiry, Condition),
    Increment(i64),
    Append(Bytes),
    /// Moves the value to this key.
    Rename(Bytes, Condition),
    /// Applies the change if the key has this value (IFEQ).
    IfEqual(Bytes, Box<Change>),
    /// Applies the change if the key is missing or has another value (IFNE).
    IfNotEqual(Bytes, Box<Change>),
}

/// The value of a key.
pub(super) enum Content {
    String(Vec<u8>),
    Collection(Collection),
    /// Another type, or the result of a command that is not replayed.
    Unsupported {
        /// Continues a sentence that starts with the key.
        reason: String,
        /// What the rejects file shows.
        text: String,
    },
}

/// A collection in Atoll's encoding.
pub(super) struct Collection {
    pub(super) value_type: ValueType,
    pub(super) data: Bytes,
    pub(super) field_ttls: FieldTtls,
}

/// What happened to the TTLs of a hash's fields, which Atoll cannot store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldTtls {
    /// No unexpired field has one.
    None,
    Dropped,
    /// Every field has expired, and so has the key.
    AllExpired,
}

/// An expiry time in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    Never,
    Keep,
    At(i64),
    After(i64),
}

/// The options NX and XX. They refer to the key, or for `EXPIRE` to its expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    IfAbsent,
    IfPresent,
    /// `EXPIRE` with GT.
    IfLater,
    /// `EXPIRE` with LT.
    IfEarlier,
    /// `EXPIRE` with XX and LT.
    IfPresentAndEarlier,
}
