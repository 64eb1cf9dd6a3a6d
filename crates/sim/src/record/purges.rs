//! Records purges, and checks that every owner has seen a version before it is purged (I8).
//!
//! Reports
//! - `I8/P6 no hint is outstanding at a purge`: When owners store a frontier, no hint for one of
//!   them waits since before the round.
//! - `I8/P6 every owner has seen what is purged`: When owners are told to purge a record, each of
//!   them holds all of it, or has purged it.
//! - `I8/P6 a new owner brings nothing back`: When a node begins to count for a key, it has no
//!   value whose deletion all other owners have purged.
//! - `I72/P6 a salvage brings nothing back`: After repairing a file, a node has no value whose
//!   deletion all other owners have purged.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{DcIndex, Incarnation, KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::{Cell, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::Dot;
use atoll_protocol::wire::PurgeRequest;

use super::Recorder;
use super::state::{Cut, Waiting};
use crate::history::{KeyId, LossKind, Purge};

impl Recorder {
    /// The number of sweep requests that were sent, including those that remove only some siblings of a key.
    pub(crate) fn sweeps(&self) -> u64 {
        self.state().purges.sweeps
    }

    /// Called before `leader` sends a purge request to an owner.
    pub(super) fn on_purge_request(&self, leader: NodeIndex, request: &PurgeRequest) {
        match request {
            // Ignore a request without partitions, which only checks whether the topology has changed.
            PurgeRequest::Cut { partitions } if partitions.is_empty() => {}
            PurgeRequest::Cut { partitions } => {
                let at = self.exec.now();
                let is_same = |cut: &Cut| cut.at == at && cut.partitions == *partitions;
                if self.state().purges.cuts.get(&leader).is_some_and(is_same) {
                    return;
                }
                let hints =
                    self.hints_in(|_, partition| partitions.iter().any(|p| p.0 == partition));
                self.state()
                    .purges
                    .cuts
                    .insert(leader, Cut { at, partitions: partitions.clone(), hints });
            }
            PurgeRequest::Adopt { frontiers, keyspaces, .. } => {
                self.reach("owners agree on a purge frontier");
                let at_cut = self.state().purges.cuts.get(&leader).map(|cut| cut.hints.clone());
                let Some(at_cut) = at_cut else { return };
                let is_meant = |keyspace, partition| {
                    keyspaces.contains(&keyspace) && frontiers.iter().any(|(p, _)| p.0 == partition)
                };
                let waiting = self.hints_in(is_meant);
                for (holder, target, key, _) in waiting.intersection(&at_cut).copied() {
                    let detail = format!(
                        "n{} has owners agree on a purge, while n{} keeps a hint for n{} since before",
                        leader.0, holder.0, target.0
                    );
                    self.find_for(key, "I8/P6 no hint is outstanding at a purge", detail);
                }
            }
            PurgeRequest::Sweep { frontier, keys } => {
                self.state().purges.sweeps += 1;
                for key in keys {
                    let known = self
                        .state()
                        .ids
                        .iter()
                        .find(|(_, (_, stored, _))| stored.bytes() == key)
                        .map(|(id, _)| *id);
                    if let Some(key) = known {
                        self.on_sweep(key, leader, frontier);
                    }
                }
            }
        }
    }

    /// Records that `leader` is about to tell an owner to purge `key`, and checks that all owners have seen the purged versions.
    fn on_sweep(&self, key: KeyId, leader: NodeIndex, frontier: &PurgeFrontier) {
        let owners = match self.state().history.keys.get(key.0) {
            Some(key) => key.owners.clone(),
            None => return,
        };
        // Record the holders now: an acknowledgement in flight may count copies that are purged before it arrives.
        owners.iter().for_each(|(node, _)| self.inspect(*node, key));
        let held = owners.iter().filter_map(|(node, _)| match self.read(*node, key) {
            Some(Ok(record)) => Some((*node, record)),
            Some(Err(_)) | None => None,
        });
        let held: Vec<(NodeIndex, Option<Record>)> = held.collect();
        let forgotten = held.iter().filter_map(|(_, record)| record.as_ref());
        let forgotten: Vec<Purge> = forgotten
            .filter_map(|record| forgotten_of(record, frontier, self.exec.now()))
            .collect();
        let Some(whole) = forgotten.iter().find(|purge| !purge.counters.is_empty()) else {
            return self.note_purges(key, &owners, forgotten);
        };
        self.reach("deletion purged");
        for (node, record) in &held {
            let was_ordered = self.state().purges.ordered.contains(&(*node, key));
            // Ignore what earlier purges covered: the owner may have removed it in a round that this leader missed.
            let left = if was_ordered { self.not_purged_before(key, whole) } else { whole.clone() };
            let has_seen = record.as_ref().map_or(was_ordered, |record| has_seen(record, &left));
            // A node that lost data is exempt, because it is repaired before the next purge round.
            let forgot = self.state().history.has_forgotten(*node);
            if !has_seen && !forgot {
                let detail = format!("n{} has purged what n{} has not seen", leader.0, node.0);
                self.find_for(key, "I8/P6 every owner has seen what is purged", detail);
            }
        }
        self.note_purges(key, &owners, forgotten);
    }

    /// Checks that `node`, a new owner of `key`, has no value whose tombstone all other owners have purged. A get would resurrect
    /// it.
    pub(super) fn check_purged_stays_gone(&self, key: KeyId, node: NodeIndex) {
        if let Some(dot) = self.purged_value(key, node) {
            let detail = format!("n{} becomes an owner with {dot}, which was purged", node.0);
            self.find_for(key, "I8/P6 a new owner brings nothing back", detail);
        }
    }

    /// The tables whose unreadable ranges are in quarantine at `node`; `None` if it is not running.
    pub(crate) fn quarantined_tables(&self, node: NodeIndex) -> Option<Vec<String>> {
        let quarantines = self.state().engines.get(&node)?.0.quarantines();
        Some(quarantines.iter().map(|known| known.file()).collect())
    }

    /// Checks that dropping damaged data has not uncovered a purged value at `node`.
    pub(crate) fn check_salvage(&self, node: NodeIndex) {
        let keys: Vec<_> = self.state().history.purges.keys().copied().collect();
        if let Some((key, dot)) =
            keys.into_iter().find_map(|key| Some((key, self.purged_value(key, node)?)))
        {
            let detail = format!("after a salvage, n{} has {dot}, which was purged", node.0);
            self.find_for(key, "I72/P6 a salvage brings nothing back", detail);
        }
    }

    /// A visible value of `key` at its owner `node` that all other owners have purged.
    fn purged_value(&self, key: KeyId, node: NodeIndex) -> Option<Dot> {
        self.state().history.purges.get(&key)?;
        let owners = self.state().history.keys.get(key.0).map(|key| key.owners.clone());
        let read = |(owner, _)| Some((owner, self.read(owner, key)?.ok()?));
        let held: Option<BTreeMap<_, _>> = owners.into_iter().flatten().map(read).collect();
        // Skip the check if any owner is unreadable, because that owner may still have the tombstone.
        let mut held = held?;
        let record = held.remove(&node)??;
        let (wall, now, state) = (self.wall(node), self.exec.now(), self.state());
        let back = record.cells().find(|(dot, cell)| {
            cell.is_visible(wall)
                && state.history.is_purged(key, (Some(cell.timestamp), *dot), now)
                && held.values().flatten().all(|other| !state.is_in(key, other, *dot))
        });
        back.map(|(dot, _)| dot)
    }

    /// Returns `purge` without the counters that earlier purges covered.
    fn not_purged_before(&self, key: KeyId, purge: &Purge) -> Purge {
        let state = self.state();
        let earlier = state.history.purges.get(&key).map(Vec::as_slice).unwrap_or_default();
        let was_purged = |actor: Incarnation, counter: u64| {
            earlier.iter().any(|earlier| {
                let is_within = earlier.counters.get(&actor).is_some_and(|last| *last >= counter);
                is_within || earlier.dots.contains(&Dot { incarnation: actor, counter })
            })
        };
        let mut left = purge.clone();
        left.counters.retain(|actor, counter| !was_purged(*actor, *counter));
        left
    }

    fn note_purges(&self, key: KeyId, owners: &[(NodeIndex, DcIndex)], purges: Vec<Purge>) {
        let mut state = self.state();
        state.purges.ordered.extend(owners.iter().map(|(node, _)| (*node, key)));
        state.history.purges.entry(key).or_default().extend(purges);
    }

    /// The hints that running nodes hold for the owners of keys in the keyspaces and partitions that `is_meant` selects.
    fn hints_in(&self, is_meant: impl Fn(KeyspaceId, u32) -> bool) -> BTreeSet<Waiting> {
        let keys: Vec<_> = {
            let state = self.state();
            let ids = state.ids.iter();
            let meant = ids.filter(|(_, (keyspace, _, partition))| is_meant(*keyspace, *partition));
            let owners = |id: &KeyId| state.history.keys.get(id.0).map(|key| key.owners.clone());
            meant
                .filter_map(|(id, (_, stored, _))| Some((*id, stored.clone(), owners(id)?)))
                .collect()
        };
        if keys.is_empty() {
            return BTreeSet::new();
        }
        let mut stores = self.state().held.stores();
        // Ignore the hints of nodes that were declared lost. Even if such a node comes back, it delivers none once it is removed.
        let is_abandoned = |node: &NodeIndex| {
            let forgettings = &self.state().history.forgettings;
            forgettings.iter().any(|loss| loss.node == *node && loss.how == LossKind::Abandoned)
        };
        stores.retain(|holder, _| !is_abandoned(holder));
        let mut waiting = BTreeSet::new();
        for (holder, (store, disk)) in stores {
            for (id, stored, owners) in &keys {
                for (target, _) in owners {
                    if let Ok(Some(since)) = disk.observe(|| store.keeps(*target, stored)) {
                        waiting.insert((holder, *target, *id, since));
                    }
                }
            }
        }
        waiting
    }
}

/// The part of `record` that `frontier` purges, computed independently of the node's code.
fn forgotten_of(record: &Record, frontier: &PurgeFrontier, at: MonoTime) -> Option<Purge> {
    let now = WallTime::from_micros(frontier.timestamp().0);
    let is_due = |(dot, cell): &(Dot, &Cell)| frontier.covers(*dot) && !cell.is_visible(now);
    let due: Vec<(Dot, &Cell)> = record.cells().filter(is_due).collect();
    let is_covered = |(incarnation, counter)| frontier.covers(Dot { incarnation, counter });
    let is_whole = due.len() == record.sibling_count() && record.counters().all(is_covered);
    (is_whole || due.len() < record.sibling_count()).then(|| Purge {
        at,
        expired_by: now,
        dots: due.iter().map(|(dot, _)| *dot).collect(),
        counters: if is_whole { record.counters().collect() } else { BTreeMap::new() },
        last: due.iter().map(|(dot, cell)| (cell.timestamp, *dot)).max(),
    })
}

/// Whether a replica that stores `record` has seen every version in `purge`.
fn has_seen(record: &Record, purge: &Purge) -> bool {
    match record.conflict() {
        Conflict::Siblings => {
            purge.counters.iter().all(|(actor, counter)| record.counter_max(*actor) >= *counter)
        }
        Conflict::Lww => {
            record.cells().map(|(dot, cell)| (cell.timestamp, dot)).max() >= purge.last
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{
        DELETE, KEY, PUT, assert_clean, assert_reported, claim_all_as_owners, plan, started, write,
    };
    use crate::world::World;

    /// The first owner of the key, and its record.
    fn stored(world: &World) -> (NodeIndex, Record) {
        let owner = world.recorder.state().history.keys[KEY.0].owners[0].0;
        (owner, world.recorder.read(owner, KEY).unwrap().unwrap().unwrap())
    }

    #[test]
    fn a_purge_that_an_owner_has_not_seen_is_reported() {
        let mut world = started(&plan(2, 1));
        write(&mut world, PUT);
        write(&mut world, DELETE);
        let (owner, record) = stored(&world);
        let mut frontier = PurgeFrontier::at(world.recorder.wall(owner));
        record.counters().for_each(|(actor, counter)| frontier.raise(actor, counter));
        world.recorder.on_sweep(KEY, owner, &frontier);
        assert_clean(&world);
        claim_all_as_owners(&world);
        world.recorder.on_sweep(KEY, owner, &frontier);
        assert_reported("I8/P6 every owner has seen what is purged", &world);
    }

    #[test]
    fn a_new_owner_with_a_purged_value_is_reported() {
        let mut world = started(&plan(2, 1));
        write(&mut world, PUT);
        let (owner, record) = stored(&world);
        claim_all_as_owners(&world);
        world.recorder.check_purged_stays_gone(KEY, owner);
        assert_clean(&world);
        let purge = Purge {
            at: MonoTime::ZERO,
            expired_by: world.recorder.wall(owner),
            dots: Default::default(),
            counters: record.counters().collect(),
            last: None,
        };
        world.recorder.note_purges(KEY, &[], vec![purge]);
        world.recorder.check_purged_stays_gone(KEY, owner);
        assert_reported("I8/P6 a new owner brings nothing back", &world);
        world.recorder.check_salvage(owner);
        assert_reported("I72/P6 a salvage brings nothing back", &world);
    }
}
