//! Validated requests, and how the SDK executes them.

use std::iter::repeat;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{Batch, BatchResult, Error, Keyspace, RequestId};
use pyo3::prelude::*;

use crate::feed::{Feed, NextPage};
use crate::lease::Lease;
use crate::lookup::{Lookup, RawLookup};
use crate::mirror::{Mirror, staleness};
use crate::operation::Operation;
use crate::options::{Options, duration, parse, with};
use crate::outcome::{Outcome, invalid};
use crate::pages::{PageRequest, Selection};

/// What to send. It holds no Python object.
#[pyclass(frozen, module = "atoll._native")]
pub(crate) struct Request(pub(crate) Arc<Plan>);

#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub(crate) enum Plan {
    Connect,
    Close,
    Data { keyspace: String, options: Options, work: Work },
}

pub(crate) enum Work {
    One(Operation),
    Batch(Vec<Operation>),
    /// The operations, the keyspace of each, and the request ID.
    Atomic(Vec<Operation>, Vec<String>, Option<RequestId>),
    Page(PageRequest),
    FeedPage(NextPage),
    Mirror {
        prefix: Vec<u8>,
        bytes_max: usize,
        max_staleness: Duration,
    },
    Lookup(Lookup),
    Timeout,
    HasDefaultTtl,
    Acquire {
        key: Vec<u8>,
        ttl: Duration,
        wait: Option<Duration>,
        label: Option<String>,
    },
    Release(Option<Arc<atoll_client::Lease>>),
}

/// Keyspace, level, timeout, traceparent, sloppy.
type RawTarget = (String, Option<String>, Option<f64>, Option<String>, bool);

#[pymethods]
impl Request {
    #[staticmethod]
    fn connect() -> Self {
        Self(Arc::new(Plan::Connect))
    }

    #[staticmethod]
    fn close() -> Self {
        Self(Arc::new(Plan::Close))
    }

    #[staticmethod]
    fn one(target: RawTarget, operation: &Bound<'_, PyAny>) -> PyResult<Self> {
        Self::data(target, Work::One(Operation::parse(operation)?))
    }

    #[staticmethod]
    fn batch(target: RawTarget, operations: Vec<Bound<'_, PyAny>>) -> PyResult<Self> {
        Self::data(
            target,
            Work::Batch(operations.iter().map(Operation::parse).collect::<PyResult<_>>()?),
        )
    }

    #[staticmethod]
    fn atomic(
        target: RawTarget,
        operations: Vec<Bound<'_, PyAny>>,
        keyspaces: Vec<String>,
        once: Option<String>,
    ) -> PyResult<Self> {
        assert_eq!(operations.len(), keyspaces.len(), "each operation has a keyspace");
        let operations = operations.iter().map(Operation::parse).collect::<PyResult<_>>()?;
        Self::data(target, Work::Atomic(operations, keyspaces, parse(once)?))
    }

    #[staticmethod]
    fn lookup(target: RawTarget, lookup: RawLookup) -> PyResult<Self> {
        Self::data(target, Work::Lookup(Lookup::parse(lookup)?))
    }

    /// Connects if necessary, and returns the seconds that a request to `target` may take.
    #[staticmethod]
    fn timeout(target: RawTarget) -> PyResult<Self> {
        Self::data(target, Work::Timeout)
    }

    #[staticmethod]
    fn has_default_ttl(target: RawTarget) -> PyResult<Self> {
        Self::data(target, Work::HasDefaultTtl)
    }

    #[staticmethod]
    fn acquire(
        target: RawTarget,
        key: Vec<u8>,
        ttl: Option<f64>,
        wait: Option<f64>,
        label: Option<String>,
    ) -> PyResult<Self> {
        let ttl = duration("ttl", ttl)?.ok_or_else(|| invalid("a lease needs a ttl"))?;
        let wait = if wait == Some(0.0) { Some(Duration::ZERO) } else { duration("wait", wait)? };
        Self::data(target, Work::Acquire { key, ttl, wait, label })
    }

    #[staticmethod]
    fn release(target: RawTarget, lease: &Lease) -> PyResult<Self> {
        Self::data(target, Work::Release(lease.is_own().then(|| lease.held.clone())))
    }

    #[staticmethod]
    fn feed_page(target: RawTarget, feed: &Feed, number: u64, retries: bool) -> PyResult<Self> {
        Self::data(target, Work::FeedPage(NextPage { reader: feed.reader()?, number, retries }))
    }

    #[staticmethod]
    fn mirror(
        target: RawTarget,
        prefix: Vec<u8>,
        bytes_max: usize,
        max_staleness: f64,
    ) -> PyResult<Self> {
        Self::data(
            target,
            Work::Mirror { prefix, bytes_max, max_staleness: staleness(max_staleness)? },
        )
    }

    #[staticmethod]
    fn page(
        target: RawTarget,
        keys: Selection,
        size: u32,
        form: &str,
        cursor: Option<String>,
    ) -> PyResult<Self> {
        Self::data(target, Work::Page(PageRequest::parse(keys, size, form, cursor)?))
    }
}

impl Request {
    fn data(target: RawTarget, work: Work) -> PyResult<Self> {
        let (keyspace, level, timeout, trace, is_sloppy) = target;
        // W3C Trace Context asks to ignore an invalid header.
        let trace = trace.and_then(|text| text.parse().ok());
        let options = Options {
            level: parse(level)?,
            timeout: duration("timeout", timeout)?,
            trace,
            is_sloppy,
        };
        Ok(Self(Arc::new(Plan::Data { keyspace, options, work })))
    }
}

impl Work {
    pub(crate) async fn execute(
        &self,
        keyspace: &Keyspace,
        options: &Options,
    ) -> Result<Outcome, Error> {
        let timeout = options.timeout.unwrap_or_else(|| keyspace.default_deadline());
        match self {
            Self::One(operation) => {
                let results = keyspace.batch().with(operation.build(keyspace, options)).await;
                let result = results.into_iter().next().expect("one result for each request");
                Ok(operation.outcome(result))
            }
            Self::Batch(operations) => {
                let batch = batch_of(operations, repeat(keyspace.clone()), keyspace, options);
                Ok(outcomes_of(operations, batch.await))
            }
            Self::Atomic(operations, keyspaces, once) => {
                let keyspaces = keyspaces.iter().map(|name| keyspace.beside(name));
                let batch = batch_of(operations, keyspaces, keyspace, options).atomic();
                let batch =
                    with!(batch, once(*once), deadline(options.timeout), trace(options.trace));
                Ok(outcomes_of(operations, batch.await?.into_iter().map(Ok)))
            }
            Self::Lookup(lookup) => lookup.execute(keyspace, options).await,
            Self::Timeout => Ok(Outcome::of(timeout.as_secs_f64())),
            Self::HasDefaultTtl => Ok(Outcome::of(keyspace.has_default_ttl(timeout).await)),
            Self::Acquire { key, ttl, wait, label } => {
                let acquire = with!(keyspace.lease(key, *ttl), wait(*wait), label(label));
                Ok(Outcome::Lease(Lease::new(acquire.await?)))
            }
            Self::Release(Some(lease)) => lease.release().await.map(|()| Outcome::Done),
            Self::Release(None) => Ok(Outcome::Done),
            Self::FeedPage(next) => {
                let build = || {
                    with!(
                        next.reader.build(keyspace),
                        level(options.level),
                        deadline(options.timeout)
                    )
                };
                next.read(build).await.map(Outcome::FeedPage)
            }
            Self::Mirror { prefix, bytes_max, max_staleness } => {
                let load = keyspace.mirror(prefix, *bytes_max).max_staleness(*max_staleness);
                let load = with!(load, level(options.level), deadline(options.timeout));
                Ok(Mirror::outcome(load.await))
            }
            Self::Page(page) => page.execute(keyspace, options).await,
        }
    }
}

/// A batch of `own`, with each operation in its keyspace.
fn batch_of(
    operations: &[Operation],
    keyspaces: impl Iterator<Item = Keyspace>,
    own: &Keyspace,
    options: &Options,
) -> Batch {
    let placed = operations.iter().zip(keyspaces);
    let requests = placed.map(|(operation, keyspace)| operation.build(&keyspace, options));
    requests.fold(own.batch(), Batch::with)
}

fn outcomes_of(
    operations: &[Operation],
    results: impl IntoIterator<Item = Result<BatchResult, Error>>,
) -> Outcome {
    let outcomes =
        operations.iter().zip(results).map(|(operation, result)| operation.outcome(result));
    Outcome::Batch(outcomes.collect())
}
