//! Charges the steps of repairs to the pacer.
//!
//! A step is charged its elapsed time without round trips, but no more than its [`Work`] could take. Normally the initiator
//! pauses for the work of both sides. The receiver of a transfer may serve no requests yet, and would then never pause. So in a
//! transfer the sender pauses before it answers, and the initiator counts only its own work.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use tokio::sync::SemaphorePermit;

use super::state::Initiator;

use crate::runtime::pacer::{Work, WorkClass};

/// Writes in flight make a comparison transfer up to this many records, although nothing was missed.
pub(super) const FEW_RECORDS: usize = 16;

/// The pages with more than [`FEW_RECORDS`] that the catch-ups of a node transfer at once.
pub(super) const PAGES_MAX: usize = 4;

/// How a comparison shares the node with requests and other comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Waits for a permit, and pauses after each partition.
    Paced,
    /// Runs immediately and without pauses. Used when little is left to copy, and requests need an extra replica until it is
    /// done.
    Urgent,
}

/// Why partitions are repaired, which decides their share of the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Anti-entropy, or a purge round.
    #[default]
    Routine,
    /// A requested sync, or the repair of a damaged file.
    Transfer,
    /// This node becomes a complete replica.
    CatchUp(Urgency),
}

/// What a repair has done since its last pause.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Step {
    purpose: Purpose,
    began: MonoTime,
    /// The number of round trips to the peer.
    pub(super) calls: u32,
    pub(super) work: Work,
}

impl Initiator {
    /// Starts the first step of a repair.
    pub(super) fn step(&self, purpose: Purpose) -> Step {
        Step { purpose, began: self.env.mono(), ..Step::default() }
    }

    /// Pauses after `step` with `peer`, and starts the next one.
    pub(super) async fn rest(&self, peer: NodeIndex, step: &mut Step) {
        if let Some(class) = self.class_of(step.purpose) {
            let round_trips = self.peers.rtt(peer).unwrap_or_default() * step.calls;
            let elapsed = self.env.mono().since(step.began).saturating_sub(round_trips);
            let worked = step.work.share_of(elapsed);
            self.local.replica.pace_work(class, worked).await;
        }
        *step = self.step(step.purpose);
    }

    /// Waits until `step` may transfer this many `records`. Catch-ups compare many partitions at once, but only a few of them may
    /// have real work to do.
    pub(super) async fn page_permit(
        &self,
        step: &Step,
        records: usize,
    ) -> Option<SemaphorePermit<'_>> {
        if records <= FEW_RECORDS || !matches!(step.purpose, Purpose::CatchUp(_)) {
            return None;
        }
        self.pages.acquire().await.ok()
    }

    /// While a replica is lost or refilling, routine work gets the share of a transfer, because another failure could lose data.
    fn class_of(&self, purpose: Purpose) -> Option<WorkClass> {
        let is_replica_missing = || {
            let topology = self.cluster.view().topology.clone();
            topology.holders().any(|node| topology.is_lost(node))
                || self.local.replica.standing() == ServingState::Filling
        };
        match purpose {
            Purpose::CatchUp(Urgency::Urgent) => None,
            Purpose::Routine if !is_replica_missing() => Some(WorkClass::Repair),
            _ => Some(WorkClass::Transfer),
        }
    }
}
