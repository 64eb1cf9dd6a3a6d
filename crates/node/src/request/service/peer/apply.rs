//! Records that other nodes send to this replica.
//!
//! An `Apply` is relayed first, so that the other replicas do not wait for this node's disk. It is then applied and acknowledged
//! directly to the coordinator, even if it came through a relay (`acks.rs`). For a serial key, the acknowledgement is a vote,
//! and one `Apply` can carry the offers of several keys.

use std::sync::Arc;

use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex, OperationId};
use atoll_protocol::serial::unpack_offers;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{ApplyOutcome, Extended, Extensions, PeerNotice};
use bytes::Bytes;

use super::PeerService;
use super::acks::Route;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::check::check_key;
use crate::store::replica::{ReplicaError, StoredKey, Ticket};

/// A record received from a coordinator or relay.
pub(super) struct Incoming {
    pub(super) operation: OperationId,
    pub(super) coordinator: NodeIndex,
    pub(super) keyspace: KeyspaceId,
    pub(super) key: Bytes,
    pub(super) relay_to: Vec<NodeIndex>,
    pub(super) record: Bytes,
    /// The trace span that sent it.
    pub(super) trace: Option<TraceContext>,
    /// The epoch in which its put was planned.
    pub(super) planned: Epoch,
    /// The traffic class, which depends on whether a client waits for this write.
    pub(super) class: Class,
    pub(super) is_checked: bool,
}

/// The keyspace and partition of a request, and the epoch in which it was planned.
#[derive(Clone, Copy)]
pub(super) struct Planned {
    pub(super) keyspace: KeyspaceId,
    pub(super) partition: Partition,
    pub(super) epoch: Epoch,
}

impl PeerService {
    pub(super) fn on_apply(self: &Arc<Self>, incoming: Incoming) {
        let tracer = &self.tracer;
        let span = incoming.trace.map(|trace| Box::new(tracer.open_now(trace)));
        if !incoming.relay_to.is_empty() {
            self.relay(&incoming);
        }
        if !incoming.relay_to.is_empty()
            && !incoming.keyspace.is_serial()
            && seeded_bug(Mutant::RelayAcksBeforeWrite)
        {
            let (operation, outcome) = (incoming.operation, ApplyOutcome::Durable);
            let ack = PeerNotice::Applied { operation, outcome };
            let _ = self.peers.notify(incoming.coordinator, &ack, Bytes::new());
        }
        let Incoming { operation, coordinator, keyspace, planned, class, is_checked, .. } =
            incoming;
        let Incoming { key, record, .. } = incoming;
        let write = |operation, key: &[u8], record, span| {
            let ticket =
                Ticket { operation, coordinator, keyspace, planned, class, span, is_checked };
            match self.admitted_key(keyspace, key, planned) {
                Ok((key, _)) => self.replica.write_for_peer(key, record, ticket, self.clone()),
                Err(error) => self.refuse(&ticket, &error),
            }
        };
        match unpack_offers(operation, &record).filter(|_| keyspace.is_serial()) {
            Some(offers) => {
                offers.into_iter().for_each(|(id, key, offer)| write(id, &key, offer, None))
            }
            None => write(operation, &key, record, span),
        }
    }

    /// Relays a record to the replicas in `relay_to`.
    fn relay(&self, incoming: &Incoming) {
        let span = incoming.trace.map(|trace| self.tracer.open_now(trace));
        for &neighbour in &incoming.relay_to {
            let mut extensions = Extensions::traced(span.map(|span| span.context()));
            extensions.is_asynchronous = incoming.class == Class::Replication;
            let copy = Extended::new(incoming.copy(), extensions);
            let sent = self.peers.notify_extended(
                neighbour,
                incoming.planned,
                copy.as_ref(),
                incoming.record.clone(),
                Traffic::new(incoming.class, Scope::Keyspace(incoming.keyspace)),
            );
            if let Err(error) = sent {
                // No retry is needed here: the coordinator gets no acknowledgement from that replica, and asks another relay.
                tracing::debug!(%neighbour, %error, "relayed copy not sent");
            }
        }
        if let Some(span) = span {
            let copies = incoming.relay_to.len();
            self.tracer.close(&span, |span| span.named("relay").with("atoll.copies", copies));
        }
    }

    pub(super) fn on_hold(
        self: &Arc<Self>,
        operation: OperationId,
        coordinator: NodeIndex,
        owner: NodeIndex,
        keyspace: KeyspaceId,
        key: Bytes,
        record: Bytes,
    ) {
        let service = self.clone();
        self.tasks.spawn("peer-hold", async move {
            let held = match stored_key(keyspace, &key) {
                Ok(key) => service.parts.handoff.hold(owner, &key, record).await,
                Err(error) => Err(error.to_string()),
            };
            let outcome = match held {
                Ok(()) => ApplyOutcome::Durable,
                Err(error) => {
                    tracing::warn!(owner = %service.cluster.view().label(owner), error, "record for a peer that is away not kept");
                    ApplyOutcome::Refused
                }
            };
            let route = Route { coordinator, class: Class::Request, serial: None };
            let ack = PeerNotice::Applied { operation, outcome };
            service.send_ack(route, (&ack).into(), Bytes::new());
        });
    }

    /// Validates a key from a peer, and checks that this node may serve a request for it that was planned in `epoch`.
    pub(super) fn admitted_key(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        epoch: Epoch,
    ) -> Result<(StoredKey, Planned), ReplicaError> {
        let key = stored_key(keyspace, key)?;
        let partition = key.partition(self.replica.partitions());
        let request = Planned { keyspace, partition, epoch };
        self.check_admitted(request).map(|()| (key, request))
    }

    /// Checks that this node may execute `request`. Check again after the read or write: if the partition was handed over in
    /// between, the result must not count.
    pub(super) fn check_admitted(&self, request: Planned) -> Result<(), ReplicaError> {
        let Planned { keyspace, partition, epoch } = request;
        if self.cluster.admits(keyspace, partition, epoch) {
            Ok(())
        } else {
            Err(ReplicaError::Moved)
        }
    }

    pub(super) async fn apply(
        &self,
        keyspace: KeyspaceId,
        key: &Bytes,
        record: Bytes,
        planned: Epoch,
    ) -> Result<(), ReplicaError> {
        let (key, request) = self.admitted_key(keyspace, key, planned)?;
        if keyspace.is_serial() {
            self.replica.confirm(key, record).await?;
        } else {
            self.replica.apply_for_request(key, record).await?;
        }
        self.check_admitted(request)
    }

    /// Applies a record with extended TTLs, provided that it arrives before the time `before`.
    pub(super) async fn extend(
        &self,
        keyspace: KeyspaceId,
        key: &Bytes,
        record: Bytes,
        before: WallTime,
        planned: Epoch,
    ) -> Result<(), ReplicaError> {
        let (key, request) = self.admitted_key(keyspace, key, planned)?;
        self.replica.extend(key, record, before).await?;
        self.check_admitted(request)
    }
}

impl Incoming {
    /// The notice that is relayed to another replica.
    fn copy(&self) -> PeerNotice {
        let Self { operation, coordinator, keyspace, .. } = *self;
        PeerNotice::Apply {
            operation,
            coordinator,
            keyspace,
            key: self.key.clone(),
            relay_to: Vec::new(),
        }
    }
}

/// Validates a key from a peer, and converts it to its stored form.
pub(super) fn stored_key(keyspace: KeyspaceId, key: &[u8]) -> Result<StoredKey, ReplicaError> {
    check_key(key).map_err(|invalid| ReplicaError::Storage(invalid.to_string()))?;
    Ok(StoredKey::new(keyspace, key))
}
