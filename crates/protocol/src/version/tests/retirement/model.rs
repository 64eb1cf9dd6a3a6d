//! One key with two replicas and one client, under a rule for retiring incarnations.
//!
//! Every write follows a crash and has its own incarnation, so a version vector is a set of writes. The model favours the rules:
//! a purge round is atomic and covers live keys, and no fault destroys the last copy of a stored write.

/// A set of writes. Bit `n` is the `n`th write.
type Writes = u8;

const WRITES_MAX: usize = Writes::BITS as usize;

/// A candidate rule for removing old incarnations from records and contexts. A floor is *covered* if it is below the purge
/// frontier, and *stable* if every replica had it at the end of a purge round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// Incarnations are never removed. This is what Atoll does.
    Keep,
    /// Records drop the entries of superseded writes that are below the purge frontier.
    DropCovered,
    /// Records drop the entries of superseded writes that every replica had at the end of a purge round.
    DropStable,
    /// A put that has read its replica's record supersedes everything older than the last round. Replicas that took part in
    /// the round refuse older writes that arrive later.
    Cutoff,
    /// A restarted node continues its incarnation with higher counters.
    Reuse,
    /// Contexts omit the entries of superseded writes that are below the purge frontier.
    OmitCovered,
    /// Contexts omit the entries of superseded writes that every replica had at the end of a purge round.
    OmitStable,
    /// Contexts list only live writes, and a replica refuses a context with a write that it has not seen.
    OmitAll,
}

/// A transition of the model. The first field of a variant is the replica that acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Get(usize),
    /// A put with the context of the last get, however old.
    Put(usize),
    /// A put whose coordinator crashes after sending the record, but before syncing it.
    PutAndCrash(usize),
    /// A put whose coordinator has a slow clock.
    PutBackdated(usize),
    /// The replica receives the record that the given put has sent, possibly late or for a second time.
    Deliver(usize, usize),
    /// Receives the other replica's record.
    Repair(usize),
    /// A purge round: both replicas are repaired, store a purge frontier and apply the rule under test.
    Round,
    /// The replica is replaced by a new owner with a complete copy of its data, but no purge frontier yet.
    Move(usize),
    /// The replica restarts from an old disk image, taken at the given put, and reaches no peer that could detect the rollback.
    OldDisk(usize, usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    /// A get returns a value beside a write that replaced it, or to a session that saw it replaced.
    Resurrected,
    /// A stored value disappears, although no writer had read it.
    Lost,
    /// The replicas differ after repair.
    Diverged,
    /// After repair, a coordinator without a frontier finds every replica behind the session.
    SessionStuck,
    /// A replica cannot accept a put without contacting the other one.
    Unavailable,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    live: Writes,
    floors: Writes,
    /// The writes superseded under `Rule::Cutoff`. A real record would store them in constant space, as a single timestamp.
    cutoff: Writes,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Replica {
    record: Record,
    frontier: Writes,
    /// The writes whose entries the rule under test may remove, as of the last purge round.
    retired: Writes,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Model {
    rule: Rule,
    replicas: [Replica; 2],
    pub(super) writes: usize,
    /// The record that each put has sent.
    sent: [Record; WRITES_MAX],
    /// Under [`Rule::Reuse`], the writes that share each replica's incarnation.
    shared: [Writes; 2],
    /// The result of the last get, used both as a context and as a session.
    context: Writes,
    context_cutoff: Writes,
    history: History,
}

/// The true causal history of the writes. Only the checks read it; the replicas and the rule under test cannot.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    /// The causal past of each write.
    pasts: [Writes; WRITES_MAX],
    /// The values of the last get.
    read: Writes,
    /// The writes that a replica has ever stored.
    stored: Writes,
}

impl Record {
    fn join(self, other: Self) -> Self {
        let cutoff = self.cutoff | other.cutoff;
        let floors = (self.floors | other.floors) & !cutoff;
        Self { live: (self.live | other.live) & !floors & !cutoff, floors, cutoff }
    }

    fn has_seen(self, context: Writes) -> bool {
        context & !(self.live | self.floors | self.cutoff) == 0
    }
}

impl History {
    fn replaced_by(&self, mut writes: Writes) -> Writes {
        let mut replaced: Writes = 0;
        while writes != 0 {
            replaced |= self.pasts[writes.trailing_zeros() as usize];
            writes &= writes - 1;
        }
        replaced
    }
}

impl Model {
    pub(super) fn new(rule: Rule) -> Self {
        Self {
            rule,
            replicas: Default::default(),
            writes: 0,
            sent: Default::default(),
            shared: [0; 2],
            context: 0,
            context_cutoff: 0,
            history: History::default(),
        }
    }

    pub(super) fn after(mut self, step: Step) -> Self {
        match step {
            Step::Get(at) => self.get(at),
            Step::Put(at) | Step::PutAndCrash(at) | Step::PutBackdated(at)
                if self.refuses_put(at) => {}
            Step::Put(at) => {
                let record = self.mint(at);
                self.receive(at, record);
            }
            Step::PutAndCrash(at) => {
                self.mint(at);
            }
            Step::PutBackdated(at) => {
                self.backdate(at);
                return self.after(Step::Put(at));
            }
            Step::Deliver(at, write) => self.receive(at, self.sent[write]),
            Step::Repair(at) => self.repair(at),
            Step::Round => self.round(),
            Step::Move(at) => {
                self.repair(at);
                self.replicas[at] = Replica { frontier: 0, retired: 0, ..self.replicas[at] };
            }
            Step::OldDisk(at, write) => {
                self.repair(1 - at);
                self.replicas[at] = Replica::default();
                self.receive(at, self.sent[write]);
            }
        }
        self
    }

    /// The number of entries in the first replica's record, and in the client's context.
    pub(super) fn entries(&self) -> (u32, u32) {
        let record = self.replicas[0].record;
        ((record.live | record.floors).count_ones(), self.context.count_ones())
    }

    pub(super) fn violations(&self) -> Vec<Violation> {
        let history = &self.history;
        let resurrects = |record: Record| {
            let session = if record.has_seen(self.context) { history.read } else { 0 };
            record.live & history.replaced_by(record.live | session) != 0
        };
        let [a, b] = self.replicas.map(|replica| replica.record);
        let repaired = self.after(Step::Repair(0)).after(Step::Repair(1));
        let [first, second] = repaired.replicas.map(|replica| replica.record);
        let joined = first.join(second);
        let expected = history.stored & !history.replaced_by(Writes::MAX);
        let checks = [
            (Violation::Resurrected, resurrects(a) || resurrects(b) || resurrects(a.join(b))),
            (Violation::Lost, expected & !joined.live != 0),
            (Violation::Diverged, first.live != second.live),
            (Violation::SessionStuck, !joined.has_seen(self.context)),
            (Violation::Unavailable, self.refuses_put(0) || self.refuses_put(1)),
        ];
        checks.into_iter().filter_map(|(violation, occurs)| occurs.then_some(violation)).collect()
    }

    fn get(&mut self, at: usize) {
        let Replica { record, retired, .. } = self.replicas[at];
        let omitted = match self.rule {
            Rule::OmitCovered | Rule::OmitStable => retired,
            Rule::OmitAll => Writes::MAX,
            Rule::Keep | Rule::DropCovered | Rule::DropStable | Rule::Cutoff | Rule::Reuse => 0,
        };
        self.context = record.live | (record.floors & !omitted);
        self.context_cutoff = record.cutoff;
        self.history.read = record.live;
    }

    fn refuses_put(&self, at: usize) -> bool {
        self.rule == Rule::OmitAll && !self.replicas[at].record.has_seen(self.context)
    }

    /// Simulates a slow clock under `Rule::Cutoff`. The next write is dated just after those that its coordinator knows, so it
    /// falls below every existing cutoff that covers all of them.
    fn backdate(&mut self, at: usize) {
        let Replica { record, retired, .. } = self.replicas[at];
        if self.rule != Rule::Cutoff || retired | record.cutoff | self.context_cutoff != 0 {
            return;
        }
        let known = record.live | self.context;
        let other = &mut self.replicas[1 - at];
        let sent = self.sent.iter_mut().map(|record| &mut record.cutoff);
        for cutoff in sent.chain([&mut other.record.cutoff, &mut other.retired]) {
            if *cutoff != 0 && known & !*cutoff == 0 {
                *cutoff |= 1 << self.writes;
            }
        }
    }

    fn mint(&mut self, at: usize) -> Record {
        let Replica { record, retired, .. } = self.replicas[at];
        let mut put =
            Record { live: 1 << self.writes, floors: self.context, cutoff: self.context_cutoff };
        for shared in self.shared {
            // A context that covers a write also covers all earlier writes of the same incarnation, so supersede those too.
            if let Some(highest) = (self.context & shared).checked_ilog2() {
                put.floors |= shared & ((1 << highest) - 1);
            }
        }
        if record.live & !self.context == 0 {
            match self.rule {
                Rule::Cutoff => put.cutoff |= retired,
                Rule::Reuse => self.shared[at] |= put.live,
                _ => {}
            }
        }
        let read = self.history.read;
        self.history.pasts[self.writes] = read | self.history.replaced_by(read);
        self.sent[self.writes] = record.join(put);
        self.writes += 1;
        record.join(put)
    }

    fn receive(&mut self, at: usize, mut incoming: Record) {
        let replica = &mut self.replicas[at];
        // Drop incoming writes that are purged or retired here and no longer live, as `PurgeFrontier::strip` does.
        incoming.live &= !(replica.frontier | replica.retired) | replica.record.live;
        replica.record = replica.record.join(incoming);
        if matches!(self.rule, Rule::DropCovered | Rule::DropStable) {
            replica.record.floors &= !replica.retired;
        }
        self.history.stored |= replica.record.live;
    }

    fn repair(&mut self, at: usize) {
        self.receive(at, self.replicas[1 - at].record);
    }

    fn round(&mut self) {
        self.repair(0);
        self.repair(1);
        let [a, b] = self.replicas;
        let frontier = a.frontier | b.frontier | a.record.live | a.record.floors;
        let retired = match self.rule {
            Rule::Keep | Rule::Reuse | Rule::OmitAll => 0,
            Rule::DropCovered | Rule::OmitCovered => frontier,
            Rule::DropStable | Rule::OmitStable => a.retired | b.retired | a.record.floors,
            Rule::Cutoff => (0..self.writes).map(|write| 1 << write).sum(),
        };
        for at in 0..2 {
            self.replicas[at] = Replica { frontier, retired, ..self.replicas[at] };
            self.receive(at, Record::default());
        }
    }
}
