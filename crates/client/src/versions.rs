//! The results of reads and writes.
//!
//! Results include their context, so a put can use `.resolves(&versions)`.
//!
//! Invariants
//! - `Many` has at least two values, ordered by dot, or in a feed by age. The node decides which are visible.
//! - Values are slices of the reply, not copies.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_protocol::record::{PIECE_BYTES_MIN, ValueType};
use atoll_protocol::serial::Version;
use atoll_protocol::time::WallTime;
use atoll_protocol::version::{Dot, Timestamp};
use atoll_protocol::wire::{Acknowledged, CellMeta};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::collection::Collection;
use crate::context::Context;

/// The result of a read: a key's values and their causal [`Context`].
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// use atoll_client::Versions;
///
/// let found = users.get("u:42").await?;
/// match &found {
///     Versions::None { .. } => {}
///     Versions::One { value, .. } => println!("{:?}", value.bytes()),
///     Versions::Many { values, .. } => {
///         let merged: Vec<u8> = values.iter().flat_map(|v| v.bytes().to_vec()).collect();
///         users.put("u:42", merged).resolves(&found).await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Versions {
    /// The key has no value: it was never written, was deleted or has expired.
    None {
        /// The context, which covers any tombstones that were read.
        context: Context,
    },
    /// The key has exactly one value.
    One {
        /// The value.
        value: Value,
        /// The context that covers the value.
        context: Context,
    },
    /// The key has siblings: values that were written concurrently.
    #[doc(alias = "siblings")]
    #[doc(alias = "conflict")]
    Many {
        /// The values, at least two.
        values: Vec<Value>,
        /// The context that covers all of these values.
        context: Context,
    },
}

/// A value and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    bytes: Bytes,
    meta: CellMeta,
    value_type: ValueType,
}

/// The error returned by [`Versions::single`] when a key has concurrent values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the key has {count} values that were written concurrently; merge them, and put the result with the context"
)]
pub struct Siblings {
    /// The number of values.
    pub count: usize,
}

/// The result of a write that met its consistency level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    context: Context,
    siblings: u16,
    acked: u16,
    held: u16,
}

/// The result of a successful [`Delete`](crate::Delete).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// The key had no value, so nothing was written.
    Nothing {
        /// The context of the read that found nothing.
        context: Context,
    },
    /// A tombstone was written at the requested consistency level.
    Marked(Written),
}

impl Versions {
    /// Strips the type tags from the values of a typed read.
    pub(crate) fn untagged(mut self) -> Option<Self> {
        let values = match &mut self {
            Self::None { .. } => &mut [],
            Self::One { value, .. } => std::slice::from_mut(value),
            Self::Many { values, .. } => values,
        };
        for value in values {
            (value.value_type, value.bytes) = ValueType::untag(&value.bytes)?;
        }
        Some(self)
    }

    /// Returns the value's version, for a conditional write. Returns `None` if the key has no value
    /// or the keyspace is not serial.
    pub fn version(&self) -> Option<Version> {
        self.context().version().filter(|_| !self.is_none())
    }

    /// Cuts a reply's payload into its values; `None` when the lengths do not fill it exactly.
    pub(crate) fn from_reply(
        context: Bytes,
        cells: &[CellMeta],
        mut payload: Bytes,
    ) -> Option<Self> {
        let context = Context::new(context);
        if let &[meta] = cells {
            let is_whole = usize::try_from(meta.length) == Ok(payload.len());
            let value = Value { bytes: payload, meta, value_type: ValueType::PLAIN };
            return is_whole.then_some(Self::One { value, context });
        }
        let mut values = SmallVec::<_, 1>::with_capacity(cells.len());
        for meta in cells {
            let length = usize::try_from(meta.length).ok()?;
            if length > payload.len() {
                return None;
            }
            values.push(Value {
                bytes: payload.split_to(length),
                meta: *meta,
                value_type: ValueType::PLAIN,
            });
        }
        if !payload.is_empty() {
            return None;
        }
        Some(Self::new(context, values))
    }

    /// The values of a feed's state, whose type tags were checked on arrival.
    pub(crate) fn from_tagged(context: Bytes, tagged: Vec<(CellMeta, Bytes)>) -> Self {
        let values = tagged.into_iter().filter_map(|(meta, tagged)| {
            ValueType::untag(&tagged).map(|(value_type, bytes)| Value { bytes, meta, value_type })
        });
        Self::new(Context::new(context), values.collect())
    }

    fn new(context: Context, mut values: SmallVec<Value, 1>) -> Self {
        match values.len() {
            0 => Self::None { context },
            1 => Self::One { value: values.remove(0), context },
            _ => Self::Many { values: values.into_vec(), context },
        }
    }

    /// Returns the causal context. A put with this context replaces all of these values.
    pub fn context(&self) -> &Context {
        match self {
            Self::None { context } | Self::One { context, .. } | Self::Many { context, .. } => {
                context
            }
        }
    }

    /// Returns all values: none, one, or several siblings.
    pub fn values(&self) -> &[Value] {
        match self {
            Self::None { .. } => &[],
            Self::One { value, .. } => std::slice::from_ref(value),
            Self::Many { values, .. } => values,
        }
    }

    /// Returns the key's only value, or `None` if it has no value.
    ///
    /// ```no_run
    /// # async fn show(users: atoll_client::Keyspace) -> Result<(), Box<dyn std::error::Error>> {
    /// match users.get("u:42").await?.single()? {
    ///     Some(value) => println!("{}", value.as_str()?),
    ///     None => println!("no such user"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`Siblings`] if the key has concurrent values. Merge [`values`](Self::values) and
    /// put the result with the context.
    pub fn single(&self) -> Result<Option<&Value>, Siblings> {
        match self {
            Self::None { .. } => Ok(None),
            Self::One { value, .. } => Ok(Some(value)),
            Self::Many { values, .. } => Err(Siblings { count: values.len() }),
        }
    }

    /// Returns the value that was written last, by the coordinators' clocks, or `None` if the key
    /// has no value. Of siblings with the same time, it returns the last.
    pub fn newest(&self) -> Option<&Value> {
        self.values().iter().max_by_key(|value| value.written_at())
    }

    /// Returns the bytes of the key's only value.
    ///
    /// Returns `None` both for a missing key and for siblings. Prefer [`single`](Self::single) or
    /// [`newest`](Self::newest), which distinguish them.
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::One { value, .. } => Some(value.bytes()),
            Self::None { .. } | Self::Many { .. } => None,
        }
    }

    /// Returns `true` if the key may have more siblings than fit in this reply.
    ///
    /// The context covers only the returned values. Resolve them and read again to get the rest.
    pub fn may_have_more(&self) -> bool {
        let bytes: usize = self.values().iter().map(|value| value.bytes().len()).sum();
        bytes >= PIECE_BYTES_MIN / 2
    }

    /// Returns `true` if the key has no value.
    pub fn is_none(&self) -> bool {
        matches!(self, Self::None { .. })
    }

    /// Returns `true` if the key has siblings.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Many { .. })
    }
}

impl Value {
    /// Returns the value's type. Always [`ValueType::PLAIN`], a string without flags, unless the
    /// read used [`with_types`](crate::Get::with_types).
    pub fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// Decodes a Redis collection. Returns `None` for a string, and for malformed data.
    pub fn collection(&self) -> Option<Collection> {
        Collection::decode(self.value_type, &self.bytes)
    }

    /// Returns the value's bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the value as a string slice.
    ///
    /// # Errors
    /// Fails if the value is not valid UTF-8.
    pub fn as_str(&self) -> Result<&str, std::str::Utf8Error> {
        std::str::from_utf8(&self.bytes)
    }

    /// Consumes the value and returns its bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Returns the dot, the unique identifier of the write that created this value.
    pub fn dot(&self) -> Dot {
        self.meta.dot
    }

    /// Returns the approximate write time, according to the coordinator's clock.
    pub fn written_at(&self) -> SystemTime {
        let Timestamp(micros) = self.meta.timestamp;
        system_time(micros)
    }

    /// Returns the expiry time, or `None` if the value has no TTL.
    pub fn expires_at(&self) -> Option<SystemTime> {
        self.meta.expires_at.map(WallTime::as_micros).map(system_time)
    }
}

impl Written {
    /// Returns the version of this write, or `None` unless the keyspace is serial.
    pub fn version(&self) -> Option<Version> {
        self.context.version()
    }

    pub(crate) fn new(acknowledged: Acknowledged) -> Self {
        let Acknowledged { context, siblings, acked, held } = acknowledged;
        Self { context: Context::new(context), siblings, acked, held }
    }

    /// Returns the context to pass to the next write.
    ///
    /// It covers this write and the versions that it replaced. It does not cover unread siblings,
    /// so the next write preserves them.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the number of distinct values of the key on the coordinator, including this write.
    /// More than 1 means that the key has siblings.
    pub fn siblings(&self) -> u16 {
        self.siblings
    }

    /// Returns the number of replicas that acknowledged the write as durable.
    pub fn acked(&self) -> u16 {
        self.acked
    }

    /// Returns the number of fallback nodes that stored the write durably in place of a replica.
    /// Always 0 unless the write was [sloppy](crate::Put::sloppy).
    pub fn held(&self) -> u16 {
        self.held
    }
}

impl Deleted {
    /// Returns the context of the tombstone, or of the read if the key had no value.
    pub fn context(&self) -> &Context {
        match self {
            Self::Nothing { context } => context,
            Self::Marked(written) => written.context(),
        }
    }
}

pub(crate) fn system_time(micros: u64) -> SystemTime {
    // A time beyond what the system can represent is shown as the epoch.
    UNIX_EPOCH.checked_add(Duration::from_micros(micros)).unwrap_or(UNIX_EPOCH)
}

/// The inverse of [`system_time`]. Times before 1970 become 0, and those beyond 64 bits [`WallTime::MAX`].
pub(crate) fn wall_time(time: SystemTime) -> WallTime {
    WallTime::default().after(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}
