//! Random histories. Each key is a linearizable register, and the feed gives only what it promises: it skips states, and repeats parts.

use std::collections::VecDeque;

use atoll_protocol::record::{Cell, CellBody, Checked, CheckedCell};
use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::record::{Record, Value};
use crate::tests::lock;

/// A keyspace, and a key or a group in it.
type Name = (u64, u64);

/// A version, and the number of the write, which is also the value.
type State = (Timestamp, u64);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Key(Name),
    Part(Name),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Prepared,
    Committed,
    Done,
}

enum Step {
    Part(u64, Phase),
    Finish(Name),
    Acknowledge,
    Pause,
}

#[derive(Default)]
struct Group {
    reader: Option<ReaderId>,
    written: BTreeMap<Name, State>,
    /// With whether the part has the cell.
    read: BTreeMap<Name, (State, bool)>,
    steps: VecDeque<Step>,
    /// When its first part was committed.
    decided: Option<u64>,
}

#[derive(Default)]
struct World {
    seed: u64,
    now: u64,
    /// Nothing is omitted, repeated, forgotten or restarted, so no point may be skipped.
    is_calm: bool,
    keys: Vec<Name>,
    cells: BTreeMap<Name, State>,
    locks: BTreeSet<Name>,
    parts: BTreeMap<Name, Phase>,
    groups: Vec<Group>,
    running: Vec<usize>,
    changed: BTreeSet<Item>,
    acknowledged: BTreeMap<Name, u64>,
    reader: Option<ReaderId>,
}

/// The end of a round.
struct Copy {
    writes: BTreeMap<Name, u64>,
    acknowledged: BTreeMap<Name, u64>,
    ended: u64,
}

fn key(name: Name) -> Bytes {
    name.1.to_le_bytes().to_vec().into()
}

fn cell((timestamp, write): State) -> Cell {
    Cell { timestamp, expires_at: None, body: CellBody::Value(write.to_le_bytes().to_vec().into()) }
}

fn entry(name: Name, write: u64) -> Entry {
    let (value_type, bytes) = (atoll_protocol::record::ValueType::PLAIN, key((0, write)));
    let values = [Value { bytes, value_type, expires_at: None }].into();
    Record { key: key(name), digest: 1, values, is_truncated: false }.into()
}

impl Group {
    fn keyspaces(&self) -> BTreeSet<u64> {
        self.written.keys().chain(self.read.keys()).map(|name| name.0).collect()
    }
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.seed = xxh3_64(&self.seed.to_le_bytes());
        usize::try_from(self.seed % bound as u64).unwrap()
    }

    fn is_faulty(&mut self, odds: usize) -> bool {
        !self.is_calm && self.below(odds) == 0
    }

    fn state(&self, name: Name) -> State {
        self.cells.get(&name).copied().unwrap_or_default()
    }

    fn next_state(&self, name: Name) -> State {
        (Timestamp(self.now), self.state(name).1 + 1)
    }

    fn free_key(&mut self) -> Option<Name> {
        let index = self.below(self.keys.len());
        Some(self.keys[index]).filter(|name| !self.locks.contains(name))
    }

    fn tick(&mut self) {
        self.now += 1;
        match self.below(16) {
            0 | 1 => self.begin(),
            2 => {
                let Some(name) = self.free_key() else { return };
                self.cells.insert(name, self.next_state(name));
                self.acknowledged.insert(name, self.state(name).1);
                self.changed.insert(Item::Key(name));
            }
            _ if self.running.is_empty() => {}
            _ => {
                let place = self.below(self.running.len());
                match self.groups[self.running[place]].steps.pop_front() {
                    Some(step) => self.step(self.running[place], &step),
                    None => _ = self.running.swap_remove(place),
                }
            }
        }
    }

    fn begin(&mut self) {
        let reader = self.reader.filter(|_| !self.is_faulty(30));
        let mut group = Group { reader, ..Group::default() };
        for _ in 0..3 {
            let Some(name) = self.free_key() else { continue };
            self.locks.insert(name);
            self.changed.insert(Item::Key(name));
            if group.written.is_empty() || self.below(2) == 0 {
                group.written.insert(name, self.next_state(name));
            } else {
                group.read.insert(name, (self.state(name), !self.is_faulty(2)));
            }
        }
        let keyspaces = group.keyspaces();
        group.steps.extend(keyspaces.iter().skip(1).map(|id| Step::Part(*id, Phase::Prepared)));
        for id in &keyspaces {
            group.steps.push_back(Step::Part(*id, Phase::Committed));
            let names = group.written.keys().chain(group.read.keys());
            group.steps.extend(names.filter(|name| name.0 == *id).map(|name| Step::Finish(*name)));
        }
        group.steps.push_back(Step::Acknowledge);
        if self.is_faulty(4) {
            group.steps.extend((0..self.below(40)).map(|_| Step::Pause));
            group.steps.extend(keyspaces.iter().map(|id| Step::Part(*id, Phase::Done)));
        }
        self.running.push(self.groups.len());
        self.groups.push(group);
    }

    fn step(&mut self, index: usize, step: &Step) {
        let group = &mut self.groups[index];
        match *step {
            Step::Part(keyspace, phase) => {
                if phase == Phase::Committed {
                    group.decided.get_or_insert(self.now);
                }
                self.parts.insert((keyspace, index as u64), phase);
                self.changed.insert(Item::Part((keyspace, index as u64)));
            }
            Step::Finish(name) => {
                self.cells.extend(group.written.get(&name).map(|state| (name, *state)));
                self.locks.remove(&name);
                self.changed.insert(Item::Key(name));
            }
            Step::Acknowledge => {
                for (name, (_, write)) in &group.written {
                    let last = self.acknowledged.entry(*name).or_default();
                    *last = (*last).max(*write);
                }
            }
            Step::Pause => {}
        }
    }

    fn part(&mut self, name: Name, reader: ReaderId) -> FeedPart {
        while self.parts[&name] == Phase::Prepared {
            self.tick();
        }
        let group = &self.groups[usize::try_from(name.1).unwrap()];
        let written = group.written.iter().filter(|(own, _)| own.0 == name.0);
        let read = group.read.iter().filter(|(own, _)| own.0 == name.0);
        let checked = read.map(|(own, (state, has_cell))| {
            let found =
                if *has_cell { CheckedCell::Included(cell(*state)) } else { CheckedCell::Omitted };
            Checked::new(key(*own), state.0, found)
        });
        let keys = match self.parts[&name] {
            Phase::Done => PartKeys::Done,
            _ if group.reader != Some(reader) => PartKeys::Unnamed,
            _ => PartKeys::Known {
                written: written.map(|(own, state)| (key(*own), cell(*state))).collect(),
                checked: checked.collect(),
            },
        };
        FeedPart::new(lock(name.1), group.keyspaces().into_iter().map(KeyspaceId).collect(), keys)
    }

    /// Reads one pass of all keyspaces into `writes`, with one item in each page.
    fn pass(&mut self, points: &mut Points, writes: &mut BTreeMap<Name, u64>) {
        let reader = points.reader(|| self.now);
        self.reader = Some(reader);
        let mut due: Vec<_> = std::mem::take(&mut self.changed).into_iter().collect();
        if !self.parts.is_empty() && self.is_faulty(2) {
            let back = self.below(self.parts.len().min(20));
            due.extend(self.parts.keys().rev().nth(back).copied().map(Item::Part));
        }
        while !due.is_empty() {
            let place = self.below(due.len());
            match due.swap_remove(place) {
                Item::Part(name) => {
                    let parts = vec![self.part(name, reader)];
                    points.add_page(KeyspaceId(name.0), std::iter::empty(), parts, MonoTime::ZERO);
                }
                Item::Key(name) => {
                    while self.locks.contains(&name) {
                        self.tick();
                    }
                    let (version, write) = self.state(name);
                    writes.insert(name, write);
                    let entry = entry(name, write);
                    let states = std::iter::once((&entry, version));
                    points.add_page(KeyspaceId(name.0), states, Vec::new(), MonoTime::ZERO);
                    // A purge, which a feed may deliver too.
                    if self.below(4) == 0 {
                        self.cells.insert(name, (Timestamp(0), write));
                        self.changed.insert(Item::Key(name));
                    }
                }
            }
            (0..self.below(3)).for_each(|_| self.tick());
        }
    }

    /// Checks the keyspaces of one common point.
    fn check(&self, copy: &Copy, points: &[&Whole]) -> Result<(), &'static str> {
        let mut writes = copy.writes.clone();
        for Whole { keyspace, patch, .. } in points {
            for entry in patch {
                let name = (keyspace.0, entry.key.clone().get_u64_le());
                writes.insert(name, entry.values[0].bytes.clone().get_u64_le());
            }
        }
        let is_own = |name: &Name| points.iter().any(|whole| whole.keyspace.0 == name.0);
        let has = |name: &Name, write: u64| writes.get(name).copied().unwrap_or(0) >= write;
        if copy.acknowledged.iter().any(|(name, write)| is_own(name) && !has(name, *write)) {
            return Err("a write from before the watermark is missing");
        }
        for group in &self.groups {
            let mut written = group.written.iter().filter(|(name, _)| is_own(name));
            if !written.clone().any(|(name, state)| has(name, state.1)) {
                continue;
            }
            if group.decided.is_none_or(|decided| decided > copy.ended) {
                return Err("a group is later than the point");
            }
            if !written.all(|(name, state)| has(name, state.1)) {
                return Err("a group is torn");
            }
            if group.read.iter().any(|(name, (state, _))| is_own(name) && !has(name, state.1)) {
                return Err("a group lacks a write that it read");
            }
        }
        Ok(())
    }
}

/// Returns the numbers of skipped points and of patched ones.
fn run(seed: u64) -> Result<(usize, usize), &'static str> {
    let mut world = World { seed, is_calm: seed.is_multiple_of(4), ..World::default() };
    let members: Vec<_> = (0..=world.below(2) as u64).map(KeyspaceId).collect();
    let keys = 2 + world.below(4) as u64;
    world.keys = members.iter().flat_map(|id| (0..keys).map(|key| (id.0, key))).collect();
    let (mut points, mut writes, mut last) = (Points::default(), BTreeMap::new(), None::<Copy>);
    let (mut skipped, mut patched) = (0, 0);
    for round in 1..=20 {
        if world.is_faulty(30) {
            points = Points::default();
        } else if world.is_faulty(15) {
            // A page without a reader, as at the start of a new feed.
            world.changed.retain(|item| matches!(item, Item::Key(_)));
            members.iter().for_each(|id| points.restart(*id));
        }
        let acknowledged = world.acknowledged.clone();
        world.pass(&mut points, &mut writes);
        let time = WallTime::from_micros(round);
        members.iter().for_each(|id| points.end_pass(*id, time));
        let found = points.end_round(&members, time, MonoTime::ZERO);
        let copy = Copy { writes: writes.clone(), acknowledged, ended: world.now };
        if let Some(copy) = last.replace(copy) {
            found.iter().try_for_each(|whole| world.check(&copy, &[whole]))?;
            if found.iter().all(|whole| whole.point.apart.is_empty()) {
                world.check(&copy, &found.iter().collect::<Vec<_>>())?;
            }
        }
        if round >= 3 && found.len() < members.len() {
            if world.is_calm {
                return Err("a point was skipped without a reason");
            }
            skipped += 1;
        }
        patched += usize::from(found.iter().any(|whole| !whole.patch.is_empty()));
        (0..world.below(12)).for_each(|_| world.tick());
    }
    Ok((skipped, patched))
}

fn run_all(seeds: std::ops::Range<u64>) {
    let counts = seeds.map(|seed| run(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}")));
    let (skipped, patched) = counts.fold((0, 0), |sums, own| (sums.0 + own.0, sums.1 + own.1));
    assert!(skipped > 100 && patched > 100, "{skipped} skipped, {patched} patched");
}

#[test]
fn every_point_of_a_random_history_is_whole() {
    run_all(0..300);
}

#[test]
#[ignore = "slow"]
fn every_point_of_many_random_histories_is_whole() {
    run_all(300..5_000);
}

const SHOP: KeyspaceId = KeyspaceId(1);
const STOCK: KeyspaceId = KeyspaceId(2);

/// Ends a pass of `SHOP` with these versions of keys. Returns the size of the patch that it completes.
fn pass(points: &mut Points, states: &[(u64, u64)], parts: Vec<FeedPart>) -> Option<usize> {
    let entries: Vec<_> = states.iter().map(|(key, write)| entry((0, *key), *write)).collect();
    let versions = states.iter().map(|(_, write)| Timestamp(*write));
    points.add_page(SHOP, entries.iter().zip(versions), parts, MonoTime::ZERO);
    points.end_pass(SHOP, WallTime::default());
    let found = points.end_round(&[SHOP], WallTime::default(), MonoTime::ZERO);
    found.first().map(|whole| whole.patch.len())
}

/// A group that writes version 9 of key 0, and has read version 5 of key 1.
fn reading(found: CheckedCell) -> Vec<FeedPart> {
    let written = vec![(key((0, 0)), cell((Timestamp(9), 9)))];
    let checked = vec![Checked::new(key((0, 1)), Timestamp(5), found)];
    vec![FeedPart::new(lock(1), Vec::new(), PartKeys::Known { written, checked })]
}

#[test]
fn a_read_key_needs_its_cell_only_if_the_copy_may_lack_that_version() {
    for (found, later, patch) in [
        (CheckedCell::Omitted, &[][..], Some(0)),
        (CheckedCell::Omitted, &[(1, 5)], Some(1)),
        (CheckedCell::Omitted, &[(1, 12)], None),
        (CheckedCell::Earlier, &[(1, 12)], Some(0)),
        (CheckedCell::Included(cell((Timestamp(5), 5))), &[(1, 12)], Some(1)),
    ] {
        let mut points = Points::default();
        pass(&mut points, &[], Vec::new());
        pass(&mut points, &[(0, 9)], reading(found.clone()));
        assert_eq!(pass(&mut points, later, Vec::new()), patch, "{found:?}, {later:?}");
    }
}

#[test]
fn a_touch_before_a_check_is_in_the_point() {
    let until = |micros| Some(WallTime::from_micros(micros));
    let expiring = |micros| {
        let mut state = entry((0, 1), 5);
        state.values[0].expires_at = until(micros);
        state
    };
    for (seen, later, patch) in
        [(10, 5, Some(0)), (20, 5, Some(1)), (10, 12, Some(0)), (20, 12, Some(1))]
    {
        let mut points = Points::default();
        let deliver = |points: &mut Points, state, version| {
            points.add_page(
                SHOP,
                [(&state, Timestamp(version))].into_iter(),
                Vec::new(),
                MonoTime::ZERO,
            );
        };
        pass(&mut points, &[], Vec::new());
        deliver(&mut points, expiring(10), 5);
        let found = Cell { expires_at: until(seen), ..cell((Timestamp(5), 5)) };
        pass(&mut points, &[(0, 9)], reading(CheckedCell::Included(found)));
        deliver(&mut points, expiring(seen), later);
        assert_eq!(pass(&mut points, &[], Vec::new()), patch, "{seen}, {later}");
    }
}

#[test]
fn above_the_memory_limit_only_points_with_new_groups_are_skipped() {
    let mut points = Points { bytes_max: 5_000, ..Points::default() };
    let many: Vec<_> = (0..100).map(|key| (key, 1)).collect();
    let plain = [(); 3].map(|()| pass(&mut points, &many, Vec::new()));
    assert_eq!((plain, points.lanes[&SHOP].bytes()), ([None, None, Some(0)], 0));
    assert_eq!(pass(&mut points, &[(0, 9)], reading(CheckedCell::Omitted)), None);
    assert_eq!([(); 2].map(|()| pass(&mut points, &[], Vec::new())), [None, Some(0)]);
}

#[test]
fn a_part_that_a_follower_has_seen_skips_no_point_of_its_backup() {
    let mut follower = Points::default();
    pass(&mut follower, &[], reading(CheckedCell::Omitted));
    for (mut points, patch) in [(follower.fork(), Some(0)), (Points::default(), None)] {
        pass(&mut points, &[], Vec::new());
        pass(&mut points, &[], vec![FeedPart::new(lock(1), Vec::new(), PartKeys::Done)]);
        assert_eq!(pass(&mut points, &[], Vec::new()), patch);
    }
}

#[test]
fn a_silent_keyspace_leaves_the_rounds_until_it_has_caught_up() {
    let (mut points, patience) = (Points::default(), Duration::from_secs(5));
    points.link([SHOP, STOCK]);
    let mut end_pass = |keyspace, seconds| {
        let now = MonoTime::ZERO.after(Duration::from_secs(seconds));
        points.end_pass(keyspace, WallTime::default());
        let members = points.complete_round(keyspace, now, patience)?;
        points.end_round(&members, WallTime::from_micros(seconds), now);
        Some(members.len())
    };
    assert_eq!(
        [end_pass(STOCK, 0), end_pass(SHOP, 0), end_pass(STOCK, 1)],
        [Some(1), None, Some(2)]
    );
    assert_eq!([5, 6, 7].map(|seconds| end_pass(SHOP, seconds)), [None, Some(1), Some(1)]);
    assert_eq!([8, 9, 10].map(|seconds| end_pass(STOCK, seconds)), [Some(1), Some(1), None]);
    assert_eq!(end_pass(SHOP, 10), Some(2));
}
