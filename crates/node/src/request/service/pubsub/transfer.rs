//! Carries published messages to the nodes with subscribers.
//!
//! A batch for another datacenter goes to one of its recipients, which relays it to the others. In its own datacenter, the
//! publisher's node is the relay.
//!
//! Invariant: a publish that fails has reached no subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::limits::Limit;
use atoll_protocol::pubsub::{
    BATCHES_IN_FLIGHT_MAX, Batch, Origin, Outbox, Publication, Recipient, matching,
};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::Failure;
use bytes::Bytes;
use futures_util::future::join_all;

use super::{PubSub, Route, State};
use crate::cluster::net::CallError;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::overloaded;

/// The bytes in one outbox: as many as a subscriber may have queued.
const OUTBOX_BYTES_MAX: usize = 32 << 20;

/// The bytes in all outboxes.
const NODE_OUTBOX_BYTES_MAX: usize = 2 * OUTBOX_BYTES_MAX;

/// A batch is given up after this time. A recipient waits half as long for its predecessor.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before a batch is offered again to a full connection.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

impl PubSub {
    /// Queues a message for all known subscriptions, and returns their number.
    pub(in crate::request::service) fn publish(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        publication: Publication,
    ) -> Result<u64, Failure> {
        let view = self.deps.cluster.view();
        self.update(|state| {
            let mut routes = BTreeMap::<Route, BTreeSet<NodeIndex>>::new();
            let mut remote = 0;
            let topics = matching(state.interest.topics(), keyspace, &publication.channel);
            for (&node, count) in topics.flat_map(|(_, nodes)| nodes) {
                if let Some(member) = view.topology.node(node).filter(|_| self.deps.lives(node)) {
                    routes.entry((member.dc, keyspace)).or_default().insert(node);
                    remote += count;
                }
            }
            let bytes = publication.charged_bytes();
            let mut outboxes = routes.keys().filter_map(|route| state.outboxes.get(route));
            if outboxes.any(|outbox| outbox.bytes() + bytes > OUTBOX_BYTES_MAX)
                || state.outbox_bytes + bytes * routes.len() > NODE_OUTBOX_BYTES_MAX
            {
                return Err(overloaded(Limit::OutboxFrames));
            }
            for (route, nodes) in routes {
                state
                    .outboxes
                    .entry(route)
                    .or_default()
                    .push(publication.clone(), Vec::from_iter(nodes));
                state.outbox_bytes += bytes;
                self.start_flushing(state, route);
            }
            state.totals.published += 1;
            Ok(remote + state.registry.deliver(keyspace, publication))
        })
    }

    /// Delivers and relays a peer's batch. Returns whether all recipients have received it.
    pub(super) async fn on_batch(
        self: &Arc<Self>,
        batch: &Batch,
        payload: &Bytes,
        deadline: MonoTime,
    ) -> bool {
        let bytes = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        let Ok(_memory) = self.receiving.try_acquire_many(bytes) else { return false };
        self.distribute(batch, payload, deadline).await
    }

    fn start_flushing(self: &Arc<Self>, state: &mut State, route: Route) {
        if state.outboxes.get(&route).is_some_and(Outbox::is_ready) && state.flushing.insert(route)
        {
            self.deps.tasks.spawn_until_stopped("pubsub-flush", self.clone().flush(route));
        }
    }

    async fn flush(self: Arc<Self>, route: Route) {
        let (dc, _) = route;
        while let Some((batch, publications)) = self.next_batch(route) {
            let rtt = self.relay_for(&batch).and_then(|node| self.deps.peers.rtt(node));
            self.start_transfer(route, batch, &publications);
            // Without pacing, a burst would fill the window with tiny batches, and the rest would wait for a round trip.
            if let Some(rtt) = rtt.filter(|_| dc != self.deps.cluster.own_dc()) {
                self.deps.env.sleep(rtt / BATCHES_IN_FLIGHT_MAX).await;
            }
        }
    }

    /// `None` ends the task that flushes `route`.
    fn next_batch(&self, route: Route) -> Option<(Batch, Vec<Publication>)> {
        let (_, keyspace) = route;
        let origin = Origin::new(self.deps.cluster.own(), self.boot, keyspace);
        let State { outboxes, flushing, sequence, .. } = &mut *self.state.lock();
        *sequence += 1;
        let next = outboxes.get_mut(&route).and_then(|outbox| outbox.next_batch(origin, *sequence));
        if next.is_none() {
            flushing.remove(&route);
        }
        next
    }

    fn start_transfer(self: &Arc<Self>, route: Route, batch: Batch, publications: &[Publication]) {
        let (dc, _) = route;
        let count = publications.len() as u64;
        let payload = codec::encode_payload(&publications).expect("a batch fits a frame");
        let deadline = self.deps.env.mono().after(BATCH_TIMEOUT);
        let this = self.clone();
        self.deps.tasks.spawn_until_stopped("pubsub-batch", async move {
            let is_confirmed =
                if dc == this.deps.cluster.own_dc() || seeded_bug(Mutant::PubSubNotRelayed) {
                    this.distribute(&batch, &payload, deadline).await
                } else {
                    this.send(&batch, &payload, deadline).await
                };
            let mut state = this.state.lock();
            *state.totals.sent.entry(dc).or_default() += count;
            if !is_confirmed {
                *state.totals.unconfirmed.entry(dc).or_default() += count;
            }
            let outbox = state.outboxes.get_mut(&route).expect("it has a batch in flight");
            let before = outbox.bytes();
            outbox.settle(batch.sequence);
            let left = outbox.bytes();
            state.outbox_bytes -= before - left;
            if left == 0 {
                state.outboxes.remove(&route);
            }
            this.start_flushing(&mut state, route);
        });
    }

    /// Gives each recipient its own copy.
    async fn distribute(
        self: &Arc<Self>,
        batch: &Batch,
        payload: &Bytes,
        deadline: MonoTime,
    ) -> bool {
        let copies = batch.recipients.iter().copied().map(|recipient| async move {
            if recipient.node == self.deps.cluster.own() {
                self.deliver(batch, recipient, payload, deadline).await
            } else {
                self.send(&batch.only_for(recipient), payload, deadline).await
            }
        });
        join_all(copies).await.into_iter().all(|is_confirmed| is_confirmed)
    }

    /// Sends `batch` to one of its recipients. It is offered again only if it has not left this node.
    async fn send(&self, batch: &Batch, payload: &Bytes, deadline: MonoTime) -> bool {
        let env = &self.deps.env;
        let traffic = Traffic::new(Class::Replication, Scope::Keyspace(batch.origin.keyspace));
        while let Some(relay) = self.relay_for(batch).filter(|_| env.mono() < deadline) {
            match self.call(relay, batch, payload.clone(), traffic, deadline).await {
                Err(CallError::NotSent) => env.sleep(RETRY_PAUSE).await,
                result => return result == Ok(Some(true)),
            }
        }
        false
    }

    fn relay_for(&self, batch: &Batch) -> Option<NodeIndex> {
        let now = self.deps.env.mono();
        let view = self.deps.cluster.view();
        let nodes = batch.recipients.iter().map(|recipient| recipient.node);
        let live = nodes.filter(|node| view.topology.has(*node) && self.deps.lives(*node));
        live.min_by_key(|node| self.deps.peers.is_impaired(*node, now))
    }

    /// Queues the messages for this node's subscribers, after those of the preceding batch.
    async fn deliver(
        self: &Arc<Self>,
        batch: &Batch,
        own: Recipient,
        payload: &Bytes,
        deadline: MonoTime,
    ) -> bool {
        let env = &self.deps.env;
        let skip_at = env.mono().after(deadline.since(env.mono()) / 2);
        let is_due = || self.state.lock().inbox.is_due(batch, own);
        if !is_due() {
            // This batch may have reported the loss that an earlier one waits for.
            self.advanced.notify_waiters();
        }
        loop {
            let advanced = self.advanced.notified();
            if is_due() || env.mono() >= skip_at {
                break;
            }
            env.until(skip_at, advanced).await;
        }
        let Ok(publications) = codec::decode_payload::<Vec<Publication>>(payload) else {
            return false;
        };
        let is_accepted = self.update(|state| {
            let is_accepted = state.inbox.accept(batch);
            if is_accepted {
                for publication in publications {
                    state.registry.deliver(batch.origin.keyspace, publication);
                }
            }
            is_accepted
        });
        self.advanced.notify_waiters();
        is_accepted
    }
}
