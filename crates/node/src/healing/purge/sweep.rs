//! Tombstone sweep: the leader asks every owner to delete the dead records that the agreed purge frontier covers.
//!
//! A write to a Redis hash or set copies the fields that it has read. A write that read a field before its deletion can still be
//! minted after the purge round, for up to `purge_after`. The leader fetches such writes before it sweeps Redis records, so that
//! the deleted fields do not return.
//!
//! In a merged keyspace, a key can expire although one of its siblings does not. The leader deletes such a key, and a later sweep purges it.

use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::Holder;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, PurgeReply, PurgeRequest, RECORDS_MAX};
use bytes::Bytes;

use super::census::Purgeable;
use super::ledger::{Agreed, Obstacle};
use super::{CALL_DEADLINE, Family, MOVING, Purge, is_moving, owners_of};
use crate::cluster::state::View;
use crate::healing::repair::{MerkleTreeId, runs_of};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::BoxFuture;
use crate::runtime::join::join_all;
use crate::runtime::pacer::WorkClass;
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

/// The reason shown to operators while an agreed purge waits for `keep_deletions` to pass.
const KEPT: &str =
    "deletions are kept for change feeds; see keep_deletions in `atoll keyspace show`";

/// The number of deletions in flight. They share a sync, and take a small part of a stripe's queue.
const DELETIONS_MAX: usize = 64;

/// Writes the deletions that a sweep needs, and ends abandoned transactions. The coordinator implements it.
pub(crate) trait KeySweeper: Send + Sync {
    /// Deletes a merged key, unless it has a value.
    fn sweep(&self, key: StoredKey, deadline: MonoTime) -> BoxFuture<'_, Result<(), Failure>>;

    /// Begins to resolve the attempt of `lock`, and to remove that lock from `key`.
    fn resolve(&self, keyspace: KeyspaceId, holder: Holder, key: Option<Bytes>);
}

/// Why a page of keys was not swept.
enum SweepError {
    /// An owner refused to sweep under this frontier.
    Refused(String),
    /// An owner did not answer.
    Silent(String),
}

impl Purge {
    /// Connects the coordinator, which starts after purging.
    pub(crate) fn set_key_sweeper(&self, sweeper: Box<dyn KeySweeper>) {
        self.inner.key_sweeper.get_or_init(|| sweeper);
    }

    /// Asks every owner of `tree` to purge the deleted or expired records, once the wait after the agreement has passed.
    pub(super) async fn sweep_if_due(&self, view: &View, family: &Family, tree: MerkleTreeId) {
        let env = &self.deps().env;
        let agreed = self.ledger(family).agreed(&tree);
        let Some(Agreed { frontier, keyspaces, due }) = agreed else { return };
        if env.mono() < due {
            if family.keep_deletions > self.inner.pacing.after {
                self.note_obstacle(view, family, tree, self.deps().cluster.own(), KEPT.to_owned());
            }
            return;
        }
        if self.ledger(family).is_uncounted(&tree) {
            return;
        }
        if is_moving(view, tree.partition) {
            return self.note_obstacle(
                view,
                family,
                tree,
                self.deps().cluster.own(),
                MOVING.to_owned(),
            );
        }
        let leaves = self.ledger(family).dead_leaves(&tree);
        let owners = owners_of(view, family, tree.partition);
        // Skip keyspaces whose replicas or retention have changed since the agreement, because they may now have other owners.
        let keyspaces = Arc::new(&*keyspaces & &*family.keyspaces);
        let mut has_fetched = false;
        let mut page = Purgeable::default();
        let mut runs = runs_of(&leaves).peekable();
        while let Some(run) = runs.next() {
            let mut found = self.purgeable(&keyspaces, (tree, run.clone()), &frontier).await;
            if !has_fetched && found.as_ref().is_ok_and(|found| found.has_typed) {
                if !self.fetch_writes(view, family, tree.partition).await {
                    return;
                }
                has_fetched = true;
                found = self.purgeable(&keyspaces, (tree, run), &frontier).await;
            }
            let found = match found {
                Ok(found) => found,
                Err(error) => {
                    let own = self.deps().cluster.own();
                    return self.note_obstacle(view, family, tree, own, error.to_string());
                }
            };
            page.keys.extend(found.keys);
            page.undeleted.extend(found.undeleted);
            // A run often has a single key, and a page costs a round trip to the farthest owner.
            if page.keys.len() + page.undeleted.len() < RECORDS_MAX && runs.peek().is_some() {
                continue;
            }
            let Purgeable { keys, undeleted, .. } = std::mem::take(&mut page);
            self.delete_keys(&undeleted).await;
            match self.sweep_keys(&owners, &frontier, &keys).await {
                Ok(()) => {}
                Err((node, SweepError::Refused(reason))) => {
                    // An owner has refused the frontier, so discard it. A new round must agree on another one.
                    self.ledger(family).set_agreed(tree, None);
                    return self.note_obstacle(view, family, tree, node, reason);
                }
                Err((node, SweepError::Silent(reason))) => {
                    return self.note_obstacle(view, family, tree, node, reason);
                }
            }
        }
        self.ledger(family).note_swept(tree, &leaves);
    }

    /// Writes a deletion for each of the expired `keys`. Failures are only logged, because the next sweep finds those keys again.
    async fn delete_keys(&self, keys: &[StoredKey]) {
        let Some(sweeper) = self.inner.key_sweeper.get() else { return };
        for keys in keys.chunks(DELETIONS_MAX) {
            let began = self.deps().env.mono();
            let deadline = began.after(CALL_DEADLINE.min(self.get_max()));
            let deletions: Vec<_> =
                keys.iter().map(|key| sweeper.sweep(key.clone(), deadline)).collect();
            if let Some(failure) = join_all(deletions).await.into_iter().find_map(Result::err) {
                tracing::debug!(%failure, "an expired key is not deleted yet");
            }
            self.deps().replica.pace(WorkClass::Cleanup, began).await;
        }
    }

    async fn sweep_keys(
        &self,
        owners: &[NodeIndex],
        frontier: &PurgeFrontier,
        keys: &[Bytes],
    ) -> Result<(), (NodeIndex, SweepError)> {
        for keys in keys.chunks(RECORDS_MAX) {
            let request = PurgeRequest::Sweep { frontier: frontier.clone(), keys: keys.to_vec() };
            self.sweep_page(owners, request).await?;
        }
        Ok(())
    }

    /// Deletes a page of keys on all owners.
    async fn sweep_page(
        &self,
        owners: &[NodeIndex],
        request: PurgeRequest,
    ) -> Result<(), (NodeIndex, SweepError)> {
        let own = self.deps().cluster.own();
        let purged =
            sweep_owners(own, owners, |owner| self.sweep_at(owner, request.clone())).await?;
        self.deps().counters.add(Counter::KeysPurged, purged.into());
        Ok(())
    }

    /// Only this node's own part is paced. The other owners have as much work, and waiting for them is not work.
    async fn sweep_at(
        &self,
        owner: NodeIndex,
        request: PurgeRequest,
    ) -> Result<u32, (NodeIndex, SweepError)> {
        let began = self.deps().env.mono();
        let reply = self.ask(owner, request).await;
        if owner == self.deps().cluster.own() {
            self.deps().replica.pace(WorkClass::Cleanup, began).await;
        }
        let trouble = match reply {
            Ok(PurgeReply::Swept { purged }) => return Ok(purged),
            Ok(PurgeReply::Refused(reason)) => SweepError::Refused(reason),
            Ok(_) => SweepError::Silent("it answered something else".to_owned()),
            Err(reason) => SweepError::Silent(reason),
        };
        Err((owner, trouble))
    }

    pub(super) fn note_obstacle(
        &self,
        view: &View,
        family: &Family,
        tree: MerkleTreeId,
        node: NodeIndex,
        reason: String,
    ) {
        let now = self.deps().env.mono();
        if let Some(name) = view.node_name(node).cloned() {
            let obstacle = Obstacle { node: name, reason };
            self.ledger(family).block(tree, obstacle, now);
        }
    }
}

/// Sweeps the other owners first and `leader` last, so that the leader still finds the keys if it is interrupted. Returns the
/// highest number of keys that any owner purged. The leader's own count may be too low, because repair can purge its keys first.
pub(super) async fn sweep_owners<E: Send + 'static, F: Future<Output = Result<u32, E>> + Send>(
    leader: NodeIndex,
    owners: &[NodeIndex],
    sweep: impl Fn(NodeIndex) -> F,
) -> Result<u32, E> {
    let others = owners.iter().filter(|owner| **owner != leader);
    let mut purged = 0;
    for swept in join_all(others.map(|owner| sweep(*owner))).await {
        purged = swept?.max(purged);
    }
    if seeded_bug(Mutant::OnlyLeaderCountsPurged) {
        purged = 0;
    }
    Ok(sweep(leader).await?.max(purged))
}
