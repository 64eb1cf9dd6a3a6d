//! Hints for nodes that do not own their keys any more: the present owners get what was kept.
//!
//! 1. A record that was held for the earlier owner is held for the present ones, durably, before its hint ends.
//! 2. A hint without a record names a key that this node replicates, or did when it was written: it becomes one for each present
//!    owner. If this node is no owner itself any more, its successor has copied the record.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use bytes::Bytes;

use super::store::Hint;
use super::writer::HintEnd;
use super::{Handoff, POLL_INTERVAL};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::replica::StoredKey;

/// Passes on the hints for all nodes that were removed. Such hints can come late, or be found at a start.
pub(super) struct RemovedTargets(pub(super) Handoff);

impl Worker for RemovedTargets {
    async fn step(&mut self, report: &Report) -> Next {
        let Self(handoff) = self;
        let topology = handoff.inner.cluster.view().topology.clone();
        let removed = handoff.inner.backlogs.all().filter(|(target, _)| !topology.has(*target));
        let removed: Vec<_> = removed.collect();
        let waiting = || removed.iter().map(|(_, of)| of.waiting().hints).sum::<u64>();
        let before = waiting();
        for (target, backlog) in removed.iter().filter(|(_, of)| of.waiting().hints > 0) {
            handoff.pass_on_oldest(*target).await;
            handoff.expire(*target, backlog).await;
        }
        report.pending(waiting());
        if waiting() < before { Next::Step } else { Next::Wait(POLL_INTERVAL) }
    }
}

impl Handoff {
    /// Ends hints for `target` whose keys it does not own any more; returns the others, in order.
    pub(super) async fn pass_on(&self, target: NodeIndex, hints: &[Hint]) -> Arc<[Hint]> {
        let is_owned = |hint: &Hint| self.replicates(target, &hint.key);
        let (left, gone): (Vec<_>, Vec<_>) = hints.iter().cloned().partition(is_owned);
        let mut ends = Vec::with_capacity(gone.len());
        for hint in gone {
            let end = match self.has_passed_on(target, &hint.key).await {
                true => HintEnd::Superseded,
                false => HintEnd::Kept,
            };
            ends.push((hint, end));
        }
        if !ends.is_empty() {
            self.settle(target, ends).await;
        }
        left.into()
    }

    /// The same for a target that is away, or was removed.
    pub(super) async fn pass_on_oldest(&self, target: NodeIndex) {
        if !self.inner.cluster.view().topology.has_moved() {
            return;
        }
        let Some(page) = self.oldest(target).await else { return };
        let gone: Vec<Hint> =
            page.into_iter().filter(|hint| !self.replicates(target, &hint.key)).collect();
        let gone: Arc<[Hint]> = gone.into();
        if !gone.is_empty() && self.begin(target, &gone).await {
            self.pass_on(target, &gone).await;
        }
    }

    async fn has_passed_on(&self, target: NodeIndex, key: &StoredKey) -> bool {
        if seeded_bug(Mutant::HeldForLeaverDropped) {
            return true;
        }
        let (store, of) = (self.inner.store.clone(), key.clone());
        let record = match self.inner.env.blocking(move || store.find(target, &of)).await {
            Ok(entry) => entry.map(|entry| entry.record).filter(|record| !record.is_empty()),
            Err(error) => {
                tracing::warn!(?target, %error, "a hint cannot be read");
                return false;
            }
        };
        for owner in self.owners(key) {
            let is_own = owner == self.inner.cluster.own();
            match &record {
                None if is_own || !self.replicates(self.inner.cluster.own(), key) => {}
                None => self.miss(owner, key),
                Some(record) if !self.has_kept(owner, key, record.clone()).await => return false,
                Some(_) => {}
            }
        }
        true
    }

    /// Keeps `record` for `owner`, here if that is this node.
    async fn has_kept(&self, owner: NodeIndex, key: &StoredKey, record: Bytes) -> bool {
        if owner == self.inner.cluster.own() {
            let is_applied = self.inner.replica.apply(key.clone(), record).await.is_ok();
            return is_applied && !self.has_handed_over(key);
        }
        self.hold(owner, key, record).await.is_ok()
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
