//! Finds the *whole points* of serial keyspaces, for backups and followers. It performs no I/O.
//!
//! A feed reads keys at different times, so its copy can have a part of a transaction. As a *reader*, it also gets the *parts* of the
//! groups that have committed. With those of passes p and p + 1, a patch completes the end of pass p (`patch.rs`).
//!
//! 1. A keyspace that has ended a pass waits for the end of its *round*.
//! 2. A round ends for all its members at once, so each one's next pass begins after all of these have ended.
//! 3. Keyspaces that share transactions are *linked*. Those that were in the same three rounds get a common point.
//!
//! Invariant (I81): a point has all writes of a transaction or none, and with a transaction every write that it has read. No clock is
//! involved: lateness and lost nodes only cause skipped points.
//!
//! Source: `docs/internals/decisions/0113-whole-restores.md`.

mod patch;
mod pass;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::feed::{FeedPart, PartKeys};
use atoll_protocol::ids::{KeyspaceId, ReaderId};
use atoll_protocol::record::Lock;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::Timestamp;

use crate::format::{Entry, Point};
use crate::mutants::{Mutant, seeded_bug};
use pass::Pass;
use patch::Passes;

/// The most memory for versions and cells. Above it, points with new groups are skipped.
pub(crate) const BYTES_MAX: u64 = 256 << 20;

/// How long a new serial keyspace needs a whole point to be restorable. Afterwards it is, as one that may be torn.
pub(crate) const FIRST_POINT_WAIT: Duration = Duration::from_secs(60);

/// How long a part is remembered once it is done. A feed repeats a record that its replicas stored on both sides of a pass's start.
const DONE_FOR: Duration = Duration::from_secs(60);

/// The passes after which a keyspace has caught up: the one that was interrupted, and one with the changes since.
const CATCH_UP_PASSES: u8 = 2;

/// The last passes of the serial keyspaces of one backup or follower.
pub(crate) struct Points {
    /// `None` until a page is requested.
    reader: Option<ReaderId>,
    lanes: BTreeMap<KeyspaceId, Lane>,
    /// Disjoint sets of linked keyspaces.
    links: Vec<BTreeSet<KeyspaceId>>,
    bytes_max: u64,
}

/// The whole point of one keyspace.
pub(crate) struct Whole {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) point: Point,
    /// The entries to apply after the pass before the last one.
    pub(crate) patch: Vec<Entry>,
}

/// One keyspace.
#[derive(Default)]
struct Lane {
    /// The parts that were delivered, each with the time at which it was first seen done.
    seen: BTreeMap<Lock, Option<MonoTime>>,
    /// Pass p − 1.
    before: Option<Pass>,
    /// Pass p.
    this: Option<Pass>,
    /// Pass p + 1.
    open: Pass,
    /// When its last page arrived, or its last round ended.
    heard: MonoTime,
    /// The number of passes for which no other keyspace waits.
    behind: u8,
}

impl Default for Points {
    fn default() -> Self {
        Self { reader: None, lanes: BTreeMap::new(), links: Vec::new(), bytes_max: BYTES_MAX }
    }
}

impl Points {
    /// The start of another reader, for which the parts that this one has seen are not new. They have committed before its first pass.
    pub(crate) fn fork(&self) -> Self {
        let lane = |lane: &Lane| Lane { seen: lane.seen.clone(), ..Lane::default() };
        let lanes = self.lanes.iter().map(|(keyspace, own)| (*keyspace, lane(own))).collect();
        Self { lanes, links: self.links.clone(), ..Self::default() }
    }

    /// The ID to send with a page.
    pub(crate) fn reader(&mut self, random: impl FnOnce() -> u64) -> ReaderId {
        *self.reader.get_or_insert_with(|| ReaderId(random()))
    }

    /// Forgets a keyspace whose feed has ended.
    pub(crate) fn close(&mut self, keyspace: KeyspaceId) {
        self.lanes.remove(&keyspace);
    }

    /// Notes a page without a reader, which may have passed over parts. The feed can still repeat those, and they must then not name
    /// this reader. So its ID changes.
    pub(crate) fn restart(&mut self, keyspace: KeyspaceId) {
        self.close(keyspace);
        self.reader = self.reader.filter(|_| seeded_bug(Mutant::ReaderKeptAfterGap));
    }

    /// Notes that `keyspaces` share transactions.
    pub(crate) fn link(&mut self, keyspaces: impl IntoIterator<Item = KeyspaceId>) {
        let mut joined: BTreeSet<_> = keyspaces.into_iter().collect();
        if joined.len() < 2 || seeded_bug(Mutant::KeyspacesApart) {
            return;
        }
        let related: Vec<_> = self.links.extract_if(.., |set| !set.is_disjoint(&joined)).collect();
        joined.extend(related.into_iter().flatten());
        self.links.push(joined);
    }

    /// The other keyspaces that are linked with `keyspace`.
    pub(crate) fn linked(&self, keyspace: KeyspaceId) -> BTreeSet<KeyspaceId> {
        let set = self.links.iter().find(|set| set.contains(&keyspace));
        set.into_iter().flatten().copied().filter(|other| *other != keyspace).collect()
    }

    /// Adds a reader's page, with each state's version, to the pass in progress.
    pub(crate) fn add_page<'a>(
        &mut self,
        keyspace: KeyspaceId,
        states: impl Iterator<Item = (&'a Entry, Timestamp)>,
        parts: Vec<FeedPart>,
        now: MonoTime,
    ) {
        parts.iter().for_each(|part| self.link(part.keyspaces.iter().copied()));
        let room = self.bytes_max.saturating_sub(self.lanes.values().map(Lane::bytes).sum());
        // The first pass may copy the whole keyspace.
        let lane = self.lanes.entry(keyspace).or_insert(Lane { behind: 1, ..Lane::default() });
        assert!(lane.open.mark.is_none(), "a pass begins after the round of the previous one");
        let bytes_max = lane.open.bytes() + room;
        lane.heard = now;
        states.for_each(|(entry, version)| lane.open.add_state(entry, version));
        parts.into_iter().for_each(|part| lane.add_part(part, now));
        if lane.open.bytes() > bytes_max {
            lane.open.overflow();
        }
    }

    /// Ends the pass in progress, whose first page was requested at `mark`.
    pub(crate) fn end_pass(&mut self, keyspace: KeyspaceId, mark: WallTime) {
        self.lanes.entry(keyspace).or_default().open.mark = Some(mark);
    }

    /// Whether `keyspace` must not read a page until its round ends.
    pub(crate) fn is_waiting(&self, keyspace: KeyspaceId) -> bool {
        self.lanes.get(&keyspace).is_some_and(|lane| lane.open.mark.is_some())
    }

    /// The members of the round of `keyspace`, if that can end. A linked keyspace that has had no page for `patience` leaves the
    /// rounds of the others, until it has caught up.
    pub(crate) fn complete_round(
        &mut self,
        keyspace: KeyspaceId,
        now: MonoTime,
        patience: Duration,
    ) -> Option<Vec<KeyspaceId>> {
        let own = self.lanes.get(&keyspace).filter(|lane| lane.open.mark.is_some())?;
        let others = if own.behind == 0 { self.linked(keyspace) } else { BTreeSet::new() };
        let mut members = vec![keyspace];
        for other in others {
            let Some(lane) = self.lanes.get_mut(&other).filter(|lane| lane.behind == 0) else {
                continue;
            };
            if lane.open.mark.is_some() {
                members.push(other);
            } else if now.since(lane.heard) >= patience {
                lane.behind = CATCH_UP_PASSES;
            } else {
                return None;
            }
        }
        Some(members)
    }

    /// Ends the round of `members`, which are all waiting, and returns the points of their previous round. `time` identifies the round.
    pub(crate) fn end_round(
        &mut self,
        members: &[KeyspaceId],
        time: WallTime,
        now: MonoTime,
    ) -> Vec<Whole> {
        let mut in_step = BTreeMap::<_, BTreeMap<_, _>>::new();
        for keyspace in members {
            if let Some(passes) = self.lanes.get(keyspace).and_then(Lane::passes) {
                let set = self.linked(*keyspace).into_iter().fold(*keyspace, KeyspaceId::min);
                let rounds = (set, passes.before.round, passes.this.round);
                in_step.entry(rounds).or_default().insert(*keyspace, passes);
            }
        }
        let found = in_step.values().filter_map(|passes| self.points(passes)).flatten().collect();
        for keyspace in members {
            self.lanes.entry(*keyspace).or_default().next_pass(time, now);
        }
        found
    }

    fn points(&self, in_step: &BTreeMap<KeyspaceId, Passes<'_>>) -> Option<Vec<Whole>> {
        let mark = in_step.values().filter_map(|passes| passes.this.mark).min()?;
        let time = in_step.values().next()?.this.round;
        let whole = |(keyspace, patch)| {
            let linked = self.linked(keyspace);
            let apart = linked.iter().copied().filter(|id| !in_step.contains_key(id)).collect();
            Whole { keyspace, point: Point { mark, time, linked, apart, patch: None }, patch }
        };
        Some(patch::patches(in_step)?.into_iter().map(whole).collect())
    }
}

impl Lane {
    fn add_part(&mut self, FeedPart { group, keys, .. }: FeedPart, now: MonoTime) {
        let is_new = !self.seen.contains_key(&group);
        let done = self.seen.entry(group).or_default();
        if keys == PartKeys::Done {
            done.get_or_insert(now);
        }
        match keys {
            PartKeys::Known { written, checked } => {
                if is_new || seeded_bug(Mutant::RepeatsAreNew) {
                    self.open.add_group(group, written, checked);
                }
            }
            PartKeys::Done if seeded_bug(Mutant::DonePartIgnored) => {}
            PartKeys::Unnamed if seeded_bug(Mutant::UnnamedPartIgnored) => {}
            _ => self.open.has_unknown |= is_new,
        }
    }

    fn passes(&self) -> Option<Passes<'_>> {
        assert!(self.open.mark.is_some(), "a round ends after the passes of its members");
        Some(Passes { before: self.before.as_ref()?, this: self.this.as_ref()?, after: &self.open })
    }

    fn next_pass(&mut self, round: WallTime, now: MonoTime) {
        let ended = std::mem::take(&mut self.open).into_this(round);
        self.before = self.this.replace(ended).map(Pass::into_before);
        self.seen.retain(|_, done| done.is_none_or(|done| now.since(done) < DONE_FOR));
        self.heard = now;
        self.behind = self.behind.saturating_sub(1);
    }

    fn bytes(&self) -> u64 {
        self.before.iter().chain(&self.this).chain([&self.open]).map(Pass::bytes).sum()
    }
}
