//! The delay between agreeing on a purge frontier and deleting the tombstones. Change feed cursors rely on this delay.
//!
//! Invariants
//! - The wait is at least the keyspace's `keep_deletions`, and the `purge_after` of every owner. So a feed can learn its retention
//!   from any owner.
//! - A lowered `keep_deletions` applies only to new agreements, for which all owners know the topology that lowered it.
//! - Only monotonic time counts. The remaining wait is stored periodically, so that restarts do not prevent purges.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::time::WallTime;

use super::ledger::Agreed;
use super::{Family, Purge};
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::PurgeWait;

#[derive(Default)]
pub(super) struct Retention {
    /// The `purge_after` setting that each peer last reported in a purge round.
    announced: VecMap<NodeIndex, Duration>,
    /// Each keyspace's nonzero `keep_deletions` as of the worker's last step, for detecting changes; `None` before the first
    /// step.
    settings: Option<VecMap<KeyspaceId, Duration>>,
    /// Whether the metadata may contain stored purge delays.
    has_stored: bool,
}

impl Purge {
    /// This node's `purge_after` as it is sent to leaders.
    pub(crate) fn announced_millis(&self) -> Option<NonZeroU32> {
        NonZeroU32::new(u32::try_from(self.inner.pacing.after.as_millis()).unwrap_or(u32::MAX))
    }

    /// The minimum purge delay that every partition leader applies to this node's keys.
    pub(crate) fn announced_delay(&self) -> Duration {
        self.announced_millis()
            .map_or(Duration::ZERO, |millis| Duration::from_millis(millis.get().into()))
    }

    pub(super) fn note_announced(&self, node: NodeIndex, millis: NonZeroU32) {
        self.inner
            .retention
            .lock()
            .announced
            .insert(node, Duration::from_millis(millis.get().into()));
    }

    /// The delay before the sweep, once `owners` have agreed on a frontier.
    pub(super) fn delay<'a>(
        &self,
        family: &Family,
        owners: impl Iterator<Item = &'a NodeIndex>,
    ) -> Duration {
        let kept = (!seeded_bug(Mutant::RetentionIgnored)).then_some(family.keep_deletions);
        self.longest_get(owners).max(kept.unwrap_or_default())
    }

    /// The longest `purge_after` of this node and `owners`, which limits their gets.
    pub(super) fn longest_get<'a>(&self, owners: impl Iterator<Item = &'a NodeIndex>) -> Duration {
        let retention = self.inner.retention.lock();
        let announced = owners.filter_map(|owner| retention.announced.get(owner).copied());
        announced.fold(self.inner.pacing.after, Duration::max)
    }

    /// On the first call, loads the stored purge delays. Later, if a keyspace's `keep_deletions` has changed, schedules a recount
    /// of the tombstones and discards the purge state that no longer applies.
    pub(super) async fn follow_settings(&self, view: &View, families: &[Family]) {
        let all = view
            .keyspaces
            .iter()
            .map(|keyspace| (keyspace.id, view.topology.keep_deletions(keyspace.id)));
        let now: VecMap<_, _> = all.filter(|(_, keep)| !keep.is_zero()).collect();
        let before = self.inner.retention.lock().settings.replace(now.clone());
        match before {
            None if !now.is_empty() => self.load_waits(families).await,
            Some(before) if before != now => {
                let mut ledgers = self.inner.ledgers.lock();
                for (partition, leaf) in
                    ledgers.values_mut().flat_map(|ledger| ledger.take_leaves())
                {
                    self.deps().replica.deletions().note_leaf(partition, leaf, WallTime::default());
                }
                ledgers.retain(|keep, _| {
                    let was_longer = |(id, old): (&KeyspaceId, &Duration)| {
                        old > keep && view.topology.keep_deletions(*id) == *keep
                    };
                    families.iter().any(|family| family.keep_deletions == *keep)
                        && !before.iter().any(was_longer)
                });
            }
            _ => {}
        }
    }

    /// Stores the remaining waits of keyspaces with `keep_deletions`.
    pub(super) async fn store_waits(&self, families: &[Family]) {
        let now = self.deps().env.mono();
        let mut waits = Vec::new();
        for family in families.iter().filter(|family| !family.keep_deletions.is_zero()) {
            waits.extend(family.led.iter().filter_map(|&partition| {
                let Agreed { frontier, keyspaces, due } =
                    self.ledger(family).agreed(&family.tree(partition)?)?;
                let keyspaces = keyspaces.iter().copied().collect();
                Some(PurgeWait {
                    keyspaces,
                    keep_deletions: family.keep_deletions,
                    partition,
                    frontier,
                    remaining: due.since(now),
                })
            }));
        }
        let had_stored =
            std::mem::replace(&mut self.inner.retention.lock().has_stored, !waits.is_empty());
        if waits.is_empty() && !had_stored {
            return;
        }
        let meta = self.deps().meta.clone();
        if let Err(error) = self.deps().env.blocking(move || meta.store_purge_waits(&waits)).await {
            tracing::warn!(%error, "cannot store the progress of purges; a restart would delay them");
        }
    }

    async fn load_waits(&self, families: &[Family]) {
        let meta = self.deps().meta.clone();
        let waits = self.deps().env.blocking(move || meta.purge_waits()).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot load the progress of purges; their waits start again");
            Vec::new()
        });
        self.inner.retention.lock().has_stored = !waits.is_empty();
        for PurgeWait { keyspaces, keep_deletions, partition, frontier, remaining } in waits {
            let family = families.iter().find(|family| {
                family.keep_deletions == keep_deletions
                    && !keyspaces.is_empty()
                    && keyspaces.iter().all(|id| family.keyspaces.contains(id))
            });
            if let Some(family) = family
                && let Some(tree) = family.tree(partition)
            {
                let due = self.deps().env.mono().after(remaining);
                let keyspaces = Arc::new(keyspaces.into_iter().collect());
                self.ledger(family).set_agreed(tree, Some(Agreed { frontier, keyspaces, due }));
            }
        }
    }
}
