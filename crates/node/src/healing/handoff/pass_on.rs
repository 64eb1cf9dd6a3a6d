//! Forwards hints to the current owners when their target no longer owns the key.
//!
//! 1. A hint's record is stored durably for the current owners before the hint is removed.
//! 2. A hint without a record refers to a key that this node replicates, or did at the time. It becomes one hint per current
//!    owner. If this node is no longer an owner, its successor has copied the record.

use atoll_protocol::ids::NodeIndex;
use bytes::Bytes;

use super::store::Hint;
use super::writer::{Claim, HintEnd, Sharing};
use super::{Handoff, POLL_INTERVAL};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::replica::StoredKey;

/// The worker that forwards hints for removed nodes. Such hints can arrive late or be found at startup. It also follows up
/// on the missed writes of partitions that were handed over (`orphans.rs`).
pub(super) struct RemovedTargets(pub(super) Handoff);

impl Worker for RemovedTargets {
    async fn step(&mut self, report: &Report) -> Next {
        let Self(handoff) = self;
        let topology = handoff.inner.cluster.view().topology.clone();
        let removed = handoff.inner.backlogs.all().filter(|(target, _)| !topology.has(*target));
        let removed: Vec<_> = removed.collect();
        let waiting = || removed.iter().map(|(_, backlog)| backlog.waiting().hints).sum::<u64>();
        let before = waiting();
        for (target, backlog) in removed.iter().filter(|(_, backlog)| backlog.waiting().hints > 0) {
            handoff.pass_on_oldest(*target).await;
            handoff.expire(*target, backlog).await;
        }
        handoff.follow_orphans().await;
        report.pending(waiting());
        if waiting() < before { Next::Step } else { Next::Wait(POLL_INTERVAL) }
    }
}

impl Handoff {
    /// Forwards the hints whose keys `target` no longer owns. Returns the others, in order.
    pub(super) async fn pass_on(&self, target: NodeIndex, hints: Vec<Hint>) -> Vec<Hint> {
        let is_owned = |hint: &Hint| self.replicates(target, &hint.key);
        let (left, gone): (Vec<_>, Vec<_>) = hints.into_iter().partition(is_owned);
        let mut ends = Vec::with_capacity(gone.len());
        for claim in self.claim(target, gone, Sharing::Alone).await {
            let end =
                if self.has_passed_on(&claim).await { HintEnd::Superseded } else { HintEnd::Kept };
            ends.push((target, claim.hint.key, end));
        }
        if !ends.is_empty() {
            self.settle(ends).await;
        }
        left
    }

    /// Checks the oldest page of hints for a down or removed target, and forwards those whose keys have moved.
    pub(super) async fn pass_on_oldest(&self, target: NodeIndex) {
        if !self.inner.cluster.view().topology.has_moved() {
            return;
        }
        self.pass_on(target, self.hints_after(target, None).await.unwrap_or_default()).await;
    }

    async fn has_passed_on(&self, claim: &Claim) -> bool {
        if seeded_bug(Mutant::HeldForLeaverDropped) {
            return true;
        }
        let Hint { key, since } = &claim.hint;
        let record = Some(&claim.record).filter(|record| !record.is_empty());
        for owner in self.owners(key) {
            let is_own = owner == self.inner.cluster.own();
            match record {
                None if is_own
                    || !self.replicates(self.inner.cluster.own(), key)
                        && !self.is_remote(owner) => {}
                None => self.miss_at(owner, key, *since),
                Some(record) if !self.has_kept(owner, &claim.hint, record.clone()).await => {
                    return false;
                }
                Some(_) => {}
            }
        }
        true
    }

    /// Stores `record` in a hint for `owner`, or applies it if `owner` is this node. Returns whether that succeeded.
    async fn has_kept(&self, owner: NodeIndex, hint: &Hint, record: Bytes) -> bool {
        let key = &hint.key;
        if owner == self.inner.cluster.own() {
            let is_applied = self.inner.replica.apply(key.clone(), record).await.is_ok();
            return is_applied && !self.has_handed_over(key);
        }
        self.hold_at(owner, key, record, hint.since).await.is_ok()
    }

    /// The nodes that replicate `key`.
    pub(super) fn owners(&self, key: &StoredKey) -> Vec<NodeIndex> {
        let view = self.inner.cluster.view();
        let keyspace =
            StoredKey::keyspace_in(key.as_bytes()).and_then(|id| view.keyspaces.by_id(id));
        let nodes = keyspace.map(|keyspace| view.replicas(keyspace, self.partition(key)).nodes);
        nodes.unwrap_or_default().into_iter().map(|(node, _)| node).collect()
    }
}
