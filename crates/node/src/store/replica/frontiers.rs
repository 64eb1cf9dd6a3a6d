//! This replica's purge frontiers, by keyspace and partition, and the cuts (snapshots of its counters) on which new ones are
//! based.
//!
//! Invariants
//! - A frontier is here only while this replica has seen every write up to it: a replica that loses records forgets it
//!   ([`Frontiers::forget`]), or keeps it as a partial one for the other keys.
//! - A cut is valid until the process ends or records are lost. So is a settled time, up to which counter values may be compacted
//!   (`healing/purge/settle.rs`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::purge::{PartialFrontier, PurgeFrontier};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Partitions};
use atoll_protocol::version::Timestamp;
use parking_lot::RwLock;
use xxhash_rust::xxh3::Xxh3;

use super::keys::StoredKey;
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;
use crate::store::meta::{ReducedFrontier, StoredFrontier, StoredPartial};

/// The number of cuts (counter snapshots for a purge) kept per partition, which is enough for a few purge rounds. An older cut is
/// rejected and must be taken again.
const CUTS_MAX: usize = 8;

/// The purge frontiers of one replica, and the counter snapshots (cuts) on which new ones are based.
#[derive(Debug, Default)]
pub struct Frontiers {
    stored: RwLock<BTreeMap<(KeyspaceId, Partition), Arc<PurgeFrontier>>>,
    /// The frontiers that hold only outside some gaps. They reject stale writes, but nothing is purged or promised under them.
    partial: RwLock<BTreeMap<(KeyspaceId, Partition), Arc<PartialFrontier>>>,
    /// Whether there has been a partial frontier, so that writes usually need no second lock.
    has_partial: AtomicBool,
    /// When the timestamp of each frontier last rose in this process.
    raised: RwLock<BTreeMap<(KeyspaceId, Partition), MonoTime>>,
    /// When the persisted frontiers were loaded.
    loaded: MonoTime,
    /// The cuts (counter snapshots of recent purge rounds) by partition, oldest first. Every mint updates those of its partition.
    cuts: Sharded<BTreeMap<Partition, VecDeque<OpenCut>>>,
    /// For each partition, the timestamp up to which the Paxos terms of serial keys have ended.
    ended: RwLock<BTreeMap<Partition, Timestamp>>,
    /// For merged keyspaces, the times up to which counter values may be compacted. This lock is taken before that of
    /// `cuts`.
    settled: RwLock<BTreeMap<(KeyspaceId, Partition), Timestamp>>,
    /// The keyspaces and partitions in which a writer has asked for `settled` to advance, so that it can compact counter values.
    unsettled: Sharded<BTreeSet<(KeyspaceId, Partition)>>,
}

/// A cut (a snapshot of a partition's counter for a purge round). It tracks the timestamps of the writes minted after it.
#[derive(Clone, Copy, Debug)]
struct OpenCut {
    id: u64,
    /// The lowest timestamp minted since the snapshot, if any.
    least: Option<Timestamp>,
}

impl Frontiers {
    /// Starts from the persisted frontiers.
    pub fn new(stored: impl IntoIterator<Item = StoredFrontier>) -> Self {
        // `collect` fills the nodes of the tree, which stays in memory.
        let stored =
            stored.into_iter().map(|(place, frontier)| (place, Arc::new(frontier))).collect();
        Self { stored: RwLock::new(stored), ..Self::default() }
    }

    /// Like [`new`](Self::new), but takes the number of lock shards from `sizing`.
    pub(super) fn sized(
        stored: impl IntoIterator<Item = StoredFrontier>,
        sizing: Sizing,
        now: MonoTime,
    ) -> Self {
        Self {
            loaded: now,
            cuts: Sharded::new(sizing),
            unsettled: Sharded::new(sizing),
            ..Self::new(stored)
        }
    }

    /// The frontier that applies to `key`.
    pub fn of(&self, key: &StoredKey, partitions: Partitions) -> Option<Arc<PurgeFrontier>> {
        let keyspace = StoredKey::keyspace_in(key.as_bytes())?;
        self.get(keyspace, key.partition(partitions))
    }

    /// The writes of `key` that this replica has seen, by its whole and its partial frontier.
    pub(crate) fn covering(
        &self,
        key: &StoredKey,
        partitions: Partitions,
    ) -> Option<Arc<PurgeFrontier>> {
        let place = (StoredKey::keyspace_in(key.as_bytes())?, key.partition(partitions));
        // Read the whole frontier first: `reduce` adds the partial one before it removes the whole one.
        let (whole, partial) = (self.get(place.0, place.1), self.partial(place));
        let Some(frontier) = partial.as_ref().and_then(|partial| partial.at(key.token())) else {
            return whole;
        };
        let mut joined = whole.map(Arc::unwrap_or_clone).unwrap_or_default();
        joined.join(frontier);
        Some(Arc::new(joined))
    }

    /// The partial frontier of a keyspace in a partition, unless the whole one includes it.
    pub(crate) fn partial(&self, place: (KeyspaceId, Partition)) -> Option<Arc<PartialFrontier>> {
        if !self.has_partial.load(Ordering::Acquire) {
            return None;
        }
        self.partial.read().get(&place).cloned()
    }

    /// The partial frontiers in the selected keyspaces and partitions.
    pub(crate) fn partial_among(
        &self,
        is_meant: impl Fn((KeyspaceId, Partition)) -> bool,
    ) -> Vec<StoredPartial> {
        let partial = self.partial.read();
        let meant = partial.iter().filter(|(place, _)| is_meant(**place));
        meant.map(|(place, partial)| (*place, (**partial).clone())).collect()
    }

    /// Whether a keyspace has a whole or a partial frontier in a partition.
    pub(crate) fn has_any(&self, place: (KeyspaceId, Partition)) -> bool {
        self.get(place.0, place.1).is_some() || self.partial(place).is_some()
    }

    /// Puts partial frontiers into effect at `now`.
    pub(crate) fn adopt_partial(&self, frontiers: Vec<StoredPartial>, now: MonoTime) {
        for (place, partial) in frontiers {
            if self.get(place.0, place.1).is_none_or(|whole| !whole.includes(partial.frontier())) {
                self.raised.write().insert(place, now);
                self.partial.write().insert(place, Arc::new(partial));
                self.has_partial.store(true, Ordering::Release);
            }
        }
    }

    /// Replaces frontiers after a loss of records, and removes all state of purge rounds.
    pub(crate) fn reduce(&self, reduced: &[ReducedFrontier], now: MonoTime) {
        for ReducedFrontier { place, whole, partial } in reduced.iter().cloned() {
            if let Some(partial) = partial {
                self.raised.write().insert(place, now);
                self.partial.write().insert(place, Arc::new(partial));
                self.has_partial.store(true, Ordering::Release);
            } else {
                self.partial.write().remove(&place);
            }
            match whole {
                Some(whole) => self.stored.write().insert(place, Arc::new(whole)),
                None => self.stored.write().remove(&place),
            };
        }
        self.forget(&[]);
    }

    /// The frontier of a keyspace in a partition.
    pub fn get(&self, keyspace: KeyspaceId, partition: Partition) -> Option<Arc<PurgeFrontier>> {
        self.stored.read().get(&(keyspace, partition)).cloned()
    }

    /// The latest timestamp that may have been purged from `keyspace`.
    pub fn purged_until(&self, keyspace: KeyspaceId) -> Timestamp {
        let stored = self.stored.read();
        let frontiers = stored
            .range((keyspace, Partition(0))..)
            .take_while(|((stored_id, _), _)| *stored_id == keyspace);
        frontiers.map(|(_, frontier)| frontier.timestamp()).max().unwrap_or_default()
    }

    /// Those of `keyspaces` that have a frontier in some partition, in the same order.
    pub(crate) fn purged_among(&self, keyspaces: &[KeyspaceId]) -> Vec<KeyspaceId> {
        let stored = self.stored.read();
        let has_any = |id: &KeyspaceId| {
            stored
                .range((*id, Partition(0))..)
                .next()
                .is_some_and(|((stored_id, _), _)| stored_id == id)
        };
        keyspaces.iter().copied().filter(has_any).collect()
    }

    /// A hash of the frontiers of `keyspaces` in `partitions`, for comparing replicas; 0 if there are none.
    pub fn digest(&self, keyspaces: &[KeyspaceId], partitions: &[Partition]) -> u64 {
        let keyspaces: Vec<KeyspaceId> = self.purged_among(keyspaces);
        let stored = self.stored.read();
        let (mut hasher, mut is_any) = (Xxh3::new(), false);
        for partition in partitions {
            for keyspace in &keyspaces {
                let Some(frontier) = stored.get(&(*keyspace, *partition)) else { continue };
                is_any = true;
                hasher.update(&partition.0.to_le_bytes());
                hasher.update(&keyspace.0.to_le_bytes());
                hasher.update(&frontier.timestamp().0.to_le_bytes());
                for (incarnation, counter) in frontier.counters() {
                    hasher.update(&incarnation.0.to_le_bytes());
                    hasher.update(&counter.to_le_bytes());
                }
            }
        }
        if is_any { hasher.digest() } else { 0 }
    }

    /// Returns the join of the current frontier and `frontier`, without storing it.
    pub fn joined(
        &self,
        keyspace: KeyspaceId,
        partition: Partition,
        frontier: &PurgeFrontier,
    ) -> PurgeFrontier {
        let stored = self.stored.read();
        let mut joined = stored
            .get(&(keyspace, partition))
            .map_or_else(PurgeFrontier::default, |f| (**f).clone());
        joined.join(frontier);
        joined
    }

    /// Puts `frontiers` into effect. They must already be persisted.
    pub fn adopt(&self, frontiers: impl IntoIterator<Item = StoredFrontier>) {
        let adopted = frontiers.into_iter().map(|(place, frontier)| (place, Arc::new(frontier)));
        self.stored.write().extend(adopted);
        self.partial.write().retain(|place, partial| {
            self.get(place.0, place.1).is_none_or(|whole| !whole.includes(partial.frontier()))
        });
    }

    /// Like [`adopt`](Self::adopt), and notes which timestamps have risen at `now`.
    pub(crate) fn adopt_at(&self, frontiers: Vec<StoredFrontier>, now: MonoTime) {
        for (of, frontier) in &frontiers {
            if self.get(of.0, of.1).is_none_or(|old| old.timestamp() < frontier.timestamp()) {
                self.raised.write().insert(*of, now);
            }
        }
        self.adopt(frontiers);
    }

    /// The timestamp of the frontier that applies to `key`, and a lower bound for how long it has been in effect.
    pub(crate) fn timestamp_and_age(
        &self,
        key: &StoredKey,
        partitions: Partitions,
        now: MonoTime,
    ) -> (Timestamp, Duration) {
        let found = StoredKey::keyspace_in(key.as_bytes()).and_then(|keyspace| {
            let partition: Partition = key.partition(partitions);
            // Read the timestamp first, so that a concurrent adoption can only make the age too low.
            let timestamp = self.covering(key, partitions)?.timestamp();
            let raised: Option<MonoTime> = self.raised.read().get(&(keyspace, partition)).copied();
            Some((timestamp, now.since(raised.unwrap_or(self.loaded))))
        });
        found.unwrap_or_default()
    }

    /// The keyspace and partition of every whole or partial frontier in the selected partitions.
    pub fn in_partitions(
        &self,
        is_meant: impl Fn(Partition) -> bool,
    ) -> Vec<(KeyspaceId, Partition)> {
        let mut places: Vec<_> = self.partial.read().keys().copied().collect();
        let stored = self.stored.read();
        places.retain(|place| !stored.contains_key(place));
        stored.keys().copied().chain(places).filter(|(_, partition)| is_meant(*partition)).collect()
    }

    /// Removes the `lost` frontiers after a loss of records, with all state of purge rounds (`cuts` and `settled`).
    pub fn forget(&self, lost: &[(KeyspaceId, Partition)]) {
        self.stored.write().retain(|place, _| !lost.contains(place));
        self.partial.write().retain(|place, _| !lost.contains(place));
        self.raised.write().retain(|place, _| !lost.contains(place));
        self.cuts.each().for_each(|mut cuts| cuts.clear());
        self.settled.write().clear();
    }

    /// Removes the state of purge rounds (`cuts` and `settled`) for `partitions`, whose records are about to be dropped.
    pub fn forget_cuts(&self, partitions: &[Partition]) {
        for partition in partitions {
            self.cuts.lock(partition.0.into()).remove(partition);
        }
        self.settled.write().retain(|(_, partition), _| !partitions.contains(partition));
    }

    /// The time up to which a writer on this replica may compact a counter, by combining its per-writer totals into one sum.
    pub(crate) fn settled_time(
        &self,
        keyspace: KeyspaceId,
        partition: Partition,
    ) -> Option<Timestamp> {
        self.settled.read().get(&(keyspace, partition)).copied()
    }

    /// Raises the time up to which counter values may be compacted, unless records were lost since the purge round took its
    /// snapshot `id`. Returns whether that snapshot is still valid.
    pub(crate) fn settle(
        &self,
        id: u64,
        keyspace: KeyspaceId,
        partition: Partition,
        time: Timestamp,
    ) -> bool {
        let mut settled = self.settled.write();
        let is_intact = self.is_later(id, partition, time).is_some();
        if is_intact {
            let known: &mut Timestamp = settled.entry((keyspace, partition)).or_default();
            *known = time.max(*known);
        }
        is_intact
    }

    /// Asks the purge worker to advance the time up to which counter values may be compacted.
    pub(crate) fn request_settling(&self, keyspace: KeyspaceId, partition: Partition) {
        self.unsettled.lock(partition.0.into()).insert((keyspace, partition));
    }

    /// Removes and returns the requests made with `request_settling`.
    pub(crate) fn take_settling_requests(&self) -> Vec<(KeyspaceId, Partition)> {
        self.unsettled.each().flat_map(|mut requests| std::mem::take(&mut *requests)).collect()
    }

    /// Registers the cut (counter snapshot) `id`, and starts tracking the timestamps that are minted in `partitions` after it.
    pub fn begin_cut(&self, id: u64, partitions: &[Partition]) {
        for partition in partitions {
            let mut cuts = self.cuts.lock(partition.0.into());
            let open = cuts.entry(*partition).or_default();
            if open.len() == CUTS_MAX {
                open.pop_front();
            }
            open.push_back(OpenCut { id, least: None });
        }
    }

    /// Whether all writes minted in `partition` since the cut (counter snapshot) `id` are later than `timestamp`; `None` for an
    /// unknown cut.
    pub fn is_later(&self, id: u64, partition: Partition, timestamp: Timestamp) -> Option<bool> {
        let cuts = self.cuts.lock(partition.0.into());
        let cut = cuts.get(&partition)?.iter().find(|cut| cut.id == id)?;
        Some(cut.least.is_none_or(|least| least > timestamp))
    }

    /// Ends the Paxos terms of serial keys in `partition` up to `time`, so the next write of each key repeats the prepare phase.
    pub fn end_terms(&self, partition: Partition, time: Timestamp) {
        self.ended
            .write()
            .entry(partition)
            .and_modify(|ended| *ended = time.max(*ended))
            .or_insert(time);
    }

    /// Returns the timestamp up to which the Paxos terms of `key` have ended, and the timestamp of its frontier.
    pub(crate) fn term_floor(
        &self,
        key: &StoredKey,
        partitions: Partitions,
    ) -> (Timestamp, Timestamp) {
        let purged =
            self.covering(key, partitions).map(|frontier| frontier.timestamp()).unwrap_or_default();
        let ended = self.ended.read().get(&key.partition(partitions)).copied().unwrap_or_default();
        (ended.max(purged), purged)
    }

    /// Records a minted timestamp in the cuts (counter snapshots of recent purge rounds) of `partition`.
    pub(super) fn note_minted(&self, partition: Partition, timestamp: Timestamp) {
        for cut in self.cuts.lock(partition.0.into()).get_mut(&partition).into_iter().flatten() {
            cut.least = Some(cut.least.map_or(timestamp, |least| least.min(timestamp)));
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Incarnation;
    use atoll_protocol::time::WallTime;

    use super::*;

    #[test]
    fn a_cut_knows_what_was_minted_since_and_old_ones_go() {
        let frontiers = Frontiers::default();
        let (here, there) = (Partition(1), Partition(2));
        frontiers.begin_cut(7, &[here]);
        assert_eq!(frontiers.is_later(7, here, Timestamp(10)), Some(true), "nothing was");
        frontiers.note_minted(there, Timestamp(1));
        frontiers.note_minted(here, Timestamp(20));
        frontiers.note_minted(here, Timestamp(30));
        assert_eq!(frontiers.is_later(7, here, Timestamp(19)), Some(true));
        assert_eq!(frontiers.is_later(7, here, Timestamp(20)), Some(false));
        assert_eq!(frontiers.is_later(7, there, Timestamp(0)), None, "it is not of that partition");
        for id in 100..100 + CUTS_MAX as u64 {
            frontiers.begin_cut(id, &[here]);
        }
        assert_eq!(frontiers.is_later(7, here, Timestamp(0)), None, "too old");
        assert_eq!(frontiers.is_later(100, here, Timestamp(0)), Some(true));
    }

    #[test]
    fn a_settled_time_only_grows_and_does_not_survive_a_loss_of_records() {
        let (keyspace, partition) = (KeyspaceId(3), Partition(1));
        let losses: [fn(&Frontiers); 2] =
            [|all| all.forget(&[]), |all| all.forget_cuts(&[Partition(1)])];
        for lose in losses {
            let frontiers = Frontiers::default();
            frontiers.begin_cut(7, &[partition]);
            assert!(frontiers.settle(7, keyspace, partition, Timestamp(20)));
            assert!(frontiers.settle(7, keyspace, partition, Timestamp(10)));
            assert_eq!(frontiers.settled_time(keyspace, partition), Some(Timestamp(20)));
            lose(&frontiers);
            assert!(!frontiers.settle(7, keyspace, partition, Timestamp(30)));
            assert_eq!(frontiers.settled_time(keyspace, partition), None);
        }
    }

    #[test]
    fn only_a_later_timestamp_resets_the_age_of_a_frontier() {
        let (frontiers, partitions) = (Frontiers::default(), Partitions::new(4).unwrap());
        let key = StoredKey::new(KeyspaceId(3), b"key");
        for (now, timestamp, age) in [(10, 5, 0), (30, 5, 20), (40, 6, 0)] {
            let (now, frontier) =
                (MonoTime::from_nanos(now), PurgeFrontier::at(WallTime::from_micros(timestamp)));
            frontiers.adopt_at(vec![((KeyspaceId(3), key.partition(partitions)), frontier)], now);
            let expected = (Timestamp(timestamp), Duration::from_nanos(age));
            assert_eq!(frontiers.timestamp_and_age(&key, partitions, now), expected);
        }
    }

    #[test]
    fn what_is_lost_forgets_its_frontier_and_every_cut() {
        let partitions = Partitions::new(4).unwrap();
        let key = StoredKey::new(KeyspaceId(3), b"key");
        let of = (KeyspaceId(3), key.partition(partitions));
        let of_partition = of.1;
        let mut frontier = PurgeFrontier::at(WallTime::from_micros(5));
        frontier.raise(Incarnation(1), 9);
        let frontiers = Frontiers::new([(of, frontier.clone())]);
        assert_eq!(frontiers.of(&key, partitions).as_deref(), Some(&frontier));
        assert_eq!(frontiers.of(&StoredKey::new(KeyspaceId(4), b"key"), partitions), None);
        let mut later = PurgeFrontier::default();
        later.raise(Incarnation(2), 1);
        let joined = frontiers.joined(of.0, of.1, &later);
        assert!(joined.includes(&frontier) && joined.includes(&later));
        frontiers.adopt([(of, joined.clone())]);
        assert_eq!(frontiers.of(&key, partitions).as_deref(), Some(&joined));
        let digest = |frontiers: &Frontiers| frontiers.digest(&[KeyspaceId(3)], &[of_partition]);
        assert_eq!(digest(&frontiers), digest(&Frontiers::new([(of, joined)])));
        assert_ne!(digest(&frontiers), digest(&Frontiers::new([(of, frontier)])));
        assert_eq!(digest(&Frontiers::default()), 0);
        frontiers.begin_cut(1, &[of.1]);
        assert_eq!(frontiers.in_partitions(|partition| partition == of.1), [of]);
        frontiers.forget(&[of]);
        assert_eq!(frontiers.of(&key, partitions), None);
        assert_eq!(frontiers.is_later(1, of.1, Timestamp(0)), None);
    }
}
