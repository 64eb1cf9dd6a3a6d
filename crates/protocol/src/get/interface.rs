//! The inputs and outputs of the get state machine.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ids::NodeIndex;
use crate::put::{Liveness, Replica, count_replicas};
use crate::quorum::{QuorumSpec, Shortfall, Tally};
use crate::record::Record;
use crate::time::{MonoTime, WallTime};
use crate::version::Context;

/// Everything that a get needs to know at its start.
#[derive(Clone, Debug)]
pub struct GetPlan {
    /// The requirements of the consistency level.
    pub spec: QuorumSpec,
    /// The node that runs this machine.
    pub coordinator: NodeIndex,
    /// The replicas of the key, nearest first.
    pub replicas: Vec<Replica>,
    /// The record of a key that was never written, in this keyspace's conflict mode.
    pub empty: Record,
    /// The session's context, which the result must cover.
    pub at_least: Option<Context>,
    /// The request's deadline.
    pub deadline: MonoTime,
    /// How long to wait for the first replicas before requesting speculative reads.
    pub hedge_after: Duration,
    /// How long to wait between rounds of speculative reads: the response time of the farthest replica.
    pub patience: Duration,
    /// The TTL extension, if this get is a touch.
    pub extension: Option<Extension>,
}

/// A TTL extension for the values of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extension {
    /// Values that have expired by this time do not get the longer TTL.
    pub now: WallTime,
    /// The new minimum expiry time.
    pub until: WallTime,
}

/// The replicas that a get queries initially. `replicas` is in preference order.
pub fn first_asked(spec: &QuorumSpec, replicas: &[Replica]) -> impl Iterator<Item = NodeIndex> {
    let mut asked = Tally::new(spec);
    let alone = replicas
        .iter()
        .filter(|replica| replica.liveness == Liveness::Alive && replica.partner.is_none());
    alone.filter_map(move |replica| {
        let is_needed = spec.shortfall(&asked).is_some() && spec.wants(&asked, replica);
        is_needed.then(|| {
            asked.ack(replica);
            replica.node
        })
    })
}

/// Selects enough replicas for a scan's consistency level, in the order given. The old and the new owner in a partition move are
/// selected together or not at all.
///
/// # Errors
/// Returns the shortfall if too few replicas are alive.
pub fn enough(spec: &QuorumSpec, replicas: &[Replica]) -> Result<Vec<NodeIndex>, Shortfall> {
    let is_alive = |node| {
        replicas.iter().any(|replica| replica.node == node && replica.liveness == Liveness::Alive)
    };
    let (mut asked, mut nodes) = (Tally::new(spec), Vec::new());
    for replica in replicas {
        let partner = replica.partner;
        let is_possible = is_alive(replica.node) && partner.is_none_or(is_alive);
        let is_needed = spec.shortfall(&asked).is_some() && spec.wants(&asked, replica);
        if is_possible && is_needed && !nodes.contains(&replica.node) {
            asked.ack(replica);
            nodes.extend([replica.node].into_iter().chain(partner));
        }
    }
    assert!(nodes.len() <= replicas.len(), "each replica is asked once");
    spec.shortfall(&asked).map_or(Ok(nodes), Err)
}

impl GetPlan {
    /// The time at which reads that were sent at `began` count as overdue.
    pub fn overdue_at(&self, began: MonoTime) -> MonoTime {
        began.after(self.hedge_after.min(self.deadline.since(began) / 3))
    }

    /// True if the replicas are distinct and no datacenter has more than the spec counts.
    pub(super) fn is_consistent(&self) -> bool {
        let nodes: BTreeSet<NodeIndex> = self.replicas.iter().map(|replica| replica.node).collect();
        let is_counted = |replica: &Replica| {
            let in_dc = count_replicas(&self.replicas, replica.dc);
            in_dc <= usize::from(self.spec.replicas_in(replica.dc))
        };
        nodes.len() == self.replicas.len() && self.replicas.iter().all(is_counted)
    }
}

/// An input to the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GetInput {
    /// Begin.
    Start,
    /// `from` sent its record; the empty one when it has none.
    Record {
        /// The replica.
        from: NodeIndex,
        /// Its record.
        record: Record,
    },
    /// `from` has exactly the version that was sent with the read.
    Same {
        /// The replica.
        from: NodeIndex,
    },
    /// `from` has an older version than the one sent with the read, so it adds nothing.
    Older {
        /// The replica.
        from: NodeIndex,
        /// The digest of its record.
        digest: u128,
    },
    /// `from` holds the repaired record durably.
    Repaired {
        /// The replica.
        from: NodeIndex,
    },
    /// `from` cannot answer or cannot be repaired.
    Failed {
        /// The replica.
        from: NodeIndex,
    },
    /// `from` was not asked or not repaired, because the queue to it is full. It may well be alive.
    Full {
        /// The replica.
        from: NodeIndex,
    },
    /// The data directory of `from` was replaced, so data that it returned or stored may be lost.
    Replaced {
        /// The replica.
        from: NodeIndex,
    },
    /// The requested speculative reads may be sent.
    Granted,
    /// A timer requested with `WakeAt` has fired.
    Tick,
}

/// An action for the driver to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GetEffect {
    /// Ask `to` for its record. It replies `Same` or `Older` instead if the current [`joined`](super::GetMachine::joined) record
    /// covers its own.
    Read {
        /// The replica; may be the coordinator itself.
        to: NodeIndex,
        /// The digest of the result so far, if there is one.
        known: Option<u128>,
        /// The reason for the read.
        reason: ReadReason,
    },
    /// Ask for budget for speculative reads, and report `Granted` if there is enough. Without a grant, the machine asks again
    /// later.
    Speculate {
        /// Replicas whose answers are late.
        overdue: Vec<NodeIndex>,
        /// The number of additional reads.
        reads: u16,
    },
    /// The answer of `to` is not needed any more.
    Cancel {
        /// The replica.
        to: NodeIndex,
    },
    /// Send the current [`joined`](super::GetMachine::joined) record to `to`, and report `Repaired` or `Failed`. A replica
    /// accepts a TTL extension only [before](super::GetMachine::extended_before) the original expiry.
    Repair {
        /// The stale replica; may be the coordinator itself.
        to: NodeIndex,
    },
    /// Call back with `Tick` at this instant.
    WakeAt(MonoTime),
    /// Reply to the client with the current [`joined`](super::GetMachine::joined) record, or with the error.
    Finish(Result<GetOutcome, GetError>),
}

/// Why a replica is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadReason {
    /// The consistency level requires this read, or it replaces a read that failed.
    Needed,
    /// Another read is overdue.
    Speculative,
    /// A third of the get's time has passed, so it reads every replica that helps meet the level, ignoring the speculation
    /// budget.
    Late,
    /// The replicas read for the consistency level are behind the session.
    Session,
}

/// The statistics of a successful get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GetOutcome {
    /// Replicas that answered.
    pub answered: u16,
    /// Replicas that were found stale before the answer.
    pub stale: u16,
    /// Speculative reads that completed before an earlier read.
    pub won: u16,
}

/// The reason why a get failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GetError {
    /// Too few replicas are alive or readable.
    #[error("not enough live replicas: {} needed, {} alive", .0.needed, .0.have)]
    Unavailable(Shortfall),
    /// Enough replicas are alive, but some that the level needs were skipped because their send queues are full.
    #[error("the queues to the replicas are full")]
    Full,
    /// Enough replicas answered, but their joined result is behind the session.
    #[error("the session has seen more than the {answered} replicas that answered")]
    Behind {
        /// Replicas that answered.
        answered: u16,
    },
    /// Too few replicas answered before the deadline.
    #[error("deadline passed: {} answers needed, {} received", .0.needed, .0.have)]
    Deadline(Shortfall),
}
