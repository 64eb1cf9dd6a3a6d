//! Replies, independent of the protocol that carries them.

use std::fmt::Display;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::limits::PAYLOAD_BYTES_MAX;
use crate::time::WallTime;

/// Identifies the error for a value above the size limit. Other nodes match this text, so it must not change.
pub(super) const VALUE_TOO_LARGE: &str = "the value would be too large";

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// A simple string.
    Status(Bytes),
    /// An error, beginning with its code.
    Error(String),
    /// An integer.
    Integer(i64),
    /// A byte string.
    Bulk(Bytes),
    /// A floating-point number, as text.
    Double(Bytes),
    /// The null reply that stands for a missing string.
    Null,
    /// The null reply that stands for a missing array.
    NullArray,
    /// An array.
    Array(Vec<Reply>),
    /// A set; an array in RESP2.
    Set(Vec<Reply>),
    /// Alternating keys and values; an array in RESP2.
    Map(Vec<Reply>),
    /// Alternating members and scores: nested pairs in RESP3, and flat in RESP2.
    Pairs(Vec<Reply>),
    /// The result of a memcached command, a watch or a dump.
    Item(Box<Item>),
    /// The reply of a script that has called `PUBLISH`. It travels only to the client's node, which [takes the messages](Self::take_messages).
    Publishing(Box<Publishing>),
}

/// A script's reply, and the messages to publish once its writes have committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publishing {
    pub(crate) reply: Reply,
    /// Each has a channel and a payload.
    pub(crate) messages: Vec<[Bytes; 2]>,
}

/// A key after an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The result of the operation.
    pub status: ItemStatus,
    /// The value, if the operation returns it.
    pub value: Bytes,
    /// Its memcached flags.
    pub flags: u32,
    /// Its version.
    pub version: u64,
    /// Its expiry.
    pub expires_at: Option<WallTime>,
    /// The seconds until the value expires, or -1 if it never does.
    pub ttl: i64,
}

/// The outcomes that memcached distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemStatus {
    /// The command succeeded.
    Done,
    /// The key has no value.
    NotFound,
    /// The condition of an `add`, `replace`, `append` or `prepend` does not hold.
    NotStored,
    /// The key's version differs from the command's CAS number.
    Exists,
    /// The value to increment or decrement is not a number.
    NotNumeric,
    /// The value would exceed the size limit.
    TooLarge,
}

/// What a command function returns. The error is a [`Reply::Error`].
pub(crate) type Outcome<T = Reply> = Result<T, Reply>;

impl Reply {
    /// `+OK`.
    pub const OK: Self = Self::status("OK");

    /// A simple string.
    pub const fn status(text: &'static str) -> Self {
        Self::Status(Bytes::from_static(text.as_bytes()))
    }

    /// A byte string of any text.
    pub fn text(text: impl Display) -> Self {
        Self::Bulk(text.to_string().into())
    }

    /// An error with the generic code.
    pub fn error(message: impl Display) -> Self {
        Self::Error(format!("ERR {message}"))
    }

    /// Whether this is the error of a command, script or transaction whose value would exceed the size limit.
    pub fn is_value_too_large(&self) -> bool {
        matches!(self, Self::Error(text) if text.contains(VALUE_TOO_LARGE))
    }

    /// The error for options that do not parse.
    pub fn syntax_error() -> Self {
        Self::error("syntax error")
    }

    /// The error for too few or too many arguments.
    pub fn wrong_arity(command: &str) -> Self {
        Self::error(format_args!("wrong number of arguments for '{command}' command"))
    }

    /// An integer reply with `count`.
    pub fn count(count: usize) -> Self {
        Self::Integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// A map with these members.
    pub fn map<'a>(members: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        Self::Map(members.into_iter().flat_map(|(name, value)| [Self::text(name), value]).collect())
    }

    /// The reply of `TIME`.
    pub fn time(now: WallTime) -> Self {
        Self::Array(vec![
            Self::text(now.as_micros() / 1_000_000),
            Self::text(now.as_micros() % 1_000_000),
        ])
    }

    /// An upper bound for its size in memory and in any encoding.
    pub fn size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Status(bytes) | Self::Bulk(bytes) | Self::Double(bytes) => bytes.len(),
                Self::Error(text) => text.len(),
                Self::Integer(_) | Self::Null | Self::NullArray => 0,
                Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Pairs(items) => {
                    items.iter().map(Self::size).sum()
                }
                Self::Item(item) => size_of::<Item>() + item.value.len(),
                Self::Publishing(script) => {
                    let size = |part: &Bytes| size_of::<Bytes>() + part.len();
                    script.reply.size() + script.messages.iter().flatten().map(size).sum::<usize>()
                }
            }
    }

    /// Passes each channel and payload of this script, or of the scripts of this transaction, to `publish`, and leaves their replies.
    pub fn take_messages(&mut self, publish: &mut impl FnMut([Bytes; 2])) {
        match self {
            Self::Array(replies) => replies.iter_mut().for_each(|it| it.take_messages(publish)),
            Self::Publishing(script) => {
                script.messages.drain(..).for_each(publish);
                *self = std::mem::replace(&mut script.reply, Self::Null);
            }
            _ => {}
        }
    }

    /// Stands for a reply that exceeds a memory limit.
    pub fn too_large() -> Self {
        Self::Error("OOM the command ran, but its reply exceeds the memory limit; request less data at once".to_owned())
    }

    pub(super) fn wrong_type() -> Self {
        Self::Error("WRONGTYPE Operation against a key holding the wrong kind of value".to_owned())
    }

    pub(crate) fn optional(value: Option<&Bytes>) -> Self {
        value.cloned().map_or(Self::Null, Self::Bulk)
    }

    pub(crate) fn bulks(values: impl IntoIterator<Item = Bytes>) -> Vec<Self> {
        values.into_iter().map(Self::Bulk).collect()
    }
}

/// `replies` as the payload of a frame. If they do not fit, errors replace the large ones.
pub fn encode_replies(mut replies: Vec<Reply>) -> Bytes {
    let size: usize = replies.iter().map(Reply::size).sum();
    if size > PAYLOAD_BYTES_MAX {
        let share = PAYLOAD_BYTES_MAX / replies.len();
        replies
            .iter_mut()
            .filter(|reply| reply.size() > share)
            .for_each(|reply| *reply = Reply::too_large());
        return codec::encode_payload(&replies).unwrap_or_default();
    }
    codec::encode_payload_with_capacity(&replies, size).unwrap_or_default()
}
