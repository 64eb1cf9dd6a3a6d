//! Chooses the proposer of a change: the first live replica of the key in this datacenter, so that it can skip the Paxos prepare
//! phase next time. For a key that several datacenters contend for, it is the first live replica of all.

use atoll_protocol::codec;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::limits::Limit;
use atoll_protocol::put::Liveness;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Action, write_level};
use atoll_protocol::wire::{Failure, Invalid, PeerReply, PeerRequest, SerialRequest};

use super::{Decided, Pending, SerialChange};
use crate::cluster::net::CallError;
use crate::cluster::state::PerReplica;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Answer, Coordinator, Inner, overloaded};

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
        let proposers = self.proposers(&pending.request);
        if pending.request.hops >= HOPS_MAX || proposers.first() == Some(&self.inner.cluster.own())
        {
            return self.propose(pending);
        }
        let failure = self.no_coordinator(&pending.request.target, pending.request.level);
        self.forward(pending, proposers.into_vec(), failure);
    }

    /// Forwards a client's change that this node could not propose, if another replica may do better. The change has had no
    /// effect.
    pub(super) fn pass_on(&self, pending: Pending, failure: Failure) {
        if pending.request.hops > 0 || !is_of_one_node(&failure) {
            return (pending.answer)(Err(failure));
        }
        let mut others = self.proposers(&pending.request).into_vec();
        others.retain(|node| *node != self.inner.cluster.own());
        self.forward(pending, others, failure);
    }

    /// The live replicas, the best proposer first.
    fn proposers(&self, request: &SerialChange) -> PerReplica<NodeIndex> {
        let Inner { cluster, peers, replica, serial, .. } = &*self.inner;
        let (own, now) = (cluster.own(), request.arrival.at);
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
        let mut live: PerReplica<_> = live.collect();
        // A local level needs a local proposer, because a remote one would count the replicas of its own datacenter.
        live.retain(|(_, dc)| !request.level.is_local() || *dc == cluster.own_dc());
        live.sort_by_key(|&(node, dc)| {
            // Prefer this node for a forwarded change, because the sender has already skipped the more preferred replicas.
            let is_chosen = node == own && request.hops > 0 && !is_contended;
            (!is_chosen, is_impaired(node), !is_contended && dc != cluster.own_dc(), dc)
        });
        live.into_iter().map(|(node, _)| node).collect()
    }

    /// Tries `candidates` in order until one accepts the change. Replies with `failure` if none does.
    fn forward(&self, mut pending: Pending, mut candidates: Vec<NodeIndex>, mut failure: Failure) {
        let this = self.clone();
        pending.request.hops += 1;
        self.inner.tasks.spawn("forward-change", async move {
            while let Some(node) =
                this.next_candidate(&mut candidates, pending.request.deadline).await
            {
                if node == this.inner.cluster.own() {
                    return this.propose_or_forward(pending, candidates);
                }
                match this.propose_at(node, &pending.request).await {
                    None => {}
                    Some(Err(refused)) if is_of_one_node(&refused) => failure = refused,
                    Some(result) => return (pending.answer)(result),
                }
            }
            (pending.answer)(Err(failure));
        });
    }

    /// Proposes a change that `forward` has routed to this node. If local storage fails, the remaining `candidates` are tried.
    fn propose_or_forward(&self, mut pending: Pending, candidates: Vec<NodeIndex>) {
        let request = SerialChange {
            target: pending.request.target.clone(),
            value: pending.request.value.clone(),
            // Undo the hop to this node, because `forward` increments the count again if the change is retried.
            hops: pending.request.hops - 1,
            ..pending.request
        };
        let (this, answer) = (self.clone(), pending.answer);
        pending.answer = Box::new(move |result: Result<Decided, Failure>| match result {
            Err(failure @ Failure::Storage { .. }) if !candidates.is_empty() => {
                match this.enter() {
                    Ok(slot) => {
                        this.forward(Pending { request, answer, _slot: slot }, candidates, failure);
                    }
                    Err(_) => answer(Err(failure)),
                }
            }
            result => answer(result),
        });
        self.propose(pending);
    }

    /// The answer of `node`; `None` if the change was not sent.
    async fn propose_at(
        &self,
        node: NodeIndex,
        change: &SerialChange,
    ) -> Option<Result<Decided, Failure>> {
        let SerialChange { ref target, level, change, ref value, hops, deadline, arrival } =
            *change;
        if self.inner.peers.is_full(node) {
            return Some(Err(overloaded(Limit::OutboxFrames)));
        }
        let request = SerialRequest {
            keyspace: target.keyspace.name.clone(),
            key: target.key.clone(),
            level,
            change,
            trace: arrival.trace,
        };
        let request = PeerRequest::Propose { request, keyspace: target.keyspace.id, hops };
        match self
            .inner
            .peers
            .forward(node, target.planned(), (&request).into(), value.clone(), deadline)
            .await
        {
            Ok((PeerReply::Decided(reply), payload))
                if matches!(change.action, Action::Redis(_)) =>
            {
                let replies = codec::decode_payload(&payload)
                    .map_err(|_| self.unknown_outcome(target, level));
                Some(replies.map(|replies| Decided { reply, record: None, replies }))
            }
            Ok((PeerReply::Decided(reply), record)) => Some(Ok(Decided {
                reply,
                record: Record::decode(record).ok(),
                replies: Vec::new(),
            })),
            Ok((PeerReply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })), _))
            | Err(CallError::NotSent) => None,
            Ok((PeerReply::Failed(failure), _)) => Some(Err(failure)),
            Err(CallError::Lost)
                if change.action == Action::Read || seeded_bug(Mutant::AddRepeatedByForwarder) =>
            {
                None
            }
            Ok(_) | Err(_) => Some(Err(self.unknown_outcome(target, level))),
        }
    }
}

/// Whether the failure is specific to one proposer, so that another may succeed.
fn is_of_one_node(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Storage { .. } | Failure::NotServing { .. } | Failure::Unavailable { .. }
    )
}
