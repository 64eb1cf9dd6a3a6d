//! The current and future owners of each partition, recorded once placement has changed.
//!
//! 1. While the initial placement applies, nothing is recorded: every node computes the owners from the topology (`tables.rs`).
//! 2. The first edit that changes placement records the current owners for every agreed table (`agreed`), and a [`Move`] for
//!    each affected partition.
//! 3. A partition is *copied* to its new owners, which do not count toward quorums yet. It then becomes *joint*: a request must
//!    meet its consistency level among both the old and the new owners. Finally it is *settled*: only the new owners count. Until
//!    then the move can be rolled back.
//!
//! Invariants
//! - A move replaces owners one for one ([`Handover`]), so that a partition keeps its number of replicas.
//! - An edit of a joint partition names the epoch in which it became joint, so edits for an earlier attempt are ignored.

mod encoding;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::Topology;
use crate::collections::VecMap;
use crate::ids::{DcIndex, Epoch, NodeIndex};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::placement::{Handing, Table, assign, reassign, replan};
use crate::token::Partition;

/// A partition in one datacenter.
pub type DcPartition = (DcIndex, Partition);

/// The replacement of one owner by another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handover {
    /// The old owner.
    pub from: NodeIndex,
    /// The new owner.
    pub to: NodeIndex,
}

/// A pending change of a partition's owners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Move {
    /// The new owners, for each replication factor at which they differ from the current ones.
    pub(super) rows: VecMap<u8, Vec<NodeIndex>>,
    /// The epoch in which the joint phase began; `None` while data is being copied.
    pub(super) joint: Option<Epoch>,
}

impl Move {
    /// The epoch from which quorums include both the old and the new owners; `None` while the data is still being copied.
    pub fn joint(&self) -> Option<Epoch> {
        self.joint
    }
}

/// The recorded owners and the pending moves.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Owners {
    /// The current owners of all partitions, with one table per datacenter and replication factor.
    pub(super) tables: VecMap<(DcIndex, u8), Arc<Table>>,
    pub(super) moves: BTreeMap<DcPartition, Move>,
    /// Permanently lost owners. Their successors must copy from the remaining replicas.
    pub(super) lost: BTreeSet<NodeIndex>,
    /// For each partition that replaced a lost owner, the oldest epoch in which an acceptable request can have been planned. An
    /// older put may have counted the lost owner, and be missing from the other replicas.
    pub(super) floors: BTreeMap<DcPartition, Epoch>,
    /// All current and future owners, derived from `tables` and `moves`.
    holders: BTreeSet<NodeIndex>,
}

/// Prints only counts, because a table lists thousands of partitions.
impl fmt::Debug for Owners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tables, {} moves", self.tables.len(), self.moves.len())
    }
}

impl Owners {
    pub(super) fn new(
        tables: VecMap<(DcIndex, u8), Arc<Table>>,
        moves: BTreeMap<DcPartition, Move>,
        lost: BTreeSet<NodeIndex>,
        floors: BTreeMap<DcPartition, Epoch>,
    ) -> Self {
        let mut owners = Self { tables, moves, lost, floors, holders: BTreeSet::new() };
        owners.update_holders();
        owners
    }

    /// Whether no owners are recorded.
    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    fn update_holders(&mut self) {
        let current = self.tables.values().flat_map(|table| table.nodes());
        let next = self.moves.values().flat_map(|next| next.rows.values().flatten().copied());
        let mut is_holder = Vec::new();
        for index in current.chain(next).map(|node| usize::from(node.0)) {
            match is_holder.get_mut(index) {
                Some(slot) => *slot = true,
                None => is_holder.extend((is_holder.len()..=index).map(|at| at == index)),
            }
        }
        let nodes = (0..=u16::MAX).map(NodeIndex).zip(is_holder);
        self.holders = nodes.filter_map(|(node, holds)| holds.then_some(node)).collect();
        self.lost.retain(|node| self.holders.contains(node));
    }

    /// Pairs each owner that leaves a partition with its replacement, at one replication factor.
    fn handovers(&self, place: DcPartition, factor: u8, next: &Move) -> Vec<Handover> {
        let (dc, partition) = place;
        let row = self.tables.get(&(dc, factor)).map_or(&[][..], |table| table.row(partition));
        let Some(next) = next.rows.get(&factor) else { return Vec::new() };
        assert_eq!(row.len(), next.len(), "owners are replaced one for one");
        let leaving = row.iter().filter(|node| !next.contains(node));
        let coming = next.iter().filter(|node| !row.contains(node));
        debug_assert_eq!(leaving.clone().count(), coming.clone().count());
        leaving.zip(coming).map(|(&from, &to)| Handover { from, to }).collect()
    }

    fn replaces_lost(&self, place: DcPartition) -> bool {
        let Some(next) = self.moves.get(&place) else { return false };
        let mut handovers =
            next.rows.keys().flat_map(|&factor| self.handovers(place, factor, next));
        handovers.any(|handover| self.lost.contains(&handover.from))
    }

    /// Plans the moves in `dc` from the placement of `before` to a placement on the nodes of `after`.
    fn plan(&mut self, before: &Topology, after: &Topology, dc: DcIndex, handing: Handing) {
        let (old, new) = (before.candidates(dc), after.candidates(dc));
        let most =
            |count: usize| u8::try_from(count).unwrap_or(u8::MAX).min(REPLICATION_FACTOR_MAX);
        self.moves.retain(|(move_dc, _), _| *move_dc != dc);
        let kept = if after.is_shrinking(dc) { REPLICATION_FACTOR_MAX } else { most(new.len()) };
        self.tables.retain(|(table_dc, factor), _| *table_dc != dc || *factor <= kept);
        for factor in (1..=kept).filter(|factor| after.is_agreed((dc, *factor))) {
            if factor > most(old.len()) && !self.tables.contains_key(&(dc, factor)) {
                continue;
            }
            let partitions = before.partitions;
            let table = self
                .tables
                .entry((dc, factor))
                .or_insert_with(|| Arc::new(assign(&old, partitions, factor, None)));
            if factor > most(new.len()) {
                continue;
            }
            let wanted = match after.agreed {
                Some(_) => replan(&new, factor, table),
                None => reassign(&new, factor, table, handing),
            };
            for partition in partitions.iter() {
                let (row, next) = (table.row(partition), wanted.row(partition));
                if row == next {
                    continue;
                }
                if next.iter().all(|node| row.contains(node)) {
                    // Only the order of the owners changes, which moves no data, so apply it immediately.
                    Arc::make_mut(table).set_row(partition, next);
                    continue;
                }
                let planned = self.moves.entry((dc, partition)).or_default();
                planned.rows.insert(factor, next.to_vec());
            }
        }
    }
}

impl Topology {
    /// Whether placement may differ from the one computed from the nodes and keyspace definitions alone.
    pub fn has_moved(&self) -> bool {
        !self.owners.is_empty() || self.has_changed_factors() || self.has_erased()
    }

    /// The recorded owners of `dc` at a replication factor, if any.
    pub(super) fn owners(&self, dc: DcIndex, factor: u8) -> Option<&Arc<Table>> {
        self.owners.tables.get(&(dc, factor))
    }

    /// All pending moves.
    pub fn moves(&self) -> impl ExactSizeIterator<Item = (DcPartition, &Move)> {
        self.owners.moves.iter().map(|(place, next)| (*place, next))
    }

    /// Whether `partition` is moving in any datacenter, or any keyspace has a pending replication change.
    pub fn is_moving(&self, partition: Partition) -> bool {
        self.factor_changes().next().is_some()
            || self.dc_indices().any(|dc| self.owners.moves.contains_key(&(dc, partition)))
    }

    /// The pending move of `place`, if any.
    pub fn move_of(&self, place: DcPartition) -> Option<&Move> {
        self.owners.moves.get(&place)
    }

    /// The pending owner replacements of the partition `place`, for keyspaces with this replication factor.
    pub fn handovers(&self, place: DcPartition, factor: u8) -> Vec<Handover> {
        match self.owners.moves.get(&place) {
            Some(next) => self.owners.handovers(place, factor, next),
            None => Vec::new(),
        }
    }

    /// Like `handovers`, but empty unless the move is in its joint phase.
    pub fn joint_handovers(&self, place: DcPartition, factor: u8) -> Vec<Handover> {
        match self.move_of(place).and_then(Move::joint) {
            Some(_) => self.handovers(place, factor),
            None => Vec::new(),
        }
    }

    /// Whether the owner at `index` was declared permanently lost.
    pub fn is_lost(&self, index: NodeIndex) -> bool {
        self.owners.lost.contains(&index)
    }

    /// Whether the move of `place` replaces a lost owner. If so, the successor copies from the owners in all datacenters.
    pub fn replaces_lost(&self, place: DcPartition) -> bool {
        self.owners.replaces_lost(place)
    }

    /// Marks an owner as permanently lost.
    pub(super) fn lose(&mut self, index: NodeIndex) {
        Arc::make_mut(&mut self.owners).lost.insert(index);
    }

    /// Drops the tables of `dc` whose replication factor exceeds its number of nodes with a nonzero capacity.
    pub(super) fn drop_oversized_tables(&mut self, dc: DcIndex) {
        let nodes = self.candidates(dc).len();
        let owners = Arc::make_mut(&mut self.owners);
        owners
            .tables
            .retain(|(table_dc, factor), _| *table_dc != dc || usize::from(*factor) <= nodes);
        owners.update_holders();
    }

    /// Drops the placement tables that the topology no longer maintains, and their planned owners in pending moves. An affected
    /// move returns to the copy phase, because other nodes may now be responsible for it.
    pub(super) fn drop_unagreed_tables(&mut self) {
        let mut owners = self.owners.as_ref().clone();
        owners.tables.retain(|table, _| self.is_agreed(*table));
        owners.moves.retain(|(dc, _), next| {
            let rows = next.rows.len();
            next.rows.retain(|factor, _| self.is_agreed((*dc, *factor)));
            next.joint = next.joint.filter(|_| next.rows.len() == rows);
            !next.rows.is_empty()
        });
        // Update the holders only if a table was dropped. The update clears the lost mark of nodes without recorded partitions,
        // and a node that this same change declares lost may have none recorded yet.
        if owners.tables.len() < self.owners.tables.len() {
            owners.update_holders();
            self.owners = Arc::new(owners);
        }
    }

    /// Clears an owner's lost mark.
    pub(super) fn clear_lost(&mut self, index: NodeIndex) {
        if self.is_lost(index) {
            Arc::make_mut(&mut self.owners).lost.remove(&index);
        }
    }

    /// All current and future owners of `place`, at any replication factor.
    pub fn owners_of(&self, place: DcPartition) -> BTreeSet<NodeIndex> {
        let (dc, partition) = place;
        let tables = self.owners.tables.iter().filter(|((table_dc, _), _)| *table_dc == dc);
        let present = tables.flat_map(|(_, table)| table.row(partition)).copied();
        present.chain(self.newcomers(place)).collect()
    }

    /// The nodes that are becoming owners of `place`, at any replication factor.
    pub fn newcomers(&self, place: DcPartition) -> BTreeSet<NodeIndex> {
        let Some(next) = self.owners.moves.get(&place) else { return BTreeSet::new() };
        let factors = next.rows.keys();
        factors
            .flat_map(|&factor| self.handovers(place, factor))
            .map(|handover| handover.to)
            .collect()
    }

    /// Whether `node` may execute a request for `place` that was planned in the epoch `planned`, for a keyspace with this
    /// replication factor. `sealed` is set if the node is handing the partition over, and has promised to reject requests planned
    /// before that epoch.
    ///
    /// The coordinator's topology may be stale, but its quorum must be valid among the current owners:
    /// - a new owner serves only coordinators that know that the partition is joint;
    /// - an old owner that has completed its handover serves only coordinators that also contact the new owner.
    pub fn admits(
        &self,
        node: NodeIndex,
        (place, factor): (DcPartition, u8),
        planned: Epoch,
        sealed: Option<Epoch>,
    ) -> bool {
        // Trust a coordinator with a newer topology. If nothing has ever moved, all epochs have the same owners.
        if self.owners.is_empty() || planned > self.epoch || seeded_bug(Mutant::StalePlanAccepted) {
            return true;
        }
        debug_assert!(sealed.is_none_or(|since| since <= self.epoch), "a seal names a known epoch");
        // Check the minimum epochs of all datacenters, because a cluster-wide quorum may have counted a lost owner in any of
        // them.
        let mut floors = self.dc_indices().filter_map(|dc| self.owners.floors.get(&(dc, place.1)));
        if floors.any(|floor| planned < *floor) {
            return false;
        }
        let is_owner = match self.owners(place.0, factor) {
            Some(table) => table.row(place.1).contains(&node),
            // No recorded table: the keyspace was created after the last placement change.
            None => return true,
        };
        let joint = self.move_of(place).and_then(Move::joint);
        match joint {
            Some(since) if planned >= since => {
                is_owner || self.handovers(place, factor).iter().any(|handover| handover.to == node)
            }
            Some(since) => is_owner && sealed != Some(since),
            None => is_owner || sealed.is_some_and(|since| planned >= since),
        }
    }

    /// Whether `node` has handed `place` over at this replication factor, so that writes it accepts now would not reach the new
    /// owner. `sealed` is as for [`admits`](Self::admits).
    pub fn has_handed_over(
        &self,
        node: NodeIndex,
        (place, factor): (DcPartition, u8),
        sealed: Option<Epoch>,
    ) -> bool {
        let Some(table) = self.owners(place.0, factor) else { return false };
        if !table.row(place.1).contains(&node) {
            return !self.handovers(place, factor).iter().any(|handover| handover.to == node);
        }
        let joint = self.move_of(place).and_then(Move::joint);
        let leaves = self.handovers(place, factor).iter().any(|handover| handover.from == node);
        leaves && joint.is_some() && joint == sealed
    }

    /// Whether the node at `index` is a recorded current or future owner of any partition.
    pub(super) fn owns(&self, index: NodeIndex) -> bool {
        self.owners.holders.contains(&index)
    }

    /// Replans the moves of every datacenter whose candidates differ from `before`. Its joint moves return to the copy phase.
    pub(super) fn plan_moves(&mut self, before: &Self, handing: Handing) {
        let changed: Vec<DcIndex> =
            self.dc_indices().filter(|&dc| self.candidates(dc) != before.candidates(dc)).collect();
        if changed.is_empty() {
            // A node without partitions must not stay marked as lost: decoding drops the mark, which would change the digest.
            if !self.owners.lost.is_subset(&self.owners.holders) {
                Arc::make_mut(&mut self.owners).update_holders();
            }
            return;
        }
        self.record_capacities(before);
        let mut owners = self.owners.as_ref().clone();
        for dc in changed {
            owners.plan(before, self, dc, handing);
        }
        owners.update_holders();
        self.owners = Arc::new(owners);
    }

    /// Starts the joint phase of `places`.
    pub(super) fn join_owners(&mut self, places: &[DcPartition]) {
        let epoch = self.epoch;
        assert!(epoch > Epoch(1), "the founding file has no moves");
        // Do nothing while a keyspace has joint quorums, because a request can count at most two replica sets. The edit is
        // retried.
        if self.is_keyspace_joint() {
            return;
        }
        let moves = &mut Arc::make_mut(&mut self.owners).moves;
        for place in places {
            if let Some(next) = moves.get_mut(place) {
                next.joint.get_or_insert(epoch);
            }
        }
    }

    /// Ends the joint phase of these moves, by either switching to the new owners or rolling back to the old ones.
    pub(super) fn end_moves(&mut self, joint: &[(DcPartition, Epoch)], end: MoveEnd) {
        let owners = Arc::make_mut(&mut self.owners);
        for (place, since) in joint {
            let Some(next) = owners.moves.get_mut(place) else { continue };
            if next.joint != Some(*since) {
                continue;
            }
            if end == MoveEnd::TakenBack {
                next.joint = None;
                continue;
            }
            let (dc, partition) = *place;
            let next = next.clone();
            if owners.replaces_lost(*place) {
                owners.floors.insert(*place, *since);
            }
            for (factor, row) in next.rows {
                if let Some(table) = owners.tables.get_mut(&(dc, factor)) {
                    Arc::make_mut(table).set_row(partition, &row);
                }
            }
            owners.moves.remove(place);
        }
        owners.update_holders();
    }
}

/// The outcome of a joint phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveEnd {
    /// The new owners have all the data and take over.
    Settled,
    /// The move returns to the copy phase.
    TakenBack,
}
