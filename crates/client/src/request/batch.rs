//! Batches of concurrent requests.
//!
//! Invariants
//! - Each request is routed and retried independently.
//! - A [`Window`] limits the requests in flight.
//! - An addition or edit that may have been applied is sent again only with its request ID, and a patch never.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use atoll_protocol::dispatch::Feedback;
use atoll_protocol::patch::Patch;
use atoll_protocol::quorum::Level;
use bytes::Bytes;
use futures_util::StreamExt;

use super::{
    Add, Added, ApplyPatch, AtomicBatch, Check, Delete, Edit, Edited, Get, Keyspace, Patched, Put,
    Set, Target, Touch,
};
use crate::error::Error;
use crate::versions::{Deleted, Versions, Written};
use crate::window::{Slot, Window, feedback_of_error};

/// A group of concurrent requests, created by [`Keyspace::batch`]. Await it to get
/// [`BatchResults`].
///
/// Up to 512 requests are in flight at a time, and fewer if the cluster is slow or overloaded. A
/// request that an overloaded node refuses is sent again. Each request has its own deadline, which
/// starts when it is first sent. If nothing succeeds for about three deadlines, the remaining
/// requests fail with [`Error::NotSent`].
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::BatchError> {
/// let batch = users.batch().set("u:1", "Ada").set("u:2", "Grace").delete("u:3");
/// if let Err(failed) = batch.await.into_result() {
///     eprintln!("{failed}");
///     failed.into_again().await.into_result()?; // only what failed
/// }
/// # Ok(())
/// # }
/// ```
///
/// Unless it is made [atomic](Self::atomic), a batch is not a transaction: some requests may fail while others succeed, and readers
/// may see partial results. Execution order is unspecified, so include each key only once.
#[derive(Clone, Debug)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct Batch {
    keyspace: Keyspace,
    requests: Vec<BatchRequest>,
}

/// A request in a [`Batch`], with its own consistency level and options.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum BatchRequest {
    /// A get.
    Get(Get),
    /// A set.
    Set(Set),
    /// A put.
    Put(Put),
    /// A delete.
    Delete(Delete),
    /// A TTL extension.
    Touch(Touch),
    /// An addition to a counter.
    Add(Add),
    /// An edit of a collection of any type.
    Edit(Edit<()>),
    /// A check of a condition.
    Check(Check),
    /// A patch of a JSON value.
    Patch(ApplyPatch),
}

/// The result of a successful request in a [`Batch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchResult {
    /// The result of a get.
    Found(Versions),
    /// The result of a set or put, and of a patch in an atomic batch.
    Written(Written),
    /// The result of a delete.
    Deleted(Deleted),
    /// The result of a touch.
    Touched(Versions),
    /// The result of an addition.
    Added(Added),
    /// The result of an edit.
    Edited(Edited),
    /// The condition of a check holds.
    Checked,
    /// The result of a patch, outside an atomic batch.
    Patched(Patched),
}

/// The results of a [`Batch`], one per request, in request order.
#[derive(Debug)]
#[must_use = "some requests may have failed"]
pub struct BatchResults {
    results: Vec<Result<BatchResult, Error>>,
    batch: Batch,
}

/// The error returned when some requests of a [`Batch`] failed. All other requests succeeded.
#[derive(Debug)]
pub struct BatchError {
    /// The index and error of each failed request.
    errors: Vec<(usize, Error)>,
    count: usize,
    again: Batch,
}

impl Batch {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, requests: Vec::new() }
    }

    /// Adds a configured request, such as `users.set(key, value).if_absent()` or an [`Edit`].
    pub fn with(mut self, request: impl Into<BatchRequest>) -> Self {
        self.requests.push(request.into());
        self
    }

    /// Adds a [`Get`] with default options.
    pub fn get(self, key: impl AsRef<[u8]>) -> Self {
        let get = self.keyspace.get(key);
        self.with(get)
    }

    /// Adds a [`Set`] with default options.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Self {
        let set = self.keyspace.set(key, value);
        self.with(set)
    }

    /// Adds a blind [`Put`] with default options.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Self {
        let put = self.keyspace.put(key, value);
        self.with(put)
    }

    /// Adds a [`Delete`] with default options.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        let delete = self.keyspace.delete(key);
        self.with(delete)
    }

    /// Adds an [`Add`] with default options.
    pub fn add(self, key: impl AsRef<[u8]>, amount: i64) -> Self {
        let add = self.keyspace.add(key, amount);
        self.with(add)
    }

    /// Adds an [`ApplyPatch`] with default options.
    pub fn patch(self, key: impl AsRef<[u8]>, patch: Patch) -> Self {
        let apply = self.keyspace.patch(key, patch);
        self.with(apply)
    }

    /// Turns the batch into one transaction. Its requests can be of up to four serial keyspaces.
    pub fn atomic(self) -> AtomicBatch {
        AtomicBatch::new(self.keyspace, self.requests)
    }

    /// Returns the number of requests in the batch.
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    /// Returns `true` if the batch contains no requests.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    async fn run(self) -> BatchResults {
        let results = run_all(self.requests.clone()).await;
        BatchResults { results, batch: self }
    }
}

/// The results of `requests`, in their order.
async fn run_all(requests: Vec<BatchRequest>) -> Vec<Result<BatchResult, Error>> {
    // A single request has no others to hold back, so its retries would only add load.
    let requests: Vec<BatchRequest> = match <[BatchRequest; 1]>::try_from(requests) {
        Ok([single]) => return vec![single.run().await],
        Err(requests) => requests,
    };
    let sized =
        requests.into_iter().enumerate().map(|item| (item.1.window_bytes(), item)).collect();
    let run = |slot, (index, request): (usize, BatchRequest)| async move {
        (index, request.run_in(slot).await)
    };
    let mut results: Vec<_> = Window::default().run_all(sized, run).collect().await;
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

impl BatchRequest {
    fn window_bytes(&self) -> usize {
        match self {
            Self::Set(Set { target, write, .. }) | Self::Put(Put { target, write, .. }) => {
                target.keyspace.window_bytes(write.value.len(), Some(target.level))
            }
            Self::Edit(edit) => {
                edit.target.keyspace.window_bytes(edit.size(), Some(edit.target.level))
            }
            Self::Patch(ApplyPatch { target, patch, .. }) => {
                target.keyspace.window_bytes(patch.text().len(), Some(target.level))
            }
            Self::Get(_) | Self::Delete(_) | Self::Touch(_) | Self::Add(_) | Self::Check(_) => 0,
        }
    }

    /// The request for a retry after `error`. If it could apply twice, it only repeats the error.
    fn retry_of(mut self, error: &Error) -> Self {
        if error.may_have_applied() && self.lacks_request_id() {
            self.target().refusal = Some(Arc::new(error.clone()));
        }
        self
    }

    fn lacks_request_id(&self) -> bool {
        matches!(
            self,
            Self::Add(Add { once: None, .. })
                | Self::Edit(Edit { once: None, .. })
                | Self::Patch(_)
        )
    }

    pub(super) fn target(&mut self) -> &mut Target {
        match self {
            Self::Get(Get { target, .. })
            | Self::Set(Set { target, .. })
            | Self::Put(Put { target, .. })
            | Self::Delete(Delete { target, .. })
            | Self::Add(Add { target, .. })
            | Self::Edit(Edit { target, .. })
            | Self::Check(Check { target, .. })
            | Self::Patch(ApplyPatch { target, .. })
            | Self::Touch(Touch { target, .. }) => target,
        }
    }

    async fn run_in(mut self, mut slot: Slot) -> Result<BatchResult, Error> {
        let Target { deadline: timeout, keyspace, refusal, .. } = self.target();
        let timeout = *timeout;
        // A refusal may say that an earlier attempt was applied.
        if !keyspace.is_bulk && refusal.is_none() && slot.is_stalled(timeout) {
            return Err(Error::NotSent);
        }
        let attempt = |left| {
            let mut request: Self = self.clone();
            request.target().deadline = left;
            request.run()
        };
        let feedback = |result: &Result<BatchResult, Error>| match result {
            Ok(BatchResult::Found(found) | BatchResult::Touched(found)) => {
                Feedback::Served(found.values().iter().map(|value| value.bytes().len()).sum())
            }
            Ok(BatchResult::Patched(patched)) => Feedback::Served(patched.value().len()),
            Ok(_) => Feedback::Served(0),
            Err(error) => feedback_of_error(error),
        };
        slot.send(timeout, attempt, feedback).await
    }

    async fn run(self) -> Result<BatchResult, Error> {
        match self {
            Self::Get(get) => get.await.map(BatchResult::Found),
            Self::Set(set) => set.await.map(BatchResult::Written),
            Self::Put(put) => put.await.map(BatchResult::Written),
            Self::Delete(delete) => delete.await.map(BatchResult::Deleted),
            Self::Touch(touch) => touch.await.map(BatchResult::Touched),
            Self::Add(add) => add.await.map(BatchResult::Added),
            Self::Edit(edit) => edit.await.map(BatchResult::Edited),
            Self::Patch(apply) => apply.await.map(BatchResult::Patched),
            Self::Check(check) => check.await.map(|()| BatchResult::Checked),
        }
    }
}

impl BatchResult {
    pub(super) fn context(&self) -> Option<&crate::Context> {
        match self {
            Self::Found(found) | Self::Touched(found) => Some(found.context()),
            Self::Written(written) => Some(written.context()),
            Self::Deleted(deleted) => Some(deleted.context()),
            Self::Added(added) => Some(added.written().context()),
            Self::Edited(edited) => Some(edited.written().context()),
            Self::Patched(patched) => Some(patched.written().context()),
            Self::Checked => None,
        }
    }
}

impl IntoFuture for Batch {
    type Output = BatchResults;
    type IntoFuture = Pin<Box<dyn Future<Output = BatchResults> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl BatchResults {
    /// Iterates over the results in request order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Result<BatchResult, Error>> {
        self.results.iter()
    }

    /// Returns all results if every request succeeded.
    ///
    /// # Errors
    /// Returns a [`BatchError`] with the failed requests otherwise. The successful results are then
    /// discarded; use [`iter`](Self::iter) to inspect both.
    pub fn into_result(self) -> Result<Vec<BatchResult>, BatchError> {
        let Self { results, batch } = self;
        let count = results.len();
        let (mut done, mut errors, mut again) = (Vec::with_capacity(count), Vec::new(), Vec::new());
        for ((place, result), request) in results.into_iter().enumerate().zip(batch.requests) {
            match result {
                Ok(result) => done.push(result),
                Err(error) => {
                    again.push(request.retry_of(&error));
                    errors.push((place, error));
                }
            }
        }
        if errors.is_empty() {
            return Ok(done);
        }
        let again = Batch { requests: again, ..Batch::new(batch.keyspace) };
        Err(BatchError { errors, count, again })
    }
}

impl IntoIterator for BatchResults {
    type Item = Result<BatchResult, Error>;
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.results.into_iter()
    }
}

impl BatchError {
    /// Returns the batch index and error of each failed request.
    pub fn errors(&self) -> &[(usize, Error)] {
        &self.errors
    }

    /// Returns a new batch containing the failed requests, for a retry.
    ///
    /// Check [`Error::may_have_applied`] first: a retried blind put may store its value twice,
    /// although reads deduplicate equal values. An addition or edit that may have been applied is
    /// sent again only if it has a [request ID](Add::once); otherwise it fails with the same error,
    /// as does a patch.
    pub fn into_again(self) -> Batch {
        self.again
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} requests failed", self.errors.len(), self.count)?;
        self.errors.first().map_or(Ok(()), |(_, error)| write!(f, "; the first one: {error}"))
    }
}

impl std::error::Error for BatchError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.errors.first().map(|(_, error)| error as &(dyn std::error::Error + 'static))
    }
}

macro_rules! batched {
    ($($request:ident)*) => {
        $(impl From<$request> for BatchRequest {
            fn from(request: $request) -> Self {
                Self::$request(request)
            }
        })*
    };
}

batched!(Get Set Put Delete Touch Add Check);

impl From<ApplyPatch> for BatchRequest {
    fn from(apply: ApplyPatch) -> Self {
        Self::Patch(apply)
    }
}

impl<Of> From<Edit<Of>> for BatchRequest {
    fn from(edit: Edit<Of>) -> Self {
        Self::Edit(edit.erased())
    }
}

/// A concurrent read of several keys, created by [`Keyspace::get_many`]. Await it to get one result
/// per key, in input order.
///
/// The reads run as in a [`Batch`]. Each succeeds or fails independently.
///
/// ```no_run
/// # async fn show(users: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let found = users.get_many(["u:1", "u:2"]).await;
/// let found = found.into_iter().collect::<Result<Vec<_>, _>>()?; // if one is an error, all are
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct GetMany {
    gets: Vec<Get>,
}

impl GetMany {
    pub(super) fn new(gets: Vec<Get>) -> Self {
        Self { gets }
    }

    /// Sets the consistency level of every read. Defaults to the profile's read level.
    pub fn level(self, level: Level) -> Self {
        Self { gets: self.gets.into_iter().map(|get| get.level(level)).collect() }
    }

    async fn run(self) -> Vec<Result<Versions, Error>> {
        let results = run_all(self.gets.into_iter().map(BatchRequest::Get).collect()).await;
        let found = |result| match result {
            BatchResult::Found(found) => found,
            _ => unreachable!("all requests are gets"),
        };
        results.into_iter().map(|result| result.map(found)).collect()
    }
}

impl IntoFuture for GetMany {
    type Output = Vec<Result<Versions, Error>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
