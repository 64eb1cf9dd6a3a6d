//! Chooses the node that a request is forwarded to. A write cannot be sent twice, so a nearby node must first show that it is
//! alive. A distant one need not while it seems healthy, because the probe would double the latency.

use std::time::Duration;

use atoll_protocol::forward::{PROBED_RTT_MAX, Resend};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::PeerRequest;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{Coordinator, Inner};
use crate::mutants::{Mutant, seeded_bug};

/// A write is forwarded without a liveness probe if a message from the peer arrived within this time. If the peer has just died,
/// the outcome is unknown, as for any put in flight.
const HEARD_WITHIN: Duration = Duration::from_millis(10);

impl Coordinator {
    /// Takes the first reachable candidate off the list, if it needs no probe.
    pub(super) fn candidate_without_probe(
        &self,
        candidates: &mut Vec<NodeIndex>,
        resend: Resend,
    ) -> Option<NodeIndex> {
        let Inner { env, peers, cluster, .. } = &*self.inner;
        candidates.retain(|node| *node == cluster.own() || !self.is_cut_off_from(*node));
        let (first, now) = (*candidates.first()?, env.mono());
        let is_heard = || now.since(peers.last_heard(first)) <= HEARD_WITHIN;
        let is_far = || peers.rtt(first) > Some(PROBED_RTT_MAX) && !peers.is_avoided(first, now);
        let is_trusted = first == cluster.own()
            || (resend != Resend::Never || is_heard() || is_far()) && !peers.is_contested(first);
        (candidates.len() == 1 || is_trusted || seeded_bug(Mutant::ForwardedToSilent))
            .then(|| candidates.remove(0))
    }

    /// Takes the first candidate off the list if it answers a probe in time, and otherwise the first one that answers.
    pub(super) async fn probe_candidates(
        &self,
        candidates: &mut Vec<NodeIndex>,
        deadline: MonoTime,
    ) -> Option<NodeIndex> {
        let Inner { env, peers, cluster, .. } = &*self.inner;
        let first = *candidates.first()?;
        let now = env.mono();
        let probe = |node| async move {
            if node == cluster.own() {
                return Some(node);
            }
            let answer = peers.invoke(node, &PeerRequest::Probe, deadline).await;
            // Accept a peer with a full outbox, so that the write fails as overloaded.
            (answer.is_ok() || peers.is_full(node)).then_some(node)
        };
        let mut probes = FuturesUnordered::from_iter([probe(first)]);
        let patience = Coordinator::patience_with(peers.rtt(first)).min(deadline.since(now) / 4);
        let mut alive = env.until(now.after(patience), probes.next()).await.flatten().flatten();
        if alive.is_none() {
            // Probe the healthy replicas first. An impaired replica also answers probes, and could be chosen if it answered
            // first.
            let is_healthy = |node: &NodeIndex| {
                if *node == cluster.own() {
                    !cluster.health.is_impaired()
                } else {
                    !peers.is_avoided(*node, now)
                }
            };
            let (healthy, impaired): (Vec<_>, Vec<_>) =
                candidates.iter().skip(1).copied().partition(is_healthy);
            probes.extend(healthy.into_iter().map(probe));
            alive = env.until(now.after(patience * 2), probes.next()).await.flatten().flatten();
            probes.extend(impaired.into_iter().map(probe));
        }
        while alive.is_none() {
            alive = probes.next().await?;
        }
        candidates.retain(|node| Some(*node) != alive);
        alive
    }
}
