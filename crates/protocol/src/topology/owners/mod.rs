//! Who holds each partition, once nodes that hold data have come or gone: the owners that count, and those that follow them.
//!
//! 1. As long as the data is where the topology file puts it, there is nothing here: every node computes the owners from the
//!    topology (`tables.rs`).
//! 2. The first edit that changes who is to hold data writes the present owners down, for every replication factor that a
//!    keyspace may have, and what each partition changes to ([`Move`]).
//! 3. A partition is *copied* to its new owners, which count for nothing yet. Then it is *joint*: levels are met among the old
//!    owners and among the new ones. Then it is *settled*: only the new ones count. Until then it can be taken back.
//!
//! Invariants
//! - A move replaces owners one for one ([`Handover`]), so that a row keeps its length.
//! - An edit of a joint partition names the epoch in which it became joint: what was said of an earlier attempt does not count.

mod encoding;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::Topology;
use crate::ids::{DcIndex, Epoch, NodeIndex};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::placement::{Handing, Table, assign, reassign};
use crate::token::Partition;

/// A partition in one datacenter.
pub type DcPartition = (DcIndex, Partition);

/// One owner that follows another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handover {
    /// Who leaves.
    pub from: NodeIndex,
    /// Who comes.
    pub to: NodeIndex,
}

/// How a partition changes its owners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Move {
    /// The next owners by replication factor, where they are others.
    pub(super) rows: BTreeMap<u8, Vec<NodeIndex>>,
    /// Since when levels are met among both; `None` while it is copied.
    pub(super) joint: Option<Epoch>,
}

impl Move {
    /// The epoch in which it became joint; `None` while it is copied.
    pub fn joint(&self) -> Option<Epoch> {
        self.joint
    }
}

/// The owners that were written down, and what changes.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Owners {
    /// By datacenter and replication factor.
    pub(super) tables: BTreeMap<(DcIndex, u8), Arc<Table>>,
    pub(super) moves: BTreeMap<DcPartition, Move>,
    /// Owners that are gone for good: who follows them has to ask the others.
    pub(super) lost: BTreeSet<NodeIndex>,
    /// Partitions that have replaced a lost owner, and the epoch before which no plan counts any more: a put that counted that owner
    /// may be missing at the others.
    pub(super) floors: BTreeMap<DcPartition, Epoch>,
    /// Every node in a row: follows from the others.
    holders: BTreeSet<NodeIndex>,
}

/// In short: a table has thousands of rows.
impl fmt::Debug for Owners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tables, {} moves", self.tables.len(), self.moves.len())
    }
}

impl Owners {
    /// These tables and moves.
    pub(super) fn new(
        tables: BTreeMap<(DcIndex, u8), Arc<Table>>,
        moves: BTreeMap<DcPartition, Move>,
        lost: BTreeSet<NodeIndex>,
        floors: BTreeMap<DcPartition, Epoch>,
    ) -> Self {
        let mut owners = Self { tables, moves, lost, floors, holders: BTreeSet::new() };
        owners.note_holders();
        owners
    }

    /// Whether nothing was written down.
    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    fn note_holders(&mut self) {
        let current = self.tables.values().flat_map(|table| table.nodes());
        let next = self.moves.values().flat_map(|next| next.rows.values().flatten().copied());
        self.holders = current.chain(next).collect();
        self.lost.retain(|node| self.holders.contains(node));
    }

    /// The handovers of one row.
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

    /// Plans how the owners in `dc` change from those of `before` to what fits the nodes of `after`.
    fn plan(&mut self, before: &Topology, after: &Topology, dc: DcIndex, handing: Handing) {
        let (old, new) = (before.candidates(dc), after.candidates(dc));
        let most =
            |count: usize| u8::try_from(count).unwrap_or(u8::MAX).min(REPLICATION_FACTOR_MAX);
        self.moves.retain(|(of, _), _| *of != dc);
        let kept = if after.is_shrinking(dc) { REPLICATION_FACTOR_MAX } else { most(new.len()) };
        self.tables.retain(|(of, factor), _| *of != dc || *factor <= kept);
        for factor in 1..=kept {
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
            let wanted = reassign(&new, factor, table, handing);
            for partition in partitions.iter() {
                let (row, next) = (table.row(partition), wanted.row(partition));
                if row == next {
                    continue;
                }
                if next.iter().all(|node| row.contains(node)) {
                    // Another order moves no data.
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
    /// Whether any owners differ from what the nodes of the topology and the definitions of keyspaces give by themselves, or may.
    pub fn has_moved(&self) -> bool {
        !self.owners.is_empty() || self.has_changed_factors() || self.has_erased()
    }

    /// The owners of `dc` at a replication factor, if they were written down.
    pub(super) fn owners(&self, dc: DcIndex, factor: u8) -> Option<&Arc<Table>> {
        self.owners.tables.get(&(dc, factor))
    }

    /// The partitions that change their owners.
    pub fn moves(&self) -> impl ExactSizeIterator<Item = (DcPartition, &Move)> {
        self.owners.moves.iter().map(|(place, next)| (*place, next))
    }

    /// Whether a partition changes its owners in some datacenter, or some keyspace the number of its replicas.
    pub fn is_moving(&self, partition: Partition) -> bool {
        self.factor_changes().next().is_some()
            || self.dc_indices().any(|dc| self.owners.moves.contains_key(&(dc, partition)))
    }

    /// How a partition changes its owners, if it does.
    pub fn move_of(&self, place: DcPartition) -> Option<&Move> {
        self.owners.moves.get(&place)
    }

    /// Who follows whom at `place`, for keyspaces of that replication factor; none if nothing changes for them.
    pub fn handovers(&self, place: DcPartition, factor: u8) -> Vec<Handover> {
        match self.owners.moves.get(&place) {
            Some(next) => self.owners.handovers(place, factor, next),
            None => Vec::new(),
        }
    }

    /// The same where levels are met among both; none while they are copied.
    pub fn joint_handovers(&self, place: DcPartition, factor: u8) -> Vec<Handover> {
        match self.move_of(place).and_then(Move::joint) {
            Some(_) => self.handovers(place, factor),
            None => Vec::new(),
        }
    }

    /// Whether the owner at `index` is gone for good.
    pub fn is_lost(&self, index: NodeIndex) -> bool {
        self.owners.lost.contains(&index)
    }

    /// Whether an owner of `place` that is gone for good gets a successor. That one copies from the owners in all datacenters.
    pub fn replaces_lost(&self, place: DcPartition) -> bool {
        self.owners.replaces_lost(place)
    }

    /// Notes that an owner is gone for good.
    pub(super) fn lose(&mut self, index: NodeIndex) {
        Arc::make_mut(&mut self.owners).lost.insert(index);
    }

    /// Drops the tables of `dc` for more replicas than it has nodes with a share.
    pub(super) fn drop_oversized_tables(&mut self, dc: DcIndex) {
        let nodes = self.candidates(dc).len();
        let owners = Arc::make_mut(&mut self.owners);
        owners.tables.retain(|(of, factor), _| *of != dc || usize::from(*factor) <= nodes);
        owners.note_holders();
    }

    /// Notes that an owner is not gone for good after all.
    pub(super) fn find(&mut self, index: NodeIndex) {
        if self.is_lost(index) {
            Arc::make_mut(&mut self.owners).lost.remove(&index);
        }
    }

    /// Everybody who owns `place` now or soon, whatever the replication factor.
    pub fn owners_of(&self, place: DcPartition) -> BTreeSet<NodeIndex> {
        let (dc, partition) = place;
        let tables = self.owners.tables.iter().filter(|((of, _), _)| *of == dc);
        let present = tables.flat_map(|(_, table)| table.row(partition)).copied();
        present.chain(self.newcomers(place)).collect()
    }

    /// Everybody who comes to `place`, whatever the replication factor.
    pub fn newcomers(&self, place: DcPartition) -> BTreeSet<NodeIndex> {
        let Some(next) = self.owners.moves.get(&place) else { return BTreeSet::new() };
        let factors = next.rows.keys();
        factors.flat_map(|&factor| self.handovers(place, factor)).map(|of| of.to).collect()
    }

    /// Whether `node` may carry out a request for `place` that was planned in the epoch `planned`, for a keyspace with that
    /// replication factor. `sealed` is the joint epoch since which it refuses older ones, if it does.
    ///
    /// The node that plans may be far behind. What it counts must stand among the owners of today:
    /// - a new owner answers only for those who know that it does not count alone yet;
    /// - an old one that has handed everything over, only for those who ask the new one, too.
    pub fn admits(
        &self,
        node: NodeIndex,
        (place, factor): (DcPartition, u8),
        planned: Epoch,
        sealed: Option<Epoch>,
    ) -> bool {
        // Who plans by a later topology knows better; and where nothing ever moved, all know the same.
        if self.owners.is_empty() || planned > self.epoch || seeded_bug(Mutant::StalePlanAccepted) {
            return true;
        }
        debug_assert!(sealed.is_none_or(|since| since <= self.epoch), "a seal names a known epoch");
        // A quorum of all datacenters may have counted an owner that is lost in another one.
        let mut floors = self.dc_indices().filter_map(|dc| self.owners.floors.get(&(dc, place.1)));
        if floors.any(|floor| planned < *floor) {
            return false;
        }
        let is_owner = match self.owners(place.0, factor) {
            Some(table) => table.row(place.1).contains(&node),
            // Of a keyspace that came later than the last change.
            None => return true,
        };
        let joint = self.move_of(place).and_then(Move::joint);
        match joint {
            Some(since) if planned >= since => {
                is_owner || self.handovers(place, factor).iter().any(|of| of.to == node)
            }
            Some(since) => is_owner && sealed != Some(since),
            None => is_owner || sealed.is_some_and(|since| planned >= since),
        }
    }

    /// Whether `node` has handed `place` over, for keyspaces with that replication factor: what it takes from now on does not reach
    /// the new owner. `sealed` is as for [`admits`](Self::admits).
    pub fn has_handed_over(
        &self,
        node: NodeIndex,
        (place, factor): (DcPartition, u8),
        sealed: Option<Epoch>,
    ) -> bool {
        let Some(table) = self.owners(place.0, factor) else { return false };
        if !table.row(place.1).contains(&node) {
            return !self.handovers(place, factor).iter().any(|of| of.to == node);
        }
        let joint = self.move_of(place).and_then(Move::joint);
        let leaves = self.handovers(place, factor).iter().any(|of| of.from == node);
        leaves && joint.is_some() && joint == sealed
    }

    /// Whether the node at `index` is in the row of a partition, now or soon.
    pub(super) fn owns(&self, index: NodeIndex) -> bool {
        self.owners.holders.contains(&index)
    }

    /// Plans moves wherever other nodes are to hold data than `before`. What is joint is taken back: it begins again.
    pub(super) fn plan_moves(&mut self, before: &Self, handing: Handing) {
        let changed: Vec<DcIndex> =
            self.dc_indices().filter(|&dc| self.candidates(dc) != before.candidates(dc)).collect();
        if changed.is_empty() {
            // A node without partitions is no lost owner. Its document would not say so, and have another digest.
            if !self.owners.lost.is_subset(&self.owners.holders) {
                Arc::make_mut(&mut self.owners).note_holders();
            }
            return;
        }
        self.keep_aim(before);
        let mut owners = self.owners.as_ref().clone();
        for dc in changed {
            owners.plan(before, self, dc, handing);
        }
        owners.note_holders();
        self.owners = Arc::new(owners);
    }

    /// Has levels met among old and new owners of `places` from now on.
    pub(super) fn join_owners(&mut self, places: &[DcPartition]) {
        let epoch = self.epoch;
        assert!(epoch > Epoch(1), "the founding file has no moves");
        // A request counts two sets of replicas at most. The next attempt comes soon.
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

    /// Ends moves: from now on only the new owners count, or only the old ones.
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
        owners.note_holders();
    }
}

/// How a joint partition goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveEnd {
    /// Its new owners have all that the old ones had.
    Settled,
    /// It is copied again.
    TakenBack,
}
