//! Tombstone counting: finds the deleted and expired records of a partition.
//!
//! A Merkle leaf is scanned after a deletion in it, or when its earliest TTL expires. The scan reads all records of the leaf, and
//! covers adjacent leaves in one pass. Apart from the recount after a sweep, a partition is counted at most twice per
//! `purge_after`, so that constant writes do not cause constant scans.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::purge::{Dead, PurgeFrontier, Trimmed};
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use bytes::Bytes;

use super::ledger::DeadCount;
use super::{Family, Purge};
use crate::cluster::state::View;
use crate::healing::repair::{MerkleTreeId, runs_of, tokens_of};
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{ReplicaError, StoredKey};

/// Bytes of records read at once.
const PAGE_BYTES: usize = 256 * 1_024;

/// The keys of records with purgeable cells.
#[derive(Default)]
pub(super) struct Purgeable {
    pub(super) keys: Vec<Bytes>,
    /// Whether one of them has typed siblings, or may get one from a Redis command in flight.
    pub(super) has_typed: bool,
}

impl Purge {
    /// Counts the dead records of `tree`, if a count is due.
    pub(super) async fn count_if_due(&self, view: &View, family: &Family, tree: MerkleTreeId) {
        let now = self.deps().env.mono();
        let pause = self.inner.pacing.after / 2;
        let pending = self.ledger(family).take_pending(&tree, now, pause);
        if pending.is_empty() {
            return;
        }
        let mut counts = BTreeMap::new();
        let pending: Vec<Leaf> = pending.into_iter().collect();
        for run in runs_of(&pending) {
            match self.count(family, tree, run.clone()).await {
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

    /// Counts the dead records in a run of leaves. The result has an entry for every leaf.
    async fn count(
        &self,
        family: &Family,
        tree: MerkleTreeId,
        run: RangeInclusive<Leaf>,
    ) -> Result<BTreeMap<Leaf, DeadCount>, ReplicaError> {
        let replica = &self.deps().replica;
        let (now, partitions) = (self.deps().env.wall(), replica.partitions());
        let leaves = Leaf::all().filter(|leaf| run.contains(leaf));
        let mut counts: BTreeMap<Leaf, DeadCount> =
            leaves.map(|leaf| (leaf, DeadCount::default())).collect();
        let mut expiries = BTreeMap::<Leaf, WallTime>::new();
        self.walk(family, tree, run, |key, record| {
            let Some(token) = StoredKey::head(&key) else { return };
            let leaf = Leaf::of(token, partitions);
            match Dead::of(record, now) {
                Dead::Since(at) => counts.entry(leaf).or_default().add(record, at),
                Dead::No { expires_at: Some(at) } => {
                    let first = expiries.entry(leaf).or_insert(at);
                    *first = at.min(*first);
                }
                Dead::No { expires_at: None } => {}
            }
        })
        .await?;
        for (leaf, at) in expiries {
            replica.deletions().note_leaf(tree.partition, leaf, at);
        }
        Ok(counts)
    }

    /// Finds the keys in a run of leaves that have cells to purge under `frontier`.
    pub(super) async fn purgeable(
        &self,
        family: &Family,
        (tree, run): (MerkleTreeId, RangeInclusive<Leaf>),
        frontier: &PurgeFrontier,
    ) -> Result<Purgeable, ReplicaError> {
        let mut found = Purgeable::default();
        let databases = BTreeSet::from_iter(
            self.deps().cluster.view().topology.databases().map(|database| database.keyspace),
        );
        self.walk(family, tree, run, |key, record| {
            if frontier.trim(&mut record.clone(), None) != Trimmed::Nothing {
                let is_in_database =
                    StoredKey::keyspace_in(&key).is_some_and(|id| databases.contains(&id));
                found.has_typed |= (is_in_database || record.is_typed())
                    && record.conflict() == Conflict::Siblings;
                found.keys.push(key);
            }
        })
        .await?;
        Ok(found)
    }

    /// Reads every record of a run of leaves.
    async fn walk(
        &self,
        family: &Family,
        tree: MerkleTreeId,
        run: RangeInclusive<Leaf>,
        mut visit: impl FnMut(Bytes, &Record),
    ) -> Result<(), ReplicaError> {
        let (env, replica) = (&self.deps().env, &self.deps().replica);
        let range = tokens_of(replica.partitions(), tree.partition, run);
        let Some(range) = range else { return Ok(()) };
        let mut after: Option<Bytes> = None;
        loop {
            let began = env.mono();
            let (reader, from) = (replica.clone(), after.clone());
            let page = env.background(move || reader.records(range, from.as_deref(), PAGE_BYTES));
            let (records, more) = page.await?;
            after = records.last().map(|(key, _)| key.clone());
            for (key, record) in records {
                let keyspace = StoredKey::keyspace_in(&key);
                if keyspace.is_some_and(|keyspace| family.keyspaces.contains(&keyspace)) {
                    visit(key, &record);
                }
            }
            replica.pace(WorkClass::Cleanup, began).await;
            if !more {
                return Ok(());
            }
        }
    }
}
