//! Edits of maps, sets and sorted sets. The node validates and applies them.
//!
//! Invariants
//! - An edit with an unknown outcome is retried only if it has a request ID.
//! - In a session, an edit applies to a value that includes what the session has seen, or fails.

use std::marker::PhantomData;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::topology::Right;
use atoll_protocol::types::{self, EditAction, FieldEdit, KeyEdit};
use atoll_protocol::wire::{RedisRequest, Reply, Request};
use atoll_protocol::{codec, redis};
use bytes::Bytes;

use super::{Limits, RequestFuture, Target};
use crate::dispatch::Answer;
use crate::error::{Error, Operation};
use crate::request_id::RequestId;
use crate::versions::Written;

/// An atomic change to a collection, created by [`Keyspace::edit_map`](crate::Keyspace::edit_map),
/// [`edit_set`](crate::Keyspace::edit_set) or [`edit_sorted_set`](crate::Keyspace::edit_sorted_set).
/// Await it to get [`Edited`].
///
/// Requires a merged keyspace, where concurrent edits merge, or a serial keyspace. An edit
/// has 1 to 4,096 changes, which apply in order. A missing key counts as empty, and removing the
/// last element deletes the key.
///
/// ```no_run
/// # async fn show(shop: atoll_client::Keyspace) -> Result<(), Box<dyn std::error::Error>> {
/// use atoll_client::{RequestId, Value};
///
/// shop.edit_map("cart").set("coupon", "SPRING").remove("pears").await?;
/// shop.edit_map("cart").add("apples", 2).once(RequestId::new()).await?;
/// let cart = shop.get("cart").with_types().await?;
/// println!("{:?}", cart.single()?.and_then(Value::collection));
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// - An error with the [code](Error::code) `WrongType`, `NotANumber` or `OutOfRange` if the stored
///   value does not allow a change. None of the changes is applied.
/// - Any error of a [`Put`](crate::Put). If [`Error::may_have_applied`] is true, a retry may count
///   additions twice, unless the edit uses [`once`](Self::once).
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct Edit<Of> {
    pub(super) target: Target,
    value_type: ValueType,
    fields: Vec<(Bytes, FieldEdit)>,
    ttl: Option<Duration>,
    pub(super) once: Option<RequestId>,
    renewal: Option<Duration>,
    of: PhantomData<fn() -> Of>,
}

/// Marks an [`Edit`] of a map, which Redis calls a hash.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct OfMap;

/// Marks an [`Edit`] of a set.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct OfSet;

/// Marks an [`Edit`] of a sorted set.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct OfSortedSet;

/// The result of a successful [`Edit`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Edited {
    sums: Vec<String>,
    /// The field of each sum.
    fields: Vec<Bytes>,
    is_repeat: bool,
    written: Written,
}

impl<Of> Edit<Of> {
    pub(super) fn new(
        target: Target,
        value_type: ValueType,
        fields: Vec<(Bytes, FieldEdit)>,
    ) -> Self {
        Self { target, value_type, fields, ttl: None, once: None, renewal: None, of: PhantomData }
    }

    /// Removes a field or member, if it exists. Concurrent changes to it survive.
    pub fn remove(self, field: impl AsRef<[u8]>) -> Self {
        self.push(field.as_ref(), FieldEdit::Remove)
    }

    /// Sets the TTL of a newly created key. Defaults to the keyspace's default TTL. An existing key
    /// keeps its expiry time.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Also extends the key's TTL to at least `ttl` from now, atomically, for sliding expiry. A new
    /// key gets this TTL. As with a [`Touch`](crate::Touch), a key that expires later, or never,
    /// keeps its expiry. A failed or repeated edit renews nothing.
    pub fn renew_ttl(mut self, ttl: Duration) -> Self {
        self.renewal = Some(ttl);
        self
    }

    /// Makes the edit safe to retry, like [`Add::once`](crate::Add::once). It must consist of
    /// additions only.
    pub fn once(mut self, id: RequestId) -> Self {
        self.once = Some(id);
        self
    }

    /// Sets the consistency level, which a serial keyspace raises to at least `QUORUM`. Defaults to
    /// the profile's write level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    limits!();

    /// The same edit, without the marker of its type.
    pub(super) fn erased(self) -> Edit<()> {
        let Self { target, value_type, fields, ttl, once, renewal, .. } = self;
        Edit { target, value_type, fields, ttl, once, renewal, of: PhantomData }
    }

    /// The bytes of its fields and values.
    pub(super) fn size(&self) -> usize {
        let sizes = self.fields.iter().map(|(field, edit)| match edit {
            FieldEdit::Set(value) | FieldEdit::Add(value) => field.len() + value.len(),
            _ => field.len(),
        });
        sizes.sum()
    }

    fn push(mut self, field: &[u8], edit: FieldEdit) -> Self {
        self.fields.push((Bytes::copy_from_slice(field), edit));
        self
    }
}

impl Edit<OfMap> {
    /// Sets a field's value.
    pub fn set(self, field: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Self {
        self.push(field.as_ref(), FieldEdit::Set(value.into()))
    }

    /// Adds `amount`, which may be negative, to a field. A missing field counts as 0.
    pub fn add(self, field: impl AsRef<[u8]>, amount: i64) -> Self {
        self.push(field.as_ref(), FieldEdit::Add(amount.to_string().into()))
    }

    /// Like [`add`](Self::add), for fractions. Sums have up to 17 decimal places.
    pub fn add_float(self, field: impl AsRef<[u8]>, amount: f64) -> Self {
        self.push(field.as_ref(), FieldEdit::Add(decimal(amount)))
    }
}

impl Edit<OfSet> {
    /// Inserts a member.
    pub fn insert(self, member: impl AsRef<[u8]>) -> Self {
        self.push(member.as_ref(), FieldEdit::Set(Bytes::new()))
    }
}

impl Edit<OfSortedSet> {
    /// Sets a member's score, inserting the member if it is missing.
    pub fn set(self, member: impl AsRef<[u8]>, score: f64) -> Self {
        self.push(member.as_ref(), FieldEdit::Set(decimal(score)))
    }

    /// Adds `amount`, which may be negative, to a member's score. A missing member starts at 0.
    pub fn add(self, member: impl AsRef<[u8]>, amount: f64) -> Self {
        self.push(member.as_ref(), FieldEdit::Add(decimal(amount)))
    }
}

impl Edited {
    /// Returns the value of `field` after the last addition to it. Returns `None` if the edit did
    /// not add to it, or the sum is not a 64-bit integer.
    pub fn sum(&self, field: impl AsRef<[u8]>) -> Option<i64> {
        self.sum_text(field.as_ref())?.parse().ok()
    }

    /// Like [`sum`](Self::sum), for fractions and scores.
    pub fn sum_float(&self, field: impl AsRef<[u8]>) -> Option<f64> {
        self.sum_text(field.as_ref())?.parse().ok()
    }

    /// Returns the value after each addition, in order, as decimal text. In a merged keyspace, a sum
    /// lacks the additions that have not yet arrived from other datacenters.
    pub fn sums(&self) -> &[String] {
        &self.sums
    }

    /// Returns `true` if the replicas had already counted the request ID. The sums are then the
    /// current values. A repeat in a cut-off datacenter returns `false`, and still counts once.
    pub fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    /// Returns the details of the write, including its version in a serial keyspace.
    pub fn written(&self) -> &Written {
        &self.written
    }

    fn sum_text(&self, field: &[u8]) -> Option<&String> {
        self.sums.get(self.fields.iter().rposition(|name| name == field)?)
    }

    fn decode(answer: &Answer) -> Result<Self, Error> {
        let Reply::Redis = answer.reply else { return Err(answer.unexpected()) };
        let types::Edited { sums, is_repeat, acknowledged, .. } =
            types::Edited::from_payload(&answer.payload)
                .map_err(|failure| answer.malformed(&failure.to_string()))?;
        let acknowledged =
            acknowledged.ok_or_else(|| answer.malformed("the edit has no acknowledgement"))?;
        let sums = sums.iter().map(|sum| String::from_utf8_lossy(sum).into_owned()).collect();
        Ok(Self { sums, fields: Vec::new(), is_repeat, written: Written::new(acknowledged) })
    }
}

impl<Of> IntoFuture for Edit<Of> {
    type Output = Result<Edited, Error>;
    type IntoFuture = RequestFuture<Edited>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(edit_fields(self.erased()))
    }
}

impl Target {
    /// Applies `action`. The TTL applies only if that creates the key.
    pub(super) async fn edit(
        &self,
        action: EditAction,
        ttl: Option<Duration>,
        once: Option<RequestId>,
        limits: Limits,
    ) -> Result<Edited, Error> {
        let (keyspace, key, level) = (self.name()?, self.key.clone(), Some(self.level));
        let session = self.session_of_edit(&keyspace)?;
        let mut edit = KeyEdit::new(action);
        edit.ttl = ttl;
        edit.request = once.map(|id| id.0);
        let payload: Bytes = codec::encode_payload(&vec![redis::Operation::from(edit)])
            .map_err(|error| Error::message(&error))?;
        // The node ignores the database number of an edit.
        let request =
            Request::Redis(RedisRequest { keyspace, database: 0, key, right: Right::Write, level });
        let limits = if once.is_some() { limits.watched() } else { limits };
        let mut job = self.job(request, payload, (Operation::Write, self.level), limits)?;
        job.extensions.session = session;
        let send = || self.keyspace.dispatcher.run(&job);
        let answer: Answer = match once {
            Some(_) => self.retry_unknown(limits, send).await?,
            None => send().await?,
        };
        let edited = Edited::decode(&answer)?;
        self.note(edited.written.context(), &answer, &limits).await?;
        Ok(edited)
    }
}

async fn edit_fields(edit: Edit<()>) -> Result<Edited, Error> {
    let Edit { target, value_type, fields, ttl, once, renewal, .. } = edit;
    let limits = target.begin();
    let additions = fields.iter().filter(|(_, edit)| matches!(edit, FieldEdit::Add(_)));
    let added: Vec<Bytes> = additions.map(|(field, _)| field.clone()).collect();
    let action: EditAction = match renewal {
        Some(renewal) => EditAction::RenewingFields(value_type, fields, renewal),
        None => EditAction::Fields(value_type, fields),
    };
    let edited: Edited = target.edit(action, ttl, once, limits).await?;
    Ok(Edited { fields: added, ..edited })
}

/// Unlike `Display`, `Debug` uses an exponent for very large and very small numbers.
fn decimal(number: f64) -> Bytes {
    format!("{number:?}").into()
}
