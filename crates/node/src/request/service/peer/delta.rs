//! Rebuilds records that arrive as deltas (`request/delta`).

use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use bytes::Bytes;

use super::PeerService;
use super::apply::{Incoming, stored_key};
use crate::request::delta;
use crate::store::replica::{DELTA_BASE_BYTES_MIN, ReadSource};

impl PeerService {
    /// Applies a write whose payload is a delta, or asks its coordinator for the whole record.
    pub(super) fn on_delta(self: &Arc<Self>, incoming: Incoming) {
        // Apply inline where possible, so that consecutive deltas of a key stay in order.
        if let Some(record) =
            self.rebuild(incoming.keyspace, &incoming.key, &incoming.record, ReadSource::Memory)
        {
            return self.on_remote_apply(Incoming { record, ..incoming });
        }
        let service = self.clone();
        self.tasks.spawn("peer-delta", async move {
            match service
                .rebuild_from_disk(incoming.keyspace, incoming.key.clone(), incoming.record.clone())
                .await
            {
                Some(record) => service.on_remote_apply(Incoming { record, ..incoming }),
                None => service.ask_for_whole(incoming.coordinator, incoming.operation),
            }
        });
    }

    /// Applies a write from another datacenter, and keeps it as a base for the next one.
    pub(super) fn on_remote_apply(self: &Arc<Self>, incoming: Incoming) {
        if incoming.record.len() >= DELTA_BASE_BYTES_MIN
            && let Ok(key) = stored_key(incoming.keyspace, &incoming.key)
        {
            self.coordinator.received_records().insert(key, incoming.coordinator, &incoming.record);
        }
        self.on_apply(incoming);
    }

    pub(super) async fn rebuild_from_disk(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        key: Bytes,
        delta: Bytes,
    ) -> Option<Bytes> {
        let service = self.clone();
        self.env.blocking(move || service.rebuild(keyspace, &key, &delta, ReadSource::Disk)).await
    }

    fn rebuild(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        delta: &[u8],
        source: ReadSource,
    ) -> Option<Bytes> {
        let key = stored_key(keyspace, key).ok()?;
        self.coordinator
            .received_records()
            .rebuild(&key, delta)
            .or_else(|| delta::apply(&self.replica.read_encoded(&key, source).ok()??, delta))
    }
}
