//! When a get should speculate, and whether it may.
//!
//! 1. A peer is overdue after the time in which it answers 99 of 100 reads. While too few of its reads are known, it is waited
//!    for as long as in a put ([`Coordinator::patience`]).
//! 2. A speculative read is paid from the budget ([`HedgeBudget`](super::budget::HedgeBudget)).
//! 3. A peer from which nothing at all has come for that time is not slow but gone: the read that replaces it is not
//!    speculation, and costs nothing.

use std::time::Duration;

use atoll_protocol::get::{GetInput, first_asked};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Replica as ReplicaSlot;
use atoll_protocol::quorum::QuorumSpec;
use atoll_protocol::time::MonoTime;

use super::Coordinator;
use super::budget::Paid;
use super::running_get::PeerRead;
use crate::cluster::state::PerReplica;
use crate::telemetry::counters::Counter;

/// Shortest wait before a get speculates: timers and schedulers are no finer.
const HEDGE_AFTER_MIN: Duration = Duration::from_millis(1);

impl Coordinator {
    /// How long a get waits for the replicas that it asks first; at most half of what is left.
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
            // Two partners may replace one peer.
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

    /// True if this node has not heard from `node` since it was asked, for longer than any peer is waited for.
    fn is_silent(&self, node: NodeIndex, asked: MonoTime) -> bool {
        let peers = &self.inner.peers;
        let waited = self.inner.env.mono().since(asked);
        peers.last_heard(node) <= asked && waited > Self::patience_with(peers.rtt(node))
    }
}
