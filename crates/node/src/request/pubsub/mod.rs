//! Publish and subscribe: drives the state machines of `protocol::pubsub`.
//!
//! Invariants
//! - Until some client subscribes, nothing is sent, and no task or timer exists.
//! - A subscriber gets no message once this node's topology has revoked its grant.

mod subscriber;
mod transfer;
mod delivery;
mod calls;
mod announce;
mod relay;
mod registry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Once};

use atoll_protocol::codec;
use atoll_protocol::collections::{VecMap, VecSet, tree_of};
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::pubsub::{
    Audience, Destination, Inbox, InterestIndex, InterestUpdate, Sender, Topic, topics_in,
};
use atoll_protocol::wire::Failure;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::grants::right_to;
use crate::cluster::net::{LinkId, QUIET_AFTER};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use registry::Registry;

pub(super) use registry::Owner;
pub use registry::{Closed, Message};
pub(super) use subscriber::Registration;

/// The limit on the bytes of received batches that wait for an earlier batch or are being relayed. It is as much as 16 publishing
/// nodes can have in flight.
const RECEIVING_BYTES_MAX: usize = 64 << 20;

/// The destination datacenter and the keyspace of a queue of outgoing messages (a sender).
type Route = (DcIndex, KeyspaceId);

/// The subscribers of one node, and its exchange with the others.
pub(super) struct PubSub {
    deps: Deps,
    boot: u64,
    state: Mutex<State>,
    /// Notified when an attempt to send this node's subscriber counts has ended.
    announced: Notify,
    /// Wakes the received batches that wait for an earlier batch, when that one may have been accepted or given up.
    advanced: Notify,
    receiving: Semaphore,
    topology_watch: Once,
}

#[derive(Default)]
struct State {
    /// The topology that the subscribers and peers were last checked against.
    epoch: Epoch,
    registry: Registry,
    /// The peers that support publish and subscribe.
    peers: VecMap<NodeIndex, Peer>,
    interest: InterestIndex,
    audience: Audience,
    /// The destinations that a task sends this node's subscriber counts to.
    announcing: VecSet<Destination>,
    senders: VecMap<Route, Sender>,
    /// The total size of the outgoing messages that are queued for all routes.
    sender_bytes: usize,
    /// The routes for which a task is currently sending batches.
    flushing: VecSet<Route>,
    /// The number of the latest batch of any sender.
    sequence: u64,
    inbox: Inbox,
    totals: Totals,
}

/// The state from a peer's last handshake message.
#[derive(Clone, Copy)]
struct Peer {
    link: LinkId,
    boot: u64,
}

/// Counts of the messages that were published at this node.
#[derive(Clone, Default)]
pub(super) struct Totals {
    pub(super) published: u64,
    pub(super) sent: VecMap<DcIndex, u64>,
    pub(super) unconfirmed: VecMap<DcIndex, u64>,
}

/// The values of the metrics.
pub(super) struct Statistics {
    pub(super) totals: Totals,
    pub(super) subscriptions: usize,
    pub(super) queued_bytes: usize,
    pub(super) delivered: u64,
    pub(super) slow_subscribers: u64,
}

impl PubSub {
    pub(super) fn new(deps: Deps, boot: u64) -> Self {
        Self {
            deps,
            boot,
            state: Mutex::default(),
            announced: Notify::new(),
            advanced: Notify::new(),
            receiving: Semaphore::new(RECEIVING_BYTES_MAX),
            topology_watch: Once::new(),
        }
    }

    /// Applies a peer's update of its subscriber counts, and returns whether it was accepted.
    pub(super) fn on_interest(
        &self,
        from: NodeIndex,
        update: InterestUpdate,
        counts: &[u8],
    ) -> Result<bool, Failure> {
        let counts = codec::decode_payload(counts)
            .map_err(|error| Failure::unsupported(error.to_string()))?;
        Ok(self.state.lock().interest.apply(from, update, counts))
    }

    /// The subscribers of each topic of `keyspace`, at this node and at its live peers.
    pub(super) fn subscriptions(self: &Arc<Self>, keyspace: KeyspaceId) -> BTreeMap<Topic, u64> {
        self.update(|state| {
            let local = topics_in(state.registry.topics(), keyspace);
            let mut sums = tree_of(local.map(|(topic, all)| (topic.clone(), all.len() as u64)));
            for (topic, nodes) in topics_in(state.interest.topics(), keyspace) {
                for (_, count) in nodes.iter().filter(|(node, _)| self.reaches(**node)) {
                    *sums.entry(topic.clone()).or_default() += count;
                }
            }
            sums
        })
    }

    /// Whether messages are in transit from or through this node.
    pub(super) fn is_busy(&self) -> bool {
        !self.state.lock().senders.is_empty()
            || self.receiving.available_permits() < RECEIVING_BYTES_MAX
    }

    pub(super) fn statistics(&self) -> Statistics {
        let state = self.state.lock();
        Statistics {
            totals: state.totals.clone(),
            subscriptions: state.registry.topics().values().map(BTreeSet::len).sum(),
            queued_bytes: state.registry.queued_bytes() + state.sender_bytes,
            delivered: state.registry.delivered,
            slow_subscribers: state.registry.slow_subscribers,
        }
    }

    /// Runs `change` under the current topology, and announces the subscriptions that have begun or ended.
    fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let view = self.deps.cluster.view();
        let topology = &view.topology;
        if std::mem::replace(&mut state.epoch, topology.epoch()) != topology.epoch() {
            let removed: Vec<_> =
                state.peers.keys().copied().filter(|node| !topology.has(*node)).collect();
            removed.into_iter().for_each(|node| state.forget(node));
            state.inbox.retain(|node| topology.has(node));
            state.registry.close_if(|owner| self.reason_to_close(owner));
        }
        let result = change(&mut state);
        self.announce_changes(&mut state);
        result
    }

    /// Whether messages can reach `node`. Other nodes may have marked it down although this one still hears it.
    fn reaches(&self, node: NodeIndex) -> bool {
        let Deps { env, peers, .. } = &self.deps;
        let is_heard =
            || peers.is_connected(node) && env.mono().since(peers.last_heard(node)) <= QUIET_AFTER;
        self.deps.lives(node) || (is_heard() && !seeded_bug(Mutant::PubSubSkipsHeardNode))
    }

    fn reason_to_close(&self, owner: &Owner) -> Option<Closed> {
        let view = self.deps.cluster.view();
        let database = view.topology.database(owner.database);
        if self.deps.cluster.is_removed() || self.deps.cluster.is_release_too_old() {
            Some(Closed::NodeRemoved)
        } else if database.is_none_or(|database| database.keyspace != owner.keyspace) {
            Some(Closed::DatabaseRemoved)
        } else {
            right_to(&view.topology, owner.keyspace, &owner.client)
                .is_none()
                .then_some(Closed::GrantRevoked)
        }
    }
}

impl State {
    /// Runs `change` on the sender of `route`, if there is one, and accounts for the messages that have left it.
    fn with_sender<T>(
        &mut self,
        route: Route,
        change: impl FnOnce(&mut Sender, &Self) -> T,
    ) -> Option<T> {
        let (dc, _) = route;
        let mut sender = self.senders.remove(&route)?;
        let before = sender.bytes();
        let result = change(&mut sender, self);
        self.sender_bytes -= before - sender.bytes();
        let finished = sender.take_finished();
        *self.totals.sent.entry(dc).or_default() += finished.messages;
        *self.totals.unconfirmed.entry(dc).or_default() += finished.unconfirmed;
        if sender.bytes() > 0 {
            self.senders.insert(route, sender);
        }
        Some(result)
    }

    fn forget(&mut self, node: NodeIndex) {
        self.peers.remove(&node);
        self.interest.remove(node);
        self.audience.remove(node);
    }
}
