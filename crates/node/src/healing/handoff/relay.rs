//! A relay stores hinted records and forwards them, so that they cross to a datacenter once. A detour is a relay in another
//! datacenter than its targets.
//!
//! Invariants
//! - A relay keeps no hints. It reports which targets have stored the records, and the holder keeps the hints of the others.
//! - A record passes at most one detour, because a relay sends only to its targets.

use std::collections::BTreeSet;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::{Extended, HandoffReply, HandoffRequest, PeerReply};
use bytes::Bytes;
use parking_lot::Mutex;

use super::Handoff;
use super::ship::{Keyed, Route};
use crate::runtime::join::join_all;

/// The keys being relayed to another datacenter, each with its first target. This prevents a second transfer if the hint holder
/// times out and retries.
#[derive(Default)]
pub(super) struct Detours(Mutex<BTreeSet<(NodeIndex, Bytes)>>);

impl Handoff {
    /// Answers a request whose records are for `targets`.
    pub(crate) async fn answer_as_relay(
        &self,
        from: NodeIndex,
        request: HandoffRequest,
        payload: Bytes,
        targets: &[NodeIndex],
    ) -> Extended<PeerReply> {
        let (reply, records) = match self.accept(from, request, payload).await {
            Ok(accepted) => accepted,
            Err(failure) => return PeerReply::Failed(failure).into(),
        };
        let stored = match reply {
            HandoffReply::Busy => Vec::new(),
            _ if records.is_empty() => targets.to_vec(),
            _ => self.forward(targets, &records).await,
        };
        let mut reply = Extended::from(PeerReply::Handoff(reply));
        reply.extensions.replicas = Some(stored.into());
        reply
    }

    /// Returns the targets that have stored all `records`.
    async fn forward(&self, targets: &[NodeIndex], records: &[Keyed]) -> Vec<NodeIndex> {
        let own = self.inner.cluster.own();
        let view = self.inner.cluster.view();
        let others =
            targets.iter().copied().filter(|node| *node != own && view.topology.has(*node));
        let (remote, local): (Vec<_>, Vec<_>) = others.partition(|node| self.is_remote(*node));
        let direct = local
            .into_iter()
            .map(|relay| self.forward_by(Route { relay, targets: vec![relay] }, records));
        let mut stored = join_all(direct).await.concat();
        stored.extend(self.forward_on_detour(remote, records).await);
        stored.push(own);
        stored
    }

    async fn forward_on_detour(
        &self,
        targets: Vec<NodeIndex>,
        records: &[Keyed],
    ) -> Vec<NodeIndex> {
        let alive = targets.iter().copied().filter(|node| self.is_alive(*node));
        let Some((relay, first)) =
            alive.min_by_key(|_| self.inner.env.random_u64()).zip(targets.first().copied())
        else {
            return Vec::new();
        };
        let keys: BTreeSet<_> = records.iter().map(|(key, _)| (first, key.clone())).collect();
        {
            let mut detours = self.inner.detours.0.lock();
            if !detours.is_disjoint(&keys) {
                return Vec::new();
            }
            detours.extend(keys.iter().cloned());
        }
        let stored = self.forward_by(Route { relay, targets }, records).await;
        self.inner.detours.0.lock().retain(|key| !keys.contains(key));
        stored
    }

    async fn forward_by(&self, route: Route, records: &[Keyed]) -> Vec<NodeIndex> {
        let results = self.ship(&route, records).await;
        route
            .targets
            .into_iter()
            .filter(|target| results.iter().all(|result| result.is_stored_by(*target)))
            .collect()
    }
}
