//! Sends this node's interest to its peers, and receives theirs.
//!
//! Invariant: a connected peer that lacks a change has exactly one task that sends updates to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Counts, InterestUpdate};
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{Feature, Features};

use super::{PubSub, State};
use crate::cluster::net::PeerLink;
use crate::mutants::{Mutant, seeded_bug};

/// How long a subscription waits for the peers: several round trips between regions.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// An update has [`CONFIRM_TIMEOUT`], and the time that its payload takes at this rate.
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;

/// The pause after a failed update. It doubles up to [`CONFIRM_TIMEOUT`].
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(20);

impl PubSub {
    /// Handles the introduction of the process `boot` of a peer. It comes on every new connection, and is repeated periodically.
    pub(in crate::request::service) fn on_introduced(
        self: &Arc<Self>,
        from: &PeerLink,
        boot: u64,
        features: Features,
    ) {
        let node = from.peer;
        self.update(|state| {
            if !features.common(self.deps.env.features()).has(Feature::PubSub) {
                state.peers.remove(&node);
                return;
            }
            let peer = state.peers.entry(node).or_default();
            peer.interest.on_connected(boot);
            let is_new = peer.link.replace(from.id) != Some(from.id);
            if is_new && state.registry.version > 0 && !seeded_bug(Mutant::PubSubInterestNotResent)
            {
                peer.announcer.reset();
                self.start_announcing(&mut state.announcing, node);
            }
        });
    }

    pub(super) fn on_interest(
        &self,
        from: NodeIndex,
        update: InterestUpdate,
        counts: Counts,
    ) -> bool {
        self.state
            .lock()
            .peers
            .get_mut(&from)
            .is_some_and(|peer| peer.interest.apply(update, counts))
    }

    pub(super) fn announce_changes(self: &Arc<Self>, state: &mut State) {
        let changed = std::mem::take(&mut state.registry.changed);
        if changed.is_empty() {
            return;
        }
        for (node, peer) in &mut state.peers {
            changed.iter().for_each(|topic| peer.announcer.on_changed(topic));
            self.start_announcing(&mut state.announcing, *node);
        }
    }

    /// Waits until the live peers have `version` of this node's interest, or for [`CONFIRM_TIMEOUT`].
    pub(super) async fn confirmed(&self, version: u64) {
        let env = &self.deps.env;
        let deadline = env.mono().after(CONFIRM_TIMEOUT);
        loop {
            let announced = self.announced.notified();
            let is_confirmed = self.state.lock().peers.iter().all(|(node, peer)| {
                peer.announcer.confirmed() >= version || !self.deps.lives(*node)
            });
            if is_confirmed || env.mono() >= deadline {
                return;
            }
            env.until(deadline, announced).await;
        }
    }

    fn start_announcing(self: &Arc<Self>, announcing: &mut BTreeSet<NodeIndex>, node: NodeIndex) {
        if announcing.insert(node) {
            self.deps.tasks.spawn_until_stopped("pubsub-interest", self.clone().announce_to(node));
        }
    }

    async fn announce_to(self: Arc<Self>, node: NodeIndex) {
        let mut pause = RETRY_PAUSE_MIN;
        while let Some((update, counts)) = self.next_update(node) {
            let payload =
                codec::encode_payload(&counts).expect("the registry's limit fits a frame");
            let scope = Scope::of(counts.into_keys().map(|(keyspace, _)| Some(keyspace)));
            let transfer = Duration::from_secs(payload.len() as u64 / BYTES_PER_SECOND_MIN);
            let deadline = self.deps.env.mono().after(CONFIRM_TIMEOUT + transfer);
            let mut traffic = Traffic::new(Class::Request, scope);
            traffic.expires = Some(deadline);
            let is_applied = self.call(node, &update, payload, traffic, deadline).await == Ok(true);
            match self.state.lock().peers.get_mut(&node) {
                Some(peer) if is_applied => peer.announcer.on_confirmed(update),
                Some(peer) => peer.announcer.reset(),
                None => {}
            }
            self.announced.notify_waiters();
            if !is_applied {
                self.deps.env.sleep(pause).await;
                pause = CONFIRM_TIMEOUT.min(pause * 2);
            }
        }
    }

    /// `None` ends the task. The next introduction of a disconnected peer starts another.
    fn next_update(&self, node: NodeIndex) -> Option<(InterestUpdate, Counts)> {
        let State { peers, registry, announcing, .. } = &mut *self.state.lock();
        let peer = peers.get_mut(&node).filter(|_| self.deps.peers.is_connected(node));
        let next = peer.and_then(|peer| {
            peer.announcer.next_update(self.boot, registry.version, registry.topics())
        });
        if next.is_none() {
            announcing.remove(&node);
        }
        next
    }
}
