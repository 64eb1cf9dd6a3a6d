//! Adds a change feed to the fake cluster. A cursor is the index of the copy that its consumer has.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use atoll_protocol::feed::{CursorError, FeedPage, FeedPart, FeedStart, FeedState, Mark, ReadFeed};
use atoll_protocol::ids::{Incarnation, KeyspaceId, Name};
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::record::ValueType;
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::methods::GetUpgrade;
use atoll_protocol::wire::{CellMeta, KeyspaceReport, Method, RecordsReply, Reply, Request};
use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::fake::{Data, Fake};
use crate::{SendError, Transport};

const PAGE_STATES: usize = 10;

/// The states of this key come without their values.
const TRUNCATED_KEY: &str = "7";

pub(super) struct WithFeed {
    fake: Arc<Fake>,
    /// `None` if that cursor has expired.
    copies: Mutex<Vec<Option<Data>>>,
    /// The first has the data, and the others are empty.
    pub(super) keyspaces: Mutex<Vec<Keyspace>>,
    /// The datacenters of the marks.
    pub(super) covered: Mutex<Vec<Name>>,
    /// The cluster version.
    pub(super) version: Mutex<u32>,
    /// The next passes that readers get.
    pub(super) script: Mutex<BTreeMap<KeyspaceId, VecDeque<Scripted>>>,
}

/// A pass of a serial keyspace.
#[derive(Default)]
pub(super) struct Scripted {
    /// Keys with their versions, which are also their values and digests.
    pub(super) states: Vec<(&'static str, u64)>,
    pub(super) parts: Vec<FeedPart>,
}

impl WithFeed {
    pub(super) fn new(fake: Arc<Fake>) -> Self {
        let keyspaces = Mutex::new(vec![fake.catalog().keyspaces.remove(0).definition]);
        Self {
            fake,
            copies: Mutex::default(),
            keyspaces,
            covered: Mutex::default(),
            version: Mutex::new(8),
            script: Mutex::default(),
        }
    }

    pub(super) fn expire_cursors(&self) {
        self.copies.lock().fill(None);
    }

    pub(super) fn expire_last_cursor(&self) {
        *self.copies.lock().last_mut().unwrap() = None;
    }

    pub(super) fn pages(&self) -> usize {
        self.copies.lock().len()
    }

    fn page(
        &self,
        ReadFeed { keyspace, start, reader, .. }: &ReadFeed,
    ) -> Result<FeedPage, CursorError> {
        let id = self.keyspaces.lock().iter().find(|known| known.name == *keyspace).unwrap().id;
        let data =
            if id == DEFAULT_KEYSPACE_ID { self.fake.data.lock().clone() } else { Data::new() };
        let mut copies = self.copies.lock();
        let mut copy = match start {
            FeedStart::Cursor(cursor) => copies[cursor.clone().get_u32() as usize]
                .clone()
                .ok_or(CursorError::OtherCluster)?,
            FeedStart::Now => data.clone(),
            _ => Data::new(),
        };
        let cursor = u32::try_from(copies.len()).unwrap().to_be_bytes().to_vec();
        let mut page = FeedPage::new(id, cursor.into(), self.fake.now());
        let changed = data.keys().chain(copy.keys()).filter(|key| data.get(*key) != copy.get(*key));
        for key in BTreeSet::from_iter(changed.cloned()).into_iter().take(PAGE_STATES) {
            page.states.push(state(&key, data.get(&key)));
            copy.remove(&key);
            copy.extend(data.get(&key).map(|value| (key, value.clone())));
        }
        page.mark = (copy == data).then(|| Mark::new(page.now, self.covered.lock().clone()));
        if reader.is_some() {
            assert!(id.is_serial() && *self.version.lock() >= 8);
            let pass = self.script.lock().entry(id).or_default().pop_front().unwrap_or_default();
            for (key, version) in pass.states {
                let mut state = state(&key.into(), Some(&version.to_string().into()));
                state.digest = version;
                state.context = Context::serial(0, Timestamp(version)).encode();
                page.states.push(state);
                page.versions.push(Timestamp(version));
            }
            page.parts = pass.parts;
        }
        copies.push(Some(copy));
        Ok(page)
    }
}

impl Transport for WithFeed {
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>> {
        let report = |definition| KeyspaceReport { definition, grants: None, dropped_until: None };
        let reports: Vec<_> = self.keyspaces.lock().iter().cloned().map(report).collect();
        match request {
            Request::Keyspaces => Box::pin(async { Ok((Reply::Keyspaces(reports), Bytes::new())) }),
            Request::Call(call) if call.method == GetUpgrade::NAME => {
                let version = *self.version.lock();
                let status = serde_json::json!({"version": version, "latest": 8, "is_founding": false, "nodes": []});
                Box::pin(async move { Ok((Reply::Call(status.to_string()), Bytes::new())) })
            }
            Request::Catalog { keyspace, .. } => {
                let mut catalog = self.fake.catalog();
                catalog.keyspaces = reports;
                catalog.keyspaces.retain(|own| {
                    keyspace.as_ref().is_none_or(|name| *name == own.definition.name)
                });
                Box::pin(async { Ok((Reply::Catalog(catalog), Bytes::new())) })
            }
            Request::Records(read) if read.id != DEFAULT_KEYSPACE_ID => {
                let empty = RecordsReply { items: Vec::new(), cursor: None, is_busy: false };
                Box::pin(async { Ok((Reply::Records(empty), Bytes::new())) })
            }
            _ => self.fake.send(request, payload),
        }
    }

    fn read_feed<'a>(
        &'a self,
        request: &'a ReadFeed,
    ) -> BoxFuture<'a, Result<FeedPage, SendError>> {
        Box::pin(async {
            self.fake.check_level(request.level.unwrap())?;
            self.page(request).map_err(|error| SendError::Failed(error.into()))
        })
    }
}

fn state(key: &Bytes, value: Option<&Bytes>) -> FeedState {
    let dot = Dot { incarnation: Incarnation(1), counter: 1 };
    let cell = CellMeta { length: 0, dot, timestamp: Timestamp(1), expires_at: None };
    let mut state = FeedState::default();
    state.key = key.clone();
    state.is_truncated = key == TRUNCATED_KEY;
    if !state.is_truncated {
        state.values.extend(value.map(|value| (cell, ValueType::PLAIN.tagged(value))));
    }
    state
}
