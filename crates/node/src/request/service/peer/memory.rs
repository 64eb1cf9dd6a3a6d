//! Keeps the reads of other coordinators, and their unsent replies, within the peers' memory.

use atoll_protocol::get::batch::RECORD_BYTES_MAX;
use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::wire::{Known, PeerReply};
use bytes::Bytes;

use super::read::answer_read;
use super::{Asked, PeerService};
use crate::cluster::net::PeerLink;
use crate::runtime::read_memory::{ReadKind, Reservation, SMALL_BYTES};
use crate::store::replica::ReplicaError;

impl PeerService {
    /// The kind of a read of one key.
    pub(super) fn key_kind(&self, keyspace: KeyspaceId) -> ReadKind {
        let view = self.cluster.view();
        view.in_use
            .by_id(keyspace)
            .map_or(ReadKind::any_key(keyspace), |definition| ReadKind::key(definition))
    }

    /// Runs `read` once there is memory for its reply.
    pub(super) async fn read_in_turn<F: Future<Output = (PeerReply, Bytes)>>(
        &self,
        asked: &Asked<'_>,
        kind: ReadKind,
        read: impl Fn() -> F,
    ) -> (PeerReply, Bytes) {
        let reader = self.coordinator.read_memory().peer(asked.from.peer);
        let (env, read) = (&self.env, || futures_util::FutureExt::map(read(), Ok));
        match reader.read(env, kind, asked.params.deadline, read, |(_, reply)| reply.len()).await {
            Ok(((reply, payload), memory)) => (reply, attach(asked.from, memory, payload)),
            Err(failure) => {
                (PeerReply::Failed(failure.to_released().unwrap_or(failure)), Bytes::new())
            }
        }
    }

    /// Answers the read of one key, unless it has to wait for the disk or for memory.
    pub(super) fn read_now(
        &self,
        from: &PeerLink,
        keyspace: KeyspaceId,
        key: &Bytes,
        known: Option<&Known>,
        planned: Epoch,
    ) -> Option<(PeerReply, Bytes)> {
        let reader = self.coordinator.read_memory().peer(from.peer);
        let mut memory: Reservation = reader.try_reserve(self.key_kind(keyspace))?;
        let (reply, payload) = match self.read_at_once(keyspace, key, planned) {
            Err(ReplicaError::NotInMemory) => return None,
            stored => answer_read(stored, known),
        };
        memory.settle(payload.len()).then(|| (reply, attach(from, memory, payload)))
    }

    /// Answers a batch. Without memory, it leaves most records out, and the peer reads them one by one.
    pub(super) fn read_batch_now(
        &self,
        from: &PeerLink,
        keys: Bytes,
        planned: Epoch,
    ) -> (PeerReply, Bytes) {
        let has_room =
            self.coordinator.read_memory().peer(from.peer).has_room(ReadKind::page(KeyspaceId(0)));
        let bytes_max = if has_room { RECORD_BYTES_MAX } else { SMALL_BYTES };
        let (reply, payload) = self.read_batch(keys, planned, bytes_max);
        (reply, self.count_unsent(from, payload))
    }

    /// Counts the payload of a reply that has not waited for memory.
    pub(super) fn count_unsent(&self, to: &PeerLink, payload: Bytes) -> Bytes {
        if payload.len() <= SMALL_BYTES {
            return payload;
        }
        let reader = self.coordinator.read_memory().peer(to.peer);
        attach(to, reader.take(ReadKind::page(KeyspaceId(0)), 0), payload)
    }
}

fn attach(to: &PeerLink, memory: Reservation, payload: Bytes) -> Bytes {
    if to.link.drops_payloads() { memory.attach(payload) } else { payload }
}
