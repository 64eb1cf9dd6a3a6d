//! Sends this node's *interest* (its subscriber counts by topic) to its peers.
//!
//! Invariant: a group or connected peer that lacks a change has exactly one task that sends updates to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::codec;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Announcement, Destination, InterestUpdate, RelayedInterest};
use atoll_protocol::wire::Method;

use super::relay::{traffic_of, transfer_time};
use super::{Peer, PubSub, State};
use crate::cluster::net::{PeerLink, PeerMethod};
use crate::mutants::{Mutant, seeded_bug};

/// How long a subscription waits for the peers: several round trips between regions.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed direct update.
const RETRY: Backoff = Backoff::new(Duration::from_millis(20), CONFIRM_TIMEOUT);

impl PeerMethod for InterestUpdate {
    const NAME: &'static str = <Self as Method>::NAME;
    type Reply = <Self as Method>::Reply;
}

impl PubSub {
    /// Handles the handshake message of the process `boot` of a peer. It comes on every new connection, and is repeated
    /// periodically.
    pub(crate) fn on_introduced(self: &Arc<Self>, from: &PeerLink, boot: u64) {
        let node = from.peer;
        let dc = self.deps.cluster.view().topology.node(node).map(|member| member.dc);
        self.update(|state| {
            state.interest.on_connected(node, boot);
            let before = state.peers.insert(node, Peer { link: from.id, boot });
            if before.is_some_and(|peer| peer.boot != boot) {
                for route in state.senders.keys().copied().collect::<Vec<_>>() {
                    state.with_sender(route, |sender, _| sender.give_up(node));
                }
            }
            if before.is_none_or(|peer| peer.link != from.id) {
                let is_skipped = seeded_bug(Mutant::PubSubInterestNotResent);
                let version = if is_skipped { 0 } else { state.registry.version };
                state.audience.on_connected(node, dc, version);
            }
            self.start_announcing(state, [Destination::Node(node)]);
        });
    }

    pub(super) fn announce_changes(self: &Arc<Self>, state: &mut State) {
        let changed = std::mem::take(&mut state.registry.changed);
        if !changed.is_empty() {
            state.audience.on_changed(&changed);
            let all = state.audience.destinations();
            self.start_announcing(state, all);
        }
    }

    /// Waits until the live peers have `version` of this node's subscriber counts, or for [`CONFIRM_TIMEOUT`].
    pub(super) async fn confirmed(&self, version: u64) {
        let env = &self.deps.env;
        let deadline = env.mono().after(CONFIRM_TIMEOUT);
        loop {
            let announced = self.announced.notified();
            let is_confirmed =
                !self.state.lock().audience.lacking(version).any(|node| self.reaches(node));
            if is_confirmed || env.mono() >= deadline {
                return;
            }
            env.until(deadline, announced).await;
        }
    }

    fn start_announcing(
        self: &Arc<Self>,
        state: &mut State,
        destinations: impl IntoIterator<Item = Destination>,
    ) {
        for to in destinations {
            if state.audience.is_pending(to) && self.can_reach(to) && state.announcing.insert(to) {
                self.deps
                    .tasks
                    .spawn_until_stopped("pubsub-interest", self.clone().announce_to(to));
            }
        }
    }

    fn can_reach(&self, to: Destination) -> bool {
        !matches!(to, Destination::Node(node) if !self.deps.peers.is_connected(node))
    }

    async fn announce_to(self: Arc<Self>, to: Destination) {
        let mut pause = RETRY.first();
        while let Some(sent) = self.next_update(to) {
            let unconfirmed = self.send_update(to, &sent).await;
            self.finish_update(to, &sent, &unconfirmed);
            self.announced.notify_waiters();
            if matches!(to, Destination::Node(_)) && !unconfirmed.is_empty() {
                self.deps.env.sleep(pause).await;
                pause = RETRY.after(pause);
            }
        }
    }

    /// Takes the next update of the subscriber counts. `None` ends the task. The next handshake of a disconnected peer starts
    /// another.
    fn next_update(&self, to: Destination) -> Option<Announcement> {
        let State { audience, registry, announcing, .. } = &mut *self.state.lock();
        let take = || audience.next(to, self.boot, registry.version, registry.topics());
        let next = self.can_reach(to).then(take).flatten();
        if next.is_none() {
            announcing.remove(&to);
        }
        next
    }

    /// Returns the recipients that have not confirmed the update.
    async fn send_update(&self, to: Destination, sent: &Announcement) -> BTreeSet<NodeIndex> {
        let own = self.deps.cluster.own();
        let payload =
            codec::encode_payload(&sent.counts).expect("the registry's limit fits a frame");
        if let Destination::Node(node) = to {
            let deadline =
                self.deps.env.mono().after(CONFIRM_TIMEOUT + transfer_time(payload.len()));
            let traffic = traffic_of(&sent.counts, deadline);
            let call = self.deps.peers.invoke(node, &sent.update, deadline);
            let reply = call.payload(payload).traffic(traffic).await;
            return BTreeSet::from_iter((reply != Ok(true)).then_some(node));
        }
        let call = RelayedInterest::new(own, sent.update, sent.recipients.clone());
        if to == Destination::Group(self.deps.cluster.own_dc()) {
            return self.relay_interest(&call, &payload).await;
        }
        let reply = self.send_to_relay(&call, &sent.counts, payload).await;
        reply.unwrap_or_else(|| BTreeSet::from_iter(call.recipients))
    }

    /// Records which recipients have confirmed an update of the subscriber counts. Then starts any further updates that are
    /// needed: directly to the `unconfirmed` peers, and to the recipients' group.
    fn finish_update(
        self: &Arc<Self>,
        to: Destination,
        sent: &Announcement,
        unconfirmed: &BTreeSet<NodeIndex>,
    ) {
        let state = &mut *self.state.lock();
        state.audience.on_finished(to, sent, unconfirmed);
        let group = sent.recipients.first().and_then(|node| state.audience.group_of(*node));
        self.start_announcing(
            state,
            unconfirmed.iter().copied().map(Destination::Node).chain(group),
        );
    }
}
