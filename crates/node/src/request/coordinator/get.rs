//! Answers gets from memory if the local record suffices, and admits the others. They continue in `running_get.rs`.

use atoll_protocol::get::{Extension, GetInput, GetMachine, GetPlan};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::is_settled;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::Failure;

use super::failure::get_failure;
use super::replan::Attempt;
use super::request::{Get, GetAnswer};
use super::running_get::RunningGet;
use super::slots::OperationSlot;
use super::{Answer, Coordinator, answer_of, quorum_spec};
use crate::store::replica::ReadSource;
use crate::telemetry::counters::Counter;

impl Coordinator {
    /// Starts a get without blocking or reading from disk. It continues as replies arrive ([`RunningGet`]). `answer` may be
    /// called before this returns.
    pub fn get(
        &self,
        mut get: Get,
        answer: impl FnOnce(Result<GetAnswer, Failure>) + Send + 'static,
    ) {
        let is_linearizable = get.is_linearizable();
        if is_linearizable
            && let Err(failure) =
                self.check_doubts(&get.target.keyspace, Some(get.target.partition))
        {
            return answer(Err(failure));
        }
        if let Some(record) = self.read_alone(&get)
            && (!is_linearizable || is_settled(&record, self.inner.env.wall()))
        {
            self.count_get();
            return answer(Ok(GetAnswer { record, answered: 1, touched_at: None }));
        }
        let answer = Box::new(answer);
        if is_linearizable {
            self.count_get();
            if get.may_be_local() {
                return self.get_near(get, answer);
            }
            return self.get_serial(get, answer);
        }
        if let Some(ttl) = get.ttl.filter(|_| get.target.kind == Kind::Merged) {
            return match self.changing_gets() {
                Some(changes) => changes.touch(get, ttl, answer),
                None => answer(Err(self.stopping())),
            };
        }
        let slot = match self.enter() {
            Ok(slot) => slot,
            Err(failure) => return answer(Err(failure)),
        };
        self.count_get();
        let session = get.at_least.as_ref();
        let Some(unpurged) = session.and_then(|session| self.unpurged(&get.target, session)) else {
            return self.read(slot, get, answer);
        };
        let coordinator = self.clone();
        self.inner.tasks.spawn("session-get", async move {
            if coordinator.trusts_frontiers(get.deadline).await {
                get.at_least = Some(unpurged);
            }
            coordinator.begin_get(slot, get, answer);
        });
    }

    pub(crate) async fn await_get(&self, get: Get) -> Result<GetAnswer, Failure> {
        answer_of(|answer| self.get(get, answer)).await.unwrap_or_else(|_| Err(self.stopping()))
    }

    /// Counts a get in the metrics and credits the speculative read budget. Called once per get, even if it is replanned.
    pub(in crate::request) fn count_get(&self) {
        self.inner.counters.increment(Counter::Gets);
        self.inner.hedges.earn();
    }

    pub(crate) fn begin_get(&self, slot: OperationSlot, get: Get, answer: Answer<GetAnswer>) {
        if self.must_forward(&get) {
            return self.forward_get(slot, get, answer);
        }
        match self.admit_get(&get) {
            Ok(machine) => {
                let running = RunningGet::new(self.clone(), slot, get, machine, answer);
                let mut run = running.lock();
                run.state.local_reads = self.begin_beside_holders(&running.operation);
                running.handle(&mut run, GetInput::Start);
            }
            Err(failure) => {
                let basis = self.basis_to_replan(&get.target, &failure, get.deadline);
                // A linearizable get is not replanned here. Its callback retries it through the key's proposer.
                let Some(basis) = basis.filter(|_| !get.is_linearizable()) else {
                    self.report_refused(get.subject(), &failure);
                    return answer(Err(failure));
                };
                let attempt = Attempt { target: get.target.clone(), slot, answer };
                self.replan(
                    attempt,
                    basis,
                    get.deadline,
                    failure,
                    get.access(),
                    move |this, next| {
                        this.begin_get(next.slot, Get { target: next.target, ..get }, next.answer);
                    },
                );
            }
        }
    }

    /// The fast path: returns the local record if it is in memory and satisfies the level alone. The state machine would give the
    /// same result at three times the cost.
    pub(in crate::request) fn read_alone(&self, get: &Get) -> Option<Record> {
        let own = (self.inner.cluster.own(), self.inner.cluster.own_dc());
        let replicas = &get.target.replicas;
        let is_enough = match get.level {
            Level::One => true,
            Level::LocalOne => get.local == own.1,
            Level::Quorum | Level::LocalQuorum => {
                replicas.nodes[..] == [own]
                    && replicas.next.is_none()
                    && get.local == own.1
                    && self.admits_own(&get.target)
                    && !self
                        .inner
                        .cluster
                        .is_in_doubt(get.target.keyspace.id, Some(get.target.partition))
            }
            _ => false,
        };
        // Traced gets need the state machine, which records their spans.
        let is_plain = get.at_least.is_none() && get.ttl.is_none() && get.arrival.trace.is_none();
        let is_replica = replicas.is_settled(own.0);
        if !is_enough || !is_plain || !is_replica {
            return None;
        }
        let stored = self.inner.replica.read(&get.target.stored, ReadSource::Memory).ok()?;
        let record = stored.unwrap_or_else(|| Record::empty(get.target.keyspace.conflict));
        (record.conflict() == get.target.keyspace.conflict).then_some(record)
    }

    fn admit_get(&self, get: &Get) -> Result<GetMachine, Failure> {
        if get.is_linearizable() {
            self.check_doubts(&get.target.keyspace, Some(get.target.partition))?;
        }
        if get.ttl.is_some() {
            self.check_clock(&get.target)?;
        }
        self.admit_plan(self.plan_get(get, self.inner.env.mono())?)
            .map_err(|error| get_failure(error, get))
    }

    pub(super) fn plan_get(&self, get: &Get, now: MonoTime) -> Result<GetPlan, Failure> {
        let spec = quorum_spec(&get.target, get.level, get.local)?;
        let replicas = self.nearest_first(&get.target, now);
        Ok(GetPlan {
            coordinator: self.inner.cluster.own(),
            hedge_after: self.hedge_after(&spec, &replicas, (now, get.deadline)),
            patience: self.patience(&replicas, &[], get.deadline.since(now)),
            spec,
            replicas,
            empty: Record::empty(get.target.keyspace.conflict),
            at_least: get.at_least.clone(),
            deadline: get.deadline,
            extension: get.ttl.map(|ttl| {
                let now = self.inner.env.wall();
                Extension { now, until: now.after(ttl) }
            }),
        })
    }
}
