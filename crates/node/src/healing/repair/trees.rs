//! The Merkle trees of this node's partitions, updated lazily on access.
//!
//! 1. Writes mark leaves (`replica::DirtyLeaves`). A task that wants a tree takes the marks of its partition and hashes those
//!    leaves again, from keys and digests; values are not read.
//! 2. One scan covers all keyspaces in nearby leaves. Each key is added to the tree of its placement group.
//! 3. A leaf is rehashed if some of its keys move to another tree: their keyspace has changed its replicas, or was not known
//!    when they were hashed. Other changes of keyspaces rehash nothing.
//!
//! Trees are kept in memory: 3 KiB per partition and non-empty placement group. A restart hashes everything once.
//!
//! Invariant: a tree is returned only if every leaf of it was hashed after its last mark was taken; an error puts the
//! marks back.

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::{LEAVES, Leaf, LeafHasher, PlacementGroup, Tree};
use atoll_protocol::token::{Partition, Token};
use parking_lot::Mutex;

use super::ranges::tokens_of;
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{LeafSet, Replica, ReplicaError, StoredKey};

/// Key bytes per scan page: a few thousand keys, or a few milliseconds.
const PAGE_BYTES: usize = 256 * 1_024;

/// The largest gap between two dirty leaves that a single scan spans, counted as the leaves in between plus their keys. Skipping
/// those keys costs less than a new scan, which would decompress the same table blocks again.
const GAP_MAX: u64 = 16;

/// The trees of all partitions.
pub(super) struct Trees {
    partitions: Box<[Mutex<PartitionTrees>]>,
}

#[derive(Default)]
struct PartitionTrees {
    /// [`View::sets_digest`] for which `groups` was last checked; `None` before the first update.
    keyspaces: Option<u64>,
    /// The keyspaces of the hashed keys, with their groups and leaves. An unknown keyspace has no group, and its keys are in no tree.
    groups: VecMap<KeyspaceId, (Option<PlacementGroup>, LeafSet)>,
    by_sets: VecMap<PlacementGroup, Tree>,
    /// The number of keys in each leaf of these trees.
    counts: VecMap<PlacementGroup, Box<[u32; LEAVES]>>,
}

impl Trees {
    /// Creates empty state for `count` partitions.
    pub(super) fn new(count: u32) -> Self {
        Self { partitions: (0..count).map(|_| Mutex::default()).collect() }
    }

    /// The up-to-date tree of `partition` for `group`; `None` if there is no such partition. Blocks on disk.
    ///
    /// # Errors
    /// The replica's error if a leaf cannot be read.
    pub(super) fn tree(
        &self,
        (view, replica): (&View, &Replica),
        group: PlacementGroup,
        partition: Partition,
    ) -> Option<Result<Tree, ReplicaError>> {
        // Hold the lock during the disk reads, so that concurrent callers hash a tree only once.
        let mut trees = self.partitions.get(partition.0 as usize)?.lock();
        let wants = |keyspace| view.replica_sets_by_id(keyspace) == Some(group);
        // A quarantine may begin or end during the update.
        let check = || replica.check_quarantine(&wants, partition);
        let updated =
            check().and_then(|()| trees.update((view, replica), partition)).and_then(|()| check());
        Some(updated.map(|()| trees.by_sets.get(&group).cloned().unwrap_or_default()))
    }

    /// The number of keys in each leaf, as of the last [`tree`](Self::tree).
    pub(super) fn key_counts(&self, group: PlacementGroup, partition: Partition) -> [u32; LEAVES] {
        self.partitions
            .get(partition.0 as usize)
            .and_then(|trees| trees.lock().counts.get(&group).map(|counts| **counts))
            .unwrap_or([0; LEAVES])
    }

    /// Updates the trees of `partition`, and checks them against a full rebuild. Blocks on disk.
    ///
    /// A write that is readable but has not yet marked its leaf causes a false mismatch, so retry after a delay.
    ///
    /// # Errors
    /// The replica's error if a leaf cannot be read.
    pub(super) fn verify(
        &self,
        (view, replica): (&View, &Replica),
        partition: Partition,
    ) -> Result<TreeCheck, ReplicaError> {
        let Some(slot) = self.partitions.get(partition.0 as usize) else {
            return Ok(TreeCheck::Match);
        };
        let mut trees = slot.lock();
        trees.update((view, replica), partition)?;
        let mut fresh = PartitionTrees::default();
        let leaves: Vec<Leaf> = Leaf::all().collect();
        fresh.hash((view, replica), partition, &leaves)?;
        if replica.marks().has_any(partition) {
            return Ok(TreeCheck::Written);
        }
        // An empty tree is equivalent to a missing one.
        trees.by_sets.retain(|_, tree| tree.root() != 0);
        if trees.by_sets == fresh.by_sets {
            return Ok(TreeCheck::Match);
        }
        Ok(TreeCheck::Mismatch)
    }
}

/// The result of verifying a partition's trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TreeCheck {
    /// The trees match the stored data.
    Match,
    /// The trees differ from the stored data.
    Mismatch,
    /// Inconclusive: the partition was written during the check.
    Written,
}

impl PartitionTrees {
    /// Brings the trees up to date.
    fn update(
        &mut self,
        (view, replica): (&View, &Replica),
        partition: Partition,
    ) -> Result<(), ReplicaError> {
        let keyspaces = Some(view.sets_digest());
        let before = std::mem::replace(&mut self.keyspaces, keyspaces);
        if before.is_none() {
            replica.marks().mark_all(partition);
        }
        let mut marked: Vec<Leaf> = replica.marks().take(partition);
        if before != keyspaces {
            self.add_regrouped(view, &mut marked);
        }
        let hashed = self.hash((view, replica), partition, &marked);
        if before != keyspaces {
            self.counts.retain(|_, counts| counts.iter().any(|keys| *keys > 0));
            self.by_sets.retain(|group, _| self.counts.contains_key(group));
        }
        if hashed.is_err() {
            replica.marks().mark_all(partition);
        }
        hashed
    }

    /// Adds to the ascending `marked` the leaves with keys that belong to another tree in `view`.
    fn add_regrouped(&mut self, view: &View, marked: &mut Vec<Leaf>) {
        self.groups.retain(|keyspace, (group, leaves)| {
            let is_regrouped = view.replica_sets_by_id(*keyspace) != *group
                && (group.is_some() || !seeded_bug(Mutant::EarlyRecordsNotHashed));
            if is_regrouped {
                marked.extend(leaves.iter());
            }
            !is_regrouped
        });
        sort::ascending(marked);
        marked.dedup();
    }

    /// The group of a key that is being hashed into `leaf`.
    fn group_of(&mut self, view: &View, stored: &[u8], leaf: Leaf) -> Option<PlacementGroup> {
        let keyspace = StoredKey::keyspace_in(stored)?;
        let first = || (view.replica_sets_by_id(keyspace), LeafSet::default());
        let (group, leaves) = self.groups.entry(keyspace).or_insert_with(first);
        leaves.insert(leaf);
        *group
    }

    fn set(&mut self, group: PlacementGroup, leaf: Leaf, hash: u64, keys: u32) {
        self.by_sets.entry(group).or_default().set(leaf, hash);
        let counts = self.counts.entry(group).or_insert_with(|| Box::new([0; LEAVES]));
        if let Some(count) = counts.get_mut(usize::from(leaf.0)) {
            *count = keys;
        }
    }

    /// Splits the ascending `leaves` into the groups that one scan covers.
    fn scans<'a>(&self, leaves: &'a [Leaf]) -> Vec<&'a [Leaf]> {
        let are_near = |left: &Leaf, right: &Leaf| {
            let gap = usize::from(left.0) + 1..usize::from(right.0);
            let counts = self.counts.values().filter_map(|counts| counts.get(gap.clone()));
            let keys: u64 = counts.flatten().copied().map(u64::from).sum();
            gap.len() as u64 + keys <= GAP_MAX
        };
        leaves.chunk_by(are_near).collect()
    }

    /// Hashes the ascending `leaves` of all trees again.
    fn hash(
        &mut self,
        (view, replica): (&View, &Replica),
        partition: Partition,
        leaves: &[Leaf],
    ) -> Result<(), ReplicaError> {
        for group in self.by_sets.keys().copied().collect::<Vec<_>>() {
            leaves.iter().for_each(|leaf| self.set(group, *leaf, 0, 0));
        }
        let partitions = replica.partitions();
        for marked in self.scans(leaves) {
            let span = marked.first().zip(marked.last()).map(|(first, last)| *first..=*last);
            let Some(range) = span.and_then(|span| tokens_of(partitions, partition, span)) else {
                continue;
            };
            let mut leaf = OpenLeaf::default();
            let mut after = None;
            loop {
                // `Trees::tree` withholds the trees of quarantined keyspaces.
                let (page, more) =
                    replica.holdings(&|_| false, range, after.as_deref(), PAGE_BYTES)?;
                for holding in &page {
                    let token = StoredKey::head(&holding.key).unwrap_or(Token(0));
                    let found = Leaf::of(token, partitions);
                    if leaf.leaf != Some(found) && marked.binary_search(&found).is_err() {
                        continue;
                    }
                    let Some(group) = self.group_of(view, &holding.key, found) else { continue };
                    leaf.enter(found, self);
                    let (hasher, count) = leaf.hashers.entry(group).or_default();
                    hasher.add(&holding.key, holding.digest);
                    *count = count.saturating_add(1);
                }
                after = page.last().map(|last| last.key.to_vec());
                if !more {
                    break;
                }
            }
            leaf.close(self);
        }
        Ok(())
    }
}

/// The leaf whose keys are being hashed.
#[derive(Default)]
struct OpenLeaf {
    leaf: Option<Leaf>,
    hashers: VecMap<PlacementGroup, (LeafHasher, u32)>,
}

impl OpenLeaf {
    /// Finishes the current leaf and starts `leaf`, unless they are the same.
    fn enter(&mut self, leaf: Leaf, trees: &mut PartitionTrees) {
        if self.leaf != Some(leaf) {
            self.close(trees);
            self.leaf = Some(leaf);
        }
    }

    fn close(&mut self, trees: &mut PartitionTrees) {
        let Some(leaf) = self.leaf.take() else { return };
        for (group, (hasher, count)) in std::mem::take(&mut self.hashers) {
            trees.set(group, leaf, hasher.finish(), count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use std::sync::Arc;

    use atoll_protocol::ids::Incarnation;
    use atoll_protocol::keyspace::{Conflict, Keyspace, KeyspaceMap};
    use atoll_protocol::record::Record;
    use atoll_protocol::topology::{Addresses, TopologyFile};
    use atoll_storage::{Batch, Engine, Options, RealDisk};

    use super::*;
    use crate::runtime::env::RealEnv;
    use crate::runtime::tasks::Tasks;
    use crate::store::replica::{JoinRecords, ReplicaStart};

    fn empty_replica(folder: &tempfile::TempDir) -> (View, Arc<Engine>, Replica) {
        let text = include_str!("../../../../../topology/single-dc.toml");
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let view = View::new(Arc::new(topology.clone()), KeyspaceMap::new(&topology));
        let disk = Arc::new(RealDisk::new(folder.path()));
        let engine =
            Arc::new(Engine::open(disk, Options::default(), Arc::new(JoinRecords)).unwrap());
        let (env, partitions) = (RealEnv::create(), topology.partitions());
        let life = ReplicaStart {
            incarnation: Incarnation(1),
            minted: BTreeMap::new(),
            frontiers: Vec::new(),
        };
        let tasks = Tasks::new(env.clone());
        let replica = Replica::start(env, &tasks, engine.clone(), partitions, life);
        (view, engine, replica)
    }

    fn write_unmarked(engine: &Engine, key: &StoredKey) {
        let mut batch = Batch::new();
        batch.put(key.as_bytes(), &Record::empty(Conflict::Siblings).encode());
        engine.write(batch).unwrap();
    }

    #[tokio::test]
    async fn nearby_leaves_share_a_scan_unless_many_keys_lie_between_them() {
        let folder = tempfile::TempDir::new().unwrap();
        let (view, ..) = empty_replica(&folder);
        let group = view.replica_sets_by_id(KeyspaceId(1)).unwrap();
        let mut trees = PartitionTrees::default();
        trees.set(group, Leaf(3), 1, 5);
        trees.set(group, Leaf(10), 1, 100);
        let leaves = [0, 1, 9, 11, 20, 255].map(Leaf);
        assert_eq!(trees.scans(&leaves), [&leaves[..3], &leaves[3..5], &leaves[5..]]);
    }

    #[tokio::test]
    async fn a_new_keyspace_rehashes_only_partitions_that_already_have_its_keys() {
        let folder = tempfile::TempDir::new().unwrap();
        let (before, engine, replica) = empty_replica(&folder);
        let mut keyspace = Keyspace::default_for(&before.topology);
        (keyspace.name, keyspace.id) = ("new".parse().unwrap(), KeyspaceId(2));
        let mut keyspaces = before.keyspaces.clone();
        keyspaces.insert_new(keyspace).unwrap();
        let after = View::new(before.topology.clone(), keyspaces);
        let trees = Trees::new(replica.partitions().count());
        let group = before.replica_sets_by_id(KeyspaceId(1)).unwrap();
        let root = |view, key: &StoredKey| {
            let tree = trees.tree((view, &replica), group, key.partition(replica.partitions()));
            tree.unwrap().unwrap().root()
        };
        let [old, early] = [1, 2].map(|id| StoredKey::new(KeyspaceId(id), b"key"));
        write_unmarked(&engine, &early);
        assert_eq!([root(&before, &old), root(&before, &early)], [0, 0]);
        write_unmarked(&engine, &old);
        assert_eq!(root(&after, &old), 0, "a rehash would have found the key");
        assert_ne!(root(&after, &early), 0);
    }

    #[tokio::test]
    async fn a_write_that_marked_nothing_makes_a_wrong_tree() {
        let folder = tempfile::TempDir::new().unwrap();
        let (view, engine, replica) = empty_replica(&folder);
        let partitions = replica.partitions();
        let (trees, eyes) = (Trees::new(partitions.count()), (&view, &replica));
        let key = StoredKey::new(KeyspaceId(1), b"key");
        let partition = key.partition(partitions);
        assert_eq!(trees.verify(eyes, partition).unwrap(), TreeCheck::Match);

        write_unmarked(&engine, &key);
        assert_eq!(trees.verify(eyes, partition).unwrap(), TreeCheck::Mismatch);
        assert_eq!(trees.verify(eyes, partition).unwrap(), TreeCheck::Mismatch, "it stays so");
        replica.marks().mark(key.token());
        let group = view.replica_sets_by_id(KeyspaceId(1)).unwrap();
        let tree = trees.tree(eyes, group, partition).unwrap().unwrap();
        assert_ne!(tree.root(), 0);
        assert_eq!(trees.verify(eyes, partition).unwrap(), TreeCheck::Match);
    }
}
