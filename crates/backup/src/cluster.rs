//! Requests to the cluster, with retries: a restart or a move must not end hours of work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::change::Reason;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::scan::{Cursor, Segment};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::{Database, KeyspaceSettings};
use atoll_protocol::wire::methods::GetKeyspaceSettings;
use atoll_protocol::wire::{
    Call, Catalog, ErrorCode, FETCH_KEYS_MAX, Failure, Feature, Invalid, Method, Pace,
    RecordDetail, RecordSelection, RecordsRequest, Reply, Request, TypedRead, from_json,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::error::{Error, ErrorKind};
use crate::host::{Event, Host};
use crate::rate::RateLimiter;

/// The pause before the first retry; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause between retries.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a refusal is retried that may come from a node with stale definitions.
const STALE_FOR: Duration = Duration::from_secs(3);

/// The least time between two notices about retries.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// What a record costs a node beside its key and values, in bytes of a page.
const RECORD_BYTES: u64 = 64;

/// Keys in a request while their sizes are not known.
const FIRST_PAGE_KEYS: usize = 64;

/// Sends requests to nodes.
pub trait Transport: Send + Sync {
    /// Sends one request with its payload. It must resolve within a timeout.
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>>;
}

/// Why a request has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SendError {
    /// A node reported a failure.
    #[error(transparent)]
    Failed(Failure),
    /// There was no answer, or no decision; a retry may help.
    #[error("{0}")]
    Transient(String),
    /// A retry cannot help.
    #[error(transparent)]
    Permanent(Error),
}

/// A cluster, as backups read and write it.
pub struct Cluster {
    transport: Arc<dyn Transport>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) level: Level,
    retry_for: Duration,
    next_notice: Mutex<MonoTime>,
    /// A node has reported a typed value, so all nodes know typed reads.
    has_types: AtomicBool,
}

/// One value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) bytes: Bytes,
    pub(crate) value_type: ValueType,
    pub(crate) expires_at: Option<WallTime>,
}

/// The values of a key, oldest first.
pub(crate) type Values = SmallVec<[Value; 1]>;

/// A key as the cluster has it.
pub(crate) struct Record {
    pub(crate) key: Bytes,
    pub(crate) digest: u64,
    pub(crate) values: Values,
    is_truncated: bool,
}

/// Reads one keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) limiter: &'a RateLimiter,
}

/// A scan of one segment.
pub(crate) struct Pages<'a> {
    reader: Reader<'a>,
    segment: Segment,
    detail: RecordDetail,
    cursor: Option<Bytes>,
    has_ended: bool,
    page_keys: usize,
}

impl Value {
    pub(crate) fn is_live(&self, now: WallTime) -> bool {
        self.expires_at.is_none_or(|at| at > now)
    }
}

/// The size of a key and its values.
pub(crate) fn size_of(key: &[u8], values: &[Value]) -> u64 {
    (key.len() + values.iter().map(|value| value.bytes.len()).sum::<usize>()) as u64
}

impl Cluster {
    /// A cluster that is read and written at `level`. A request that keeps failing for `retry_for` ends the command.
    ///
    /// # Errors
    /// The level reads only one replica.
    pub fn new(
        transport: Arc<dyn Transport>,
        host: Arc<dyn Host>,
        level: Level,
        retry_for: Duration,
    ) -> Result<Self, Error> {
        if matches!(level, Level::One | Level::LocalOne) {
            return Err(Error::invalid(
                format!("at {level}, a single replica could lack acknowledged writes"),
                "use QUORUM, or LOCAL_QUORUM",
            ));
        }
        Ok(Self {
            transport,
            host,
            level,
            retry_for,
            next_notice: Mutex::new(MonoTime::ZERO),
            has_types: AtomicBool::new(false),
        })
    }

    /// The definitions of one keyspace, or of all.
    pub(crate) async fn catalog(&self, keyspace: Option<Name>) -> Result<Catalog, Error> {
        match self.send(Request::Catalog { keyspace, level: self.level }, Bytes::new()).await? {
            (Reply::Catalog(catalog), _) => Ok(catalog),
            _ => Err(Error::bad_reply()),
        }
    }

    /// Whether the node that answers has `feature`.
    pub(crate) async fn supports(&self, feature: Feature) -> Result<bool, Error> {
        let (reply, _) = self.send(Request::Features, Bytes::new()).await?;
        Ok(matches!(reply, Reply::Features(features) if features.has(feature)))
    }

    /// The Redis databases. A cluster with an older node has none.
    pub(crate) async fn databases(&self) -> Result<Vec<Database>, Error> {
        if !self.supports(Feature::Redis).await? {
            return Ok(Vec::new());
        }
        match self.send(Request::Databases, Bytes::new()).await? {
            (Reply::Databases(reports), _) => {
                Ok(reports.iter().map(|report| report.database).collect())
            }
            _ => Err(Error::bad_reply()),
        }
    }

    /// The settings of the keyspaces. Empty in a cluster with an older node, whose definitions have all settings.
    pub(crate) async fn settings(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSettings>, Error> {
        if !self.supports(Feature::Extensions).await? {
            return Ok(BTreeMap::new());
        }
        match self.call(&GetKeyspaceSettings::default()).await {
            Err(SendError::Failed(failure)) if failure.code() == Some(ErrorCode::Unsupported) => {
                Ok(BTreeMap::new())
            }
            settings => Ok(settings?),
        }
    }

    /// Calls a method that is safe to retry.
    pub(crate) async fn call<M: Method>(&self, params: &M) -> Result<M::Reply, SendError> {
        let result = match self.send(Request::Call(Call::new(params)), Bytes::new()).await? {
            (Reply::Call(json), _) => from_json(&json).ok(),
            _ => None,
        };
        result.ok_or_else(|| SendError::Permanent(Error::bad_reply()))
    }

    /// Sends a read, and also returns whether its values are tagged.
    pub(crate) async fn read<R: Clone>(
        &self,
        read: R,
        plain: fn(R) -> Request,
        typed: fn(R) -> TypedRead,
    ) -> Result<(Reply, Bytes, bool), SendError> {
        if !self.has_types.load(Ordering::Relaxed) {
            match self.send(plain(read.clone()), Bytes::new()).await {
                Err(SendError::Failed(failure)) if failure.is_typed_value() => {
                    self.has_types.store(true, Ordering::Relaxed)
                }
                result => return result.map(|(reply, payload)| (reply, payload, false)),
            }
        }
        self.send(Request::Typed(typed(read)), Bytes::new())
            .await
            .map(|(reply, payload)| (reply, payload, true))
    }

    /// Sends a request that is safe to repeat.
    pub(crate) async fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> Result<(Reply, Bytes), SendError> {
        let (began, mut pause) = (self.host.mono(), PAUSE_MIN);
        loop {
            let error = match self.transport.send(request.clone(), payload.clone()).await {
                Ok((Reply::Failed(failure), _)) => SendError::Failed(failure),
                Ok((Reply::Changed(Err(rejection)), _)) => match rejection.reason {
                    Reason::Overtaken | Reason::Undecided => SendError::Transient(rejection.detail),
                    _ => SendError::Failed(Invalid::Keyspace { detail: rejection.detail }.into()),
                },
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            let retry_for = match &error {
                SendError::Failed(Failure::Invalid(
                    Invalid::UnknownKeyspace { .. } | Invalid::TooLarge { .. },
                )) if !matches!(request, Request::Catalog { .. }) => STALE_FOR,
                SendError::Failed(failure) if failure.is_retryable() => self.retry_for,
                SendError::Transient(_) => self.retry_for,
                SendError::Failed(_) | SendError::Permanent(_) => Duration::ZERO,
            };
            if self.host.mono().since(began) >= retry_for {
                return Err(error);
            }
            if self.host.mono().since(began) > PAUSE_MAX {
                self.report_retry(&error);
            }
            self.host.sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    fn report_retry(&self, error: &SendError) {
        let (now, mut next) = (self.host.mono(), self.next_notice.lock());
        if now >= *next {
            *next = now.after(NOTICE_INTERVAL);
            self.host.report(Event::Notice(&format!("retrying: {error}")));
        }
    }
}

impl From<SendError> for Error {
    fn from(error: SendError) -> Self {
        let cause = error.to_string();
        match error {
            SendError::Permanent(error) => error,
            SendError::Failed(Failure::Invalid(_)) => {
                Self { kind: ErrorKind::Invalid, cause, fixes: Vec::new() }
            }
            SendError::Failed(Failure::Denied { .. }) => Self::new(
                ErrorKind::Denied,
                cause,
                "use a profile with a valid admin certificate; a read grant is enough for `backup create --keyspace NAME`",
            ),
            SendError::Failed(_) | SendError::Transient(_) => Self::new(
                ErrorKind::Unavailable,
                cause,
                "check `atoll status`; while other datacenters are down, use --level LOCAL_QUORUM",
            ),
        }
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn pages(self, segment: Segment, detail: RecordDetail) -> Pages<'a> {
        Pages {
            reader: self,
            segment,
            detail,
            cursor: None,
            has_ended: false,
            page_keys: FIRST_PAGE_KEYS,
        }
    }

    /// How many records like `sample` the next request may ask for.
    pub(crate) fn page_keys(self, sample: &[Record]) -> usize {
        let keys = (self.limiter.page_bytes(self.cluster.host.mono()) * sample.len() as u64)
            .checked_div(cost_of(sample));
        keys.and_then(|keys| usize::try_from(keys).ok()).map_or(FIRST_PAGE_KEYS, |keys| keys.max(1))
    }

    /// The records of the first of `keys`: at least one, and as many as fit into a reply.
    pub(crate) async fn fetch(self, keys: &[Bytes]) -> Result<Vec<Record>, Error> {
        let asked = keys.iter().take(FETCH_KEYS_MAX).cloned().collect();
        let (mut records, _) =
            self.read(RecordSelection::Keys { keys: asked, skip_values: 0 }).await?;
        if records.is_empty()
            || !records.iter().map(|record| &record.key).eq(keys.iter().take(records.len()))
        {
            return Err(Error::bad_reply());
        }
        self.complete(&mut records).await?;
        Ok(records)
    }

    /// Reads the siblings that did not fit into a reply. If the record changes meanwhile, it is read again from its first value.
    async fn complete(self, records: &mut [Record]) -> Result<(), Error> {
        for record in records {
            while record.is_truncated {
                let skip_values = u32::try_from(record.values.len()).unwrap_or(u32::MAX);
                let (mut rest, _) = self
                    .read(RecordSelection::Keys { keys: vec![record.key.clone()], skip_values })
                    .await?;
                let rest = rest.pop().ok_or_else(Error::bad_reply)?;
                if skip_values == 0 || rest.digest == record.digest {
                    record.values.extend(rest.values);
                    (record.digest, record.is_truncated) = (rest.digest, rest.is_truncated);
                } else {
                    record.values.clear();
                }
            }
        }
        Ok(())
    }

    /// One request; the records, and the cursor of the next page.
    async fn read(self, selection: RecordSelection) -> Result<(Vec<Record>, Option<Bytes>), Error> {
        let Self { cluster, keyspace, limiter } = self;
        let request = RecordsRequest {
            keyspace: keyspace.name.clone(),
            id: keyspace.id,
            level: cluster.level,
            selection,
        };
        let began = cluster.host.mono();
        let (reply, mut payload, is_tagged) = match cluster
            .read(request, Request::Records, TypedRead::Records)
            .await
        {
            Ok((Reply::Records(reply), payload, is_tagged)) => (reply, payload, is_tagged),
            Ok(_) => return Err(Error::bad_reply()),
            Err(SendError::Failed(Failure::Invalid(Invalid::UnknownKeyspace { name }))) => {
                return Err(Error::invalid(
                    format!("keyspace `{name}` was dropped or replaced, or its grant was revoked"),
                    "see `atoll keyspace list`",
                ));
            }
            Err(error) => {
                let error = Error::from(error);
                return Err(Error {
                    cause: format!("cannot read keyspace `{}`: {error}", keyspace.name),
                    ..error
                });
            }
        };
        let mut records = Vec::with_capacity(reply.items.len());
        for item in reply.items {
            let value = |(length, expires_at): (u32, _)| {
                let bytes = (length as usize <= payload.len())
                    .then(|| payload.split_to(length as usize))?;
                let (value_type, bytes) =
                    if is_tagged { ValueType::untag(&bytes)? } else { (ValueType::PLAIN, bytes) };
                Some(Value { bytes, value_type, expires_at })
            };
            let values = item
                .values
                .into_iter()
                .map(value)
                .collect::<Option<_>>()
                .ok_or_else(Error::bad_reply)?;
            records.push(Record {
                key: item.key,
                digest: item.digest,
                values,
                is_truncated: item.is_truncated,
            });
        }
        if reply.is_busy {
            limiter.limit(cluster.host.mono());
        }
        limiter.spend(&*cluster.host, cost_of(&records), began).await;
        Ok((records, reply.cursor))
    }
}

impl Pages<'_> {
    /// The next page, which may be empty; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Record>>, Error> {
        if self.has_ended {
            return Ok(None);
        }
        let items_max = u32::try_from(self.page_keys).unwrap_or(u32::MAX);
        let page = RecordSelection::Page {
            segment: self.segment,
            cursor: self.cursor.clone(),
            items_max,
            detail: self.detail,
            pace: Pace::Prompt,
        };
        let (mut records, cursor) = self.reader.read(page).await?;
        self.reader.complete(&mut records).await?;
        self.page_keys = self.reader.page_keys(&records);
        (self.has_ended, self.cursor) = (cursor.is_none(), cursor);
        Ok(Some(records))
    }

    /// The share of the segment's tokens that has been read, in units of which the segment has `whole`.
    pub(crate) fn progress(&self, whole: u64) -> u64 {
        match self.cursor.as_deref().and_then(Cursor::token_in).zip(self.segment.tokens()) {
            Some((at, (first, last))) => {
                at.0.saturating_sub(first.0) / ((last.0 - first.0) / whole + 1)
            }
            None => whole * u64::from(self.has_ended),
        }
    }
}

/// What `records` count against the rate.
pub(crate) fn cost_of(records: &[Record]) -> u64 {
    records.iter().map(|record| RECORD_BYTES + size_of(&record.key, &record.values)).sum()
}
