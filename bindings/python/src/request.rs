//! Validated requests, and how the SDK executes them.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::{
    Batch, BatchRequest, BatchResult, Context, Cursor, Error, FieldEdit, Keyspace, Level,
    Precondition, RequestId, TraceContext, ValueType, Version,
};
use bytes::Bytes;
use pyo3::prelude::*;

use crate::feed::{Feed, NextPage};
use crate::lease::Lease;
use crate::mirror::{Mirror, staleness};
use crate::outcome::{Form, Outcome, invalid};

/// A century, as on the command line.
const SECONDS_MAX: f64 = 100.0 * 365.0 * 86_400.0;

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
    Page(Range),
    FeedPage(NextPage),
    Mirror { prefix: Vec<u8>, bytes_max: usize, max_staleness: Duration },
    Add(Addition),
    Edit(Edit),
    Acquire { key: Vec<u8>, ttl: Duration, wait: Option<Duration>, label: Option<String> },
    Release(Option<Arc<atoll_client::Lease>>),
}

pub(crate) struct Options {
    level: Option<Level>,
    timeout: Option<Duration>,
    trace: Option<TraceContext>,
    is_sloppy: bool,
}

pub(crate) struct Operation {
    verb: Verb,
    key: Vec<u8>,
    value: Bytes,
    value_type: ValueType,
    ttl: Option<Duration>,
    expires_at: Option<SystemTime>,
    after: Option<Context>,
    condition: Precondition,
}

enum Verb {
    Get,
    GetTyped,
    Set,
    Put,
    Delete,
    Touch(Duration),
}

pub(crate) struct Addition {
    key: Vec<u8>,
    amount: i64,
    min: Option<i64>,
    max: Option<i64>,
    ttl: Option<Duration>,
    once: Option<RequestId>,
}

pub(crate) struct Edit {
    key: Vec<u8>,
    value_type: ValueType,
    fields: Vec<(Bytes, FieldEdit)>,
    ttl: Option<Duration>,
    once: Option<RequestId>,
}

pub(crate) struct Range {
    bounds: [Vec<u8>; 3],
    page_size: u32,
    form: Form,
    cursor: Option<Cursor>,
}

/// Keyspace, level, timeout, traceparent, sloppy.
type RawTarget = (String, Option<String>, Option<f64>, Option<String>, bool);

/// Verb, key, value, flags, TTL, expiry in Unix microseconds, context, if absent, if version.
type RawOperation =
    (String, Vec<u8>, Vec<u8>, u32, Option<f64>, Option<u64>, Option<String>, bool, Option<u64>);

/// Type, fields to remove, fields with values to set, fields with amounts to add.
type RawChanges = (String, Vec<Vec<u8>>, Vec<(Vec<u8>, Vec<u8>)>, Vec<(Vec<u8>, Vec<u8>)>);

/// Prefix, start, end, page size, form.
type RawRange = (Vec<u8>, Vec<u8>, Vec<u8>, u32, String);

/// Calls each named method of an SDK builder whose argument is `Some`. The builders share no trait.
macro_rules! with {
    ($request:expr $(, $method:ident($value:expr))*) => {{
        let mut request = $request;
        $(if let Some(value) = $value {
            request = request.$method(value);
        })*
        request
    }};
}
pub(crate) use with;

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
    fn one(target: RawTarget, operation: RawOperation) -> PyResult<Self> {
        Self::data(target, Work::One(Operation::parse(operation)?))
    }

    #[staticmethod]
    fn batch(target: RawTarget, operations: Vec<RawOperation>) -> PyResult<Self> {
        Self::data(
            target,
            Work::Batch(operations.into_iter().map(Operation::parse).collect::<PyResult<_>>()?),
        )
    }

    #[staticmethod]
    fn add(
        target: RawTarget,
        key: Vec<u8>,
        amount: i64,
        min: Option<i64>,
        max: Option<i64>,
        ttl: Option<f64>,
        once: Option<String>,
    ) -> PyResult<Self> {
        let (ttl, once) = (duration("ttl", ttl)?, parse(once)?);
        Self::data(target, Work::Add(Addition { key, amount, min, max, ttl, once }))
    }

    #[staticmethod]
    fn edit(
        target: RawTarget,
        key: Vec<u8>,
        changes: RawChanges,
        ttl: Option<f64>,
        once: Option<String>,
    ) -> PyResult<Self> {
        let (type_name, remove, set, add) = changes;
        let value_type = match type_name.as_str() {
            "hash" => ValueType::Hash,
            "set" => ValueType::Set,
            "zset" => ValueType::SortedSet,
            other => return Err(invalid(format!("unknown type `{other}`"))),
        };
        let remove = remove.into_iter().map(|field| (field, FieldEdit::Remove));
        let set = set.into_iter().map(|(field, value)| (field, FieldEdit::Set(value.into())));
        let add = add.into_iter().map(|(field, amount)| (field, FieldEdit::Add(amount.into())));
        let all = remove.chain(set).chain(add);
        let fields = all.map(|(field, edit)| (Bytes::from(field), edit)).collect();
        let (ttl, once) = (duration("ttl", ttl)?, parse(once)?);
        Self::data(target, Work::Edit(Edit { key, value_type, fields, ttl, once }))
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
    fn page(target: RawTarget, range: RawRange, cursor: Option<String>) -> PyResult<Self> {
        let (prefix, start, end, page_size, form) = range;
        let form = match form.as_str() {
            "keys" => Form::Keys,
            "strings" => Form::Strings,
            "typed" => Form::Typed,
            other => return Err(invalid(format!("unknown form `{other}`"))),
        };
        Self::data(
            target,
            Work::Page(Range {
                bounds: [prefix, start, end],
                page_size,
                form,
                cursor: parse(cursor)?,
            }),
        )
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
        match self {
            Self::One(operation) => {
                let results = keyspace.batch().with(operation.build(keyspace, options)).await;
                let result = results.into_iter().next().expect("one result for each request");
                Ok(operation.outcome(result))
            }
            Self::Batch(operations) => {
                let requests =
                    operations.iter().map(|operation| operation.build(keyspace, options));
                let batch = requests.fold(keyspace.batch(), Batch::with);
                let results = batch.await;
                let outcomes =
                    operations.iter().zip(results).map(|(of, result)| of.outcome(result));
                Ok(Outcome::Batch(outcomes.collect()))
            }
            Self::Add(addition) => addition.execute(keyspace, options).await,
            Self::Edit(edit) => edit.execute(keyspace, options).await,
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
            Self::Page(Range { bounds: [prefix, start, end], page_size, form, cursor }) => {
                let scan = keyspace.scan().prefix(prefix).from(start).to(end).page_size(*page_size);
                let scan = match form {
                    Form::Keys => scan.keys_only(),
                    Form::Strings => scan,
                    Form::Typed => scan.with_types(),
                };
                let scan = with!(
                    scan,
                    level(options.level),
                    deadline(options.timeout),
                    after(cursor.clone())
                );
                scan.page().await.map(|page| Outcome::Page(page, *form))
            }
        }
    }
}

impl Addition {
    async fn execute(&self, keyspace: &Keyspace, options: &Options) -> Result<Outcome, Error> {
        let add = keyspace.add(&self.key, self.amount);
        let add = with!(add, at_least(self.min), at_most(self.max), ttl(self.ttl), once(self.once));
        let add = with!(add, level(options.level), deadline(options.timeout), trace(options.trace));
        Ok(Outcome::Sum(add.await?.sum()))
    }
}

impl Edit {
    async fn execute(&self, keyspace: &Keyspace, options: &Options) -> Result<Outcome, Error> {
        let edit = keyspace.edit(&self.key, self.value_type, self.fields.clone());
        let edit = with!(edit, ttl(self.ttl), once(self.once), level(options.level));
        let edit = with!(edit, deadline(options.timeout), trace(options.trace));
        Ok(Outcome::Sums(edit.await?.sums().to_vec()))
    }
}

impl Operation {
    fn parse(raw: RawOperation) -> PyResult<Self> {
        let (verb, key, value, flags, ttl, expiry, context, if_absent, if_version) = raw;
        let condition = match (if_absent, if_version) {
            (false, None) => Precondition::Always,
            (true, Some(_)) => return Err(invalid("pass either if_absent or if_version")),
            (_, version) => Precondition::unchanged(version.map(Version)),
        };
        let ttl = duration("ttl", ttl)?;
        let verb = match verb.as_str() {
            "get" => Verb::Get,
            "get_typed" => Verb::GetTyped,
            "set" => Verb::Set,
            "put" => Verb::Put,
            "delete" => Verb::Delete,
            "touch" => Verb::Touch(ttl.ok_or_else(|| invalid("a touch needs a ttl"))?),
            other => return Err(invalid(format!("unknown operation `{other}`"))),
        };
        Ok(Self {
            verb,
            key,
            value: value.into(),
            value_type: ValueType::String(flags),
            ttl,
            expires_at: expiry.map(|micros| UNIX_EPOCH + Duration::from_micros(micros)),
            after: parse(context)?,
            condition,
        })
    }

    fn outcome(&self, result: Result<BatchResult, Error>) -> Outcome {
        let form = if let Verb::GetTyped = self.verb { Form::Typed } else { Form::Strings };
        result.map_or_else(Outcome::Failed, |result| Outcome::Key(result, form))
    }

    fn build(&self, keyspace: &Keyspace, options: &Options) -> BatchRequest {
        macro_rules! read {
            ($request:expr) => {
                with!(
                    $request,
                    level(options.level),
                    deadline(options.timeout),
                    trace(options.trace)
                )
                .into()
            };
        }
        macro_rules! write {
            ($request:expr) => {
                read!(
                    if options.is_sloppy { $request.sloppy() } else { $request }
                        .only_if(self.condition)
                )
            };
        }
        let Self { verb, key, value, ttl, after, .. } = self;
        match verb {
            Verb::Get => read!(keyspace.get(key)),
            Verb::GetTyped => read!(keyspace.get(key).with_types()),
            Verb::Touch(ttl) => read!(keyspace.touch(key, *ttl)),
            Verb::Set => write!(with!(
                keyspace.set(key, value.clone()).value_type(self.value_type),
                ttl(*ttl)
            )),
            Verb::Put => write!(with!(
                keyspace.put(key, value.clone()).value_type(self.value_type),
                ttl(*ttl),
                expires_at(self.expires_at),
                after(after)
            )),
            Verb::Delete => write!(with!(keyspace.delete(key), after(after))),
        }
    }
}

pub(crate) fn parse<T: FromStr<Err: Display>>(text: Option<String>) -> PyResult<Option<T>> {
    text.map(|text| text.parse().map_err(invalid)).transpose()
}

pub(crate) fn duration(name: &str, seconds: Option<f64>) -> PyResult<Option<Duration>> {
    match seconds {
        Some(seconds) if !(1e-6..=SECONDS_MAX).contains(&seconds) => Err(invalid(format!(
            "{name} must be positive and at most a century, not {seconds} seconds"
        ))),
        _ => Ok(seconds.map(Duration::from_secs_f64)),
    }
}
