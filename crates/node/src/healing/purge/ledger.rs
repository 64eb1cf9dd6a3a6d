//! Purge state of each partition that this node leads: counts of deleted or expired records, the agreed frontier, and what blocks
//! progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet, sort};
use atoll_protocol::ids::{Incarnation, KeyspaceId, Name};
use atoll_protocol::merkle::Leaf;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{OBSTACLES_MAX, PurgeObstacle, TombstonesStatus, cut_reason};

use crate::healing::repair::MerkleTreeId;

/// Statistics of the deleted or expired records in a leaf or partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeadCount {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// The earliest time at which any of these records was deleted or expired.
    pub(super) oldest: Option<WallTime>,
    /// The highest counter of each incarnation in the deleted or expired records.
    pub(super) actors: VecMap<Incarnation, u64>,
    /// The keyspaces of the deleted or expired records.
    pub(super) keyspaces: BTreeSet<KeyspaceId>,
}

impl DeadCount {
    /// Adds a record that is dead since `at`.
    pub(super) fn add(&mut self, keyspace: KeyspaceId, record: &Record, at: WallTime) {
        let (keys, bytes) = (1, record.encoded_len() as u64);
        let (actors, keyspaces) = (record.counters().collect(), BTreeSet::from([keyspace]));
        self.join(&Self { keys, bytes, oldest: Some(at), actors, keyspaces });
    }

    fn join(&mut self, other: &Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.keyspaces.extend(&other.keyspaces);
        self.oldest = self.oldest.into_iter().chain(other.oldest).min();
        for (incarnation, counter) in &other.actors {
            let named = self.actors.entry(*incarnation).or_default();
            *named = (*counter).max(*named);
        }
    }
}

/// The node that blocks a partition's purge, and the reason.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Obstacle {
    pub(super) node: Name,
    pub(super) reason: String,
}

/// A frontier that all owners have stored.
#[derive(Clone, Debug)]
pub(super) struct Agreed {
    pub(super) frontier: PurgeFrontier,
    /// The keyspaces for which the owners have stored the frontier.
    pub(super) keyspaces: Arc<BTreeSet<KeyspaceId>>,
    /// The earliest time at which the tombstones under this frontier may be deleted.
    pub(super) due: MonoTime,
}

#[derive(Debug, Default)]
struct TreeState {
    counted: Option<MonoTime>,
    /// Leaves that need a scan.
    pending: VecSet<Leaf>,
    /// Leaves with deleted or expired records.
    dead: VecMap<Leaf, DeadCount>,
    /// Whether records were purged since the last count, so that `dead` is outdated.
    is_stale: bool,
    agreed: Option<Agreed>,
    obstacle: Option<(Obstacle, MonoTime)>,
}

impl TreeState {
    fn total(&self) -> DeadCount {
        let mut total = DeadCount::default();
        self.dead.values().for_each(|dead| total.join(dead));
        total
    }
}

/// The purge state of the partitions that this node leads.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    states: BTreeMap<MerkleTreeId, TreeState>,
}

impl Ledger {
    /// Queues `leaves` of `tree` for the next count.
    pub(super) fn add_pending(&mut self, tree: MerkleTreeId, leaves: &[Leaf]) {
        if !leaves.is_empty() {
            self.states.entry(tree).or_default().pending.extend(leaves.iter().copied());
        }
    }

    /// Takes the leaves of `tree` to scan now. Returns none within `pause` of the last count, unless the tree was swept since.
    pub(super) fn take_pending(
        &mut self,
        tree: &MerkleTreeId,
        now: MonoTime,
        pause: Duration,
    ) -> VecSet<Leaf> {
        let Some(tree_state) = self.states.get_mut(tree) else { return VecSet::new() };
        let is_early = tree_state.counted.is_some_and(|counted| now.since(counted) < pause);
        if is_early && !tree_state.is_stale {
            return VecSet::new();
        }
        std::mem::take(&mut tree_state.pending)
    }

    /// Forgets the trees that this node does not lead.
    pub(super) fn retain(&mut self, is_led: impl Fn(MerkleTreeId) -> bool) {
        self.states.retain(|tree, _| is_led(*tree));
    }

    /// The trees with purge work left: tombstones to count, a frontier to agree on, or tombstones to delete.
    pub(super) fn unfinished(&self) -> Vec<MerkleTreeId> {
        let unfinished = self.states.iter().filter(|(_, state)| {
            !state.pending.is_empty() || !state.dead.is_empty() || state.agreed.is_some()
        });
        unfinished.map(|(tree, _)| *tree).collect()
    }

    /// The total over all leaves of `tree`.
    pub(super) fn dead(&self, tree: &MerkleTreeId) -> DeadCount {
        self.states.get(tree).map(TreeState::total).unwrap_or_default()
    }

    /// The leaves of `tree` with deleted or expired records.
    pub(super) fn dead_leaves(&self, tree: &MerkleTreeId) -> Vec<Leaf> {
        let tree_state = self.states.get(tree);
        tree_state.into_iter().flat_map(|tree_state| tree_state.dead.keys().copied()).collect()
    }

    /// Updates the counts of the given leaves.
    pub(super) fn note_counts(
        &mut self,
        tree: MerkleTreeId,
        counts: VecMap<Leaf, DeadCount>,
        now: MonoTime,
    ) {
        let tree_state = self.states.entry(tree).or_default();
        for (leaf, dead) in counts {
            match dead.keys {
                0 => drop(tree_state.dead.remove(&leaf)),
                _ => drop(tree_state.dead.insert(leaf, dead)),
            }
        }
        (tree_state.counted, tree_state.is_stale) = (Some(now), false);
        if tree_state.dead.is_empty() && tree_state.pending.is_empty() {
            tree_state.obstacle = None;
        }
    }

    /// Whether `tree` needs a purge round, in which its owners agree on a purge frontier.
    pub(super) fn wants_round(&self, tree: &MerkleTreeId) -> bool {
        let tree_state = self.states.get(tree);
        tree_state.is_some_and(|tree_state| {
            !tree_state.dead.is_empty() && !tree_state.is_stale && tree_state.agreed.is_none()
        })
    }

    /// The agreed frontier of `tree`, if any.
    pub(super) fn agreed(&self, tree: &MerkleTreeId) -> Option<Agreed> {
        self.states.get(tree)?.agreed.clone()
    }

    /// Sets or clears the frontier that all owners have stored.
    pub(super) fn set_agreed(&mut self, tree: MerkleTreeId, agreed: Option<Agreed>) {
        let tree_state = self.states.entry(tree).or_default();
        tree_state.obstacle = None;
        tree_state.agreed = agreed;
    }

    /// Records a completed sweep, and queues its leaves for a recount.
    pub(super) fn note_swept(&mut self, tree: MerkleTreeId, leaves: &[Leaf]) {
        self.set_agreed(tree, None);
        self.add_pending(tree, leaves);
        self.states.entry(tree).or_default().is_stale = true;
    }

    /// Records why `tree` cannot be purged now.
    pub(super) fn block(&mut self, tree: MerkleTreeId, obstacle: Obstacle, now: MonoTime) {
        let tree_state = self.states.entry(tree).or_default();
        let since = match &tree_state.obstacle {
            Some((before, since)) if before.node == obstacle.node => *since,
            _ => now,
        };
        tree_state.obstacle = Some((obstacle, since));
    }

    /// Whether `tree` has leaves that were never counted, which a sweep would miss.
    pub(super) fn is_uncounted(&self, tree: &MerkleTreeId) -> bool {
        self.states
            .get(tree)
            .is_some_and(|state| state.counted.is_none() && !state.pending.is_empty())
    }

    /// Forgets all counts, and returns the leaves that must be counted again.
    pub(super) fn take_leaves(&mut self) -> Vec<(Partition, Leaf)> {
        let leaves = self.states.iter_mut().flat_map(|(tree, state)| {
            let TreeState { dead, pending, agreed, .. } = std::mem::take(state);
            state.agreed = agreed;
            dead.into_keys().chain(pending).map(|leaf| (tree.partition, leaf))
        });
        leaves.collect()
    }
}

/// Summarizes the unpurged records and what blocks their purge. The caller fills in `purge_after` and `purged`.
pub(super) fn status<'a>(
    ledgers: impl Iterator<Item = &'a Ledger> + Clone,
    mono: MonoTime,
    wall: WallTime,
) -> TombstonesStatus {
    let trees = ledgers.flat_map(|ledger| ledger.states.values());
    let mut obstacles = VecMap::<&Obstacle, (u64, MonoTime)>::new();
    for tree_state in trees.clone() {
        let Some((obstacle, since)) = &tree_state.obstacle else { continue };
        let (keys, earliest) = obstacles.entry(obstacle).or_insert((0, *since));
        *keys += tree_state.total().keys;
        *earliest = (*earliest).min(*since);
    }
    let mut obstacles: Vec<PurgeObstacle> = obstacles
        .into_iter()
        .map(|(Obstacle { node, reason }, (keys, earliest))| {
            let since = mono.since(earliest);
            let reason = cut_reason(reason.clone());
            PurgeObstacle { node: node.clone(), reason, keys, since }
        })
        .collect();
    sort::by_key(&mut obstacles, |obstacle| std::cmp::Reverse(obstacle.keys));
    obstacles.truncate(OBSTACLES_MAX);
    let dead = || trees.clone().flat_map(|tree_state| tree_state.dead.values());
    let oldest = dead().filter_map(|dead| dead.oldest).min();
    let age = |at: WallTime| wall.as_micros().saturating_sub(at.as_micros());
    TombstonesStatus {
        purge_after: Duration::ZERO,
        waiting: dead().map(|dead| dead.keys).sum(),
        bytes: dead().map(|dead| dead.bytes).sum(),
        oldest: oldest.map(|at| Duration::from_micros(age(at))),
        purged: 0,
        obstacles,
    }
}
