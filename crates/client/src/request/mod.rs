//! The keyspace handle and its request builders.
//!
//! Each operation has a builder in its own file, and `batch.rs` runs many concurrently. This file
//! holds what they share: the target key, level and deadline, and the underlying wire requests.
//!
//! Invariants
//! - Building a request sends nothing. Awaiting it runs it once.
//! - A builder owns its data and can move to another task. Dropping its future abandons the
//!   request.
//! - A write that relies on the cached conflict mode names its keyspace, which the node checks.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::dispatch::Window;
use atoll_protocol::ids::{Name, NameError};
use atoll_protocol::keyspace::{Conflict, ExpectedKeyspace};
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::serial::{Change, Precondition};
use atoll_protocol::time::{ExpiryBound, WallTime};
use atoll_protocol::token::Token;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::types::FieldEdit;
use atoll_protocol::version;
use atoll_protocol::wire::{
    Acknowledged, ErrorCode, Extensions, GetRequest, Invalid, PutBody, PutRequest, QuorumKind,
    Reply, Request, TypedRead,
};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::context::Context;
use crate::dispatch::{Aim, Answer, Dispatcher, Job, Limits, Purpose};
use crate::error::{Error, Operation};
use crate::profile::Profile;
use crate::session::Past;
use crate::versions::{Versions, Written};

/// Options common to single-key requests.
macro_rules! limits {
    () => {
        /// Sets the total time allowed for the request, including all round trips and retries.
        /// Defaults to the profile's deadline.
        pub fn deadline(mut self, deadline: std::time::Duration) -> Self {
            self.target.deadline = deadline;
            self
        }

        /// Attaches the request to a trace, for example one from an incoming `traceparent` header.
        /// Spans are recorded only if the trace is sampled and the node supports tracing.
        pub fn trace(mut self, trace: atoll_protocol::trace::TraceContext) -> Self {
            self.target.trace = Some(trace);
            self
        }
    };
}

/// Preconditions common to put, set and delete.
macro_rules! conditions {
    () => {
        /// Writes only if `condition` holds, and fails with
        /// [`Error::ConditionFailed`](crate::Error::ConditionFailed) otherwise. Requires a serial
        /// keyspace.
        pub fn only_if(mut self, condition: crate::Precondition) -> Self {
            self.write.condition = condition;
            self
        }

        /// Writes only if the key is at `version` (compare-and-set). Requires a serial keyspace.
        ///
        /// `None` requires the key to have no value, so the result of
        /// [`Versions::version`](crate::Versions::version) can be passed directly.
        pub fn if_version(self, version: impl Into<Option<crate::Version>>) -> Self {
            self.only_if(crate::Precondition::unchanged(version.into()))
        }
    };
}

/// The type and expiry of the value of a put or set.
macro_rules! value_options {
    () => {
        /// Sets an absolute expiry time, evaluated against the nodes' clocks. Takes precedence over
        /// [`ttl`](Self::ttl).
        pub fn expires_at(mut self, at: std::time::SystemTime) -> Self {
            let (value_type, _) = self.write.type_and_expiry();
            self.write.body = PutBody::value(value_type, Some(crate::versions::wall_time(at)));
            self.write.expiry_bound = atoll_protocol::time::ExpiryBound::Exact;
            self
        }

        /// Like [`expires_at`](Self::expires_at), but if the value that is replaced expires later,
        /// or never, so does the new one. Use it to write back an expiry that was read, which a
        /// touch may have extended since. Not allowed in an atomic batch.
        pub fn min_expires_at(self, at: std::time::SystemTime) -> Self {
            let mut request = self.expires_at(at);
            request.write.expiry_bound = atoll_protocol::time::ExpiryBound::AtLeast;
            request
        }

        /// Sets the value's type, as returned by a read [with types](crate::Get::with_types).
        /// Defaults to [`ValueType::PLAIN`].
        pub fn value_type(mut self, value_type: ValueType) -> Self {
            let (_, expires_at) = self.write.type_and_expiry();
            self.write.body = PutBody::value(value_type, expires_at);
            self
        }
    };
}

mod transact;
mod atomic;
mod typed;
mod feed;
mod lease;
mod overwrite;
mod add;
mod batch;
mod check;
mod delete;
mod edit;
mod get;
mod lookup;
mod patch;
mod put;
mod query;
mod scan;
mod serial;
mod set;
mod touch;
mod update;

pub use add::{Add, Added};
pub use atomic::AtomicBatch;
pub use batch::{Batch, BatchError, BatchRequest, BatchResult, BatchResults, GetMany};
pub use check::Check;
pub use delete::Delete;
pub use edit::{Edit, Edited, OfMap, OfSet, OfSortedSet};
pub use feed::{
    Feed, FeedCursor, FeedPage, KeyState, LoadMirror, Mark, Mirror, MirrorError, States,
};
pub use get::Get;
pub use lease::{Acquire, Lease};
pub use lookup::{Lookup, PartValue};
pub use overwrite::Overwrite;
pub use patch::{ApplyPatch, Patched};
pub use put::Put;
pub use query::{Operand, Query};
pub use scan::{Cursor, CursorParseError, Item, Items, Page, Scan};
pub use set::Set;
pub use touch::Touch;
pub use transact::Transaction;
pub use typed::{Typed, TypedGet};
pub use update::{Decision, Resolution, TryUpdate, Update, Updated};

/// The future that a request builder turns into when awaited.
pub type RequestFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A handle for reading and writing one keyspace. Cheap to clone.
///
/// Obtain one from [`Client::keyspace`](crate::Client::keyspace) or
/// [`Session::keyspace`](crate::Session::keyspace). Request methods return a builder, which sends
/// nothing until it is awaited. A key must be non-empty and at most [`KEY_BYTES_MAX`] bytes long.
#[derive(Clone)]
pub struct Keyspace {
    dispatcher: Arc<Dispatcher>,
    name: Result<Name, NameError>,
    profile: Arc<Profile>,
    /// The session that the requests belong to.
    past: Option<Past>,
    is_bulk: bool,
}

impl Keyspace {
    pub(crate) fn new(dispatcher: Arc<Dispatcher>, name: &str, profile: Arc<Profile>) -> Self {
        Self { dispatcher, name: Name::new(name), profile, past: None, is_bulk: false }
    }

    /// A handle for bulk work, such as a migration. While a node serves other clients, it delays this handle's requests by up to a
    /// quarter of their timeout.
    #[must_use]
    pub fn bulk(self) -> Self {
        Self { is_bulk: true, ..self }
    }

    /// The deadline of requests that set none. Not a stable interface.
    #[doc(hidden)]
    pub fn default_deadline(&self) -> Duration {
        self.profile.deadline
    }

    /// Whether the keyspace has a default TTL in the client's topology. Not a stable interface.
    #[doc(hidden)]
    pub async fn has_default_ttl(&self, timeout: Duration) -> bool {
        let Ok(name) = &self.name else { return false };
        let limits = Limits::begin(&self.profile, timeout);
        Box::pin(self.dispatcher.keyspace(name, &limits)).await.is_some()
            && self.dispatcher.snapshot().has_default_ttl(name)
    }

    /// What `bytes` of values count for in a window, if they are written at `level` or the default
    /// one. Not a stable interface.
    #[doc(hidden)]
    pub fn window_bytes(&self, bytes: usize, level: Option<Level>) -> usize {
        let (snapshot, level) =
            (self.dispatcher.snapshot(), level.unwrap_or(self.profile.write_level));
        if bytes > 0 && snapshot.is_nearby(crate::runtime::now()) {
            Window::weigh(bytes, level, snapshot.topology().dcs().len())
        } else {
            bytes
        }
    }

    /// A handle for the keyspace `name`, with the same client, profile and session. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn beside(&self, name: &str) -> Self {
        Self { name: Name::new(name), ..self.clone() }
    }

    /// Refuses a handle of another client, whose keyspace may be in another cluster.
    fn check_same_client(&self, other: &Self) -> Result<(), Error> {
        if Arc::ptr_eq(&self.dispatcher, &other.dispatcher) {
            return Ok(());
        }
        Err(Error::message(&format!(
            "the handle of keyspace `{}` belongs to another client; open all keyspaces of a transaction with one",
            other.name()
        )))
    }

    /// Binds the handle to a session.
    pub(crate) fn within(self, past: Past) -> Self {
        Self { past: Some(past), ..self }
    }

    /// Reads a key. See [`Get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get::new(self.target(key.as_ref(), self.profile.read_level))
    }

    /// Writes a value, replacing the key's current values. See [`Set`].
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Set {
        Set::new(self.target(key.as_ref(), self.profile.write_level), value.into())
    }

    /// Writes a value without reading first. In a `siblings` keyspace it replaces only the versions
    /// covered by its context. See [`Put`].
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Put {
        Put::new(self.target(key.as_ref(), self.profile.write_level), value.into())
    }

    /// Reads several keys concurrently. See [`GetMany`].
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> GetMany {
        GetMany::new(keys.into_iter().map(|key| self.get(key)).collect())
    }

    /// Creates an empty batch of concurrent requests. See [`Batch`].
    pub fn batch(&self) -> Batch {
        Batch::new(self.clone())
    }

    /// Extends a key's TTL to at least `ttl` from now. See [`Touch`].
    pub fn touch(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Touch {
        Touch::new(self.target(key.as_ref(), self.profile.write_level), ttl)
    }

    /// Scans the keyspace, optionally by prefix or key range. See [`Scan`].
    pub fn scan(&self) -> Scan {
        Scan::new(self.clone(), self.profile.read_level)
    }

    /// Deletes a key. See [`Delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.target(key.as_ref(), self.profile.write_level))
    }

    /// Atomically adds `amount`, which may be negative, to a counter. See [`Add`].
    pub fn add(&self, key: impl AsRef<[u8]>, amount: i64) -> Add {
        Add::new(self.target(key.as_ref(), self.profile.write_level), amount)
    }

    /// Sets, removes or adds to fields of a map. See [`Edit`].
    pub fn edit_map(&self, key: impl AsRef<[u8]>) -> Edit<OfMap> {
        Edit::new(self.target(key.as_ref(), self.profile.write_level), ValueType::Hash, Vec::new())
    }

    /// Inserts or removes members of a set. See [`Edit`].
    pub fn edit_set(&self, key: impl AsRef<[u8]>) -> Edit<OfSet> {
        Edit::new(self.target(key.as_ref(), self.profile.write_level), ValueType::Set, Vec::new())
    }

    /// Changes members and scores of a sorted set. See [`Edit`].
    pub fn edit_sorted_set(&self, key: impl AsRef<[u8]>) -> Edit<OfSortedSet> {
        Edit::new(
            self.target(key.as_ref(), self.profile.write_level),
            ValueType::SortedSet,
            Vec::new(),
        )
    }

    /// Edits a collection whose type is known only at run time. Not a stable interface.
    #[doc(hidden)]
    pub fn edit(
        &self,
        key: impl AsRef<[u8]>,
        value_type: ValueType,
        fields: Vec<(Bytes, FieldEdit)>,
    ) -> Edit<()> {
        Edit::new(self.target(key.as_ref(), self.profile.write_level), value_type, fields)
    }

    /// Acquires a lease in a serial keyspace. `ttl` must be between 1 second and 7 days, inclusive.
    /// See [`Acquire`].
    pub fn lease(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Acquire {
        Acquire::new(self.target(key.as_ref(), Level::Quorum), ttl)
    }

    /// Returns a handle to the same keyspace that uses the consistency levels, limits and failover
    /// policy of `profile`.
    #[must_use]
    pub fn with(&self, profile: Profile) -> Self {
        Self { profile: Arc::new(profile), ..self.clone() }
    }

    /// Returns the name that this handle was created with.
    pub fn name(&self) -> &str {
        match &self.name {
            Ok(name) => name.as_str(),
            Err(error) => &error.text,
        }
    }

    fn target(&self, key: &[u8], level: Level) -> Target {
        // One allocation holds a short key and the reference count that its clones need.
        let key = Bytes::from_owner(SmallVec::<u8, 48>::from(key));
        let deadline: Duration = self.profile.deadline;
        let trace = self.dispatcher.sample();
        Target { keyspace: self.clone(), key, level, deadline, trace, refusal: None }
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace").field("name", &self.name()).finish_non_exhaustive()
    }
}

/// The key of a request, with its level and deadline.
#[derive(Clone, Debug)]
struct Target {
    keyspace: Keyspace,
    key: Bytes,
    level: Level,
    deadline: Duration,
    trace: Option<TraceContext>,
    /// The request fails with this error instead of being sent.
    refusal: Option<Arc<Error>>,
}

/// What a put carries besides its key.
#[derive(Clone, Debug)]
struct Write {
    body: PutBody,
    value: Bytes,
    context: Option<Context>,
    ttl: Option<Duration>,
    expiry_bound: ExpiryBound,
    quorum: QuorumKind,
    condition: Precondition,
    /// Set if the write is correct only in this keyspace. A context implies its keyspace.
    expected: Option<ExpectedKeyspace>,
}

impl Target {
    /// Starts the clock.
    fn begin(&self) -> Limits {
        Limits::begin(&self.keyspace.profile, self.deadline)
    }

    /// The keyspace's name, or an error that the builder had to defer. Every job starts here.
    fn name(&self) -> Result<Name, Error> {
        if let Some(refusal) = &self.refusal {
            return Err(Error::clone(refusal));
        }
        self.keyspace.name.clone().map_err(|error| Error::message(&error))
    }

    /// Overwrites the key without a read, if the keyspace is last-write-wins. `None` means that nothing
    /// was written, and the caller must read first, which is correct in every keyspace.
    async fn put_if_lww(&self, write: &Write, limits: Limits) -> Result<Option<Written>, Error> {
        let name = self.name()?;
        let expected = Box::pin(self.keyspace.dispatcher.keyspace(&name, &limits)).await;
        if expected.is_none_or(|keyspace| keyspace.conflict != Conflict::Lww) {
            return Ok(None);
        }
        match self.put(Write { expected, ..write.clone() }, limits).await {
            Err(error) if error.code() == Some(ErrorCode::KeyspaceChanged) => Ok(None),
            written => written.map(Some),
        }
    }

    /// Runs one get at `level`.
    fn get(&self, level: Level, limits: Limits) -> impl Future<Output = Result<Versions, Error>> {
        self.find(level, limits, Request::Get)
    }

    /// A get of values with their types.
    async fn get_typed(&self, limits: Limits) -> Result<Versions, Error> {
        self.find(self.level, limits, |get| Request::Typed(TypedRead::Get(get))).await
    }

    /// A get for the context of a write, whatever type the key has.
    async fn get_any(&self, limits: Limits) -> Result<Versions, Error> {
        match self.get(self.level, limits).await {
            Err(error) if error.is_typed_value() => Box::pin(self.get_typed(limits)).await,
            found => found,
        }
    }

    /// Runs a request whose reply is `Reply::Get`.
    async fn find(
        &self,
        level: Level,
        limits: Limits,
        request: impl FnOnce(GetRequest) -> Request,
    ) -> Result<Versions, Error> {
        let (keyspace, key) = (self.name()?, self.key.clone());
        let at_least = self.at_least(&keyspace)?;
        let request = request(GetRequest { keyspace, key, level, at_least });
        let job = self.job(request, Bytes::new(), (Operation::Read, level), limits)?;
        let mut answer = self.keyspace.dispatcher.run(&job).await?;
        let Reply::Get { context, cells, .. } = &mut answer.reply else {
            return Err(answer.unexpected());
        };
        let found = Versions::from_reply(
            std::mem::take(context),
            cells,
            std::mem::take(&mut answer.payload),
        );
        let found = if let Request::Typed(_) = job.request {
            found.and_then(Versions::untagged)
        } else {
            found
        };
        let Some(found) = found else {
            return Err(answer.malformed("the values do not fill the payload"));
        };
        if self.keyspace.past.is_some() {
            self.note(found.context(), &answer, &job.limits).await?;
        }
        Ok(found)
    }

    /// Runs one put.
    async fn put(&self, write: Write, limits: Limits) -> Result<Written, Error> {
        let Write { body, value, context, ttl, expiry_bound, quorum, condition, expected } = write;
        if condition != Precondition::Always {
            if quorum == QuorumKind::Sloppy {
                return Err(Error::message(
                    &"a conditional write cannot be sloppy; omit one of the two",
                ));
            }
            let change = Change { condition, action: body.action(ttl) };
            return Ok(Box::pin(self.change_with(change, value, expiry_bound, limits)).await?.0);
        }
        let (keyspace, key, level) = (self.name()?, self.key.clone(), self.level);
        let context = context.as_ref().map(Context::to_bytes);
        let at_least = self.at_least(&keyspace)?;
        let put = PutRequest { keyspace, key, level, context, body, ttl, quorum, at_least };
        let request = Request::Put(put);
        let mut job = self.job(request, value, (Operation::Write, level), limits)?;
        job.extensions.expected_keyspace = expected;
        job.extensions.expiry_bound = expiry_bound;
        let mut answer = self.keyspace.dispatcher.run(&job).await?;
        let Reply::Put(acknowledged) = &mut answer.reply else { return Err(answer.unexpected()) };
        let context: Bytes = std::mem::take(&mut acknowledged.context);
        let written = Written::new(Acknowledged { context, ..*acknowledged });
        if self.keyspace.past.is_some() {
            self.note(written.context(), &answer, &job.limits).await?;
        }
        Ok(written)
    }

    /// Overwrites a merged key that has changed since the read of `write`'s context. A
    /// busy counter would change again after another read, so the node replaces whatever it holds.
    async fn put_over_changes(&self, write: Write, limits: Limits) -> Result<Written, Error> {
        let context: Option<Context> = write.context.as_ref().and_then(Context::emptied);
        Box::pin(self.put(Write { context, ..write }, limits)).await
    }

    /// Runs a write that is safe to repeat, and retries unknown outcomes within `limits`.
    async fn retry_unknown<T, F: Future<Output = Result<T, Error>>>(
        &self,
        limits: Limits,
        write: impl Fn() -> F,
    ) -> Result<T, Error> {
        let (mut attempts, mut unknown) = (1, None);
        loop {
            let error = match write().await {
                Ok(written) => return Ok(written),
                Err(error) => error,
            };
            let may_repeat = error.may_have_applied()
                && attempts < limits.attempts_max
                && limits.left() > limits.allowed / 10
                && self.keyspace.dispatcher.take_retry();
            if !may_repeat {
                // A retry that is refused does not undo an earlier attempt.
                return Err(unknown.unwrap_or(error));
            }
            unknown = Some(error);
            attempts += 1;
        }
    }

    /// The minimum context that the session requires for the key.
    fn at_least(&self, keyspace: &Name) -> Result<Option<Bytes>, Error> {
        match &self.keyspace.past {
            Some(past) => Ok(past.at_least(keyspace, &self.key)?),
            None => Ok(None),
        }
    }

    /// Like [`Self::at_least`], for an edit. A serial key needs none, because its changes see
    /// every earlier write. Fails if the session is full, before anything is written.
    fn session_of_edit(&self, keyspace: &Name) -> Result<Option<Box<[u8]>>, Error> {
        let seen =
            self.at_least(keyspace)?.map(Context::new).filter(|seen| seen.version().is_none());
        Ok(seen.map(|seen| seen.to_bytes().as_ref().into()))
    }

    /// Records the context of `answer` in the session.
    async fn note(&self, context: &Context, answer: &Answer, limits: &Limits) -> Result<(), Error> {
        if let (Some(past), Ok(name)) = (&self.keyspace.past, &self.keyspace.name) {
            let cached = Box::pin(self.keyspace.dispatcher.keyspace(name, limits)).await;
            let has_answered = |keyspace: &ExpectedKeyspace| {
                let Token(binding) = Token::of_key(keyspace.id, &self.key);
                version::Context::decode(&context.to_bytes(), binding).is_ok()
            };
            let conflict = cached.filter(has_answered).map(|keyspace| keyspace.conflict);
            let noted = past.note((name, &self.key), context, conflict);
            noted.map_err(|error| answer.malformed(&error.to_string()))?;
        }
        Ok(())
    }

    /// Validates the key and builds the job.
    fn job(
        &self,
        request: Request,
        payload: Bytes,
        (operation, level): (Operation, Level),
        limits: Limits,
    ) -> Result<Job, Error> {
        let (keyspace, key) = (self.name()?, self.key.clone());
        if key.is_empty() {
            return Err(Error::Invalid(Invalid::EmptyKey));
        }
        if key.len() > KEY_BYTES_MAX {
            let got = u32::try_from(key.len()).unwrap_or(u32::MAX);
            return Err(Error::Invalid(Invalid::KeyTooLong { got }));
        }
        let reach = self.keyspace.profile.dc_failover.reach(level);
        let aim = Aim::Key { keyspace, key, token: None, reach };
        let mut extensions = Extensions::traced(self.trace.filter(|trace| trace.is_sampled()));
        extensions.is_step = limits.purpose == Purpose::ReadThenWrite;
        extensions.is_bulk = self.keyspace.is_bulk;
        extensions.is_renewal = limits.purpose == Purpose::Renewal;
        Ok(Job { request, payload, operation, aim, limits, extensions })
    }
}

impl Write {
    fn value(value: Bytes, context: Option<Context>) -> Self {
        Self {
            body: PutBody::Value,
            value,
            context,
            ttl: None,
            expiry_bound: ExpiryBound::Exact,
            quorum: QuorumKind::Strict,
            condition: Precondition::Always,
            expected: None,
        }
    }

    fn type_and_expiry(&self) -> (ValueType, Option<WallTime>) {
        match self.body {
            PutBody::Value | PutBody::Tombstone => (ValueType::PLAIN, None),
            PutBody::ValueUntil(at) => (ValueType::PLAIN, Some(at)),
            PutBody::Typed(value_type, expires_at) => (value_type, expires_at),
        }
    }

    fn tombstone(context: Option<Context>) -> Self {
        let (body, value) = (PutBody::Tombstone, Bytes::new());
        Self {
            body,
            value,
            context,
            ttl: None,
            expiry_bound: ExpiryBound::Exact,
            quorum: QuorumKind::Strict,
            condition: Precondition::Always,
            expected: None,
        }
    }
}
