//! Lets a peer coordinate a get whose replicas this node cannot connect to.
//!
//! A node that cannot store topologies plans its gets with one that it has only in memory (`replan`), but admits no node that the
//! stored one lacks. This happens when nodes are added to relieve a full disk, and the clients of a gateway have no other node to ask.
//!
//! Invariant: a get is forwarded once.

use atoll_protocol::forward::Resend;
use atoll_protocol::ids::{DcIndex, KeyspaceId};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::version::Context;
use atoll_protocol::wire::Failure;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::forward::{Reached, Route};
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Get, GetAnswer, STALE_TOPOLOGY, Target, answer_of};
use crate::cluster::net::PeerMethod;
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::Arrival;

/// The number of nodes that a get is offered to.
const CANDIDATES_MAX: usize = 4;

/// Asks a peer to coordinate a get of the key in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct ForwardedGet {
    keyspace: KeyspaceId,
    level: Level,
    local: DcIndex,
    /// The encoded context that the result must cover.
    at_least: Option<Bytes>,
}

impl PeerMethod for ForwardedGet {
    const NAME: &'static str = "get.forward";
    const HAS_BINARY_REPLY: bool = true;
    /// The number of replicas that have answered, and the encoded record.
    type Reply = Result<(u16, Bytes), Failure>;
}

impl Coordinator {
    /// Whether `get` has a replica that this node cannot admit, and a peer can take it over.
    pub(super) fn must_forward(&self, get: &Get) -> bool {
        let cluster = &self.inner.cluster;
        if !cluster.has_failed_to_store() || get.is_linearizable() || get.ttl.is_some() {
            return false;
        }
        let (view, planned) = (cluster.view(), get.target.view.topology.epoch());
        planned > view.topology.epoch()
            && view.topology.cluster_version() >= ClusterVersion::V8
            && get.target.replicas.nodes.iter().any(|(node, _)| !view.topology.has(*node))
            && !seeded_bug(Mutant::GetNeedsUnknownNodes)
    }

    pub(super) fn forward_get(&self, slot: OperationSlot, get: Get, answer: Answer<GetAnswer>) {
        let this = self.clone();
        self.inner.tasks.spawn("forward-get", async move {
            answer(this.get_from_peer(&get).await);
            drop(slot);
        });
    }

    /// Answers a [`ForwardedGet`].
    pub(in crate::request) async fn coordinate_forwarded(
        &self,
        ForwardedGet { keyspace, level, local, at_least }: ForwardedGet,
        key: Bytes,
        deadline: MonoTime,
    ) -> Result<(u16, Bytes), Failure> {
        let (view, now) = (self.inner.cluster.view(), self.inner.env.mono());
        let keyspace = view.in_use.by_id(keyspace).cloned();
        let keyspace = keyspace.filter(|_| !self.inner.cluster.has_failed_to_store());
        let target =
            Target::of_key(view, keyspace.ok_or_else(|| self.not_serving(STALE_TOPOLOGY))?, key)?;
        let at_least = at_least.as_deref().map(Context::decode_any).transpose();
        let at_least = at_least.map_err(|_| self.not_serving("it cannot read the session"))?;
        let arrival = Arrival { at: now, trace: None };
        let get = Get { at_least, ..Get::plain(target, level, local, deadline, arrival) };
        let slot = self.enter()?;
        let found = answer_of(|answer| self.begin_get(slot, get, answer)).await;
        let GetAnswer { record, answered, .. } = found.unwrap_or_else(|_| Err(self.stopping()))?;
        Ok((answered, record.encode()))
    }

    async fn get_from_peer(&self, get: &Get) -> Result<GetAnswer, Failure> {
        let Get { target, level, local, at_least, deadline, .. } = get;
        let at_least = at_least.as_ref().map(Context::encode);
        let call =
            ForwardedGet { keyspace: target.keyspace.id, level: *level, local: *local, at_least };
        let route = self.route_to_known_nodes(target);
        match self.forward_call(&call, target.key.clone(), target, route, *deadline).await {
            Reached::Peer(_, (answered, record)) => {
                let record =
                    Record::decode(record).map_err(|_| self.not_serving(STALE_TOPOLOGY))?;
                Ok(GetAnswer { record, answered, touched_at: None })
            }
            // A get has no effect, so its outcome is never unknown.
            Reached::Own(_) | Reached::Failed(Failure::Unknown { .. }) => {
                Err(self.not_serving(STALE_TOPOLOGY))
            }
            Reached::Failed(failure) => Err(failure),
        }
    }

    /// Reachable members of both topologies: those of this datacenter first, and among them the replicas.
    fn route_to_known_nodes(&self, target: &Target) -> Route {
        let cluster = &self.inner.cluster;
        let (stored, later) = (&cluster.view().topology, &target.view.topology);
        let replicas = || target.replicas.nodes.iter();
        let near = replicas().filter(|(_, dc)| *dc == cluster.own_dc()).map(|(node, _)| *node);
        let far = replicas().map(|(node, _)| *node);
        let mut candidates = Vec::new();
        for node in near.chain(later.nodes_in(cluster.own_dc())).chain(far) {
            let is_usable =
                node != cluster.own() && stored.has(node) && !self.is_cut_off_from(node);
            if is_usable && !candidates.contains(&node) && candidates.len() < CANDIDATES_MAX {
                candidates.push(node);
            }
        }
        Route::new(candidates, Resend::Read, Some(self.not_serving(STALE_TOPOLOGY)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_get_keeps_its_format() {
        let at_least = Some(Bytes::from_static(&[1, 2]));
        let (keyspace, level, local) = (KeyspaceId(7), Level::LocalQuorum, DcIndex(1));
        assert_eq!(
            atoll_protocol::wire::to_json(&ForwardedGet { keyspace, level, local, at_least }),
            r#"{"keyspace":7,"level":"LOCAL_QUORUM","local":1,"at_least":[1,2]}"#
        );
    }
}
