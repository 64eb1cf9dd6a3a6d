//! An exhaustive model check of one partition move: no get misses an acknowledged write, however stale any node's topology is.
//!
//! 1. A [`Model`] is built from real topologies, which determine the replicas that a request contacts, the pairs that count as
//!    one replica, and the requests that each replica accepts ([`Topology::admits`]).
//! 2. There is one put. Gets come one after another.
//! 3. A [`Step`] is a state transition, defined by [`Model::take`]. There is no clock, so any step can be delayed indefinitely.
//! 4. [`Model::explore`] searches breadth-first, so it finds a shortest counterexample.
//!
//! A [`Mistake`] breaks one rule, to show that the model notices.

use std::collections::HashSet;

use super::super::{DcPartition, Handover, Move, Topology};
use crate::ids::{Epoch, Name, NodeIndex};
use crate::topology::{Addresses, Edit, Placement, TopologyFile};

/// The indices of the model's nodes: the founders `eu-1` to `eu-3`, and the added nodes `new-1` and `new-2`.
const NODES: [NodeIndex; 5] =
    [NodeIndex(0), NodeIndex(1), NodeIndex(2), NodeIndex(3), NodeIndex(4)];

/// An epoch, by its position in the history.
type Time = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Put,
    Get,
}

/// A state transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The voters decide on the next epoch.
    Decide,
    /// A node hears of the next epoch.
    Learn(NodeIndex),
    /// An owner starts rejecting requests planned before the joint phase.
    Seal(NodeIndex),
    /// A new owner copies an old owner's data.
    Copy(Handover),
    /// A former owner deletes its data, and forgets the epoch before which it rejected requests.
    Drop(NodeIndex),
    /// A coordinator starts a request, planned in this epoch.
    Plan(Kind, Time),
    /// A request reaches a replica. The replica stores the record if the coordinator has it, and reports whether it holds it.
    Ask(Kind, NodeIndex),
    /// A quorum has responded, and the client gets its reply.
    Answer(Kind),
    /// The get fails.
    GiveUp,
}

/// A deliberately injected protocol bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// The new owner copies the data while the old owner still accepts writes that were planned before the move's joint phase.
    /// The copy can miss those writes.
    CopiedBeforeSeal,
    /// A new owner replaces the old one in quorums before its copy is complete.
    SettledIncomplete,
    /// During the joint phase, requests of this kind ignore the new owners.
    OldOwnersSuffice(Kind),
    /// Replicas accept a request however outdated the topology is with which its coordinator planned it.
    StalePlanServed,
    /// A request carries the newest epoch instead of the epoch of its plan.
    NewestEpochSent,
}

/// A set of nodes, as a bit mask.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Nodes(u8);

impl Nodes {
    fn of(nodes: impl IntoIterator<Item = NodeIndex>) -> Self {
        Self(nodes.into_iter().fold(0, |all, node| all | 1 << node.0))
    }

    fn has(self, node: NodeIndex) -> bool {
        self.0 & 1 << node.0 != 0
    }

    fn has_all(self, others: Self) -> bool {
        others.0 & !self.0 == 0
    }

    fn add(&mut self, node: NodeIndex) {
        self.0 |= 1 << node.0;
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Replica {
    /// The latest epoch that the replica knows of.
    known: Time,
    /// The replica rejects requests planned before this epoch, in which the move became joint. 0 means that it rejects none.
    sealed: Time,
    /// The nodes from which it has completed a copy in its current epoch.
    copied: Nodes,
    has_record: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Request {
    planned: Time,
    /// Whether the record was acknowledged or returned to a client before this request began.
    must_find: bool,
    answered: Nodes,
    /// The responders that hold the record.
    holding: Nodes,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct State {
    decided: Time,
    replicas: [Replica; NODES.len()],
    /// The put and the get in flight, if any.
    requests: [Option<Request>; 2],
    /// Whether the put was acknowledged, or a get returned its record.
    is_promised: bool,
}

impl State {
    fn replica(&mut self, node: NodeIndex) -> &mut Replica {
        &mut self.replicas[usize::from(node.0)]
    }
}

/// The partition's placement in one epoch.
struct View {
    owners: Nodes,
    /// The future owners.
    coming: Nodes,
    /// The permanently lost owners.
    lost: Nodes,
    /// The data transfers between owners that must complete before the move ends. Empty outside the move's joint phase.
    copies: Vec<Handover>,
    /// Groups of nodes that each count as one replica once all their members have responded.
    seats: Vec<Nodes>,
    /// The nodes that accept a request while they are in this epoch. The first index is the node's `Replica::sealed`, and the
    /// second is the epoch in which the request was planned.
    serving: Vec<Vec<Nodes>>,
}

impl View {
    fn new(
        known: &Topology,
        history: &[Topology],
        of @ (place, factor): (DcPartition, u8),
    ) -> Self {
        let placement = Placement::compute(known, [(place.0, factor)]);
        let row = placement.replicas(place.1, place.0, factor).unwrap();
        let mut joint = known.handovers(place, factor);
        let coming = Nodes::of(joint.iter().map(|handover| handover.to));
        if known.move_of(place).and_then(Move::joint).is_none() {
            joint.clear();
        }
        let seat = |owner: &NodeIndex| {
            let following =
                joint.iter().filter(|handover| handover.from == *owner).map(|handover| handover.to);
            Nodes::of(following.chain([*owner]))
        };
        // The successor of a lost owner copies from all other owners.
        let copies = |&Handover { from, to }: &Handover| {
            let is_lost = known.is_lost(from);
            let sources = row.iter().filter(move |&&node| (node == from) != is_lost);
            sources.map(move |&from| Handover { from, to })
        };
        let serving = |(time, since): (usize, &Topology)| {
            let sealed = (time > 0).then(|| since.epoch());
            let serves = |planned, node| known.admits(node, of, planned, sealed);
            let all = |planned| Nodes::of(NODES.into_iter().filter(|node| serves(planned, *node)));
            history.iter().map(|planned| all(planned.epoch())).collect()
        };
        let past = history.iter().take_while(|earlier| earlier.epoch() <= known.epoch());
        Self {
            owners: Nodes::of(row.iter().copied()),
            coming,
            lost: Nodes::of(NODES.into_iter().filter(|node| known.is_lost(*node))),
            copies: joint.iter().flat_map(copies).collect(),
            seats: row.iter().map(seat).collect(),
            serving: past.enumerate().map(serving).collect(),
        }
    }
}

struct Model {
    views: Vec<View>,
    steps: Vec<Step>,
    mistake: Option<Mistake>,
}

/// Builds an edit from the partition and the current epoch.
type NextEdit = fn(Vec<(DcPartition, Epoch)>) -> Edit;

impl Model {
    /// Models a partition in which the edits `first` replace `moved` owners, followed by the edits `then`.
    fn new(first: &[Edit], (moved, factor): (usize, u8), then: &[NextEdit]) -> Self {
        let text = include_str!("../../../../../../topology/single-dc.toml");
        let founded = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let mut last = founded.after(first).unwrap();
        let is_chosen = |place: &DcPartition| last.handovers(*place, factor).len() == moved;
        let place = last.moves().map(|(place, _)| place).find(is_chosen).unwrap();
        let mut history = vec![last.clone()];
        for edit in then {
            last = last.after(&[edit(vec![(place, last.epoch())])]).unwrap();
            history.push(last.clone());
        }
        let view = |known| View::new(known, &history, (place, factor));
        let views: Vec<View> = history.iter().map(view).collect();
        let mut steps = vec![Step::Decide, Step::GiveUp];
        for kind in [Kind::Put, Kind::Get] {
            steps.push(Step::Answer(kind));
            steps.extend((0..).take(views.len()).map(|time| Step::Plan(kind, time)));
            steps.extend(NODES.map(|node| Step::Ask(kind, node)));
        }
        // Only the nodes that send or receive a copy learn of new epochs. The others stay in the first, and accept every request.
        for copy in views.iter().flat_map(|view| &view.copies) {
            steps.push(Step::Copy(*copy));
            for node in [copy.from, copy.to] {
                steps.extend([Step::Learn(node), Step::Seal(node), Step::Drop(node)]);
            }
        }
        Self { views, steps, mistake: None }
    }

    fn view(&self, time: Time) -> &View {
        &self.views[usize::from(time)]
    }

    /// Takes a step; `false` if it cannot be taken.
    fn take(&self, step: Step, state: &mut State) -> bool {
        let decided = state.decided;
        match step {
            Step::Decide => self.decide(state),
            Step::Learn(node) => {
                let replica = state.replica(node);
                replica.known += 1;
                replica.copied = Nodes::default();
                replica.known <= decided
            }
            Step::Seal(node) => {
                let replica = state.replica(node);
                let before = std::mem::replace(&mut replica.sealed, replica.known);
                let mut copies = self.view(replica.known).copies.iter();
                before != replica.known && copies.any(|copy| copy.from == node)
            }
            Step::Copy(of) => {
                let Replica { sealed, has_record, .. } = *state.replica(of.from);
                let replica = state.replica(of.to);
                let is_done = replica.copied.has(of.from);
                replica.copied.add(of.from);
                replica.has_record |= has_record;
                let is_sealed = sealed == replica.known || self.has(Mistake::CopiedBeforeSeal);
                !is_done && is_sealed && self.view(replica.known).copies.contains(&of)
            }
            Step::Drop(node) => {
                let replica = state.replica(node);
                let View { owners, coming, .. } = self.view(replica.known);
                let had_record = std::mem::take(&mut replica.has_record);
                replica.sealed = 0;
                had_record && !owners.has(node) && !coming.has(node)
            }
            Step::Plan(kind, planned) => {
                let must_find = state.is_promised;
                let request = Request { planned, must_find, ..Request::default() };
                let is_first = state.requests[kind as usize].replace(request).is_none();
                is_first && planned <= decided && (kind == Kind::Get || !must_find)
            }
            Step::Ask(kind, node) => self.ask(kind, node, state),
            Step::Answer(kind) => self.answer(kind, state),
            Step::GiveUp => state.requests[Kind::Get as usize].take().is_some(),
        }
    }

    fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn decide(&self, state: &mut State) -> bool {
        let (time, View { copies, .. }) = (state.decided, self.view(state.decided));
        state.decided += 1;
        let Some(next) = self.views.get(usize::from(state.decided)) else { return false };
        // Only copies to owners of the next epoch must be complete, so a rollback requires none.
        let mut needed = copies.iter().filter(|copy| next.owners.has(copy.to));
        needed.all(|copy| {
            let Replica { known, copied, .. } = *state.replica(copy.to);
            known == time && copied.has(copy.from)
        }) || self.has(Mistake::SettledIncomplete)
    }

    fn ask(&self, kind: Kind, node: NodeIndex, state: &mut State) -> bool {
        let Some(mut request) = state.requests[kind as usize] else { return false };
        let brings_record = kind == Kind::Put || request.holding != Nodes::default();
        let done = if brings_record { request.holding } else { request.answered };
        let is_asked = self.view(request.planned).seats.iter().any(|seat| seat.has(node));
        let Replica { known, sealed, .. } = *state.replica(node);
        let sent = if self.has(Mistake::NewestEpochSent) { state.decided } else { request.planned };
        let serving = self.view(known).serving[usize::from(sealed)][usize::from(sent)];
        let serves = serving.has(node) || self.has(Mistake::StalePlanServed);
        // A lost owner responds only before the second epoch.
        let is_lost = state.decided > 0 && self.view(state.decided).lost.has(node);
        if done.has(node) || !is_asked || !serves || is_lost {
            return false;
        }
        let replica = state.replica(node);
        replica.has_record |= brings_record;
        if replica.has_record {
            request.holding.add(node);
        }
        request.answered.add(node);
        state.requests[kind as usize] = Some(request);
        true
    }

    fn answer(&self, kind: Kind, state: &mut State) -> bool {
        let Some(request) = state.requests[kind as usize].take() else { return false };
        let has_found = request.holding != Nodes::default();
        state.is_promised |= has_found;
        let mut done = if has_found { request.holding } else { request.answered };
        let View { coming, seats, .. } = self.view(request.planned);
        if self.has(Mistake::OldOwnersSuffice(kind)) {
            done.0 |= coming.0;
        }
        seats.iter().filter(|seat| done.has_all(**seat)).count() > seats.len() / 2
    }

    /// Explores all states. Returns their number, or else the steps that lead to a get that misses an acknowledged write.
    fn explore(&self) -> Result<usize, Vec<Step>> {
        let misses = |get: Request| get.must_find && get.holding == Nodes::default();
        let mut seen = HashSet::from([State::default()]);
        // Each state is stored with its predecessor's index and the step that led to it.
        let mut reached = vec![(State::default(), None)];
        for position in 0.. {
            let Some(&(state, _)) = reached.get(position) else { break };
            for &step in &self.steps {
                let mut next = state;
                if !self.take(step, &mut next) {
                    continue;
                }
                let last = Some((position, step));
                if step == Step::Answer(Kind::Get)
                    && state.requests[Kind::Get as usize].is_some_and(misses)
                {
                    let back = std::iter::successors(last, |(before, _)| reached[*before].1);
                    let steps: Vec<Step> = back.map(|(_, step)| step).collect();
                    return Err(steps.into_iter().rev().collect());
                }
                if seen.insert(next) {
                    reached.push((next, last));
                }
            }
        }
        Ok(reached.len())
    }
}

/// The edits that replace `eu-1` with `new-1`, and so on for `count` nodes.
fn replace(count: usize) -> Vec<Edit> {
    let name = |text: String| Name::new(&text).unwrap();
    let edits = |number| {
        let (node, address) = (name(format!("new-{number}")), format!("new:{number}"));
        let (dc, rack) = (name("eu".to_owned()), name("a".to_owned()));
        let add = Edit::Add { node, dc, rack, address, capacity: 100 };
        [add, Edit::Weigh { node: name(format!("eu-{number}")), capacity: 0 }]
    };
    (1..=count).flat_map(edits).collect()
}

fn join(places: Vec<(DcPartition, Epoch)>) -> Edit {
    Edit::Join(places.into_iter().map(|(place, _)| place).collect())
}

/// Returns the number of reachable states, or panics with a counterexample.
fn explore(first: &[Edit], moved: (usize, u8), then: &[NextEdit]) -> usize {
    let found = Model::new(first, moved, then).explore();
    found.unwrap_or_else(|trace| panic!("{moved:?}: a get misses the record: {trace:?}"))
}

#[test]
#[ignore = "slow"]
fn no_reader_misses_what_was_acknowledged() {
    let cases = [(1, 3), (1, 1), (1, 2), (2, 2)];
    let states = cases.map(|moved| explore(&replace(moved.0), moved, &[join, Edit::Settle]));
    assert!(states.iter().sum::<usize>() > 100_000, "{states:?}");
}

#[test]
#[ignore = "slow"]
fn nor_if_a_move_is_taken_back() {
    let states = [1, 2, 3].map(|factor| explore(&replace(1), (1, factor), &[join, Edit::TakeBack]));
    assert!(states.iter().sum::<usize>() > 100_000, "{states:?}");
    explore(&replace(1), (1, 1), &[join, Edit::TakeBack, join, Edit::Settle]);
}

#[test]
#[ignore = "slow"]
fn nor_if_an_owner_is_lost() {
    let lose = Edit::Lose { node: Name::new("eu-1").unwrap() };
    explore(&[replace(1), vec![lose]].concat(), (1, 3), &[join, Edit::Settle]);
}

#[test]
#[ignore = "slow"]
fn each_mistake_is_found() {
    let mut model = Model::new(&replace(1), (1, 3), &[join, Edit::Settle]);
    let counted = [Kind::Put, Kind::Get].map(Mistake::OldOwnersSuffice);
    let copied = [Mistake::CopiedBeforeSeal, Mistake::SettledIncomplete];
    let fenced = [Mistake::StalePlanServed, Mistake::NewestEpochSent];
    for mistake in [counted, copied, fenced].concat() {
        model.mistake = Some(mistake);
        let trace = model.explore().expect_err("a get misses the record");
        assert!(!trace.iter().any(|step| matches!(step, Step::Drop(_))), "{mistake:?}: {trace:?}");
    }
}
