//! Extensions: optional tagged fields that follow a message in the meta part of its frame.
//!
//! A receiver skips an unknown extension. If the extension is critical, it refuses the message instead.
//!
//! Invariants
//! - A message without extensions has the bytes of wire format 1.
//! - A client is sent extensions only if its request accepts them.
//! - Tags and error codes are never reused.

use std::num::{NonZeroU16, NonZeroU32, NonZeroU64};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Envelope, ErrorCode, Message};
use crate::codec::{self, CodecError};
use crate::frame::Frame;
use crate::ids::{DcIndex, Epoch, NodeIndex, OperationId};
use crate::keyspace::ExpectedKeyspace;
use crate::limits::{META_BYTES_MAX, PAYLOAD_BYTES_MAX};
use crate::scan::Order;
use crate::tagged::{self, CRITICAL, Reader, Writer};
use crate::time::ExpiryBound;
use crate::topology::difference::KnownTopology;
use crate::trace::TraceContext;

const ACCEPTS_EXTENSIONS: u16 = 1;
const TRACE: u16 = 2;
const ERROR_CODE: u16 = 3;
const EXPECTED_EPOCH: u16 = 4 | CRITICAL;
const ASYNCHRONOUS: u16 = 5;
const DELTA: u16 = 6 | CRITICAL;
const REPLICAS: u16 = 7;
const WAN: u16 = 8;
const IMPAIRED: u16 = 9;
const VERSION_BOUND: u16 = 10;
const STORED_DIGEST: u16 = 11;
const PURGE_AFTER: u16 = 13;
const ACCEPTS_LARGE_REPLY: u16 = 20;
const KNOWN_TOPOLOGY: u16 = 30;
const EXPECTED_KEYSPACE: u16 = 31;
const SHED: u16 = 32;
const RENEWAL: u16 = 33;
const STEP: u16 = 34;
const OTHER_OPERATIONS: u16 = 35;
const SESSION: u16 = 36;
const RENAME_TO: u16 = 37;
const BULK: u16 = 38;
const REVERSE: u16 = 39 | CRITICAL;
const LOOKUP: u16 = 41 | CRITICAL;
const TRANSACTION_STEP: u16 = 42 | CRITICAL;
const EXPIRY_AT_LEAST: u16 = 43;
const CONTENDED: u16 = 47;
const HOLDERS: u16 = 48;
const CHECKED: u16 = 49;
const SILENCE_DIGEST: u16 = 17;

/// The extensions of one message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent flags on the wire")]
pub struct Extensions {
    /// On a client's request: the reply may have extensions.
    pub accepts_extensions: bool,
    /// On a client's request: the reply may be [in the payload](super::large::pack).
    pub accepts_large_reply: bool,
    /// The trace that the message belongs to.
    pub trace: Option<TraceContext>,
    /// On a failure: its code.
    pub error_code: Option<ErrorCode>,
    /// On a change: the topology epoch that it was planned for. A receiver that does not know this extension refuses the message.
    pub expected_epoch: Option<Epoch>,
    /// On a write: no client waits for it, so its acknowledgement may be batched.
    pub is_asynchronous: bool,
    /// On a write: the payload is the difference from a record that the receiver may have. A receiver that does not know this
    /// extension refuses the message.
    pub is_delta: bool,
    /// On a hint: the replicas to forward it to. On the reply: those that have stored it.
    pub replicas: Option<Box<[NodeIndex]>>,
    /// On gossip: the sender's traffic to other datacenters.
    pub wan: Option<Box<WanGossip>>,
    /// On gossip and on a reply to a client: the sender is impaired, for example by a stalled disk, so others should coordinate.
    pub is_impaired: bool,
    /// On records of a serial keyspace: an upper bound for their versions, and for those that the sender has purged.
    pub version_max: Option<NonZeroU64>,
    /// In the first step of a purge round (`Cut`): the sender's `repair.purge_after`, in milliseconds.
    pub purge_after_ms: Option<NonZeroU32>,
    /// On a read between nodes: the [stored digest](crate::get::batch::digest) of the record that the sender knows.
    pub stored_digest: Option<NonZeroU64>,
    /// On gossip: the digest of the list of nodes that the sender has not heard from, sent in place of that list.
    pub silence_digest: Option<NonZeroU64>,
    /// On a request whose reply has a topology: the reply may be a [difference](crate::topology::difference) from this one.
    pub known_topology: Option<Box<KnownTopology>>,
    /// On a write: the keyspace that it was prepared for. It is refused if another one has the name.
    pub expected_keyspace: Option<ExpectedKeyspace>,
    /// On a client's request: how many requests for this node the SDK has refused since it sent the previous one.
    pub shed: Option<NonZeroU32>,
    /// On a client's request: it renews or releases a lease.
    pub is_renewal: bool,
    /// On a client's request: it is one half of a read-then-write operation, which admission control treats as a unit.
    pub is_step: bool,
    /// On an acknowledgement or a vote: more operations with the same outcome.
    pub other_operations: Option<Box<[OperationId]>>,
    /// On an addition or edit: the session's context for the key. The edit applies to a value that includes those writes.
    pub session: Option<Box<[u8]>>,
    /// On a forwarded `Dump`: move the value to this key. A receiver that does not know this extension returns the value instead.
    pub rename_to: Option<Box<[u8]>>,
    /// On a client's request: it is part of a bulk command, and yields to applications.
    pub is_bulk: bool,
    /// On a scan, and on its requests to replicas: the order of the keys. A receiver that does not know this extension refuses a
    /// reverse scan.
    pub order: Order,
    /// On a typed get: the payload is a [`Part`](crate::types::Part), and the reply has only that part, as a list. A receiver that
    /// does not know this extension refuses the message.
    pub is_lookup: bool,
    /// On a forwarded change: the payload is a [`Step`](crate::serial::Step) of a transaction, which replaces the change. A receiver that
    /// does not know this extension refuses the message.
    pub is_transaction_step: bool,
    /// On a forwarded change and its reply: for how many more milliseconds the sender has marked the key as
    /// [contended](crate::serial::Contention).
    pub contended_ms: Option<NonZeroU16>,
    /// On a put or a client's change with an expiry time: what that time means. A receiver that does not know this extension takes it
    /// as exact.
    pub expiry_bound: ExpiryBound,
    /// On a vote, and on the reply to a read or write-back: the [holders](crate::local_reads) that may answer gets of the key alone.
    pub holders: Option<Box<[NodeIndex]>>,
    /// On a write: the replica is asked whether the record has seen all that it stores. On the acknowledgement: it has.
    pub is_checked: bool,
}

/// What a node announces about its traffic to other datacenters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WanGossip {
    /// The bytes per second that it wants to send to each datacenter with a bandwidth limit.
    pub demands: Vec<(DcIndex, u64)>,
    /// The unreachable nodes that it has a backlog for.
    pub waiting_for: Vec<NodeIndex>,
    /// The nodes to which it is delivering the writes that they missed during an outage.
    pub delivering_to: Vec<NodeIndex>,
}

/// A message with its extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extended<M> {
    /// The message.
    pub message: M,
    /// Its extensions.
    pub extensions: Extensions,
}

impl Extensions {
    /// No extensions.
    pub const NONE: Self = Self::traced(None);

    /// Only a trace context, if there is one.
    pub const fn traced(trace: Option<TraceContext>) -> Self {
        Self {
            accepts_extensions: false,
            accepts_large_reply: false,
            trace,
            error_code: None,
            expected_epoch: None,
            is_asynchronous: false,
            is_delta: false,
            replicas: None,
            wan: None,
            is_impaired: false,
            version_max: None,
            purge_after_ms: None,
            stored_digest: None,
            silence_digest: None,
            known_topology: None,
            expected_keyspace: None,
            shed: None,
            is_renewal: false,
            is_step: false,
            other_operations: None,
            session: None,
            rename_to: None,
            is_bulk: false,
            order: Order::Forward,
            is_lookup: false,
            is_transaction_step: false,
            contended_ms: None,
            expiry_bound: ExpiryBound::Exact,
            holders: None,
            is_checked: false,
        }
    }

    /// All operations that an acknowledgement or a vote for `first` answers.
    pub fn operations(&self, first: OperationId) -> impl Iterator<Item = OperationId> + '_ {
        std::iter::once(first).chain(self.other_operations.iter().flatten().copied())
    }

    /// Whether ignoring these extensions would change the meaning of the message.
    pub const fn has_critical(&self) -> bool {
        self.expected_epoch.is_some()
            || self.is_delta
            || matches!(self.order, Order::Reverse)
            || self.is_lookup
            || self.is_transaction_step
    }

    fn write(&self, fields: &mut Writer) -> Result<(), CodecError> {
        let Self {
            accepts_extensions,
            accepts_large_reply,
            trace,
            error_code,
            expected_epoch,
            is_asynchronous,
            is_delta,
            replicas,
            wan,
            is_impaired,
            version_max,
            purge_after_ms,
            stored_digest,
            silence_digest,
            known_topology,
            expected_keyspace,
            shed,
            is_renewal,
            is_step,
            other_operations,
            session,
            rename_to,
            is_bulk,
            order,
            is_lookup,
            is_transaction_step,
            contended_ms,
            expiry_bound,
            holders,
            is_checked,
        } = self;
        fields.put_flag(accepts_extensions.then_some(ACCEPTS_EXTENSIONS));
        put_encoded(fields, TRACE, trace.as_ref())?;
        if let Some(code) = error_code {
            fields.put(ERROR_CODE, &(*code as u16).to_le_bytes());
        }
        put_encoded(fields, EXPECTED_EPOCH, expected_epoch.as_ref())?;
        fields.put_flag(is_asynchronous.then_some(ASYNCHRONOUS));
        fields.put_flag(is_delta.then_some(DELTA));
        put_encoded(fields, REPLICAS, replicas.as_ref())?;
        put_encoded(fields, WAN, wan.as_ref())?;
        fields.put_flag(is_impaired.then_some(IMPAIRED));
        put_encoded(fields, VERSION_BOUND, version_max.as_ref())?;
        put_encoded(fields, STORED_DIGEST, stored_digest.as_ref())?;
        put_encoded(fields, PURGE_AFTER, purge_after_ms.as_ref())?;
        put_encoded(fields, SILENCE_DIGEST, silence_digest.as_ref())?;
        fields.put_flag(accepts_large_reply.then_some(ACCEPTS_LARGE_REPLY));
        put_encoded(fields, KNOWN_TOPOLOGY, known_topology.as_ref())?;
        put_encoded(fields, EXPECTED_KEYSPACE, expected_keyspace.as_ref())?;
        put_encoded(fields, SHED, shed.as_ref())?;
        fields.put_flag(is_renewal.then_some(RENEWAL));
        fields.put_flag(is_step.then_some(STEP));
        put_encoded(fields, OTHER_OPERATIONS, other_operations.as_ref())?;
        put_bytes(fields, SESSION, session.as_deref());
        put_bytes(fields, RENAME_TO, rename_to.as_deref());
        fields.put_flag(is_bulk.then_some(BULK));
        fields.put_flag((*order == Order::Reverse).then_some(REVERSE));
        fields.put_flag(is_lookup.then_some(LOOKUP));
        fields.put_flag(is_transaction_step.then_some(TRANSACTION_STEP));
        fields.put_flag((*expiry_bound == ExpiryBound::AtLeast).then_some(EXPIRY_AT_LEAST));
        fields.put_flag(is_checked.then_some(CHECKED));
        put_encoded(fields, CONTENDED, contended_ms.as_ref())?;
        put_encoded(fields, HOLDERS, holders.as_ref())
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut extensions = Self::NONE;
        let mut fields = Reader::new(bytes);
        while let Some((tag, value)) = fields.next_field()? {
            match tag {
                ACCEPTS_EXTENSIONS => extensions.accepts_extensions = true,
                TRACE => extensions.trace = Some(codec::decode(value)?),
                ERROR_CODE => extensions.error_code = ErrorCode::from_number(codec::decode(value)?),
                EXPECTED_EPOCH => extensions.expected_epoch = Some(codec::decode(value)?),
                ASYNCHRONOUS => extensions.is_asynchronous = true,
                DELTA => extensions.is_delta = true,
                REPLICAS => extensions.replicas = Some(codec::decode(value)?),
                WAN => extensions.wan = Some(codec::decode(value)?),
                IMPAIRED => extensions.is_impaired = true,
                VERSION_BOUND => extensions.version_max = NonZeroU64::new(codec::decode(value)?),
                STORED_DIGEST => extensions.stored_digest = NonZeroU64::new(codec::decode(value)?),
                PURGE_AFTER => extensions.purge_after_ms = NonZeroU32::new(codec::decode(value)?),
                ACCEPTS_LARGE_REPLY => extensions.accepts_large_reply = true,
                KNOWN_TOPOLOGY => extensions.known_topology = Some(codec::decode(value)?),
                EXPECTED_KEYSPACE => extensions.expected_keyspace = Some(codec::decode(value)?),
                SHED => extensions.shed = NonZeroU32::new(codec::decode(value)?),
                RENEWAL => extensions.is_renewal = true,
                BULK => extensions.is_bulk = true,
                REVERSE => extensions.order = Order::Reverse,
                LOOKUP => extensions.is_lookup = true,
                TRANSACTION_STEP => extensions.is_transaction_step = true,
                EXPIRY_AT_LEAST => extensions.expiry_bound = ExpiryBound::AtLeast,
                CONTENDED => extensions.contended_ms = NonZeroU16::new(codec::decode(value)?),
                HOLDERS => extensions.holders = Some(codec::decode(value)?),
                CHECKED => extensions.is_checked = true,
                STEP => extensions.is_step = true,
                OTHER_OPERATIONS => extensions.other_operations = Some(codec::decode(value)?),
                SESSION => extensions.session = Some(value.into()),
                RENAME_TO => extensions.rename_to = Some(value.into()),
                SILENCE_DIGEST => {
                    extensions.silence_digest = NonZeroU64::new(codec::decode(value)?)
                }
                unknown => tagged::skip(unknown)?,
            }
        }
        Ok(extensions)
    }
}

/// Writes a field with `bytes`, if there are any.
fn put_bytes(fields: &mut Writer, tag: u16, bytes: Option<&[u8]>) {
    if let Some(bytes) = bytes {
        fields.put(tag, bytes);
    }
}

/// Writes a field with the encoding of `value`, if there is one.
fn put_encoded<T: Serialize>(
    fields: &mut Writer,
    tag: u16,
    value: Option<&T>,
) -> Result<(), CodecError> {
    if let Some(value) = value {
        fields.put(tag, &codec::encode(value)?);
    }
    Ok(())
}

impl<M: Message> Extended<M> {
    /// `message` with `extensions`.
    pub fn new(message: M, extensions: Extensions) -> Self {
        Self { message, extensions }
    }

    /// Borrows the message.
    pub fn as_ref(&self) -> Extended<&M> {
        Extended { message: &self.message, extensions: self.extensions.clone() }
    }

    /// Checks that no critical extension is left.
    ///
    /// # Errors
    /// A critical extension is left, so the message must not be executed.
    #[inline]
    pub fn refuse_critical(self) -> Result<Self, CodecError> {
        if self.extensions.has_critical() {
            let detail = "a critical extension does not apply to this message".to_owned();
            return Err(CodecError::Malformed { detail });
        }
        Ok(self)
    }
}

impl<M: Message> Extended<&M> {
    /// Frames the message with its extensions and `payload`.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if they do not fit a frame.
    pub fn to_frame(&self, payload: Bytes, envelope: Envelope) -> Result<Frame, CodecError> {
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(CodecError::TooLarge {
                part: "payload",
                got: payload.len(),
                limit: PAYLOAD_BYTES_MAX,
            });
        }
        let Envelope { request, epoch, budget } = envelope;
        let meta = self.message.encode_meta(&self.extensions)?;
        debug_assert!(meta.len() <= META_BYTES_MAX, "the limit includes the extensions");
        Ok(Frame { kind: M::KIND.as_byte(), budget, request, epoch, meta, payload })
    }
}

impl<M> From<M> for Extended<M> {
    fn from(message: M) -> Self {
        Self { message, extensions: Extensions::NONE }
    }
}

pub(super) fn encode<M: Message>(
    message: &M,
    extensions: &Extensions,
) -> Result<Bytes, CodecError> {
    let mut fields = Writer::default();
    extensions.write(&mut fields)?;
    debug_assert_eq!(fields.as_bytes().is_empty(), *extensions == Extensions::NONE);
    codec::encode_with_suffix(message, fields.as_bytes())
}

pub(super) fn decode<M: Message>(meta: &[u8]) -> Result<Extended<M>, CodecError> {
    let (message, used) = codec::decode_prefix(meta)?;
    Ok(Extended { message, extensions: Extensions::read(meta.split_at(used).1)? })
}
