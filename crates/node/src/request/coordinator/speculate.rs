//! The timing and the budget of speculative reads.
//!
//! 1. A peer is overdue after its p99 read latency. Until there are enough samples, the timeout of puts applies
//!    ([`Coordinator::patience`]).
//! 2. A speculative read is paid from the budget ([`HedgeBudget`](super::budget::HedgeBudget)).
//! 3. A peer that has sent nothing at all for that timeout is treated as failed. The read that replaces it is not charged to the
//!    budget.

use std::time::Duration;

use atoll_protocol::get::{GetError, GetInput, GetMachine, GetPlan, first_asked};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Replica as ReplicaSlot;
use atoll_protocol::quorum::QuorumSpec;
use atoll_protocol::time::MonoTime;

use super::Coordinator;
use super::budget::Paid;
use super::running_get::PeerRead;
use crate::cluster::state::PerReplica;
use crate::telemetry::counters::Counter;

/// The minimum delay before a speculative read, which is the resolution of timers and schedulers.
const HEDGE_AFTER_MIN: Duration = Duration::from_millis(1);

impl Coordinator {
    /// Creates the state machine for `plan`. If reads are queueing at every usable peer, the get waits longer before it falls
    /// back to reading all replicas, which would only lengthen their queues.
    pub(super) fn admit_plan(&self, plan: GetPlan) -> Result<GetMachine, GetError> {
        let is_usable = |slot: &&ReplicaSlot| {
            slot.node != plan.coordinator
                && (slot.dc == plan.spec.local() || !plan.spec.level().is_local())
        };
        let mut peers = plan.replicas.iter().filter(is_usable).peekable();
        let is_congested =
            peers.peek().is_some() && peers.all(|slot| self.inner.peers.has_read_queue(slot.node));
        let mut machine: GetMachine = GetMachine::admit(plan)?;
        if is_congested {
            machine.expect_queues();
        }
        Ok(machine)
    }

    /// The delay before a speculative read, capped at half the remaining time.
    pub(super) fn hedge_after(
        &self,
        spec: &QuorumSpec,
        replicas: &[ReplicaSlot],
        (now, deadline): (MonoTime, MonoTime),
    ) -> Duration {
        let own = self.inner.cluster.own();
        let asked = first_asked(spec, replicas).filter(|node| *node != own);
        let known: Option<PerReplica<_>> =
            asked.map(|node| self.inner.peers.read_p99(node)).collect();
        let Some(slowest) = known.and_then(|known| known.into_iter().max()) else {
            return self.patience(
                replicas,
                &self.slow_replicas(replicas, now),
                deadline.since(now),
            );
        };
        let half = deadline.since(now) / 2;
        slowest.max(HEDGE_AFTER_MIN).min(half)
    }

    /// [`GetInput::Granted`] if a get may send `reads` further reads because of the `overdue` peers; `None` if the budget has too
    /// little left.
    pub(super) fn may_speculate(
        &self,
        overdue: &[NodeIndex],
        sent: &[PeerRead],
        reads: u16,
    ) -> Option<GetInput> {
        let gone = sent
            .iter()
            .filter(|read| overdue.contains(&read.node))
            .filter(|read| self.is_silent(read.node, read.since));
        let replaced = match gone.count() {
            0 => 0,
            // Replacing one peer may take two reads: the old and the new owner of a moving partition.
            all if all == overdue.len() => reads.into(),
            some => u64::try_from(some).unwrap_or(0).min(reads.into()),
        };
        let charged = u64::from(reads) - replaced;
        let counters = &self.inner.counters;
        match self.inner.hedges.pay(charged) {
            Paid::InFull => {
                counters.add(Counter::SpeculativeReads, charged);
                counters.add(Counter::ReplacementReads, replaced);
                Some(GetInput::Granted)
            }
            Paid::Nothing => {
                counters.increment(Counter::SpeculativeReadsRefused);
                None
            }
        }
    }

    /// Whether `node` has sent nothing since it was `asked`, and the timeout for its distance has passed.
    fn is_silent(&self, node: NodeIndex, asked: MonoTime) -> bool {
        let peers = &self.inner.peers;
        let waited = self.inner.env.mono().since(asked);
        peers.last_heard(node) <= asked && waited > Self::patience_with(peers.rtt(node))
    }
}
