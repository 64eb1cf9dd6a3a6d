//! A cluster with one keyspace in memory, and a host whose time is counted in polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use atoll_protocol::change::{Change, RestoreMarker, RestoreStep};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_KEYSPACE_ID as ID, Keyspace};
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{Cursor, KeyFilter};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Token;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::methods::{
    Build, ClusterIdentity, GetBuild, GetClusterIdentity, GetKeyspaceSettings, GetResidency,
};
use atoll_protocol::wire::{
    Acknowledged, BatchRequest, BatchedPut, Call, Catalog, ChangeReport, Failure, KeyspaceReport,
    Method, NodeReply, RecordDetail, RecordItem, RecordSelection, RecordsReply, Reply, Request,
    to_json,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use crate::{Event, Host, SendError, Transport};

pub(super) type Data = BTreeMap<Bytes, Bytes>;

#[derive(Default)]
pub(super) struct Fake {
    pub(super) data: Mutex<Data>,
    /// Values that a fetch returns in place of the listed ones.
    pub(super) stale: Mutex<Data>,
    /// A put of this key never ends.
    pub(super) stuck: Mutex<Bytes>,
    /// What a client writes just before a restore closes the keyspace.
    pub(super) racing: Mutex<Data>,
    /// The replication factors of the keyspace.
    pub(super) factors: Mutex<BTreeMap<Name, u8>>,
    /// A datacenter that lacks its quorum.
    pub(super) cut_off: Mutex<Option<Name>>,
    /// The levels at which records were requested.
    pub(super) levels: Mutex<Vec<Level>>,
    /// The IDs of the data directories.
    pub(super) directories: Mutex<BTreeSet<u64>>,
    /// The grants of the keyspace outside a restore.
    pub(super) grants: Mutex<Option<BTreeMap<Name, Right>>>,
    /// Reports come from the node in that datacenter.
    pub(super) reports_from_cut_off: Mutex<bool>,
    pub(super) marker: Mutex<Option<RestoreMarker>>,
    pub(super) notices: Mutex<Vec<String>>,
    /// By how many seconds the host's clock is ahead of the cluster's.
    pub(super) lead: Mutex<i64>,
    ticks: AtomicU64,
    mono: Mutex<Duration>,
}

/// Resolves once it has been polled `count` more times.
pub(super) fn polls(mut count: u64) -> impl Future<Output = ()> {
    std::future::poll_fn(move |context| {
        let Some(left) = count.checked_sub(1) else { return Poll::Ready(()) };
        count = left;
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

impl Fake {
    /// The keys in the order of a scan.
    pub(super) fn keys(&self) -> BTreeMap<Token, Bytes> {
        self.data.lock().keys().map(|key| (Token::of(ID, key), key.clone())).collect()
    }

    /// The cluster's time.
    pub(super) fn now(&self) -> WallTime {
        WallTime::from_micros(self.ticks.fetch_add(1_000, Ordering::Relaxed))
    }

    pub(super) fn skip_seconds(&self, seconds: u64) {
        self.ticks.fetch_add(seconds * 1_000_000, Ordering::Relaxed);
    }

    pub(super) fn skip_mono(&self, span: Duration) {
        *self.mono.lock() += span;
    }

    pub(super) fn catalog(&self) -> Catalog {
        let name = Name::new("default").unwrap();
        let definition = Keyspace {
            id: ID,
            name: name.clone(),
            created: 0,
            replication_factor: self.factors.lock().clone(),
            conflict: Conflict::Siblings,
            ttl: None,
            record_bytes_max: 100,
        };
        let grants = self.marker.lock().map(|marker| [(marker.name(), Right::Read)].into());
        let grants = grants.or_else(|| self.grants.lock().clone());
        let keyspaces = vec![KeyspaceReport { definition, grants, dropped_until: None }];
        Catalog {
            cluster: name,
            now: self.now(),
            datacenters: self.factors.lock().keys().map(|dc| (dc.clone(), 1)).collect(),
            keyspaces,
            hides_grants: false,
            passwords: Vec::new(),
        }
    }

    pub(super) fn check_level(&self, level: Level) -> Result<(), SendError> {
        self.levels.lock().push(level);
        if level != Level::EachQuorum || self.cut_off.lock().is_none() {
            return Ok(());
        }
        // As a node that is cut off says it.
        let dc = self.factors.lock().keys().next().cloned();
        Err(SendError::Failed(Failure::Unavailable { level, dc, needed: 1, alive: 0 }))
    }

    /// The replies of one node in each datacenter.
    fn builds(&self) -> Vec<NodeReply<Build>> {
        let reply = |dc: &Name| {
            let is_cut_off = self.cut_off.lock().as_ref() == Some(dc);
            let is_reached = is_cut_off == *self.reports_from_cut_off.lock();
            let build = is_reached.then(|| Build::new(String::new(), None));
            NodeReply::new(dc.clone(), dc.clone(), build.ok_or_else(|| "down".to_owned()))
        };
        self.factors.lock().keys().map(reply).collect()
    }

    async fn put_all(
        &self,
        batch: BatchRequest<BatchedPut>,
        mut values: Bytes,
    ) -> Result<(Reply, Bytes), SendError> {
        let mut results = Vec::new();
        for put in batch.items {
            results.push(Ok(self.put(put.key, values.split_to(put.length)).await));
        }
        Ok((Reply::Puts(results), Bytes::new()))
    }

    async fn put(&self, key: Bytes, value: Bytes) -> Acknowledged {
        if key == *self.stuck.lock() {
            return std::future::pending().await;
        }
        assert!(self.marker.lock().is_some(), "the keyspace is open to clients");
        self.data.lock().insert(key, value);
        Acknowledged { context: Bytes::new(), siblings: 1, acked: 1, held: 0 }
    }

    fn records(&self, selection: RecordSelection) -> (Reply, Bytes) {
        let (keys, cursor, detail, stale) = match selection {
            RecordSelection::Keys { keys, .. } => (
                keys.into_iter().take(3).collect(),
                None,
                RecordDetail::Values,
                self.stale.lock().clone(),
            ),
            RecordSelection::Page { segment, cursor, detail, .. } => {
                let ((first, last), all) = (segment.tokens().unwrap(), self.keys());
                let mut range =
                    all.range(cursor.as_deref().and_then(Cursor::token_in).unwrap_or(first)..=last);
                let keys: Vec<_> = range.by_ref().take(20).map(|(_, key)| key.clone()).collect();
                let next = range.next().map(|(token, _)| {
                    Cursor::new(
                        (ID, &KeyFilter::default(), segment),
                        token.0.to_be_bytes().to_vec().into(),
                    )
                    .encode()
                });
                (keys, next, detail, Data::new())
            }
        };
        let (data, mut payload) = (self.data.lock(), Vec::new());
        let item = |key| {
            let value = stale.get(&key).or(data.get(&key));
            let sent = value
                .filter(|_| detail == RecordDetail::Values)
                .inspect(|value| payload.extend_from_slice(value));
            let values: Vec<_> =
                sent.map(|value| (value.len().try_into().unwrap(), None)).into_iter().collect();
            RecordItem {
                key,
                digest: value.map_or(0, |value| xxh3_64(value)),
                values,
                is_truncated: false,
            }
        };
        (
            Reply::Records(RecordsReply {
                items: keys.into_iter().map(item).collect(),
                cursor,
                is_busy: false,
            }),
            payload.into(),
        )
    }
}

/// The report of a cluster without settings or rules.
fn report(call: &Call, fake: &Fake) -> Reply {
    let mut identity = ClusterIdentity::default();
    identity.directories.clone_from(&fake.directories.lock());
    Reply::Call(match call.method.as_str() {
        GetClusterIdentity::NAME => to_json(&identity),
        GetBuild::NAME => to_json(&fake.builds()),
        GetKeyspaceSettings::NAME => "{}".to_owned(),
        GetResidency::NAME => "[]".to_owned(),
        other => panic!("{other}"),
    })
}

impl Transport for Fake {
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>> {
        match request {
            Request::Catalog { .. } => {
                return Box::pin(async { Ok((Reply::Catalog(self.catalog()), Bytes::new())) });
            }
            Request::Keyspaces => {
                return Box::pin(async { Ok((Reply::Keyspaces(Vec::new()), Bytes::new())) });
            }
            Request::Databases => {
                return Box::pin(async { Ok((Reply::Databases(Vec::new()), Bytes::new())) });
            }
            Request::Call(call) => {
                return Box::pin(async move { Ok((report(&call, self), Bytes::new())) });
            }
            Request::Puts(batch) => return Box::pin(self.put_all(batch, payload)),
            Request::Records(request) => {
                return Box::pin(async move {
                    self.check_level(request.level)?;
                    Ok(self.records(request.selection))
                });
            }
            Request::Put(put) => {
                return Box::pin(async {
                    Ok((Reply::Put(self.put(put.key, payload).await), Bytes::new()))
                });
            }
            Request::Change(Change::Restore(RestoreStep::Begin { marker, .. })) => {
                self.data.lock().append(&mut self.racing.lock());
                *self.marker.lock() = Some(marker);
            }
            Request::Change(Change::Restore(RestoreStep::Publish { keyspaces, .. })) => {
                self.grants.lock().clone_from(&keyspaces[0].grants);
                *self.marker.lock() = None
            }
            other => panic!("{other:?}"),
        }
        Box::pin(async { Ok((Reply::Changed(Ok(ChangeReport::default())), Bytes::new())) })
    }
}

impl Host for Fake {
    fn wall(&self) -> WallTime {
        WallTime::from_micros(
            self.now().as_micros().saturating_add_signed(*self.lead.lock() * 1_000_000),
        )
    }

    fn mono(&self) -> MonoTime {
        MonoTime::ZERO.after(*self.mono.lock())
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        Box::pin(polls(span.as_secs() * 100))
    }

    fn random(&self) -> u64 {
        xxh3_64(&self.now().as_micros().to_le_bytes())
    }

    fn report(&self, event: Event<'_>) {
        if let Event::Notice(notice) = event {
            self.notices.lock().push(notice.to_owned());
        }
    }
}
