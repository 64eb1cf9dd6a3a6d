//! Relays a change of one node's subscriptions (its *interest*) to all nodes of a datacenter. In its own datacenter, that node
//! is the relay.
//!
//! The timeouts are short, so that a subscription has time to call the nodes that were missed.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Counts, RelayedInterest};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::Method;
use bytes::Bytes;

use super::PubSub;
use crate::cluster::net::PeerMethod;
use crate::runtime::join::join_all;

/// How long a relay waits for the nodes of its datacenter: an eighth of what a subscription waits.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(250);

/// The lowest assumed transfer rate. A timeout is extended by the time that its payload takes at this rate.
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;

/// Transfer times within a datacenter are divided by this factor, which assumes 1 MiB/s instead of `BYTES_PER_SECOND_MIN`.
pub(super) const LOCAL_SPEEDUP: u32 = 32;

impl PeerMethod for RelayedInterest {
    const NAME: &'static str = <Self as Method>::NAME;
    type Reply = <Self as Method>::Reply;
}

impl PubSub {
    /// Asks one recipient to relay `call`. Returns the recipients that have not confirmed it, or `None` if the relay has failed.
    pub(super) async fn send_to_relay(
        &self,
        call: &RelayedInterest,
        counts: &Counts,
        payload: Bytes,
    ) -> Option<BTreeSet<NodeIndex>> {
        let peers = &self.deps.peers;
        let now = self.deps.env.mono();
        // Start the search at an offset that depends on the sending node, so that different nodes prefer different relays.
        let start = usize::from(call.origin.0).checked_rem(call.recipients.len())?;
        let (before, after) = call.recipients.split_at(start);
        let relay = after
            .iter()
            .chain(before)
            .copied()
            .filter(|node| self.accepts_relayed(*node))
            .min_by_key(|node| (peers.is_quiet(*node, now), peers.is_impaired(*node, now)))?;
        let expected = peers.rtt(relay).unwrap_or_default() + FORWARD_TIMEOUT;
        let deadline = now.after(expected * 3 / 2 + transfer_time(payload.len()));
        let call = peers.invoke(relay, call, deadline);
        call.payload(payload).traffic(traffic_of(counts, deadline)).await.ok()
    }

    /// Gives each recipient its own copy, and returns those that have not confirmed it.
    pub(crate) async fn relay_interest(
        &self,
        call: &RelayedInterest,
        payload: &Bytes,
    ) -> BTreeSet<NodeIndex> {
        let mut unconfirmed = BTreeSet::from_iter(call.recipients.iter().copied());
        let Ok(counts) = codec::decode_payload::<Counts>(payload) else { return unconfirmed };
        let deadline = self
            .deps
            .env
            .mono()
            .after(FORWARD_TIMEOUT + transfer_time(payload.len()) / LOCAL_SPEEDUP);
        let traffic = traffic_of(&counts, deadline);
        let own = self.deps.cluster.own();
        if unconfirmed.contains(&own)
            && self.state.lock().interest.apply(call.origin, call.update, counts)
        {
            unconfirmed.remove(&own);
        }
        let copies = unconfirmed.into_iter().map(|node| async move {
            if !self.accepts_relayed(node) {
                return Some(node);
            }
            let copy = RelayedInterest::new(call.origin, call.update, vec![node]);
            let call = self.deps.peers.invoke(node, &copy, deadline);
            let reply = call.payload(payload.clone()).traffic(traffic).await;
            (reply != Ok(BTreeSet::new())).then_some(node)
        });
        join_all(copies).await.into_iter().flatten().collect()
    }

    /// Whether `node` is a live peer whose release supports relayed subscription updates.
    fn accepts_relayed(&self, node: NodeIndex) -> bool {
        self.state.lock().audience.group_of(node).is_some() && self.deps.lives(node)
    }
}

pub(super) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / BYTES_PER_SECOND_MIN)
}

pub(super) fn traffic_of(counts: &Counts, deadline: MonoTime) -> Traffic {
    let scope = Scope::of(counts.keys().map(|(keyspace, _)| Some(*keyspace)));
    let mut traffic = Traffic::new(Class::Request, scope);
    traffic.expires = Some(deadline);
    traffic
}
