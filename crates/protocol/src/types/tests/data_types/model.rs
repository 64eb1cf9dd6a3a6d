//! Random histories of one key on three replicas, with the real rounds, merges, encodings and purges.
//!
//! A write is a get and a later mint. Messages are lost, repeated and delayed. Nodes crash before their log is synced, are emptied,
//! and return with an older disk. Quorums and joint ownership are not modelled.
//!
//! As for hashes, a write that all replicas have lost, or an unnoticed older disk, is assumed not to outlast the key's purge.

use atoll_prng::Prng;

use super::oracle::{Bits, EXPIRY, FIELDS, Oracle, Write, union};
use super::*;
use crate::types::tallied::Tallied;
use crate::types::touches::misses_a_value;

const NODES: usize = 3;

/// How far a node's clock can be ahead, in milliseconds. Each step of the model advances time by one millisecond.
const SKEW_MAX: u64 = 10;

/// The delay between agreeing on a purge frontier and purging with it, in milliseconds.
const PURGE_AFTER: u64 = 11;

/// A history stops writing at this many writes or field changes, so that a set of them fits the 128 bits of [`Bits`].
const EVENTS_MAX: usize = 120;

/// The maximum number of additions and assignments per field. Their amounts grow as powers of 4, and must stay within the limit
/// of 2^64 after conversion from fixed point.
const AMOUNTS_MAX: u32 = 54;

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Add,
    Once,
    Retry,
    Assign,
    Remove,
    Delete,
    Expire,
    /// An addition that sets an expiry if it creates the key.
    Limit,
}

struct Get {
    record: Record,
    settled: Timestamp,
    clock: u64,
    is_before_agreement: bool,
}

struct Node {
    record: Record,
    synced: Record,
    frontier: PurgeFrontier,
    life: Incarnation,
    skew: u64,
    /// How far its clock is behind, in milliseconds. This can exceed the duration of several purge rounds.
    lag: u64,
    settled: Timestamp,
    get: Option<Get>,
    /// A purge in progress: the frontier for which this node has fetched the other replicas' writes, and whether it is still
    /// allowed to purge.
    sweep: Option<(PurgeFrontier, bool)>,
    older_disk: Option<(Record, PurgeFrontier)>,
}

struct World {
    seed: u64,
    random: Prng,
    now: u64,
    nodes: [Node; NODES],
    oracle: Oracle,
    messages: Vec<(usize, usize, Record)>,
    requests: Vec<(RequestId, usize)>,
    agreed: Option<PurgeFrontier>,
    cut_off: Option<usize>,
    /// The node whose disk was restored from an older copy, if any.
    stale: Option<usize>,
    actions: [(Action, u32); 8],
    delivered_per_mille: u32,
    /// When each node learns of cluster version 6. It learns of each later one after the same time again.
    upgrades: [u64; NODES],
    /// How far each node's timestamps are ahead of its clock, as after a correction, in milliseconds.
    leads: [u64; NODES],
    /// The contexts of the last reads, with the writes that they have seen.
    reads: Vec<(Context, Bits)>,
    /// The writes that have changed only the expiry.
    touches: Bits,
}

/// Randomly multiplies `weight` by 0, 1 or 3, so that different actions dominate in different histories.
fn vary(random: &mut Prng, weight: u32) -> u32 {
    weight * [0, 1, 3][random.index(3)]
}

impl World {
    fn new(seed: u64) -> Self {
        use Action::{Add, Assign, Delete, Expire, Limit, Once, Remove, Retry};
        let mut random = Prng::stream(seed, "data types");
        let actions = [
            (Add, 0),
            (Once, 2),
            (Retry, 4),
            (Assign, 1),
            (Remove, 1),
            (Delete, 1),
            (Expire, 2),
            (Limit, 4),
        ];
        Self {
            seed,
            now: 1_000_000,
            nodes: std::array::from_fn(|_| Node {
                record: Record::empty(Conflict::Siblings),
                synced: Record::empty(Conflict::Siblings),
                frontier: PurgeFrontier::default(),
                life: Incarnation(random.bits()),
                skew: random.below(SKEW_MAX + 1),
                lag: if seed % 4 == 3 { [0, 40, 150][random.index(3)] } else { 0 },
                settled: Timestamp(0),
                get: None,
                sweep: None,
                older_disk: None,
            }),
            oracle: Oracle::default(),
            messages: Vec::new(),
            requests: Vec::new(),
            agreed: None,
            cut_off: None,
            stale: None,
            actions: actions.map(|(action, weight)| {
                (action, if action == Add { 16 } else { vary(&mut random, weight) })
            }),
            delivered_per_mille: [100, 400, 900][random.index(3)],
            upgrades: std::array::from_fn(|_| {
                1_000_000 + random.below(400) * u64::from(seed % 4 == 1)
            }),
            leads: std::array::from_fn(|_| random.below(60) * u64::from(seed % 4 == 2)),
            reads: Vec::new(),
            touches: 0,
            random,
        }
    }

    /// Reads the node's synced record. The read therefore misses a write that this node has made but not yet synced.
    fn get(&self, node: usize) -> Get {
        let Node { ref synced, settled, skew, lag, .. } = self.nodes[node];
        Get {
            record: synced.clone(),
            settled,
            clock: self.now + skew - lag,
            is_before_agreement: false,
        }
    }

    fn has_room(&self) -> bool {
        self.oracle.writes.len().max(self.oracle.effects.len()) < EVENTS_MAX
            && (0..EXPIRY).all(|field| self.oracle.of_field(field).count_ones() < AMOUNTS_MAX)
    }

    fn write(&mut self, node: usize) {
        let (action, _) = self.actions[self.random.weighted(&self.actions.map(|action| action.1))];
        match self.nodes[node].get.take() {
            None => self.nodes[node].get = Some(self.get(node)),
            Some(get) if self.has_room() => self.mint(node, &get, action),
            Some(_) => {}
        }
    }

    /// Returns the operation for `action`, the field changes that it makes, and the earlier ones that it removes if it sees them.
    fn plan(&mut self, action: Action) -> (Operation, Bits, Bits) {
        let field = self.random.index(FIELDS.len());
        let of_field: Bits = self.oracle.of_field(field);
        let (request, effect) = match action {
            Action::Delete => return (command("del k"), 0, Bits::MAX),
            Action::Expire => return (command("exists k"), 0, 0),
            Action::Remove => return (edit_of(ValueType::Hash, FIELDS[field]).into(), 0, of_field),
            Action::Retry if !self.requests.is_empty() => {
                let recent = self.requests.rchunks(3).next().unwrap();
                let (id, effect) = recent[self.random.index(recent.len())];
                (Some(id), effect)
            }
            Action::Once => {
                let created = self.now + [20, 200][self.random.index(2)] - 600_000;
                let effect = self.oracle.push(field, None);
                let id = RequestId::from_parts(at(created), effect as u128);
                self.requests.push((id, effect));
                (Some(id), effect)
            }
            _ => (None, self.oracle.push(field, None)),
        };
        let (sign, removed) = if action == Action::Assign { ('=', of_field) } else { ('+', 0) };
        self.oracle.assignments |= Bits::from(action == Action::Assign) << effect;
        let oracle::Effect { field, amount } = self.oracle.effects[effect];
        let change = format!("{}{sign}{}", FIELDS[field], number::decimal_text(amount));
        (KeyEdit { request, ..edit_of(ValueType::Hash, &change) }.into(), 1 << effect, removed)
    }

    /// The cluster version that a node knows.
    fn version(&self, node: usize) -> ClusterVersion {
        let (passed, step) = (self.now - 1_000_000, self.upgrades[node] - 1_000_000);
        let known = (1..=3).filter(|upgrades| passed >= upgrades * step).count();
        ClusterVersion(ClusterVersion::V5.0 + u32::try_from(known).unwrap())
    }

    fn mint(&mut self, index: usize, get: &Get, action: Action) {
        let (read, ended) = self.oracle.check(&get.record, at(get.clock), at(self.now + SKEW_MAX));
        let is_new = !read.cell.is_visible(at(get.clock));
        let created: WallTime = if is_new { at(get.clock) } else { read.ledger.created };
        let version: ClusterVersion = self.version(index);
        let mut round =
            Round::new(&get.record, TYPES, at(get.clock), get.settled).in_version(version);
        let is_v2 = read.ledger.is_v2() || version >= ClusterVersion::V6;
        let is_v4 = read.ledger.written.is_some() || version >= ClusterVersion::V8;
        self.check_contexts(&get.record);
        let (operation, mut effects, mut removed) = self.plan(action);
        round.run(&[operation], TYPES, &NoScripts);
        if action == if is_new { Action::Limit } else { Action::Expire } {
            let ttl = [8_u64, 25, 80, 1 << 30][self.random.index(4)];
            let end = get.clock.max(created.as_micros() / 1_000) + ttl;
            // A renewing edit must extend a TTL exactly as the command does.
            let expire: Operation = if !is_new && read.cell.end() < at(end) && index > 0 {
                renewing("absent", end - get.clock).into()
            } else {
                command(&format!("pexpireat k {end}"))
            };
            round.run(&[expire], TYPES, &NoScripts);
            removed |= self.oracle.of_field(EXPIRY);
            effects |= 1 << self.oracle.push(EXPIRY, Some(at(end).as_micros().into()));
        }
        let context: Context = round.context(0);
        let Update::Put(body, expires_at) = round.finish() else { return };
        let node: &mut Node = &mut self.nodes[index];
        let seen =
            node.record.timestamp_max().max(context.timestamp()).max(node.frontier.timestamp());
        let clock = self.now + node.skew - node.lag;
        let timestamp = Timestamp::next(at(clock + self.leads[index]), seen);
        let horizon = RequestHorizon::new(node.frontier.timestamp(), Duration::ZERO);
        if !horizon.admits(&body, timestamp, at(clock)) {
            return;
        }
        let (number, history) = (self.oracle.writes.len(), self.oracle.history(&get.record));
        let (known, shown) = (self.oracle.effects_of(history), self.oracle.shown(&read));
        let expired: Bits = if is_new || body.is_deletion() { known } else { 0 };
        let erased: Bits = known & removed | if is_v2 { 0 } else { expired | ended };
        // The removal of a field that is not shown does nothing.
        let is_idle = action == Action::Remove && (is_new || shown & removed == 0);
        let removed: Bits = if is_idle { 0 } else { known & removed };
        let is_longer = |end: &WallTime| is_v2 && !is_new && *end > read.cell.end();
        let incarnation: Incarnation = node.record.informed_actor(node.life, &context).unwrap();
        let dot = Dot { incarnation, counter: number as u64 + 1 };
        node.record.apply_put(dot, Cell { timestamp, expires_at, body }, &context);
        self.oracle.writes.push(Write {
            dot,
            history: history | 1 << number,
            effects,
            // A removal or assignment on a disk restored from an older copy may miss the compacted sum of old additions.
            must_remove: if self.stale == Some(index) { 0 } else { removed },
            may_remove: removed | expired | ended,
            shown: 0,
            created,
            clock: is_v4.then(|| at(get.clock)),
            timestamp,
            expired: if self.stale == Some(index) { 0 } else { expired },
            carried: read.cell.expires_at.filter(|_| is_new).map(|end| (end, shown)),
            erased,
            renewal: expires_at.filter(is_longer),
        });
        // A recognized retry changes nothing either.
        self.touches |= Bits::from(
            action == Action::Expire || is_idle || action == Action::Retry && known & effects != 0,
        ) << number;
        let own = Tallied::new(&node.record.only(dot), at(clock));
        self.oracle.writes[number].shown = self.oracle.shown(&own);
        self.replicate(index);
    }

    /// Checks that an earlier read may replace `record` only if it has missed nothing but touches. Then adds a read of `record`.
    fn check_contexts(&mut self, record: &Record) {
        for (context, history) in self.reads.iter().rev().take(4) {
            let covered = self.oracle.writes.iter().filter(|write| context.covers(write.dot));
            let seen = history | union(covered.map(|write| write.history));
            let values = record.cells().filter(|(_, cell)| !cell.body.is_deletion());
            let missed = union(values.map(|(dot, _)| self.oracle.write(dot).history)) & !seen;
            assert!(
                missed & !self.touches == 0 || misses_a_value(record, context),
                "a stale context is accepted"
            );
        }
        self.reads.push((record.context(0).into_read(), self.oracle.history(record)));
    }

    fn replicate(&mut self, index: usize) {
        let sent = Record::decode(self.nodes[index].record.encode()).unwrap();
        for to in (0..NODES).filter(|to| *to != index) {
            if self.random.per_mille(self.delivered_per_mille) {
                self.messages.push((index, to, sent.clone()));
            }
        }
        if self.random.per_mille(700) {
            self.sync(index);
        }
    }

    fn sync(&mut self, node: usize) {
        self.nodes[node].synced = self.nodes[node].record.clone();
    }

    fn receive(&mut self, index: usize, mut incoming: Record) {
        let node: &mut Node = &mut self.nodes[index];
        node.frontier.strip(&mut incoming, &node.record);
        if incoming.sibling_count() > 0 && !node.record.absorbs(&incoming) {
            let both: Bits = self.oracle.history(&node.record) | self.oracle.history(&incoming);
            node.record.join(&incoming);
            for now in [at(self.now + node.skew - node.lag), WallTime::MAX] {
                self.oracle.check(&node.record, now, at(self.now + SKEW_MAX));
            }
            let dropped: Bits = both & !self.oracle.history(&node.record) & !self.oracle.lost;
            assert_eq!(
                self.oracle.effects_of(dropped) & !self.oracle.purged,
                0,
                "a join has lost a write"
            );
        }
        self.sync(index);
    }

    fn send(&mut self, (from, to, record): (usize, usize, Record)) {
        if self.cut_off.is_none_or(|node| node != from && node != to) {
            self.receive(to, record);
        }
    }

    fn deliver(&mut self, _: usize) {
        let recent = if self.random.per_mille(700) { 6 } else { usize::MAX };
        if let Some(messages) = self.messages.rchunks(recent).next() {
            let message = messages[self.random.index(messages.len())].clone();
            self.send(message);
        }
    }

    fn repair(&mut self, node: usize) {
        let from = self.random.index(NODES);
        self.send((from, node, self.nodes[from].synced.clone()));
    }

    fn partition(&mut self, node: usize) {
        self.cut_off = self.random.per_mille(400).then_some(node);
    }

    fn crash(&mut self, node: usize) {
        let node: &mut Node = &mut self.nodes[node];
        (node.get, node.settled, node.sweep) = (None, Timestamp(0), None);
        (node.record, node.life) = (node.synced.clone(), Incarnation(self.random.bits()));
    }

    /// Wipes the node's disk and refills it from the other replicas. This also models moving the partition to a new node.
    fn empty(&mut self, node: usize) {
        if self.stale.is_none() {
            self.nodes[node].synced = Record::empty(Conflict::Siblings);
            self.refill(node);
        }
    }

    fn refill(&mut self, node: usize) {
        self.crash(node);
        let [first, second] = [1, 2].map(|step| &self.nodes[(node + step) % NODES]);
        let (mut record, frontier) = (first.synced.clone(), first.frontier.clone());
        record.join(&second.synced);
        (self.stale, self.nodes[node].frontier) = (None, PurgeFrontier::default());
        self.receive(node, record);
        self.nodes[node].frontier = frontier;
    }

    fn restore(&mut self, index: usize) {
        let node: &mut Node = &mut self.nodes[index];
        if self.stale == Some(index) {
            self.refill(index);
        } else if node.older_disk.is_none() {
            node.older_disk = Some((node.synced.clone(), node.frontier.clone()));
        } else if self.stale.is_none() {
            (node.synced, node.frontier) = node.older_disk.take().unwrap();
            self.stale = Some(index);
            self.crash(index);
            self.nodes
                .iter_mut()
                .flat_map(|node| &mut node.sweep)
                .for_each(|entry| entry.1 = false);
        }
    }

    /// The join of all replicas.
    fn gather(&mut self) -> Record {
        let mut record = Record::empty(Conflict::Siblings);
        for node in 0..NODES {
            record.join(&self.nodes[node].record);
            self.sync(node);
        }
        self.oracle.lost |= ((1 << self.oracle.writes.len()) - 1) & !self.oracle.history(&record);
        record
    }

    /// A time that no clock is behind. Purge frontiers have the earliest time of all owners.
    fn earliest(&self) -> u64 {
        self.now - self.nodes.iter().map(|node| node.lag).max().unwrap()
    }

    fn is_whole(&self) -> bool {
        self.cut_off.is_none() && self.stale.is_none()
    }

    fn agree(&mut self, _: usize) {
        let is_waiting = |time: Timestamp| {
            self.nodes.iter().all(|node| node.settled != time)
                && at(self.earliest() - 40).as_micros() < time.0
        };
        if !self.is_whole()
            || self.agreed.as_ref().is_some_and(|agreed| is_waiting(agreed.timestamp()))
        {
            return;
        }
        let (record, mut frontier) = (self.gather(), PurgeFrontier::at(at(self.earliest())));
        record.counters().for_each(|(actor, counter)| frontier.raise(actor, counter));
        for node in 0..NODES {
            self.receive(node, record.clone());
            self.nodes[node].frontier.join(&frontier);
            self.nodes[node].get.iter_mut().for_each(|get| get.is_before_agreement = true);
        }
        self.agreed = Some(frontier);
    }

    fn sweep(&mut self, node: usize) {
        if let Some((frontier, may_purge)) = self.nodes[node].sweep.take() {
            self.nodes[node].settled = frontier.timestamp();
            if may_purge
                && frontier.trim(&mut self.nodes[node].record.clone(), None) == Trimmed::All
            {
                self.purge(node);
            }
        } else if let Some(frontier) = self.agreed.clone()
            && self.is_whole()
            && at(self.earliest() - PURGE_AFTER).as_micros() >= frontier.timestamp().0
            && !self.nodes.iter().flat_map(|node| &node.get).any(|get| get.is_before_agreement)
        {
            let record: Record = self.gather();
            self.receive(node, record);
            self.nodes[node].sweep = Some((frontier, true));
        }
    }

    /// Purges the key on `node`, unless a write that all replicas have lost could outlast the purge. The model excludes that
    /// case.
    fn purge(&mut self, node: usize) {
        let Self { oracle, nodes, messages, .. } = self;
        let frontier: &PurgeFrontier = &nodes[node].frontier;
        let has_late = |record: &Record| {
            oracle
                .select(oracle.history(record) & oracle.lost)
                .any(|write| !frontier.covers(write.dot))
        };
        let is_news = |dot: Dot| !frontier.covers(dot) && oracle.lost >> (dot.counter - 1) & 1 == 0;
        let gets = nodes.iter().flat_map(|node| &node.get).map(|get| &get.record);
        let news = messages
            .iter()
            .map(|message| &message.2)
            .filter(|record| record.cells().any(|(dot, _)| is_news(dot)));
        if nodes.iter().map(|node| &node.record).chain(gets).chain(news).any(has_late) {
            return;
        }
        messages.retain(|(.., record)| !has_late(record));
        nodes.iter_mut().for_each(|node| node.older_disk = None);
        oracle.purged |= oracle.effects_of(oracle.history(&nodes[node].record));
        nodes[node].record = Record::empty(Conflict::Siblings);
        self.sync(node);
    }

    fn wander(&mut self, count: usize) {
        let steps: [fn(&mut Self, usize); 10] = [
            Self::write,
            Self::deliver,
            Self::repair,
            Self::partition,
            Self::crash,
            Self::empty,
            Self::restore,
            Self::agree,
            Self::sweep,
            Self::sync,
        ];
        let mut random = Prng::stream(self.seed, "steps");
        let weights = [
            (240, 0),
            (40, 50),
            (0, 10),
            (0, 5),
            (0, 7),
            (0, 2),
            (0, 5),
            (20, 20),
            (80, 80),
            (40, 0),
        ]
        .map(|(least, more)| least + vary(&mut random, more));
        for _ in 0..count {
            self.now += 1;
            let (step, node) = (self.random.weighted(&weights), self.random.index(NODES));
            steps[step](self, node);
        }
    }

    fn on_some(&mut self, step: impl Fn(&mut Self, usize)) {
        let first = self.random.index(NODES);
        (0..=self.random.index(NODES)).for_each(|offset| step(self, (first + offset) % NODES));
    }

    fn finish_writes(&mut self) {
        for node in 0..NODES {
            if self.nodes[node].get.is_some() {
                self.write(node);
            }
        }
    }

    /// Runs one purge round with writes in progress across each of its steps, which uniformly random schedules rarely produce.
    fn race(&mut self) {
        if self.random.per_mille(800) {
            self.on_some(Self::write);
        } else {
            // Sometimes let all writes finish instead, because a key is purged only if it is not being written.
            self.finish_writes();
            if self.is_whole() && self.has_room() && self.random.per_mille(500) {
                let (node, record) = (self.random.index(NODES), self.gather());
                self.receive(node, record);
                self.mint(node, &self.get(node), Action::Delete);
            }
        }
        (self.now, self.agreed) = (self.now + SKEW_MAX + 1, None);
        self.agree(0);
        self.finish_writes();
        self.on_some(Self::write);
        self.now += PURGE_AFTER;
        self.on_some(|world, node| {
            world.sweep(node);
            world.sweep(node);
            world.write(node);
        });
        self.wander(4);
    }

    /// Completes a purge round on all nodes, after the deadlines of all requests.
    fn settle(&mut self) {
        (self.now, self.agreed) = (2 * self.now - self.earliest() + 210, None);
        self.nodes.iter_mut().for_each(|node| (node.get, node.sweep) = (None, None));
        self.agree(0);
        self.now += PURGE_AFTER;
        (0..2 * NODES).for_each(|step| self.sweep(step / 2));
    }

    fn run(mut self) {
        if self.random.per_mille(500) {
            self.wander(300);
        } else {
            (0..12).for_each(|_| self.race());
        }
        self.cut_off = None;
        self.stale.into_iter().for_each(|node| self.refill(node));
        for _ in 0..4 {
            self.settle();
            self.mint(0, &self.get(0), Action::Add);
        }
        self.settle();
        let record: &Record = &self.nodes[0].record;
        assert!(self.oracle.purged != 0 || self.nodes.iter().all(|node| node.record == *record));
        assert!(record.tally_count() <= 3, "tallies are not folded");
    }
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        assert!(std::panic::catch_unwind(|| World::new(seed).run()).is_ok(), "seed {seed}");
    }
}

#[test]
fn merges_agree_with_the_history() {
    run_seeds(0..8);
}

#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "a longer search is started by hand")]
fn merges_agree_with_many_histories() {
    let count: Option<String> = std::env::var("ATOLL_MODEL_SEEDS").ok();
    let seeds = count.as_deref().unwrap_or("64");
    let (first, end) = seeds.split_once("..").unwrap_or(("0", seeds));
    run_seeds(first.parse().unwrap()..end.parse().unwrap());
}

#[test]
fn tallies_stay_small_through_restarts() {
    let mut record = Record::empty(Conflict::Siblings);
    for life in 1..=150 {
        // Advance `settled` at every third restart, so that three incarnations write between compactions of the counter.
        let settled = Timestamp(at((life - 1) / 3 * 3).as_micros());
        let mut round = Round::new(&record, TYPES, at(life), settled);
        round.run(&[command("incr k")], TYPES, &NoScripts);
        let context: Context = round.context(0);
        let Update::Put(body, expires_at) = round.finish() else { panic!("it writes") };
        let cell = Cell { timestamp: Timestamp(at(life).as_micros()), expires_at, body };
        record.apply_put(Dot { incarnation: Incarnation(life), counter: 1 }, cell, &context);
        assert!(record.tally_count() <= 9 && record.tally_bytes() < 320);
    }
    assert_eq!(describe(&Merged::new(&record, at(0)).cell), "string 150");
}
