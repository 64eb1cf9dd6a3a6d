//! Requests to the cluster, with retries: a restart or a move must not end hours of work.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::change::Reason;
use atoll_protocol::feed::{FeedPage, ReadFeed};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Database, KeyspaceSettings};
use atoll_protocol::wire::methods::{
    ClusterIdentity, GetClusterIdentity, GetKeyspaceSettings, GetResidency, GetUpgrade, RecordsUse,
    ResidencyReport,
};
use atoll_protocol::wire::{
    Call, Catalog, ErrorCode, Failure, Invalid, KeyspaceReport, Method, Reply, Request, TypedRead,
    from_json,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::error::{Error, ErrorKind};
use crate::host::{Event, Host};

/// The pause before the first retry; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause between retries.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a refusal is retried that may come from a node with stale definitions.
pub(crate) const STALE_FOR: Duration = Duration::from_secs(3);

/// The least time between two notices about retries.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Sends requests to nodes.
pub trait Transport: Send + Sync {
    /// Sends one request with its payload. It must resolve within a timeout.
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>>;

    /// Like [`send`](Self::send), and also returns the reply's `version_max` extension.
    fn send_versioned(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<VersionedReply, SendError>> {
        let sent = self.send(request, payload);
        Box::pin(async { sent.await.map(|(reply, payload)| (reply, payload, None)) })
    }

    /// Reads one page of a change feed.
    fn read_feed<'a>(
        &'a self,
        request: &'a ReadFeed,
    ) -> BoxFuture<'a, Result<FeedPage, SendError>> {
        Box::pin(async move {
            match self.send(Request::Call(Call::new(request)), Bytes::new()).await? {
                (Reply::Call(json), states) => {
                    Ok(FeedPage::decode(&json, &states).map_err(|_| Error::bad_reply())?)
                }
                (Reply::Failed(failure), _) => Err(SendError::Failed(failure)),
                _ => Err(Error::bad_reply().into()),
            }
        })
    }
}

/// A reply, its payload, and an upper bound for the versions of its serial records.
pub type VersionedReply = (Reply, Bytes, Option<NonZeroU64>);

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
    Permanent(#[from] Error),
}

/// A cluster, as backups read and write it.
pub struct Cluster {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) level: Level,
    /// No level was chosen, so backups scan at `EACH_QUORUM`.
    pub(crate) has_default_level: bool,
    pub(crate) retry_for: Duration,
    last_success: Mutex<MonoTime>,
    next_notice: Mutex<MonoTime>,
    /// A node has reported a typed value, so reads ask for tagged values.
    has_types: AtomicBool,
    /// For each keyspace that was read, the highest version; `None` once a reply has lacked it.
    versions: Mutex<BTreeMap<KeyspaceId, Option<NonZeroU64>>>,
    /// The datacenter in which the repository is stored.
    pub(crate) location: Option<Name>,
    /// What reads of records declare.
    pub(crate) records_use: Mutex<RecordsUse>,
}

impl Cluster {
    /// A cluster that is read and written at `level`. A request that keeps failing for `retry_for` ends the command.
    ///
    /// The default level is `QUORUM`, except that backups scan at `EACH_QUORUM` where they can.
    ///
    /// # Errors
    /// The level reads only one replica.
    pub fn new(
        transport: Arc<dyn Transport>,
        host: Arc<dyn Host>,
        level: Option<Level>,
        retry_for: Duration,
    ) -> Result<Self, Error> {
        let (has_default_level, level) = (level.is_none(), level.unwrap_or(Level::Quorum));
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
            has_default_level,
            retry_for,
            last_success: Mutex::new(MonoTime::ZERO),
            next_notice: Mutex::new(MonoTime::ZERO),
            has_types: AtomicBool::new(false),
            versions: Mutex::default(),
            location: None,
            records_use: Mutex::new(RecordsUse::Undeclared),
        })
    }

    /// Declares the datacenter in which backups are stored. They then include the keyspaces whose residency rule permits it.
    #[must_use]
    pub fn with_location(self, location: Option<Name>) -> Self {
        Self { location, ..self }
    }

    /// The residency rules, including those of dropped keyspaces.
    pub(crate) async fn residency(&self) -> Result<Vec<ResidencyReport>, Error> {
        Ok(self.call(&GetResidency::default()).await?)
    }

    /// The definitions of one keyspace, or of all.
    pub(crate) async fn catalog(&self, keyspace: Option<Name>) -> Result<Catalog, Error> {
        self.catalog_at(keyspace, self.level).await
    }

    pub(crate) async fn catalog_at(
        &self,
        keyspace: Option<Name>,
        level: Level,
    ) -> Result<Catalog, Error> {
        match self.send(Request::Catalog { keyspace, level }, Bytes::new()).await? {
            (Reply::Catalog(catalog), _) => Ok(catalog),
            _ => Err(Error::bad_reply()),
        }
    }

    /// The keyspaces that this client may see, with the dropped ones that are not erased yet.
    pub(crate) async fn keyspaces(&self) -> Result<Vec<KeyspaceReport>, Error> {
        match self.send(Request::Keyspaces, Bytes::new()).await? {
            (Reply::Keyspaces(reports), _) => Ok(reports),
            _ => Err(Error::bad_reply()),
        }
    }

    /// The dropped keyspaces that are not erased yet.
    pub(crate) async fn dropped_keyspaces(&self) -> Result<Vec<KeyspaceReport>, Error> {
        let reports = self.keyspaces().await?.into_iter();
        Ok(reports.filter(|report| report.dropped_until.is_some()).collect())
    }

    /// Whether feeds can deliver the parts of transactions.
    pub(crate) async fn has_readers(&self) -> Result<bool, Error> {
        Ok(self.call(&GetUpgrade::default()).await?.version >= ClusterVersion::V8)
    }

    /// The Redis databases.
    pub(crate) async fn databases(&self) -> Result<Vec<Database>, Error> {
        match self.send(Request::Databases, Bytes::new()).await? {
            (Reply::Databases(reports), _) => {
                Ok(reports.iter().map(|report| report.database).collect())
            }
            _ => Err(Error::bad_reply()),
        }
    }

    /// The settings of the keyspaces.
    pub(crate) async fn settings(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSettings>, Error> {
        Ok(self.call(&GetKeyspaceSettings::default()).await?)
    }

    /// What distinguishes the cluster from another one with the same name.
    pub(crate) async fn identity(&self) -> Result<ClusterIdentity, Error> {
        Ok(self.call(&GetClusterIdentity::default()).await?)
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
        let request = plain(read.clone());
        let payload = if matches!(request, Request::Records(_)) {
            self.records_use.lock().encode()
        } else {
            Bytes::new()
        };
        if !self.has_types.load(Ordering::Relaxed) {
            match self.send(request, payload.clone()).await {
                Err(SendError::Failed(failure)) if failure.is_typed_value() => {
                    self.has_types.store(true, Ordering::Relaxed)
                }
                result => return result.map(|(reply, payload)| (reply, payload, false)),
            }
        }
        self.send(Request::Typed(typed(read)), payload)
            .await
            .map(|(reply, payload)| (reply, payload, true))
    }

    /// Sends a request that is safe to repeat.
    pub(crate) async fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> Result<(Reply, Bytes), SendError> {
        let stale_for =
            if matches!(request, Request::Catalog { .. }) { Duration::ZERO } else { STALE_FOR };
        let attempt = || async {
            match self.attempt(&request, payload.clone()).await? {
                (Reply::Failed(failure), _) => Err(SendError::Failed(failure)),
                (Reply::Changed(Err(rejection)), _) => Err(match rejection.reason {
                    Reason::Overtaken | Reason::Undecided => SendError::Transient(rejection.detail),
                    _ => SendError::Failed(Invalid::Keyspace { detail: rejection.detail }.into()),
                }),
                reply => Ok(reply),
            }
        };
        self.retry(stale_for, attempt).await
    }

    /// Repeats `attempt` while that may help. A refusal that may come from a node with stale definitions is retried for `stale_for`.
    pub(crate) async fn retry<T, F: Future<Output = Result<T, SendError>>>(
        &self,
        stale_for: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<T, SendError> {
        let (mut began, mut pause) = (self.host.mono(), PAUSE_MIN);
        loop {
            let error = match attempt().await {
                Ok(reply) => {
                    *self.last_success.lock() = self.host.mono();
                    return Ok(reply);
                }
                Err(error) => error,
            };
            // A rate limit only slows the command down. So does an overload, while other requests succeed.
            if let SendError::Failed(failure @ Failure::Overloaded { .. }) = &error {
                began = match failure.code() {
                    Some(ErrorCode::RateLimited) => self.host.mono(),
                    _ => began.max(*self.last_success.lock()),
                };
            }
            let retry_for = match &error {
                SendError::Failed(Failure::Invalid(
                    Invalid::UnknownKeyspace { .. } | Invalid::TooLarge { .. },
                )) => stale_for,
                SendError::Failed(failure) if failure.code() == Some(ErrorCode::Unsupported) => {
                    stale_for
                }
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
            pause = Backoff::new(PAUSE_MIN, PAUSE_MAX).after(pause);
        }
    }

    async fn attempt(
        &self,
        request: &Request,
        payload: Bytes,
    ) -> Result<(Reply, Bytes), SendError> {
        let (reply, payload, version) =
            self.transport.send_versioned(request.clone(), payload).await?;
        if let (
            Request::Records(read) | Request::Typed(TypedRead::Records(read)),
            Reply::Records(_),
        ) = (request, &reply)
        {
            let mut versions = self.versions.lock();
            let highest = versions.entry(read.id).or_insert(version);
            *highest = highest.zip(version).map(|(left, right)| left.max(right));
        }
        Ok((reply, payload))
    }

    /// An upper bound for the versions that were read from `keyspace`, if every node has reported one.
    pub(crate) fn version_max(&self, keyspace: KeyspaceId) -> Option<u64> {
        self.versions.lock().get(&keyspace)?.map(NonZeroU64::get)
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
            SendError::Failed(failure) if failure.code() == Some(ErrorCode::Locked) => Self::new(
                ErrorKind::Unavailable,
                "a transaction has kept a key locked for longer than --timeout",
                "start the nodes that are down; `locks-stuck` in `atoll status` names the keyspace for which the transaction waits",
            ),
            SendError::Failed(_) | SendError::Transient(_) => Self::new(
                ErrorKind::Unavailable,
                cause,
                "check `atoll status`; while other datacenters are down, use --level LOCAL_QUORUM",
            ),
        }
    }
}
