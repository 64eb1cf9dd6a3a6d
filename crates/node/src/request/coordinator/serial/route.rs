//! Chooses the proposer of a change: the first live replica of the key in this datacenter, so that it can skip the Paxos prepare
//! phase next time. For a key that several datacenters contend for, it is the first live replica of all.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::serial::write_level;
use atoll_protocol::wire::Failure;

use super::forward::is_of_one_node;
use super::{Decided, Pending, SerialChange};
use crate::cluster::state::PerReplica;
use crate::request::coordinator::{Answer, Coordinator, Inner};

/// A change is forwarded at most twice: to its datacenter's proposer, and on to the global proposer if the key is contended.
const HOPS_MAX: u8 = 2;

impl Coordinator {
    /// Begins a change of a serial key, here or at another replica. Returns at once.
    pub fn change(&self, mut request: SerialChange, answer: Answer<Decided>) {
        if request.target.keyspace.id.is_serial() {
            request.level = write_level(request.level);
        }
        request.change.action = request.change.action.or_ttl(request.target.keyspace.ttl);
        let pending = match self.enter() {
            Ok(slot) => Pending { request, answer, _slot: slot },
            Err(failure) => return answer(Err(failure)),
        };
        if pending.request.hops >= HOPS_MAX || self.is_chosen(&pending.request) {
            return self.propose(pending);
        }
        let proposers = self.proposers(&pending.request);
        if proposers.first() == Some(&self.inner.cluster.own()) {
            return self.propose(pending);
        }
        self.forward(pending, proposers.into_vec(), None);
    }

    /// Forwards a client's change that this node could not propose, if another replica may do better. The change has had no
    /// effect.
    pub(super) fn pass_on(&self, pending: Pending, failure: Failure) {
        if pending.request.hops > 0 || !is_of_one_node(&failure) {
            return (pending.answer)(Err(failure));
        }
        let mut others = self.proposers(&pending.request).into_vec();
        others.retain(|node| *node != self.inner.cluster.own());
        self.forward(pending, others, Some(failure));
    }

    /// Whether a peer has chosen this replica as the proposer. The peer has already skipped the more preferred replicas, so its
    /// choice stands unless the key is contended.
    fn is_chosen(&self, request: &SerialChange) -> bool {
        let SerialChange { target, hops, arrival, .. } = request;
        *hops > 0
            && target.replicas.is_complete(self.inner.cluster.own())
            && !self.inner.serial.is_contended(target.stored.token(), arrival.at)
    }

    /// The live replicas, the best proposer first.
    fn proposers(&self, request: &SerialChange) -> PerReplica<NodeIndex> {
        let Inner { cluster, peers, replica, serial, .. } = &*self.inner;
        let (own, own_dc, now) = (cluster.own(), cluster.own_dc(), request.arrival.at);
        let is_contended = serial.is_contended(request.target.stored.token(), now);
        let is_impaired = |node| match node == own {
            true => {
                cluster.health.is_impaired()
                    || replica.is_refusing()
                    || replica.standing() != ServingState::Serving
            }
            false => peers.is_avoided(node, now),
        };
        let live = request
            .target
            .replicas
            .complete()
            .filter(|(node, _)| *node == own || peers.liveness(*node) == Liveness::Alive);
        // A local level needs a local proposer, because a remote one would count the replicas of its own datacenter.
        let mut ranked: PerReplica<_> = live
            .filter(|(_, dc)| !request.level.is_local() || *dc == own_dc)
            .map(|(node, dc)| ((is_impaired(node), !is_contended && dc != own_dc, dc), node))
            .collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.iter().map(|(_, node)| *node).collect()
    }
}
