//! The reply to one request of a client: there is exactly one.
//!
//! A request is read only when the connection's outbox has a free slot ([`ClientLink`]), which
//! is enough for a small reply. If a larger reply does not fit, a read fails as overloaded, and any other reply waits for space.
//!
//! Invariant: dropping an unanswered [`ReplyTo`] sends an internal error, since the outcome is unknown.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::limits::Limit;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::difference::KnownTopology;
use atoll_protocol::types::Part;
use atoll_protocol::version::Context;
use atoll_protocol::wire::large::{ReplySpace, pack, unpack};
use atoll_protocol::wire::{self, ClusterClaim, Envelope, Extended, Failure, Reply};
use bytes::Bytes;

use super::ServiceParts;
use super::audited::outcome_of;
use super::keyspace_sync::KeyspaceSync;
use super::values::{ValueForm, is_sent_in_pieces, visible_cells, visible_part};
use crate::cluster::net::{ClientLink, Link, RequestPermit, SendFailure};
use crate::request::accounts::Slot;
use crate::request::coordinator::{GetAnswer, overloaded};
use crate::request::reports::Reports;
use crate::runtime::read_memory::{Reader, Reservation};
use crate::store::replica::StoredKey;
use crate::telemetry::audit::Entry;
use crate::telemetry::request_latency::RequestKind;

/// The grace period after its deadline in which a cluster-wide request assembles the nodes' replies. Clients reserve 5% of their
/// timeout, at least 250 ms, for the return trip.
const GATHER_GRACE: Duration = Duration::from_millis(100);

/// The state shared by all replies of a node, behind one reference count.
pub(super) struct ReplyContext {
    pub(super) parts: Arc<ServiceParts>,
    pub(super) reports: Arc<Reports>,
    pub(super) keyspaces: Arc<KeyspaceSync>,
}

/// Where the reply to one request goes.
pub(super) struct ReplyTo {
    /// The permit that reserves an outbox slot for the reply; `None` once the request is answered.
    permit: Option<RequestPermit>,
    pub(super) request: u64,
    context: Arc<ReplyContext>,
    /// Whether the reply may have extensions.
    pub(super) accepts_extensions: bool,
    /// The part of the frame in which the client accepts a large report: only the metadata, or also the payload.
    pub(super) space: ReplySpace,
    /// For a backup of a serial keyspace, an upper bound on the keys' versions. It is sent as an extension of the reply.
    pub(super) version_max: Option<NonZeroU64>,
    /// The topology that the client already has.
    pub(super) known_topology: Option<Box<KnownTopology>>,
    /// For a lookup, the part of the value to send.
    pub(super) part: Option<Box<Part>>,
    /// Counts an admitted data request as in flight for its client; `None` for other requests.
    pub(super) slot: Option<Slot>,
    /// The memory of a read, which its reply keeps until it is delivered.
    pub(super) memory: Option<Reservation>,
    /// When the result was known, if the clock was read for the latency metrics.
    finished: Option<MonoTime>,
    /// The request's audit log entry, whose outcome is recorded before the reply is sent.
    pub(super) audit: Option<Entry>,
}

impl ReplyTo {
    pub(super) fn new(permit: RequestPermit, request: u64, context: Arc<ReplyContext>) -> Self {
        Self {
            permit: Some(permit),
            request,
            context,
            accepts_extensions: false,
            space: ReplySpace::Meta,
            version_max: None,
            known_topology: None,
            part: None,
            slot: None,
            memory: None,
            finished: None,
            audit: None,
        }
    }

    /// The identity of the requesting client.
    pub(super) fn client(&self) -> &Identity {
        self.link().identity()
    }

    pub(super) fn known(&self) -> Option<KnownTopology> {
        self.known_topology.as_deref().copied()
    }

    pub(super) fn connection(&self) -> &Arc<ClientLink> {
        self.permit.as_ref().expect("sending the answer consumes it").client()
    }

    pub(super) fn reader(&self) -> &Arc<Reader> {
        self.connection().reader(self.context.parts.coordinator.read_memory())
    }

    pub(super) fn link(&self) -> &Arc<dyn Link> {
        self.connection().link()
    }

    pub(super) fn send(mut self, reply: &Reply, payload: Bytes) {
        match self.audit.take() {
            None => self.answer(reply, payload),
            Some(entry) => self.send_after(entry, reply, payload),
        }
    }

    #[cold]
    fn send_after(mut self, entry: Entry, reply: &Reply, payload: Bytes) {
        let reply: Reply = reply.clone();
        self.context.parts.deps.tasks.clone().spawn("audit-outcome", async move {
            // Unpack a large reply from the payload, so that the audit record can name the nodes that did not confirm.
            let unpacked = unpack(reply.clone(), payload.clone());
            entry.finish(outcome_of(unpacked.as_ref().map_or(&reply, |(whole, _)| whole))).await;
            self.answer(&reply, payload);
        });
    }

    /// Sends a list that may exceed the meta part of a frame.
    pub(super) fn send_list(self, reply: Reply) {
        let (reply, payload) = pack(reply, self.space);
        self.send(&reply, payload);
    }

    pub(super) fn fail(self, failure: Failure) {
        self.send(&Reply::Failed(failure), Bytes::new());
    }

    /// Sends this node's features, and the identifying data by which the client recognizes its cluster.
    pub(super) fn greet(self) {
        let ServiceParts { deps, directory, .. } = &*self.context.parts;
        let features = deps.env.features();
        let reaches = |node| node == deps.cluster.own() || deps.peers.is_connected(node);
        let claim = ClusterClaim::new(&deps.cluster.view().topology, directory.own().id, reaches);
        match claim.encode() {
            Ok(payload) => self.send(&Reply::Features(features), payload),
            Err(error) => self.fail(Failure::Internal { detail: error.to_string() }),
        }
    }

    /// Sends the result of a get of `key`.
    pub(super) fn found(self, answer: &GetAnswer, key: &StoredKey, form: ValueForm) {
        let GetAnswer { record, touched_at, .. } = answer;
        if is_sent_in_pieces(record) {
            // Send only the first piece. The client sees the other siblings after it merges these and writes the result.
            let answer = GetAnswer { record: record.piece(None), ..*answer };
            return self.found(&answer, key, form);
        }
        // Read the clock only if a value may have an expiry.
        let expires =
            record.is_mergeable() || record.cells().any(|(_, cell)| cell.expires_at.is_some());
        let now = if expires { self.wall() } else { WallTime::default() };
        self.found_at(
            answer,
            &record.context(key.binding()),
            now.max(touched_at.unwrap_or(now)),
            key,
            form,
        );
    }

    /// Sends the values that have not expired at `now`.
    pub(super) fn found_at(
        self,
        answer: &GetAnswer,
        context: &Context,
        now: WallTime,
        key: &StoredKey,
        form: ValueForm,
    ) {
        let GetAnswer { record, answered, .. } = answer;
        let visible = match &self.part {
            Some(part) => visible_part(record, now, part),
            None => visible_cells(key, record, now, form),
        };
        let (cells, payload) = match visible {
            Ok(visible) => visible,
            Err(failure) => return self.fail(failure),
        };
        let context = context.encode();
        self.send(&Reply::Get { context, cells, answered: *answered }, payload);
    }

    /// Records the latency of a request that arrived at `begun`, and whose reply is about to be sent.
    pub(super) fn record_latency(
        &mut self,
        kind: RequestKind,
        begun: MonoTime,
        failure: Option<&Failure>,
    ) {
        let parts: &ServiceParts = &self.context.parts;
        let now = parts.deps.env.mono();
        parts.scaling.durations().record(kind, now.since(begun), failure);
        self.finished = Some(now);
    }

    /// This node's wall-clock time.
    pub(super) fn wall(&self) -> WallTime {
        self.context.parts.deps.env.wall()
    }

    /// Sends the result of a cluster-wide request, or `late` on a timeout. Few may run at once, because each loads every node.
    pub(super) fn ask_all(
        self,
        reply: impl Future<Output = Reply> + Send + 'static,
        deadline: MonoTime,
        late: Failure,
    ) {
        self.ask_all_with_payload(async move { (reply.await, Bytes::new()) }, deadline, late);
    }

    /// Like [`ask_all`](Self::ask_all), with a payload that is omitted if the reply itself needs that space.
    pub(super) fn ask_all_with_payload(
        self,
        reply: impl Future<Output = (Reply, Bytes)> + Send + 'static,
        deadline: MonoTime,
        late: Failure,
    ) {
        let env = self.context.parts.deps.env.clone();
        self.in_turn(move |reply_to| async move {
            let reply = env.until(deadline.after(GATHER_GRACE), reply).await;
            let (reply, extra) = reply.unwrap_or((Reply::Failed(late), Bytes::new()));
            let space = reply_to.space;
            let reports = reply_to.context.reports.clone();
            let (reply, payload) = reports.compute(move || pack(reply, space)).await;
            reply_to.send(&reply, if payload.is_empty() { extra } else { payload });
        });
    }

    /// Spawns `answer`, unless the client has too many cluster-wide requests in flight.
    pub(super) fn in_turn<F>(self, answer: impl FnOnce(Self) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some(permit) = &self.permit else { return };
        let question = match permit.client().question() {
            Ok(question) => question,
            Err(limit) => return self.fail(overloaded(limit)),
        };
        let tasks = self.context.parts.deps.tasks.clone();
        let answering = answer(self);
        tasks.spawn("client-request", async move {
            answering.await;
            drop(question);
        });
    }

    fn answer(&mut self, reply: &Reply, payload: Bytes) {
        let Some(permit) = self.permit.take() else { return };
        if let Some(slot) = self.slot.take() {
            let ReplyContext { parts, reports, .. } = &*self.context;
            reports.accounts.release(
                slot,
                &permit.link().identity().role,
                first_failure(reply),
                || self.finished.unwrap_or_else(|| parts.deps.env.mono()),
            );
        }
        let payload: Bytes = match self.memory.take() {
            Some(memory) if permit.link().drops_payloads() => memory.attach(payload),
            _ => payload,
        };
        let substitute = match reply {
            Reply::Failed(failure) => self
                .context
                .keyspaces
                .mask_unknown_keyspace(failure)
                .or_else(|| failure.to_released())
                .map(Reply::Failed),
            _ => None,
        };
        let epoch = self.context.parts.deps.peers.epoch();
        let envelope = Envelope { request: self.request, epoch, budget: None };
        let failed = |failure| wire::to_frame(&Reply::Failed(failure), Bytes::new(), envelope);
        let kept = match reply {
            Reply::Redis | Reply::Features(_) | Reply::Serial(_) => payload.clone(),
            _ => Bytes::new(),
        };
        let mut extended = Extended::<&Reply>::from(substitute.as_ref().unwrap_or(reply));
        let has_payload = !payload.is_empty();
        extended.extensions.version_max = self.version_max.filter(|_| self.accepts_extensions);
        extended.extensions.is_impaired =
            self.accepts_extensions && self.context.parts.deps.cluster.health.is_impaired();
        if self.accepts_extensions
            && let Reply::Failed(failure) = reply
        {
            extended.extensions.error_code = failure.code();
        }
        let frame = extended
            .to_frame(payload, envelope)
            .or_else(|error| failed(Failure::Internal { detail: error.to_string() }));
        let Ok(frame) = frame else { return };
        let link = permit.link();
        let sent = link.send(frame);
        if sent == Err(SendFailure::Full) {
            let again = match reply {
                Reply::Get { .. } | Reply::Page { .. } | Reply::Records(_) | Reply::Cluster(_) => {
                    failed(overloaded(Limit::OutboxFrames))
                }
                Reply::Call(_) if has_payload => failed(overloaded(Limit::OutboxFrames)),
                _ => extended.to_frame(kept, envelope),
            };
            return again.map_or((), |frame| self.send_late(permit, frame));
        }
        if let Err(error) = sent {
            tracing::debug!(client = %link.identity(), %error, "reply not sent");
        }
    }

    /// Retries a reply that did not fit the outbox: immediately if it is small, otherwise once there is space.
    fn send_late(&self, permit: RequestPermit, frame: Frame) {
        if permit.link().send(frame.clone()) != Err(SendFailure::Full) {
            return;
        }
        self.context.parts.deps.tasks.spawn_until_stopped("late-reply", async move {
            if let Err(error) = permit.link().send_wait(frame).await {
                tracing::debug!(client = %permit.link().identity(), %error, "late reply not sent");
            }
        });
    }
}

fn first_failure(reply: &Reply) -> Option<&Failure> {
    match reply {
        Reply::Failed(failure) => Some(failure),
        Reply::Puts(results) => results.iter().find_map(|result| result.as_ref().err()),
        Reply::Contexts(results) => results.iter().find_map(|result| result.as_ref().err()),
        _ => None,
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if self.permit.is_some() {
            let detail = "the request ended without an answer".to_owned();
            self.answer(&Reply::Failed(Failure::Internal { detail }), Bytes::new());
        }
    }
}
