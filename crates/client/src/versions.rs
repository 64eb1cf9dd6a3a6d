//! What a get returns: no value, one value, or several that were written concurrently.
//!
//! The context stands inside, so that a put can say `.resolves(&versions)` and the caller need not carry it along.
//!
//! Invariants
//! - `Many` has at least two values, in order of their dots; the node decides what is visible.
//! - Values are slices of the reply, not copies.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_protocol::record::{PIECE_BYTES_MIN, ValueType};
use atoll_protocol::serial::Version;
use atoll_protocol::time::WallTime;
use atoll_protocol::version::{Dot, Timestamp};
use atoll_protocol::wire::{Acknowledged, CellMeta};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::context::Context;

/// What is stored under a key, with the context of having seen it.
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
    /// Nothing, or only deletions.
    None {
        /// Covers the deletions that were seen.
        context: Context,
    },
    /// One value.
    One {
        /// The value.
        value: Value,
        /// Covers it.
        context: Context,
    },
    /// Values that were written without knowledge of each other.
    #[doc(alias = "siblings")]
    #[doc(alias = "conflict")]
    Many {
        /// The values, at least two.
        values: Vec<Value>,
        /// Covers all of them.
        context: Context,
    },
}

/// One value with the facts of its write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    bytes: Bytes,
    meta: CellMeta,
    value_type: ValueType,
}

/// A key has siblings where one value was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the key has {count} values that were written concurrently; merge them, and put the result with the context"
)]
pub struct Siblings {
    /// How many values there are.
    pub count: usize,
}

/// A put that reached its level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    context: Context,
    siblings: u16,
    acked: u16,
    held: u16,
}

/// What a delete did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// There was no value, so nothing was written.
    Nothing {
        /// The context of the read that found nothing.
        context: Context,
    },
    /// A tombstone reached its level.
    Marked(Written),
}

impl Versions {
    /// Takes the tags off the values of a typed read.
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

    /// The version of the value, for a conditional write. `None` if there is no value, or the keyspace is not serial.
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
        let mut values = SmallVec::<[_; 1]>::with_capacity(cells.len());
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
        Some(match values.len() {
            0 => Self::None { context },
            1 => Self::One { value: values.pop()?, context },
            _ => Self::Many { values: values.into_vec(), context },
        })
    }

    /// The context: a put that carries it supersedes everything seen here.
    pub fn context(&self) -> &Context {
        match self {
            Self::None { context } | Self::One { context, .. } | Self::Many { context, .. } => {
                context
            }
        }
    }

    /// All values; more than one are siblings.
    pub fn values(&self) -> &[Value] {
        match self {
            Self::None { .. } => &[],
            Self::One { value, .. } => std::slice::from_ref(value),
            Self::Many { values, .. } => values,
        }
    }

    /// The value, `None` if there is none, or an error if there are siblings.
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
    /// [`Siblings`] if several values were written concurrently: read [`values`](Self::values), merge them, and put the
    /// result with the context.
    pub fn single(&self) -> Result<Option<&Value>, Siblings> {
        match self {
            Self::None { .. } => Ok(None),
            Self::One { value, .. } => Ok(Some(value)),
            Self::Many { values, .. } => Err(Siblings { count: values.len() }),
        }
    }

    /// The bytes of the only value. It is `None` for siblings, too, so it cannot tell whether the key has a value: ask
    /// [`single`](Self::single).
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::One { value, .. } => Some(value.bytes()),
            Self::None { .. } | Self::Many { .. } => None,
        }
    }

    /// True if there may be more siblings than these: those that outgrow an answer come in several. Each context covers what came
    /// with it.
    pub fn may_have_more(&self) -> bool {
        let bytes: usize = self.values().iter().map(|value| value.bytes().len()).sum();
        bytes >= PIECE_BYTES_MIN / 2
    }

    /// True if there is no value.
    pub fn is_none(&self) -> bool {
        matches!(self, Self::None { .. })
    }

    /// True if there are siblings.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Many { .. })
    }
}

impl Value {
    /// Its type, after a read `with_types`. Other reads return only strings, without their flags.
    pub fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// The value itself.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The value as text.
    ///
    /// # Errors
    /// The value is not UTF-8.
    pub fn as_str(&self) -> Result<&str, std::str::Utf8Error> {
        std::str::from_utf8(&self.bytes)
    }

    /// The value itself, taken out.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The write that made it; equal dots mean the same write.
    pub fn dot(&self) -> Dot {
        self.meta.dot
    }

    /// When it was written, as its coordinator's clock said; only a hint.
    pub fn written_at(&self) -> SystemTime {
        let Timestamp(micros) = self.meta.timestamp;
        system_time(micros)
    }

    /// When it expires.
    pub fn expires_at(&self) -> Option<SystemTime> {
        self.meta.expires_at.map(WallTime::as_micros).map(system_time)
    }
}

impl Written {
    /// The version of this write. `None` unless the keyspace is serial.
    pub fn version(&self) -> Option<Version> {
        self.context.version()
    }

    pub(crate) fn new(acknowledged: Acknowledged) -> Self {
        let Acknowledged { context, siblings, acked, held } = acknowledged;
        Self { context: Context::new(context), siblings, acked, held }
    }

    /// Covers this write and what the write's own context covered: pass it to the write that follows. Siblings that were
    /// not read are not covered, and stay.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Different values of the key at the coordinator, this write included; above 1 there are siblings. Nodes of the
    /// first release count deletions and equal values, too.
    pub fn siblings(&self) -> u16 {
        self.siblings
    }

    /// Replicas that hold the write durably.
    pub fn acked(&self) -> u16 {
        self.acked
    }

    /// Fallbacks that hold it durably for replicas that do not; 0 unless the write was sloppy.
    pub fn held(&self) -> u16 {
        self.held
    }
}

impl Deleted {
    /// Covers the deletion, or the read that found nothing.
    pub fn context(&self) -> &Context {
        match self {
            Self::Nothing { context } => context,
            Self::Marked(written) => written.context(),
        }
    }
}

fn system_time(micros: u64) -> SystemTime {
    // A time beyond what the system can represent is shown as the epoch.
    UNIX_EPOCH.checked_add(Duration::from_micros(micros)).unwrap_or(UNIX_EPOCH)
}
