//! Cleanup on the old owner: drops data that now belongs to other nodes.
//!
//! 1. Data that this node neither owns nor is taking over is dropped after a delay (`pending_cleanup.rs`). After startup the
//!    store may contain any partition, so the node checks once which ones it has.
//! 2. While more partitions are being handed over, drops are batched, because each drop makes the engine rewrite its tables.
//! 3. A partition that the node owns for no keyspace is dropped as a key range.
//! 4. If it still owns the partition for some keyspaces, the records of the other keyspaces are dropped key by key
//!    (`cleanup.rs`).
//!
//! Invariant: a partition is dropped only under a topology that assigns it to other nodes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::token::Partition;

use super::Moves;
use super::cleanup::Strays;
use super::pending_cleanup::{Owned, PendingCleanup};
use super::plan::factor_in;
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::replica::{Replica, ReplicaError};

/// How often ownership and the cleanup queue are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Each step of the key-by-key cleanup handles 1/256 of the due partitions, so that a long queue is not searched for each one.
const QUEUED_PER_CLEANED: usize = 256;

/// The worker that drops data which this node no longer owns.
pub(super) struct Releaser {
    moves: Moves,
    pub(super) leftovers: PendingCleanup,
    /// The placement version at the last poll.
    seen: Option<(Epoch, u64)>,
}

impl Releaser {
    pub(super) fn new(moves: Moves) -> Self {
        let (mut leftovers, deps) = (PendingCleanup::default(), &moves.inner.deps);
        // The first poll finds what is left of earlier erasures.
        erased(&deps.cluster.view()).for_each(|id| leftovers.note_erased(id, [], deps.env.mono()));
        Self { moves, leftovers, seen: None }
    }

    /// Queues the partitions that this node has stopped owning since the last poll.
    pub(super) async fn look(
        &mut self,
        replaced: &[Arc<View>],
        view: &Arc<View>,
    ) -> Result<(), String> {
        let Deps { env, replica, frontiers, .. } = &self.moves.inner.deps;
        let mut received = self.moves.inner.repair.take_received();
        let current = view.placement_version();
        if self.seen.is_none() {
            let replica = replica.clone();
            received =
                env.blocking(move || found(&replica)).await.map_err(|error| error.to_string())?;
        } else if self.seen == Some(current) && received.is_empty() && replaced.is_empty() {
            return Ok(());
        }
        let owned = if self.seen == Some(current) {
            self.leftovers.owned().clone()
        } else {
            self.moves.owned(view).await
        };
        if self.seen.is_none() {
            // At the first poll, delete the purge frontiers of data that this node does not own. Earlier releases left them
            // behind when they dropped records key by key.
            let mut foreign = replica.frontiers().in_partitions(|_| true);
            foreign.retain(|(keyspace, partition)| {
                owned.get(keyspace).is_none_or(|owned| !owned.contains(partition))
            });
            frontiers.forget(foreign).await?;
        }
        // The first poll needs these too: a partition that was empty at its handover can still receive writes in flight.
        let is_skipped = self.seen.is_none() && seeded_bug(Mutant::FirstHandoverUnnoticed);
        for earlier in replaced {
            if Some(earlier.placement_version()) != self.seen && !is_skipped {
                let owned = self.moves.owned(earlier).await;
                self.note(earlier, owned, &BTreeSet::new());
            }
        }
        self.note(view, owned, &received);
        self.seen = Some(current);
        Ok(())
    }

    fn note(&mut self, view: &View, owned: Owned, received: &BTreeSet<Partition>) {
        let now = self.moves.inner.deps.env.mono();
        for keyspace in erased(view) {
            // Records of a new keyspace may have arrived before its definition did, in any partition.
            self.leftovers.note_erased(keyspace, view.topology.partitions().iter(), now);
        }
        self.leftovers.note(owned, received, now);
    }

    /// Drops the next batch of due partitions. Returns whether there was one.
    async fn drop_some(&mut self) -> Result<bool, String> {
        let Deps { env, replica, conditions, .. } = &self.moves.inner.deps;
        let has_room = !conditions.has(ConditionKind::DiskFull);
        if has_room
            && self.leftovers.may_wait(env.mono())
            && self.moves.transfers().await.is_handing_over
        {
            return Ok(false);
        }
        // Writes that failed on a full disk are retried later, and can put records back into a dropped partition.
        let may_return = replica.has_unwritten();
        let began = env.mono();
        let (foreign, mut shared) = self.leftovers.due(began);
        let dropped = if !foreign.is_empty() {
            wait_for_writes(replica, &foreign).await;
            self.moves.drop_all(&foreign).await?;
            foreign
        } else if !shared.is_empty() && (replica.has_indexed_keys() || !has_room) {
            shared.truncate(shared.len().div_ceil(QUEUED_PER_CLEANED));
            wait_for_writes(replica, &shared).await;
            for &partition in &shared {
                let strays =
                    if self.leftovers.has_moved(partition) { Strays::All } else { Strays::Erased };
                self.moves.drop_strays(partition, strays).await?;
            }
            shared
        } else {
            return Ok(false);
        };
        if may_return {
            self.leftovers.postpone(&dropped, env.mono());
        } else {
            self.leftovers.forget(&dropped, began);
            for &partition in &dropped {
                replica.forget_erased(partition, |id| self.leftovers.is_gone(id, began));
            }
        }
        Ok(true)
    }
}

impl Worker for Releaser {
    async fn step(&mut self, report: &Report) -> Next {
        if self.moves.inner.deps.cluster.view().awaits_tables() {
            return Next::Wait(POLL_INTERVAL);
        }
        let replaced = self.moves.inner.deps.cluster.take_replaced_views();
        let view = self.moves.inner.deps.cluster.view();
        if !view.topology.has_moved() {
            return Next::Wait(POLL_INTERVAL);
        }
        let dropped = match self.look(&replaced, &view).await {
            Ok(()) => self.drop_some().await,
            Err(error) => Err(error),
        };
        report.pending(self.leftovers.len() as u64);
        match dropped {
            Ok(true) => Next::Step,
            Ok(false) => Next::Wait(POLL_INTERVAL),
            Err(error) => {
                report.error(format!("records that other nodes own are not dropped yet: {error}"));
                Next::Wait(POLL_INTERVAL)
            }
        }
    }
}

impl Moves {
    /// The partitions that this node owns or is taking over, by keyspace.
    async fn owned(&self, view: &Arc<View>) -> Owned {
        let partitions = view.topology.partitions().count() as usize;
        let (moves, view) = (self.clone(), view.clone());
        self.inner.deps.env.walk(partitions, move || moves.find_owned(&view)).await
    }

    fn find_owned(&self, view: &View) -> Owned {
        let mut by_sets = VecMap::new();
        for (group, keyspace) in view.representatives() {
            let is_owned = |partition: &Partition| self.owns(view, keyspace, *partition);
            let owned: BTreeSet<_> = view.topology.partitions().iter().filter(is_owned).collect();
            by_sets.insert(group, Arc::new(owned));
        }
        let of_keyspace = |keyspace: &Arc<Keyspace>| {
            Some((keyspace.id, by_sets.get(&view.replica_sets(keyspace))?.clone()))
        };
        view.keyspaces.iter().filter_map(of_keyspace).collect()
    }

    /// The current view, unless it may have the wrong owners for some keyspace.
    pub(super) fn view_for_cleanup(&self) -> Result<Arc<View>, &'static str> {
        let view = Some(self.inner.deps.cluster.view()).filter(|view| !view.awaits_tables());
        view.ok_or("the placement of a new keyspace has not arrived")
    }

    /// Whether this node owns `partition` for `keyspace`, or takes it over.
    pub(super) fn owns(&self, view: &View, keyspace: &Keyspace, partition: Partition) -> bool {
        let (own, dc) = (self.inner.deps.cluster.own(), self.inner.deps.cluster.own_dc());
        let replicas = view.replicas(keyspace, partition).nodes.into_iter();
        let handovers = view.topology.handovers((dc, partition), factor_in(view, keyspace, dc));
        let mut all = replicas.chain(view.next_replicas(keyspace, partition));
        all.any(|(node, _)| node == own) || handovers.iter().any(|handover| handover.to == own)
    }

    /// Drops all data of `partitions`, which must be sorted, except those that this node owns again.
    async fn drop_all(&self, partitions: &[Partition]) -> Result<(), String> {
        let _alone = self.inner.exclusive.lock().await;
        let Deps { env, cluster, replica, frontiers, .. } = &self.inner.deps;
        // This node may have regained some of them in the meantime.
        let view = self.view_for_cleanup()?;
        let mut partitions = partitions.to_vec();
        for (_, keyspace) in view.representatives() {
            partitions.retain(|partition| !self.owns(&view, keyspace, *partition));
        }
        if seeded_bug(Mutant::LeaverKeepsData) {
            return Ok(());
        }
        // From here on, requests that still rely on this data are rejected.
        partitions.iter().for_each(|partition| cluster.forget_seal(*partition));
        let _dropping = frontiers.begin_drop(&partitions, |_| true).await?;
        let (dropping, ranges) = (replica.clone(), ranges_of(replica, &partitions));
        let dropped = env.blocking(move || dropping.drop_ranges(&ranges)).await;
        dropped.map_err(|error| error.to_string())?;
        for partition in &partitions {
            replica.marks().mark_all(*partition);
        }
        if !partitions.is_empty() {
            tracing::info!(partitions = partitions.len(), "dropped data that other nodes own now");
        }
        Ok(())
    }
}

fn erased(view: &View) -> impl Iterator<Item = KeyspaceId> {
    view.keyspaces.iter().map(|keyspace| keyspace.id).filter(|id| view.topology.is_erased(*id))
}

/// Waits for the queued writes to `partitions`, so that a slow disk cannot store them after the partitions are dropped.
pub(super) async fn wait_for_writes(replica: &Replica, partitions: &[Partition]) {
    for &partition in partitions {
        // Ignore errors, because the partitions must be dropped even on a full disk, to free space.
        let _ = replica.minted_durably(partition).await;
    }
}

/// The key ranges of `partitions`, with adjacent partitions merged.
fn ranges_of(replica: &Replica, partitions: &[Partition]) -> Vec<Range<Vec<u8>>> {
    let are_neighbours = |left: &Partition, right: &Partition| left.0 + 1 == right.0;
    let runs = partitions.chunk_by(are_neighbours);
    runs.filter_map(|run| replica.stored_range(*run.first()?, *run.last()?)).collect()
}

/// The partitions that contain any data. Blocks on disk I/O.
fn found(replica: &Replica) -> Result<BTreeSet<Partition>, ReplicaError> {
    let mut found = BTreeSet::new();
    for partition in replica.partitions().iter() {
        if replica.has_any(partition)? {
            found.insert(partition);
        }
    }
    Ok(found)
}
