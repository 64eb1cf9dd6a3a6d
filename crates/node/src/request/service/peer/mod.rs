//! Requests and notices of other nodes. Records that they send are applied in `apply.rs`.

mod introductions;
mod gossip;
mod gossip_order;
mod memory;
mod read;
mod range;
mod serial;
mod delta;
mod acks;
mod apply;
mod asker;
mod cancelled;

use std::sync::Arc;

use atoll_protocol::codec::CodecError;
use atoll_protocol::directory::ServingState;
use atoll_protocol::frame::Frame;
use atoll_protocol::get::batch;
use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::difference::KnownTopology;
use atoll_protocol::wan::{Class, Traffic};
use atoll_protocol::wire::{
    self, ErrorCode, Extended, Extensions, Failure, HandoffRequest, Invalid, Kind, Message,
    PeerNotice, PeerReply, PeerRequest, PurgeReply, PutRequest, RepairRequest,
};
use bytes::Bytes;

use super::ServiceParts;
use super::admin::{AdminService, PeerCall};
use super::keyspace_sync::KeyspaceSync;
use super::params::RequestParams;
use super::put::{Origin, PutRouter};
use crate::cluster::net::{PeerLink, PeerMethod, Peers};
use crate::cluster::state::{Audience, Cluster};
use crate::deps::Deps;
use crate::healing::repair;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::{KeyChanges, ScriptId};
use crate::request::coordinator::{
    AskHolder, Coordinator, ForwardedGet, STALE_TOPOLOGY, answer_of, overloaded,
};
use crate::request::feed::AskReplica;
use crate::request::pubsub::PubSub;
use crate::request::reports::Reports;
use crate::request::scan::ListEntries;
use crate::runtime::env::Env;
use crate::runtime::read_memory::ReadKind;
use crate::runtime::tasks::Tasks;
use crate::store::replica::{Replica, ReplicaError};
use crate::telemetry::Tracer;

use apply::Incoming;
use asker::Asker;
use cancelled::Cancelled;
use gossip_order::{GossipOrder, Stamp};
use read::{answer_read, serial_key};

/// Serves other nodes.
pub(super) struct PeerService {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    replica: Replica,
    tasks: Tasks,
    tracer: Tracer,
    coordinator: Coordinator,
    key_changes: KeyChanges,
    parts: Arc<ServiceParts>,
    reports: Arc<Reports>,
    keyspaces: Arc<KeyspaceSync>,
    puts: Arc<PutRouter>,
    pubsub: Arc<PubSub>,
    cancelled: Cancelled,
    gossip_order: GossipOrder,
}

/// What a request of a peer comes with.
struct Asked<'a> {
    from: &'a PeerLink,
    payload: Bytes,
    params: RequestParams,
    planned: Epoch,
}

impl PeerService {
    pub(super) fn new(admin: &AdminService, puts: Arc<PutRouter>, pubsub: Arc<PubSub>) -> Self {
        let Deps { env, cluster, peers, replica, tasks, tracer, .. } = admin.parts.deps.clone();
        Self {
            env,
            cluster,
            peers,
            replica,
            tasks,
            tracer,
            coordinator: admin.parts.coordinator.clone(),
            key_changes: admin.parts.key_changes.clone(),
            parts: admin.parts.clone(),
            reports: admin.reports.clone(),
            keyspaces: admin.keyspaces.clone(),
            puts,
            pubsub,
            cancelled: Cancelled::default(),
            gossip_order: GossipOrder::default(),
        }
    }

    pub(super) fn serve_peer(self: &Arc<Self>, from: &PeerLink, frame: Frame) {
        if Kind::from_byte(frame.kind) == Some(Kind::PeerNotice) {
            match decode(
                &frame,
                |notice| matches!(notice, PeerNotice::Apply { .. }),
                |_| false,
                |_| false,
            ) {
                Ok(notice) => {
                    // In a notice, the request ID carries the sequence number of the sender's store
                    // (`Peers::envelope_of_notice`).
                    self.peers.note_sequence(from, frame.request);
                    let stamp = Stamp { epoch: frame.epoch, sequence: frame.request };
                    self.on_notice(from, stamp, notice, frame.payload);
                }
                Err(error) => {
                    tracing::warn!(peer = %self.cluster.view().label(from.peer), %error, "malformed notice dropped")
                }
            }
            return;
        }
        self.on_request(from, frame);
    }

    /// Handles a peer's request. Reads from memory and forwarded changes start inline; other requests get their own task.
    fn on_request(self: &Arc<Self>, from: &PeerLink, frame: Frame) {
        let mut to =
            Asker { from: from.clone(), request: frame.request, traffic: Traffic::CONTROL };
        let peers = &self.peers;
        if self.cancelled.take(to.from.id, to.request) {
            return;
        }
        let Extended { message: request, extensions, .. } = match decode_request(&frame) {
            Ok(decoded) => decoded,
            Err(error) => {
                let invalid = Invalid::Message { detail: error.to_string() };
                return to.tell(peers, (&PeerReply::Failed(invalid.into())).into(), Bytes::new());
            }
        };
        // A repeated hello gets no answer, because an error would mark this node as too old.
        if matches!(&request, PeerRequest::Call(call) if call.method == wire::Hello::METHOD) {
            return;
        }
        if request == PeerRequest::Probe {
            return to.tell(peers, (&PeerReply::Noted).into(), Bytes::new());
        }
        let mut params = RequestParams::new(&self.parts.deps, &frame, extensions.trace);
        params.expected = extensions.expected_keyspace;
        params.expiry_bound = extensions.expiry_bound;
        to.traffic = Traffic::of_request(&request, params.deadline);
        if extensions.is_asynchronous {
            to.traffic.class = Class::Replication;
        }
        if let Some((reply, payload)) = self.answer_from_memory(from, &request, &extensions, &frame)
        {
            let mut reply = Extended::from(&reply);
            reply.extensions.holders = serial_key(&request).and_then(|key| self.holders_of(key));
            return to.tell(peers, reply, payload);
        }
        let request = match request {
            PeerRequest::Propose { request, keyspace, hops } if self.is_ready_for(frame.epoch) => {
                let proposed = self.receive_change(from, request, keyspace, hops, &extensions);
                return self.propose_now(to, proposed, frame.payload, params);
            }
            request => request,
        };
        let service = self.clone();
        self.tasks.spawn("peer-request", async move {
            let is_cancelled = || service.cancelled.take(to.from.id, to.request);
            if is_cancelled() {
                return;
            }
            let asked = match &request {
                PeerRequest::Tree(request) => repair::scope_of_request(request),
                _ => to.traffic.scope,
            };
            let with =
                Asked { from: &to.from, payload: frame.payload, params, planned: frame.epoch };
            let key = serial_key(&request).map(|(keyspace, key)| (keyspace, key.clone()));
            let (mut reply, payload) = service.answer_extended(request, extensions, with).await;
            reply.extensions.holders = key.and_then(|(id, key)| service.holders_of((id, &key)));
            if let PeerReply::Tree(reply) = &reply.message
                && service.peers.has_receipts(to.from.peer)
            {
                to.traffic.scope = repair::scope_of_reply(asked, reply, &payload);
            }
            if !is_cancelled() {
                to.tell_in_turn(&service.peers, reply.as_ref(), payload).await;
            }
        });
    }

    fn answer_from_memory(
        &self,
        from: &PeerLink,
        request: &PeerRequest,
        extensions: &Extensions,
        frame: &Frame,
    ) -> Option<(PeerReply, Bytes)> {
        match request {
            PeerRequest::Call(call) if call.method == batch::METHOD => {
                Some(self.read_batch_now(from, frame.payload.clone(), frame.epoch))
            }
            // Skip this fast path if the peer asks to compare digests first: even trying to read the value starts a disk read.
            PeerRequest::Read { keyspace, key, known }
                if extensions.trace.is_none() && extensions.stored_digest.is_none() =>
            {
                self.read_now(from, *keyspace, key, known.as_ref(), frame.epoch)
            }
            _ => None,
        }
    }

    /// Whether this node has finished starting, and has the topology in which the request was `planned`.
    fn is_ready_for(&self, planned: Epoch) -> bool {
        self.replica.standing() != ServingState::Undecided
            && self.cluster.view().topology.epoch() >= planned
    }

    fn on_notice(
        self: &Arc<Self>,
        from: &PeerLink,
        stamp @ Stamp { epoch, .. }: Stamp,
        notice: Extended<PeerNotice>,
        payload: Bytes,
    ) {
        let Extended { message: notice, extensions, .. } = notice;
        let view = self.cluster.view();
        if !notice.names_only(|node| view.topology.node(node).is_some()) {
            tracing::warn!(from = %self.cluster.view().label(from.peer), "a notice names a node that does not exist");
            return;
        }
        match notice {
            PeerNotice::Apply { operation, coordinator, keyspace, key, relay_to } => {
                let class =
                    if extensions.is_asynchronous { Class::Replication } else { Class::Request };
                let incoming = Incoming {
                    operation,
                    coordinator,
                    keyspace,
                    key,
                    relay_to,
                    record: payload,
                    trace: extensions.trace,
                    planned: epoch,
                    class,
                    is_checked: extensions.is_checked,
                };
                if extensions.is_delta {
                    self.on_delta(incoming);
                } else if self.peers.wan.path_to(from.peer).is_some() {
                    self.on_remote_apply(incoming);
                } else {
                    self.on_apply(incoming);
                }
            }
            PeerNotice::RetiredTracedApply => {}
            PeerNotice::Hold { operation, coordinator, owner, keyspace, key } => {
                self.on_hold(operation, coordinator, owner, keyspace, key, payload);
            }
            PeerNotice::Applied { operation, .. }
                if extensions.error_code == Some(ErrorCode::BaseMissing) =>
            {
                self.coordinator.operations().on_base_missing(from.peer, operation);
            }
            PeerNotice::Applied { operation, outcome } => {
                for operation in extensions.operations(operation) {
                    let operations = self.coordinator.operations();
                    if extensions.is_checked {
                        operations.on_covered(from.peer, operation);
                    } else {
                        operations.on_applied(from.peer, operation, outcome);
                    }
                }
            }
            PeerNotice::Voted { operation, vote } => {
                let offers = extensions.operations(operation);
                let named = extensions.holders.as_deref().unwrap_or_default();
                self.coordinator.operations().on_voted(from.peer, offers, vote, payload, named);
            }
            PeerNotice::Gossip(gossip) => self.hear_gossip(from, stamp, gossip, extensions),
            PeerNotice::Cancel { request } => self.cancelled.note(from.id, request),
        }
    }

    /// Handles the extensions of a request, and then the request.
    async fn answer_extended(
        self: &Arc<Self>,
        request: PeerRequest,
        extensions: Extensions,
        asked: Asked<'_>,
    ) -> (Extended<PeerReply>, Bytes) {
        let Asked { from, mut payload, params, planned } = asked;
        if let PeerRequest::Read { keyspace, key, known: Some(_) } = &request
            && let Some(digest) = extensions.stored_digest.filter(|_| extensions.trace.is_none())
            && self.has_digest(*keyspace, key, digest, planned, params.deadline).await
        {
            return (PeerReply::Same.into(), Bytes::new());
        }
        if let PeerRequest::Extend { keyspace, key, .. } = &request
            && extensions.is_delta
        {
            let Some(record) = self.rebuild_from_disk(*keyspace, key.clone(), payload).await else {
                let mut reply = Extended::from(PeerReply::Absent);
                reply.extensions.error_code = Some(ErrorCode::BaseMissing);
                return (reply, Bytes::new());
            };
            payload = record;
        }
        let handoff = &self.parts.handoff;
        if let PeerRequest::Propose { request, keyspace, hops } = request {
            let proposed = self.receive_change(from, request, keyspace, hops, &extensions);
            return self.propose(proposed, Asked { payload, ..asked }).await;
        }
        match (request, extensions.replicas) {
            (PeerRequest::Handoff(request), Some(targets)) => {
                (handoff.answer_as_relay(from.peer, request, payload, &targets).await, Bytes::new())
            }
            (PeerRequest::Range(range), _) => {
                let (order, deadline) = (extensions.order, params.deadline);
                let asked = Asked { payload: payload.clone(), ..asked };
                let list = || self.list(order, range.clone(), payload.clone(), deadline, planned);
                let (reply, listed) =
                    self.read_in_turn(&asked, ReadKind::page(range.keyspace), list).await;
                (reply.into(), listed)
            }
            (PeerRequest::Topology, _) => {
                let (reply, update) = self.topology_since(extensions.known_topology).await;
                (reply.into(), update)
            }
            (request, _) => {
                let (reply, payload) = self.answer(request, Asked { payload, ..asked }).await;
                let mut reply = Extended::from(reply);
                if matches!(reply.message, PeerReply::Purge(PurgeReply::Cut(_))) {
                    reply.extensions.purge_after_ms = self.parts.purge.announced_millis();
                }
                (reply, payload)
            }
        }
    }

    async fn answer(
        self: &Arc<Self>,
        request: PeerRequest,
        asked: Asked<'_>,
    ) -> (PeerReply, Bytes) {
        let Asked { from, params, planned, .. } = asked;
        let payload = asked.payload.clone();
        let deadline = params.deadline;
        let reply = match request {
            PeerRequest::Read { keyspace, key, known } => {
                let read = || async {
                    answer_read(self.read(keyspace, &key, planned, params).await, known.as_ref())
                };
                return self.read_in_turn(&asked, self.key_kind(keyspace), read).await;
            }
            PeerRequest::Repair { keyspace, key } => {
                return repaired(self.apply(keyspace, &key, payload, planned).await);
            }
            PeerRequest::Extend { keyspace, key, before } => {
                return repaired(self.extend(keyspace, &key, payload, before, planned).await);
            }
            PeerRequest::Tree(tree) => return self.answer_on_trees(tree, asked).await,
            PeerRequest::Ballot(ballot) => PeerReply::Ballot(self.parts.epochs.vote(ballot).await),
            PeerRequest::Topology => return self.topology_since(None).await,
            PeerRequest::FetchTopology => {
                self.catch_up_with(from, planned, deadline).await;
                PeerReply::Noted
            }
            PeerRequest::Forward { request, local } => {
                let params = RequestParams { local, ..params };
                self.put_for_peer(request, Asked { params, ..asked }).await
            }
            PeerRequest::Propose { .. } | PeerRequest::Range(_) => {
                unreachable!("it was answered with its extensions")
            }
            PeerRequest::RetiredTracedRead
            | PeerRequest::RetiredTracedForward
            | PeerRequest::RetiredFeatures => {
                PeerReply::Failed(Failure::unsupported("this request is retired"))
            }
            PeerRequest::Repairs(command) => PeerReply::Repairs(self.parts.repair.command(command)),
            PeerRequest::Handoff(request) => self.answer_on_hints(request, asked).await,
            PeerRequest::Hints(hints) => PeerReply::Hints(self.parts.handoff.command(hints).await),
            PeerRequest::Purge(request) => {
                PeerReply::Purge(self.parts.purge.answer(request, planned).await)
            }
            PeerRequest::Introduce(theirs) => self.answer_introduction(from, theirs).await,
            PeerRequest::ClaimedTwice { address } => self.on_claimed_twice(&address),
            PeerRequest::Conditions => {
                PeerReply::Conditions(self.reports.own_conditions(deadline).await)
            }
            PeerRequest::Revocations { lists } => self.reports.revoke(&lists).await,
            PeerRequest::Moves(request) => PeerReply::Moves(self.parts.moves.answer(request).await),
            PeerRequest::Scale(scale) => PeerReply::Scale(self.parts.scaling.answer(scale).await),
            PeerRequest::Listeners => PeerReply::Listeners(self.reports.own_listeners()),
            PeerRequest::Probe => PeerReply::Noted,
            PeerRequest::Script(id) => self.cache_script(id, &payload),
            PeerRequest::Reach(node) => PeerReply::Reached(self.parts.changes.reaches(node).await),
            PeerRequest::Activity => PeerReply::Activity(self.reports.own_activity()),
            PeerRequest::Tombstones => PeerReply::Tombstones(self.parts.purge.status()),
            PeerRequest::Status => PeerReply::Status(self.reports.own_status()),
            PeerRequest::Summary => PeerReply::Summary(self.reports.own_summary()),
            PeerRequest::Storage => PeerReply::Storage(self.reports.own_storage().await),
            PeerRequest::Call(call) => return self.answer_call(call, asked).await,
            PeerRequest::Keyspaces(map) => return self.keyspaces.answer(map, &payload).await,
        };
        (reply, Bytes::new())
    }

    async fn answer_call(&self, call: wire::Call, asked: Asked<'_>) -> (PeerReply, Bytes) {
        let Asked { from: link, params: RequestParams { deadline, .. }, planned, .. } = asked;
        let (reports, pubsub, from) = (&*self.reports, &self.pubsub, link.peer);
        let serve = |call| {
            let payload = asked.payload.clone();
            PeerCall { reports, pubsub, from, call, payload, planned, deadline }.serve()
        };
        if call.method == ListEntries::NAME {
            let list = || serve(call.clone());
            return self.read_in_turn(&asked, ReadKind::page(KeyspaceId(0)), list).await;
        }
        // A feed call may be a long poll, so it reserves nothing while it runs. The sender of a get has reserved the record.
        let has_records =
            [AskReplica::NAME, AskHolder::NAME, ForwardedGet::NAME].contains(&&*call.method);
        let (reply, payload) = serve(call).await;
        (reply, if has_records { self.count_unsent(link, payload) } else { payload })
    }

    fn cache_script(&self, id: Option<ScriptId>, source: &[u8]) -> PeerReply {
        self.key_changes.scripts().update_cache(id, source);
        PeerReply::Noted
    }

    async fn answer_on_hints(&self, request: HandoffRequest, asked: Asked<'_>) -> PeerReply {
        let answer = self.parts.handoff.answer(asked.from.peer, request, asked.payload).await;
        answer.map_or_else(PeerReply::Failed, PeerReply::Handoff)
    }

    async fn answer_on_trees(&self, tree: RepairRequest, asked: Asked<'_>) -> (PeerReply, Bytes) {
        match self.parts.repair.answer(asked.from.peer, tree, asked.payload).await {
            Ok((reply, payload)) => (PeerReply::Tree(reply), payload),
            Err(failure) => (PeerReply::Failed(failure), Bytes::new()),
        }
    }

    /// Waits until this node has the topology in which `from` planned the request.
    async fn catch_up_with(&self, from: &PeerLink, planned: Epoch, deadline: MonoTime) {
        let known = Epoch(planned.0.saturating_sub(1));
        if self.cluster.view().topology.epoch() < planned {
            self.parts.epochs.hear_of_later(from.peer, planned);
            self.env.until(deadline, self.cluster.later_epoch(known)).await;
        }
    }

    /// Declines a forwarded write unless this node gets its topology within a quarter of the remaining time, so that the sender
    /// can still try another replica. A node with a full disk does not wait, because it must store the topology first.
    async fn catch_up_or_decline(
        &self,
        from: &PeerLink,
        planned: Epoch,
        deadline: MonoTime,
    ) -> Result<(), Failure> {
        let now = self.env.mono();
        let until = if seeded_bug(Mutant::ForwardedWriteAwaitsTopology) {
            deadline
        } else if self.replica.is_refusing() {
            now
        } else {
            now.after(deadline.since(now) / 4)
        };
        self.catch_up_with(from, planned, until).await;
        if self.cluster.view().topology.epoch() < planned {
            return Err(self.parts.not_serving(STALE_TOPOLOGY));
        }
        Ok(())
    }

    /// Coordinates a put that another node has forwarded.
    async fn put_for_peer(&self, put: PutRequest, asked: Asked<'_>) -> PeerReply {
        let Asked { from, payload: value, params, planned } = asked;
        let deadline = params.deadline;
        self.parts.wait_for_peers(deadline).await;
        if let Err(failure) = self.catch_up_or_decline(from, planned, deadline).await {
            return PeerReply::Failed(failure);
        }
        let answered =
            answer_of(|answer| self.puts.put(put, value, params, Origin::Peer(planned), answer));
        match answered.await {
            Ok(Ok(acknowledged)) => PeerReply::Forwarded(acknowledged),
            Ok(Err(failure)) => PeerReply::Failed(failure),
            Err(_) => PeerReply::Failed(Failure::Internal {
                detail: "the operation ended without an answer".to_owned(),
            }),
        }
    }

    /// The current topology, as its difference from the `known` one if possible.
    async fn topology_since(&self, known: Option<Box<KnownTopology>>) -> (PeerReply, Bytes) {
        let view = self.cluster.view();
        let Some(known) = known else { return (PeerReply::Topology, view.document().clone()) };
        let update = self.cluster.with_documents(&self.env, Audience::Peer, move |documents| {
            documents.for_peer(&view, *known)
        });
        (PeerReply::Topology, update.await)
    }
}

fn decode_request(frame: &Frame) -> Result<Extended<PeerRequest>, CodecError> {
    decode(
        frame,
        |request| matches!(request, PeerRequest::Extend { .. }),
        |request| matches!(request, PeerRequest::Range(_)),
        |request| matches!(request, PeerRequest::Propose { .. }),
    )
}

/// Decodes a message. The only critical extensions that are accepted are a delta, a reverse order and a transaction's step, where
/// they are allowed.
fn decode<M: Message>(
    frame: &Frame,
    allows_delta: fn(&M) -> bool,
    allows_reverse: fn(&M) -> bool,
    allows_step: fn(&M) -> bool,
) -> Result<Extended<M>, CodecError> {
    let mut decoded = wire::from_extended_frame::<M>(frame)?;
    let is_delta =
        allows_delta(&decoded.message) && std::mem::take(&mut decoded.extensions.is_delta);
    let order: Order = if allows_reverse(&decoded.message) {
        std::mem::take(&mut decoded.extensions.order)
    } else {
        Order::Forward
    };
    let is_step = allows_step(&decoded.message)
        && std::mem::take(&mut decoded.extensions.is_transaction_step);
    decoded = decoded.refuse_critical()?;
    decoded.extensions.is_transaction_step = is_step;
    decoded.extensions.order = order;
    decoded.extensions.is_delta = is_delta;
    Ok(decoded)
}

pub(super) fn storage_failure(error: &ReplicaError) -> PeerReply {
    PeerReply::Failed(match error {
        ReplicaError::Overloaded(limit) => overloaded(*limit),
        error => Failure::Storage { detail: error.to_string() },
    })
}

/// The reply to a read repair or TTL extension.
fn repaired(applied: Result<(), ReplicaError>) -> (PeerReply, Bytes) {
    (applied.map_or_else(|error| storage_failure(&error), |()| PeerReply::Repaired), Bytes::new())
}
