//! Persists purge frontiers before they take effect (`protocol::purge`).
//!
//! Invariants
//! - The writes that a frontier covers are durable before the frontier is.
//! - An invalid frontier is removed from memory first and then from disk, so nothing relies on it in between.
//! - Records are dropped only under a [`DropGuard`]. It forgets their frontiers first, and invalidates every comparison that overlaps
//!   the drop, so that no frontier is adopted for records that are gone.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;

use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::store::meta::{Meta, MetaError, ReducedFrontier, StoredFrontier, StoredPartial};
use crate::store::replica::Replica;

/// A node's purge frontiers, in memory and on disk. Cheap to clone.
#[derive(Clone)]
pub struct FrontierStore {
    env: Env,
    replica: Replica,
    meta: Arc<Meta>,
    drops: Arc<Mutex<Drops>>,
    /// A lock that keeps new frontiers from being stored while a drop of records begins.
    adopting: Arc<tokio::sync::Mutex<()>>,
}

/// Tracks when records were last dropped from each partition. Time is measured as the number of completed drops.
#[derive(Default)]
struct Drops {
    /// The number of completed drops.
    clock: u64,
    /// The clock at the end of the last drop in each partition; `u64::MAX` during a drop.
    ended: BTreeMap<Partition, u64>,
}

/// Marks partitions in which records are being dropped. One exists at a time (`Moves::exclusive`).
#[must_use = "the drop ends with the guard"]
pub struct DropGuard {
    drops: Arc<Mutex<Drops>>,
    partitions: Vec<Partition>,
}

impl Drop for DropGuard {
    fn drop(&mut self) {
        let mut drops = self.drops.lock();
        drops.clock += 1;
        let now = drops.clock;
        drops.ended.extend(self.partitions.iter().map(|partition| (*partition, now)));
    }
}

impl FrontierStore {
    /// Creates a store that persists the frontiers of `replica` in `meta`.
    pub fn new(env: Env, replica: Replica, meta: Arc<Meta>) -> Self {
        Self { env, replica, meta, drops: Arc::default(), adopting: Arc::default() }
    }

    /// Puts the stored partial frontiers into effect. Blocks on disk.
    pub(crate) fn load_partial(&self) -> Result<(), MetaError> {
        self.replica.frontiers().adopt_partial(self.meta.partial_frontiers()?, self.env.mono());
        Ok(())
    }

    /// The number of times that records were dropped. It serves as a logical clock for `is_intact_since`.
    pub fn drop_clock(&self) -> u64 {
        self.drops.lock().clock
    }

    /// Whether `clock` is a past value of [`Self::drop_clock`], and no record of `partition` was dropped since.
    pub fn is_intact_since(&self, partition: Partition, clock: u64) -> bool {
        let drops = self.drops.lock();
        clock <= drops.clock && drops.ended.get(&partition).is_none_or(|ended| *ended <= clock)
    }

    /// Prepares dropping the records in `partitions` of the keyspaces that `is_dropped` selects.
    ///
    /// # Errors
    /// As [`Self::forget`]; nothing may be dropped then.
    pub async fn begin_drop(
        &self,
        partitions: &[Partition],
        is_dropped: impl Fn(KeyspaceId) -> bool,
    ) -> Result<DropGuard, String> {
        let _alone = self.adopting.lock().await;
        self.drops.lock().ended.extend(partitions.iter().map(|partition| (*partition, u64::MAX)));
        let guard = DropGuard { drops: self.drops.clone(), partitions: partitions.to_vec() };
        let stored = self.replica.frontiers();
        stored.forget_cuts(partitions);
        let mut covering = stored.in_partitions(|partition| partitions.contains(&partition));
        covering.retain(|(keyspace, _)| is_dropped(*keyspace));
        if !covering.is_empty() {
            self.forget(covering).await?;
        }
        Ok(guard)
    }

    /// Joins `frontiers` with the stored ones, persists the result and puts it into effect. `is_true` checks that this replica
    /// still has every write that they cover.
    ///
    /// # Errors
    /// A description of the failure. No new frontier is in effect.
    pub async fn adopt(
        &self,
        frontiers: Vec<StoredFrontier>,
        is_true: impl Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        let _alone = self.adopting.lock().await;
        let stored = self.replica.frontiers();
        let joined = frontiers.into_iter().map(|((keyspace, partition), frontier)| {
            ((keyspace, partition), stored.joined(keyspace, partition, &frontier))
        });
        let joined: Vec<_> = joined.collect();
        let of: Vec<_> = joined.iter().map(|(place, _)| *place).collect();
        let (replica, meta, kept) = (self.replica.clone(), self.meta.clone(), joined.clone());
        let store = move || {
            replica.sync().map_err(|error| error.to_string())?;
            meta.store_frontiers(&kept).map_err(|error| error.to_string())
        };
        is_true()?;
        self.env.blocking(store).await?;
        stored.adopt_at(joined, self.env.mono());
        self.forget_unless(is_true, of).await
    }

    /// Like [`adopt`](Self::adopt), for partial frontiers.
    pub(crate) async fn adopt_partial(
        &self,
        frontiers: Vec<StoredPartial>,
        is_true: impl Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        let _alone = self.adopting.lock().await;
        let (stored, mut changed) = (self.replica.frontiers(), Vec::new());
        for (place, theirs) in frontiers {
            let (whole, own) = (stored.get(place.0, place.1), stored.partial(place));
            let joined = own.as_ref().map_or_else(|| theirs.clone(), |own| own.joined(&theirs));
            let is_included = whole.as_ref().is_some_and(|whole| whole.includes(joined.frontier()));
            if !is_included && own.as_deref() != Some(&joined) {
                let whole = whole.map(Arc::unwrap_or_clone);
                changed.push(ReducedFrontier { place, whole, partial: Some(joined) });
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        is_true()?;
        self.store(changed.clone()).await?;
        let places = changed.iter().map(|entry| entry.place).collect();
        let adopted = changed.into_iter().filter_map(|entry| Some((entry.place, entry.partial?)));
        stored.adopt_partial(adopted.collect(), self.env.mono());
        self.forget_unless(is_true, places).await
    }

    /// After a loss of records, replaces frontiers with what `remaining` computes from the current ones, and removes all cuts.
    ///
    /// # Errors
    /// As [`Self::forget`].
    pub(crate) async fn reduce(
        &self,
        remaining: impl FnOnce() -> Vec<ReducedFrontier>,
    ) -> Result<(), String> {
        let _alone = self.adopting.lock().await;
        let mut reduced = remaining();
        self.replica.frontiers().reduce(&reduced, self.env.mono());
        if reduced.is_empty() {
            return Ok(());
        }
        if seeded_bug(Mutant::PartialFrontierNotStored) {
            reduced.iter_mut().for_each(|entry| entry.partial = None);
        }
        self.store(reduced).await
    }

    /// Persists `frontiers`, after the writes that they cover.
    async fn store(&self, frontiers: Vec<ReducedFrontier>) -> Result<(), String> {
        let (replica, meta) = (self.replica.clone(), self.meta.clone());
        let store = move || {
            replica.sync().map_err(|error| error.to_string())?;
            meta.replace_frontiers(&frontiers).map_err(|error| error.to_string())
        };
        self.env.blocking(store).await
    }

    /// Checks the frontiers of `places` again, because records may have been lost while they were being stored.
    async fn forget_unless(
        &self,
        is_true: impl Fn() -> Result<(), String>,
        places: Vec<(KeyspaceId, Partition)>,
    ) -> Result<(), String> {
        let Err(reason) = is_true() else { return Ok(()) };
        self.forget(places).await?;
        Err(reason)
    }

    /// After a loss of records, removes the given frontiers and all cuts (the counter snapshots on which new frontiers are
    /// based).
    ///
    /// # Errors
    /// A description of the failure. The frontiers are removed from memory, but may return at the next start.
    pub async fn forget(&self, of: Vec<(KeyspaceId, Partition)>) -> Result<(), String> {
        self.replica.frontiers().forget(&of);
        if of.is_empty() {
            return Ok(());
        }
        let meta = self.meta.clone();
        let forget = move || meta.forget_frontiers(&of).map_err(|error| error.to_string());
        self.env.blocking(forget).await
    }
}
