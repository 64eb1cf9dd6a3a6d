//! Many requests at once, with one result each.
//!
//! Invariants
//! - Each item is a request of its own: sent to a replica of its key, and repeated by itself where that is safe.
//! - No more than [`UNDER_WAY_MAX`] of them are under way at once.

use std::fmt;
use std::pin::Pin;

use atoll_protocol::quorum::Level;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};

use super::{Delete, Get, Keyspace, Put, Set, Touch};
use crate::error::Error;
use crate::versions::{Deleted, Versions, Written};

/// Requests of a batch that are under way at once.
const UNDER_WAY_MAX: usize = 256;

/// Several requests that run at once; await it to run them. Returns [`BatchResults`].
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
/// It is no transaction: some requests may succeed while others fail, and readers may see any part of it. Its requests have no order
/// either; name each key once.
#[derive(Clone, Debug)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct Batch {
    keyspace: Keyspace,
    requests: Vec<BatchRequest>,
}

/// A request in a [`Batch`]: any builder, with its own level and options.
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
    /// A longer life.
    Touch(Touch),
}

/// What a request in a [`Batch`] came to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchResult {
    /// What a get has found.
    Found(Versions),
    /// What a set or put has written.
    Written(Written),
    /// What a delete has done.
    Deleted(Deleted),
    /// A value lives longer.
    Touched(Versions),
}

/// One result for each request of a [`Batch`], in their order.
#[derive(Debug)]
#[must_use = "some requests may have failed"]
pub struct BatchResults {
    results: Vec<Result<BatchResult, Error>>,
    batch: Batch,
}

/// Some requests of a [`Batch`] failed; the others were carried out.
#[derive(Debug)]
pub struct BatchError {
    /// The place of each failed request in the batch, and why it failed.
    errors: Vec<(usize, Error)>,
    count: usize,
    again: Batch,
}

impl Batch {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, requests: Vec::new() }
    }

    /// Adds a request with options of its own, such as `users.put(key, value).resolves(&found)`.
    pub fn with(mut self, request: impl Into<BatchRequest>) -> Self {
        self.requests.push(request.into());
        self
    }

    /// Adds a get.
    pub fn get(self, key: impl AsRef<[u8]>) -> Self {
        let get = self.keyspace.get(key);
        self.with(get)
    }

    /// Adds a set.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Self {
        let set = self.keyspace.set(key, value);
        self.with(set)
    }

    /// Adds a put.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Self {
        let put = self.keyspace.put(key, value);
        self.with(put)
    }

    /// Adds a delete.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        let delete = self.keyspace.delete(key);
        self.with(delete)
    }

    /// How many requests it has.
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    /// True if it has none.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    async fn run(self) -> BatchResults {
        let under_way = stream::iter(self.requests.clone()).map(BatchRequest::run);
        let results = under_way.buffered(UNDER_WAY_MAX).collect().await;
        BatchResults { results, batch: self }
    }
}

impl BatchRequest {
    async fn run(self) -> Result<BatchResult, Error> {
        match self {
            Self::Get(get) => get.await.map(BatchResult::Found),
            Self::Set(set) => set.await.map(BatchResult::Written),
            Self::Put(put) => put.await.map(BatchResult::Written),
            Self::Delete(delete) => delete.await.map(BatchResult::Deleted),
            Self::Touch(touch) => touch.await.map(BatchResult::Touched),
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
    /// The results, in the order of the requests.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Result<BatchResult, Error>> {
        self.results.iter()
    }

    /// All results, or an error that has those requests again which failed.
    ///
    /// # Errors
    /// [`BatchError`] if any request failed.
    pub fn into_result(self) -> Result<Vec<BatchResult>, BatchError> {
        let Self { results, batch } = self;
        let count = results.len();
        let (mut done, mut errors, mut again) = (Vec::with_capacity(count), Vec::new(), Vec::new());
        for ((place, result), request) in results.into_iter().enumerate().zip(batch.requests) {
            match result {
                Ok(result) => done.push(result),
                Err(error) => {
                    errors.push((place, error));
                    again.push(request);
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
    /// The place of each failed request in its batch, and why it failed.
    pub fn errors(&self) -> &[(usize, Error)] {
        &self.errors
    }

    /// The requests that failed. Ask [`may_have_applied`](Error::may_have_applied) of their errors first: a repeated put without a
    /// context may leave its value twice, and readers see equal values once.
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

batched!(Get Set Put Delete Touch);

/// Gets of several keys at once; await it to run them. Returns one result for each key, in their order.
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

    /// How many replicas must answer for each key; the profile's read level by default.
    pub fn level(self, level: Level) -> Self {
        Self { gets: self.gets.into_iter().map(|get| get.level(level)).collect() }
    }

    async fn run(self) -> Vec<Result<Versions, Error>> {
        let gets = stream::iter(self.gets).map(IntoFuture::into_future);
        gets.buffered(UNDER_WAY_MAX).collect().await
    }
}

impl IntoFuture for GetMany {
    type Output = Vec<Result<Versions, Error>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
