//! The inputs and outputs of the put state machine.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ids::{DcIndex, NodeIndex};
use crate::quorum::{Membership, QuorumSpec, Responder, Shortfall};
use crate::time::MonoTime;

/// A replica of the key, as the coordinator sees it when the operation begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node.
    pub node: NodeIndex,
    /// Its datacenter.
    pub dc: DcIndex,
    /// Its rack, as a number that the replicas in one rack share.
    pub rack: u64,
    /// Whether it can be reached.
    pub liveness: Liveness,
    /// During a joint move, the node that replaces this one or is replaced by it. The pair counts as one replica, and only once
    /// both have responded, so the level is met among both the old and the new owners.
    pub partner: Option<NodeIndex>,
    /// Whether it is in the old replica set, the new one or both while the replication factor changes.
    pub membership: Membership,
}

impl From<&Replica> for Responder {
    fn from(replica: &Replica) -> Self {
        Self { dc: replica.dc, membership: replica.membership }
    }
}

/// Whether a replica is believed to be reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Connected.
    Alive,
    /// Not connected.
    Down,
}

/// Everything that a put needs to know at its start.
#[derive(Clone, Debug)]
pub struct PutPlan {
    /// The requirements of the consistency level.
    pub spec: QuorumSpec,
    /// The node that runs this machine; one of `replicas`.
    pub coordinator: NodeIndex,
    /// The replicas of the key in all datacenters, in preference order.
    pub replicas: Vec<Replica>,
    /// Live nodes that may stand in for a replica of their datacenter, in order; empty for a strict quorum.
    pub fallbacks: Vec<Replica>,
    /// The request's deadline.
    pub deadline: MonoTime,
    /// How long to wait for a remote datacenter before another of its replicas is asked to relay, and for a
    /// replica before a fallback stands in for it.
    pub rerelay_after: Duration,
}

/// An input to the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutInput {
    /// The coordinator's replica minted the dot; the record may be sent.
    Minted,
    /// `from` holds the record durably. The coordinator's own replica reports here too.
    Acked {
        /// The replica.
        from: NodeIndex,
    },
    /// `from` will not apply the record (damaged, shutting down, unreachable). A mint that fails is not reported here:
    /// nothing was written, and the driver drops the machine.
    Failed {
        /// The replica.
        from: NodeIndex,
    },
    /// `from` rejected the record, because it is overloaded or cannot store it.
    Refused {
        /// The replica.
        from: NodeIndex,
    },
    /// The data directory of `from` was replaced, so it may have lost an acknowledged write.
    Replaced {
        /// The replica.
        from: NodeIndex,
    },
    /// A timer requested with `WakeAt` has fired.
    Tick,
}

/// An action for the driver to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PutEffect {
    /// Send the record to `to`, which applies it and forwards it to `relay_to`.
    Send {
        /// The receiver.
        to: NodeIndex,
        /// The other replicas in its datacenter to which `to` forwards the record; empty if it is not a relay.
        relay_to: Vec<NodeIndex>,
    },
    /// Ask the fallback `to` to store the record for `owner`.
    Hold {
        /// The fallback.
        to: NodeIndex,
        /// The replica that this fallback substitutes for.
        owner: NodeIndex,
    },
    /// `owner` is not known to have the record, so it must be delivered later.
    Missed {
        /// The replica that lacks the record.
        owner: NodeIndex,
        /// The reason.
        miss: Miss,
    },
    /// Call back with `Tick` at this instant.
    WakeAt(MonoTime),
    /// Answer the client.
    Finish(Result<PutOutcome, PutError>),
}

/// Why a replica lacks a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The replica was not reached, or did not answer in time.
    Unheard,
    /// The replica refused the record. Sending it again at once would not help a node that is overloaded.
    Refused,
}

/// The statistics of a successful put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutOutcome {
    /// The number of replicas that had acknowledged when the consistency level was met.
    pub acked: u16,
    /// Fallbacks that had acknowledged in place of a replica.
    pub held: u16,
}

/// The reason why a put failed, which tells the client whether it may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PutError {
    /// The live replicas could not satisfy the level. Nothing was written anywhere.
    #[error("not enough live replicas: {} needed, {} alive", .0.needed, .0.have)]
    Unavailable(Shortfall),
    /// The level was not reached. Replicas that applied the record keep it.
    #[error("outcome unknown: {} acknowledgements needed, {} received", .0.needed, .0.have)]
    Unknown(Shortfall),
}

impl PutPlan {
    /// True if the nodes are distinct, all fallbacks are alive, and each datacenter's replica count matches the spec.
    pub(super) fn is_consistent(&self) -> bool {
        let nodes: BTreeSet<NodeIndex> = self.replicas.iter().map(|replica| replica.node).collect();
        let counts_agree = self
            .spec
            .dcs()
            .all(|dc| count_replicas(&self.replicas, dc) == usize::from(self.spec.replicas_in(dc)));
        let total: usize = self.spec.dcs().map(|dc| count_in(&self.replicas, dc)).sum();
        let are_sound = |fallback: &Replica| {
            fallback.liveness == Liveness::Alive && !nodes.contains(&fallback.node)
        };
        nodes.len() == self.replicas.len()
            && counts_agree
            && total == self.replicas.len()
            && self.fallbacks.iter().all(are_sound)
    }
}

fn count_in(replicas: &[Replica], dc: DcIndex) -> usize {
    replicas.iter().filter(|replica| replica.dc == dc).count()
}

/// The replicas that are down, with their positions. Of the old and the new owner in a partition move, at most one appears.
pub(crate) fn down(replicas: &[Replica]) -> impl Iterator<Item = (usize, &Replica)> {
    debug_assert!(
        replicas.iter().all(|replica| replica.partner != Some(replica.node)),
        "a partner is another node"
    );
    let is_down = |node| {
        replicas.iter().any(|replica| replica.node == node && replica.liveness == Liveness::Down)
    };
    let counts = move |replica: &Replica| {
        replica.partner.is_none_or(|partner| replica.node < partner || !is_down(partner))
    };
    let all = replicas.iter().enumerate();
    all.filter(move |(_, replica)| replica.liveness == Liveness::Down && counts(replica))
}

/// The number of replicas in `dc`, counting the old and the new owner in a partition move as one.
pub(crate) fn count_replicas(replicas: &[Replica], dc: DcIndex) -> usize {
    let paired = replicas.iter().filter(|replica| replica.dc == dc && replica.partner.is_some());
    let paired = paired.count();
    assert!(paired.is_multiple_of(2), "partners are in one datacenter");
    count_in(replicas, dc) - paired / 2
}
