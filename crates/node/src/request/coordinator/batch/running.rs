//! A batch of gets in flight.
//!
//! 1. When all replicas have replied, each get on which they agree is answered.
//! 2. Every other get is *detached*: it gets a machine in the state that it would have reached alone, and reads the replicas again
//!    whose answers were of no use.
//! 3. If a replica is overdue, all gets are detached, so that they can speculate. Its reply still reaches them.
//!
//! Invariants
//! - Each get is answered exactly once, even if the node stops.
//! - The batch is locked before any of its gets.

use std::sync::Arc;

use atoll_protocol::get::GetPlan;
use atoll_protocol::get::batch::{self, Form, Held};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::serial::is_settled;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{PeerReply, PeerRequest};
use parking_lot::Mutex;

use super::{Group, Member};
use crate::cluster::net::ReadAnswer;
use crate::cluster::state::PerReplica;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::detached_get::SharedCall;
use crate::request::coordinator::failure::get_failure;
use crate::request::coordinator::running_get::RunningGet;
use crate::request::coordinator::timers::{Deadlines, OnTimer, TimerQueue};
use crate::request::coordinator::{Coordinator, GetAnswer};
use crate::telemetry::counters::Counter;

pub(super) struct Batch {
    coordinator: Coordinator,
    /// The plan of the batch's most urgent get.
    plan: GetPlan,
    began: MonoTime,
    keys: usize,
    /// The count of peer data directory replacements when the batch began. If it changes, the answers may be for lost data.
    replacements: u64,
    /// The partition of the first key, which selects the timer queue.
    partition: Partition,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The gets of the batch; empty once they are answered or detached.
    members: Group,
    /// Gets that wait for an overdue replica, with their positions in the batch.
    detached: Vec<(usize, Arc<RunningGet>)>,
    /// The replicas being read. The first supplies the records.
    sources: Vec<Source>,
    deadlines: Deadlines,
}

/// A replica that is read.
struct Source {
    node: NodeIndex,
    /// The read in flight, which detached gets inherit.
    call: Option<Arc<SharedCall>>,
    /// `None` until the replica has replied, and empty if it has failed.
    answers: Option<Vec<Held>>,
}

impl Source {
    fn answer(&self, position: usize) -> Option<&Held> {
        self.answers.as_ref()?.get(if seeded_bug(Mutant::BatchMixesKeys) { 0 } else { position })
    }
}

impl Batch {
    /// Starts the batch by sending its reads to `nodes`. If the first of them is this node, `own` holds the local records.
    pub(super) fn start(
        coordinator: Coordinator,
        plan: GetPlan,
        began: MonoTime,
        nodes: &[NodeIndex],
        members: Group,
        mut own: Option<Vec<Held>>,
    ) {
        let Some(first) = members.first() else { return };
        coordinator.inner.counters.increment(Counter::ReadBatches);
        let this = Arc::new(Self {
            replacements: coordinator.inner.operations.replacements(),
            keys: members.len(),
            partition: first.get.target.partition,
            state: Mutex::default(),
            coordinator,
            plan,
            began,
        });
        let mut state = this.state.lock();
        for &node in nodes {
            let form = if state.sources.is_empty() { Form::Records } else { Form::Digests };
            let call = if own.is_some() { None } else { this.send(node, form, &members) };
            let answers = call.is_none().then(|| own.take().unwrap_or_default());
            state.sources.push(Source { node, call, answers });
        }
        state.members = members;
        let is_patient = seeded_bug(Mutant::BatchNeverOverdue);
        state.deadlines.add(if is_patient {
            this.plan.deadline
        } else {
            this.plan.overdue_at(began)
        });
        state.deadlines.set_timer(this.timers(), &this);
        this.advance(&mut state);
    }

    fn send(
        self: &Arc<Self>,
        to: NodeIndex,
        form: Form,
        members: &Group,
    ) -> Option<Arc<SharedCall>> {
        let keys = members.iter().map(|member| member.get.target.stored.as_bytes());
        let this = self.clone();
        let (peers, request) = (&self.coordinator.inner.peers, PeerRequest::Call(batch::call()));
        let planned = members.first()?.get.target.planned();
        let call = peers.invoke(to, &request, self.plan.deadline).planned(planned);
        let call = call.payload(batch::encode_request(form, keys));
        let call = peers.begin_extended_read(call, move |reply, _| this.on_reply(to, reply));
        call.ok().map(SharedCall::new)
    }

    fn timers(&self) -> &TimerQueue {
        self.coordinator.timer_queue(self.partition)
    }

    fn on_reply(&self, from: NodeIndex, reply: ReadAnswer) {
        let answers = match reply {
            Ok((PeerReply::Noted, payload)) => batch::decode_reply(payload, self.keys),
            Ok(_) | Err(_) => None,
        };
        let mut state = self.state.lock();
        let Some(source) = state.sources.iter_mut().find(|source| source.node == from) else {
            return;
        };
        source.answers = Some(answers.unwrap_or_default());
        for (position, get) in &state.detached {
            get.take_batch_answer(from, self.record_of(&state.sources, from, *position));
        }
        self.advance(&mut state);
    }

    /// Ends the batch once all replicas have replied, or one has failed.
    fn advance(&self, state: &mut State) {
        let is_complete = state.sources.iter().all(|source| source.answers.is_some());
        if is_complete
            || state.sources.iter().any(|source| source.answers.as_ref().is_some_and(Vec::is_empty))
        {
            self.finish(state);
        }
    }

    /// Answers or detaches every get.
    fn finish(&self, state: &mut State) {
        let inner = &self.coordinator.inner;
        state.deadlines.clear(self.timers());
        let now = inner.env.mono();
        let slow_after = inner.tracer.settings().slow_request;
        let answered = u16::try_from(state.sources.len()).unwrap_or(u16::MAX);
        let mut wall = None;
        for (position, member) in std::mem::take(&mut state.members).into_iter().enumerate() {
            // Slow gets are detached, because only a state machine keeps the timeline for the slow request log.
            let is_slow = slow_after.is_some_and(|slow| now.since(member.get.arrival.at) >= slow);
            let is_final = |record: &Record| {
                !member.get.is_linearizable()
                    || seeded_bug(Mutant::BatchIgnoresPromise)
                    || is_settled(record, *wall.get_or_insert_with(|| inner.env.wall()))
            };
            match self.agreed(&state.sources, position, |_| true).filter(is_final) {
                Some(record) if !is_slow => {
                    inner.counters.increment(Counter::BatchedGets);
                    (member.answer)(Ok(GetAnswer { record, answered, touched_at: None }));
                }
                _ => self.detach(state, position, *member),
            }
        }
        state.sources.iter_mut().for_each(|source| source.call = None);
    }

    /// Returns the first replica's record for the get at `position`, if all other replicas selected by `is_needed` confirm it.
    fn agreed(
        &self,
        sources: &[Source],
        position: usize,
        is_needed: impl Fn(NodeIndex) -> bool,
    ) -> Option<Record> {
        let (first, others) = sources.split_first()?;
        let held = first.answer(position)?;
        // An answer from a data directory that was replaced since must not count.
        let is_current = self.coordinator.inner.operations.replacements() == self.replacements
            || seeded_bug(Mutant::BatchCountsReplaced);
        let confirms =
            |other: &Source| other.answer(position).is_some_and(|theirs| theirs.confirms(held));
        (is_current && others.iter().filter(|replica| is_needed(replica.node)).all(confirms))
            .then(|| self.decode(held))?
    }

    /// The record that `node` has, if the replies so far show it.
    fn record_of(&self, sources: &[Source], node: NodeIndex, position: usize) -> Option<Record> {
        self.agreed(sources, position, |other| other == node)
    }

    fn decode(&self, held: &Held) -> Option<Record> {
        let record = match held {
            Held::Absent => self.plan.empty.clone(),
            Held::Record(bytes) | Held::Cached(bytes, _) => {
                self.coordinator.inner.replica.decode(bytes.clone())?
            }
            _ => return None,
        };
        (record.conflict() == self.plan.empty.conflict()).then_some(record)
    }

    #[cold]
    fn detach(&self, state: &mut State, position: usize, member: Member) {
        let is_own = |source: &&Source| source.node == self.plan.coordinator;
        let own =
            match state.sources.iter().find(is_own).map(|own| self.decode(own.answer(position)?)) {
                Some(None) => return self.coordinator.read_unbatched(member),
                own => own.flatten(),
            };
        let Member { slot, get, answer } = member;
        let answer = self.coordinator.settling(&get, answer);
        let machine = match self
            .coordinator
            .admit_plan(GetPlan { deadline: get.deadline, ..self.plan.clone() })
        {
            Ok(machine) => machine,
            Err(error) => return answer(Err(get_failure(error, &get))),
        };
        let get = RunningGet::new(self.coordinator.clone(), slot, get, machine, answer);
        let peers = || state.sources.iter().filter(|source| !is_own(source));
        let calls: PerReplica<_> = peers().map(|peer| (peer.node, peer.call.clone())).collect();
        get.resume(self.began, own, &calls);
        for peer in peers().filter(|peer| peer.answers.is_some()) {
            get.take_batch_answer(peer.node, self.record_of(&state.sources, peer.node, position));
        }
        if peers().any(|peer| peer.answers.is_none()) {
            state.detached.push((position, get));
        }
    }
}

impl OnTimer for Batch {
    fn on_timer(self: Arc<Self>) {
        self.finish(&mut self.state.lock());
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        for member in self.state.get_mut().members.drain(..) {
            (member.answer)(Err(self.coordinator.stopping()));
        }
    }
}
