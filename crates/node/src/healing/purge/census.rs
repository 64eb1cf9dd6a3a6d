//! Tombstone counting: finds the deleted and expired records of a partition.
//!
//! A Merkle leaf is counted after a deletion in it, or when its earliest TTL expires. The replica's purge index selects the records to
//! read. Apart from the recount after a sweep, a partition is counted at most twice per `purge_after`, so that constant writes do not
//! cause constant reads. The count also finds the locks and decisions of transactions that no request meets, and has them resolved.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::purge::{Dead, PurgeFrontier, Trimmed};
use atoll_protocol::record::Holder;
use atoll_protocol::record::{Lock, Record};
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Partition;
use atoll_protocol::transaction::transaction_of;
use bytes::Bytes;

use super::ledger::DeadCount;
use super::{Family, Purge};
use crate::cluster::state::View;
use crate::healing::repair::{MerkleTreeId, runs_of};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{ReplicaError, StoredKey};

/// The age from which an attempt probably has no driver: the default timeout of a transaction.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// The most decisions in [`Abandoned`]: as many as a node resolves at once. The next count finds the others.
const ABANDONED_MAX: usize = 4_096;

/// The decisions with readers whose drivers stopped before they could forget them. Each change of one makes a later reader skip a
/// point, so they are resolved together, and not during the whole census.
type Abandoned = Vec<(KeyspaceId, Holder)>;

/// The keys of records with purgeable cells.
#[derive(Default)]
pub(super) struct Purgeable {
    pub(super) keys: Vec<Bytes>,
    /// Keys with Redis data types that no longer have a visible value, but must be deleted before their cells can be purged.
    pub(super) undeleted: Vec<StoredKey>,
    /// Whether any of the keys has siblings with Redis data types, or may get one from a Redis command in flight.
    pub(super) has_typed: bool,
}

impl Purge {
    /// Counts the deleted or expired records of those `trees` for which a count is due.
    pub(super) async fn take_census(&self, view: &View, family: &Family, trees: &[MerkleTreeId]) {
        let mut abandoned = Abandoned::new();
        for &tree in trees {
            self.count_if_due(view, family, tree, &mut abandoned).await;
        }
        if let Some(sweeper) = self.inner.key_sweeper.get() {
            for (keyspace, holder) in abandoned {
                sweeper.resolve(keyspace, holder, None);
            }
        }
    }

    async fn count_if_due(
        &self,
        view: &View,
        family: &Family,
        tree: MerkleTreeId,
        abandoned: &mut Abandoned,
    ) {
        let now = self.deps().env.mono();
        let pause = self.inner.pacing.after / 2;
        let pending = self.ledger(family).take_pending(&tree, now, pause);
        if pending.is_empty() {
            return;
        }
        let mut counts = VecMap::new();
        let pending: Vec<Leaf> = pending.into_iter().collect();
        for run in runs_of(&pending) {
            match self.count(family, tree, run.clone(), abandoned).await {
                Ok(dead) => counts.extend(dead),
                Err(error) => {
                    // Retry these leaves later, when the damage may have been repaired.
                    let again: Vec<Leaf> =
                        pending.iter().copied().filter(|leaf| run.contains(leaf)).collect();
                    self.ledger(family).add_pending(tree, &again);
                    let (own, reason) = (self.deps().cluster.own(), error.to_string());
                    self.note_obstacle(view, family, tree, own, reason);
                }
            }
        }
        self.ledger(family).note_counts(tree, counts, now);
    }

    /// Counts the deleted or expired records in a run of leaves. The result has an entry for every leaf.
    async fn count(
        &self,
        family: &Family,
        tree: MerkleTreeId,
        run: RangeInclusive<Leaf>,
        abandoned: &mut Abandoned,
    ) -> Result<VecMap<Leaf, DeadCount>, ReplicaError> {
        let replica = &self.deps().replica;
        let (now, partitions) = (self.deps().env.wall(), replica.partitions());
        let leaves = Leaf::all().filter(|leaf| run.contains(leaf));
        let mut counts: VecMap<Leaf, DeadCount> =
            leaves.map(|leaf| (leaf, DeadCount::default())).collect();
        let mut expiries = VecMap::<Leaf, WallTime>::new();
        let visit = |key: Bytes, record: &Record| {
            let Some(keyspace) = StoredKey::keyspace_in(&key) else { return };
            let Some(token) = StoredKey::head(&key) else { return };
            let leaf = Leaf::of(token, partitions);
            if record.is_in_transaction() {
                self.resolve_if_abandoned(keyspace, &key, record, now, abandoned);
            }
            match Dead::of(record, now) {
                Dead::Since(at) => counts.entry(leaf).or_default().add(keyspace, record, at),
                Dead::No { expires_at: Some(at) } => {
                    let first = expiries.entry(leaf).or_insert(at);
                    *first = at.min(*first);
                }
                Dead::No { expires_at: None } => {}
            }
        };
        replica.visit_dead(tree.partition, run, &family.keyspaces, now, visit).await?;
        for (leaf, at) in expiries {
            replica.deletions().note_leaf(tree.partition, leaf, at);
        }
        Ok(counts)
    }

    /// Resolves the transaction of a lock, a confirmed claim or an unfinished decision, unless it has only just begun, or backups still need its keys.
    fn resolve_if_abandoned(
        &self,
        keyspace: KeyspaceId,
        stored: &[u8],
        record: &Record,
        now: WallTime,
        later: &mut Abandoned,
    ) {
        let key = StoredKey::key_in(stored).unwrap_or_default();
        let winner =
            || Some(Holder::new(Lock::new(transaction_of(key)?, record.verdict()?.attempt), None));
        let Some((holder, sweeper)) =
            record.holder_or_claimer().or_else(winner).zip(self.inner.key_sweeper.get())
        else {
            return;
        };
        let age = Duration::from_micros(holder.lock.attempt.time.0.abs_diff(now.as_micros()));
        let kept = record.verdict().map_or(Duration::ZERO, |verdict| verdict.time_for_readers());
        if age < ABANDONED_AFTER + kept || seeded_bug(Mutant::LocksNotSwept) {
            return;
        }
        if kept.is_zero() {
            sweeper.resolve(
                keyspace,
                holder,
                record.holder_or_claimer().map(|_| Bytes::copy_from_slice(key)),
            );
        } else if later.len() < ABANDONED_MAX {
            later.push((keyspace, holder));
        }
    }

    /// Finds the keys of `keyspaces` in a run of leaves that have cells to purge under `frontier`.
    pub(super) async fn purgeable(
        &self,
        keyspaces: &Arc<BTreeSet<KeyspaceId>>,
        (tree, run): (MerkleTreeId, RangeInclusive<Leaf>),
        frontier: &PurgeFrontier,
    ) -> Result<Purgeable, ReplicaError> {
        let mut found = Purgeable::default();
        let cutoff = WallTime::from_micros(frontier.timestamp().0);
        let databases = BTreeSet::from_iter(
            self.deps().cluster.view().topology.databases().map(|database| database.keyspace),
        );
        let visit = |key: Bytes, record: &Record| {
            if frontier.trim(&mut record.clone(), None) != Trimmed::Nothing {
                let is_in_database =
                    StoredKey::keyspace_in(&key).is_some_and(|id| databases.contains(&id));
                found.has_typed |= (is_in_database || record.is_typed())
                    && record.conflict() == Conflict::Siblings;
                found.keys.push(key);
            } else if record.is_mergeable() && record.needs_sweep(cutoff) {
                found.has_typed = true;
                found.undeleted.extend(StoredKey::parse(key));
            }
        };
        self.deps().replica.visit_dead(tree.partition, run, keyspaces, cutoff, visit).await?;
        Ok(found)
    }

    /// The keyspaces that have deleted or expired records in `partitions`. Only they need a frontier.
    pub(super) fn dead_keyspaces(
        &self,
        family: &Family,
        partitions: &[Partition],
    ) -> Arc<BTreeSet<KeyspaceId>> {
        let trees = partitions.iter().filter_map(|partition| family.tree(*partition));
        let counted = trees.flat_map(|tree| self.ledger(family).dead(&tree).keyspaces);
        // Skip keyspaces whose replicas or retention have changed since the count, because this round does not repair them.
        Arc::new(counted.filter(|id| family.keyspaces.contains(id)).collect())
    }
}
