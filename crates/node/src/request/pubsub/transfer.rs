//! Carries published messages to the nodes with subscribers.
//!
//! A batch for another datacenter goes to one of its recipients, which relays it to the others. In its own datacenter, the
//! publisher's node is the relay.
//!
//! Invariants
//! - A publish that fails has reached no subscriber.
//! - A recipient is given up only if it is unreachable or has restarted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::limits::Limit;
use atoll_protocol::pubsub::{
    BATCHES_IN_FLIGHT_MAX, Origin, Outcome, Publication, Sender, Transmission, matching,
};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::{Failure, Invalid};
use futures_util::FutureExt;

use super::calls::RETRY_PAUSE;
use super::delivery::DELIVERY_TIMEOUT;
use super::relay::transfer_time;
use super::{PubSub, Route, State};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::Channels;
use crate::request::coordinator::overloaded;

/// The limit on the outgoing bytes queued for one datacenter and keyspace. It equals the queue limit of a subscriber.
const SENDER_BYTES_MAX: usize = 32 << 20;

/// The limit on the outgoing bytes queued for all datacenters and keyspaces together.
const NODE_SENDER_BYTES_MAX: usize = 2 * SENDER_BYTES_MAX;

/// How long to wait for the answer to a batch that a peer has received, before sending it again. The transfer time of the batches
/// in flight is added.
const REPLY_TIMEOUT: Duration = DELIVERY_TIMEOUT.saturating_add(Duration::from_secs(1));

/// A relay is replaced after this much silence. It is twice the limit for a recipient, because replacing a live relay needlessly
/// resends all batches in flight to the other datacenter.
const RELAY_SILENCE_MAX: Duration = Duration::from_millis(500);

/// How long a resend waits for a later topology. The fetch takes one round trip, and this allows for three between distant regions.
const TOPOLOGY_WAIT_MAX: Duration = Duration::from_secs(1);

impl Channels for PubSub {
    fn subscribers(&self, keyspace: KeyspaceId, channel: &[u8]) -> Option<Result<u64, Invalid>> {
        let count = |Publication { channel, .. }| {
            let state = self.state.lock();
            let local = matching(state.registry.topics(), keyspace, &channel);
            let remote = matching(state.interest.topics(), keyspace, &channel)
                .flat_map(|(_, nodes)| nodes)
                .filter_map(|(node, count)| self.reaches(*node).then_some(count));
            local.map(|(_, all)| all.len() as u64).sum::<u64>() + remote.sum::<u64>()
        };
        let version = self.deps.cluster.view().topology.cluster_version();
        (version >= ClusterVersion::V8).then(|| Publication::new(channel, &[]).map(count))
    }
}

impl PubSub {
    /// Publishes the messages of the scripts that have given `reply`, and removes them from it.
    pub(crate) fn publish_for_scripts(self: &Arc<Self>, keyspace: KeyspaceId, reply: &mut Reply) {
        reply.take_messages(&mut |[channel, payload]| {
            let publication = Publication::new(&channel, &payload).map_err(Failure::from);
            if let Err(failure) = publication.and_then(|it| self.publish(keyspace, it)) {
                tracing::warn!(%failure, "a script has committed, but its message was not published");
            }
        });
    }

    /// Queues a message for all known subscriptions, and returns their number.
    pub(crate) fn publish(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        publication: Publication,
    ) -> Result<u64, Failure> {
        let view = self.deps.cluster.view();
        self.update(|state| {
            let mut routes = VecMap::<Route, BTreeSet<NodeIndex>>::new();
            let mut remote = 0;
            let topics = matching(state.interest.topics(), keyspace, &publication.channel);
            for (&node, count) in topics.flat_map(|(_, nodes)| nodes) {
                if let Some(member) = view.topology.node(node).filter(|_| self.reaches(node)) {
                    routes.entry((member.dc, keyspace)).or_default().insert(node);
                    remote += count;
                }
            }
            let bytes = publication.charged_bytes();
            let is_full = |route: &Route| {
                state
                    .senders
                    .get(route)
                    .is_some_and(|sender| sender.bytes() + bytes > SENDER_BYTES_MAX)
            };
            if routes.keys().any(is_full)
                || state.sender_bytes + bytes * routes.len() > NODE_SENDER_BYTES_MAX
            {
                return Err(overloaded(Limit::OutboxFrames));
            }
            for (route, nodes) in routes {
                let origin = Origin::new(self.deps.cluster.own(), self.boot, keyspace);
                let sender = state.senders.entry(route).or_insert_with(|| Sender::new(origin));
                sender.push(publication.clone(), nodes.into_iter().collect::<Vec<_>>());
                state.sender_bytes += bytes;
                self.start_flushing(state, route);
            }
            state.totals.published += 1;
            Ok(remote + state.registry.deliver(keyspace, publication))
        })
    }

    fn start_flushing(self: &Arc<Self>, state: &mut State, route: Route) {
        if state.senders.get(&route).is_some_and(Sender::is_ready) && state.flushing.insert(route) {
            self.deps.tasks.spawn_until_stopped("pubsub-flush", self.clone().flush(route));
        }
    }

    async fn flush(self: Arc<Self>, route: Route) {
        while let Some(next) = self.next_transmission(route) {
            let is_paced = next.is_relayed && next.to != self.deps.cluster.own();
            let rtt = is_paced.then(|| self.deps.peers.rtt(next.to)).flatten();
            self.start_transmission(route, next);
            // Spread the batches over one round trip. Otherwise a burst would reach the limit on batches in flight with tiny
            // ones, and the remaining messages would wait for a round trip.
            if let Some(rtt) = rtt {
                self.deps.env.sleep(rtt / BATCHES_IN_FLIGHT_MAX).await;
            }
        }
    }

    /// Takes the next batch to send. `None` ends the task that flushes `route`.
    fn next_transmission(&self, route: Route) -> Option<Transmission> {
        let (dc, _) = route;
        let now = self.deps.env.mono();
        let mut state = self.state.lock();
        let mut sequence = state.sequence;
        let next = state
            .with_sender(route, |sender, state| {
                sender.next(now, &mut sequence, |nodes| self.choose_relay(state, dc, nodes))
            })
            .flatten();
        state.sequence = sequence;
        if next.is_none() {
            state.flushing.remove(&route);
        }
        next
    }

    fn choose_relay(&self, state: &State, dc: DcIndex, nodes: &[NodeIndex]) -> NodeIndex {
        if dc == self.deps.cluster.own_dc() || seeded_bug(Mutant::PubSubNotRelayed) {
            return self.deps.cluster.own();
        }
        let now = self.deps.env.mono();
        let best = nodes.iter().copied().min_by_key(|node| {
            let peer = self.reachable(state, *node);
            (peer.is_none(), self.deps.peers.is_impaired(*node, now))
        });
        best.expect("a batch has a recipient")
    }

    fn start_transmission(self: &Arc<Self>, route: Route, sent: Transmission) {
        let mut call = Box::pin(self.clone().transmit(sent.clone()));
        // Poll once to queue the frame now, because spawned tasks start in any order. On a slow link, a batch that was overtaken
        // would arrive seconds late.
        let immediate = call.as_mut().now_or_never();
        if immediate == Some(Outcome::NotSent) {
            self.state.lock().with_sender(route, |sender, _| sender.on_blocked(&sent));
        }
        let this = self.clone();
        self.deps.tasks.spawn_until_stopped("pubsub-batch", async move {
            let outcome = match immediate {
                Some(outcome) => outcome,
                None => call.await,
            };
            let is_confirmed = outcome == Outcome::Answered(BTreeSet::new());
            if outcome == Outcome::NotSent || !(is_confirmed || sent.is_relayed) {
                this.deps.env.sleep(RETRY_PAUSE).await;
            } else if matches!(&outcome, Outcome::Answered(missed) if !missed.is_empty())
                && sent.to != this.deps.cluster.own()
            {
                this.wait_for_latest_topology().await;
            }
            this.finish_transmission(route, &sent, &outcome);
        });
    }

    /// Waits until this node has the topology of a relay that has missed recipients. They may have been removed in it, and then
    /// need no copies of their own.
    ///
    /// The relay cannot simply confirm them: until this node knows of the removal, its later batches could still reach them, and
    /// their subscribers would see a gap.
    async fn wait_for_latest_topology(&self) {
        let Deps { env, cluster, peers, .. } = &self.deps;
        let latest = peers.latest_epoch();
        if latest > peers.epoch() && !seeded_bug(Mutant::PubSubResentToRemoved) {
            let deadline = env.mono().after(TOPOLOGY_WAIT_MAX);
            env.until(deadline, cluster.can_store_later_epoch(Epoch(latest.0 - 1))).await;
        }
    }

    async fn transmit(self: Arc<Self>, sent: Transmission) -> Outcome {
        let Transmission { to, is_relayed, batch, payload, window_bytes, .. } = sent;
        if to == self.deps.cluster.own() {
            return Outcome::Answered(self.distribute(&batch, &payload).await);
        }
        tokio::select! {
            biased;
            outcome = self.send_batch(to, &batch, payload) => outcome,
            () = self.overdue(to, REPLY_TIMEOUT + transfer_time(window_bytes)) => Outcome::Failed,
            () = self.silent(to, RELAY_SILENCE_MAX), if is_relayed => Outcome::Failed,
        }
    }

    fn finish_transmission(self: &Arc<Self>, route: Route, sent: &Transmission, outcome: &Outcome) {
        let now = self.deps.env.mono();
        let mut state = self.state.lock();
        state.with_sender(route, |sender, state| {
            sender.on_finished(now, sent, outcome);
            let is_missed = |node: &NodeIndex| match outcome {
                Outcome::Answered(missed) => missed.contains(node),
                _ => true,
            };
            for node in sent.batch.nodes().filter(is_missed) {
                if self.reachable(state, node).is_none() || seeded_bug(Mutant::PubSubNotResent) {
                    sender.give_up(node);
                }
            }
        });
        self.start_flushing(&mut state, route);
    }
}
