//! Executes the effects of a transaction's [`Driver`].
//!
//! Invariant: only locks and the prepare phase have the client's deadline. The later steps run even if no client waits for them.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, Verdict};
use atoll_protocol::redis::NoScripts;
use atoll_protocol::serial::{Proposal, Step, StepReply};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::transaction::{
    Answer, Computed, Driver, Effect, Limits, Results, Ticket, Transaction, transaction_of,
};
use atoll_protocol::types::Reply;
use atoll_protocol::wire::{Failure, Invalid, QuorumKind};
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::transaction::Measurement;
use crate::request::changes::KeyChanges;
use crate::request::coordinator::PutParams;
use crate::request::coordinator::{Target, answer_of};
use crate::runtime::env::BoxFuture;
use crate::telemetry::Arrival;

/// The timeout of each step after the locks: many rounds between any two regions.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Steps get more time for the values of their transaction, at this rate in bytes per second. A step that is repeated too early
/// queues its values again, and fills a slow link.
const RATE_MIN: u64 = 100_000;

/// A resolver cannot know the size of a decision before it has read it, so its timeout doubles up to this one.
const RESOLVE_TIMEOUT_MAX: Duration = Duration::from_secs(64);

/// The pauses before a step is sent again.
const RESEND: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The values above which a program is computed outside the request threads.
const LIGHT_BYTES: usize = 16 << 10;

/// What the effects of one driver need.
pub(super) struct Attempt<'a> {
    pub(super) node: &'a KeyChanges,
    pub(super) keyspace: &'a Keyspace,
    /// `None` for a resolver.
    pub(super) own: Option<OwnAttempt<'a>>,
    pub(super) timeout: StepTimeout,
}

/// The timeout of the steps of one attempt or resolver.
pub(super) struct StepTimeout(Mutex<Duration>);

/// The attempt of a transaction that this node drives.
pub(super) struct OwnAttempt<'a> {
    pub(super) transaction: &'a Arc<Transaction>,
    pub(super) limits: &'a Limits,
    pub(super) decision_key: &'a Target,
    pub(super) proposal: Arc<Mutex<Proposal>>,
    pub(super) deadline: MonoTime,
    pub(super) arrival: Arrival,
    /// The reply of its Redis commands, which the decision does not store.
    pub(super) reply: Mutex<Option<Reply>>,
    pub(super) measurement: &'a Mutex<Option<Measurement>>,
}

/// The result of an effect.
enum Event {
    Promised,
    /// The prepare phase has ended without a promise of the local replica.
    Unpromised,
    Prepared,
    Decided,
    Overtaken(Failure),
    Computed(Computed),
    Replied(Ticket, Result<StepReply, Failure>),
}

impl StepTimeout {
    pub(super) fn new() -> Self {
        Self(Mutex::new(STEP_TIMEOUT))
    }

    fn raise(&self, timeout: Duration) {
        let mut current = self.0.lock();
        *current = timeout.max(*current);
    }

    fn allow_for(&self, verdict: Option<&Arc<Verdict>>) {
        let cells = verdict.into_iter().flat_map(|verdict| &verdict.cells);
        let bytes: usize = cells
            .filter_map(|(_, cell)| cell.body.typed_value())
            .map(|(_, value)| value.len())
            .sum();
        self.raise(STEP_TIMEOUT + Duration::from_millis(bytes as u64 * 1_000 / RATE_MIN));
    }
}

impl Attempt<'_> {
    /// Runs `driver` to its end. `answer` gets its result as soon as there is one, and `joined` gives further keys to unlock.
    pub(super) async fn run(
        &self,
        driver: &mut Driver,
        answer: &mut (dyn FnMut(Answer) + Send),
        joined: &mut (dyn FnMut() -> Vec<Bytes> + Send),
    ) {
        let mut running = FuturesUnordered::<BoxFuture<'_, Event>>::new();
        loop {
            while let Some(effect) = driver.next_effect() {
                match effect {
                    Effect::Answer(result) => answer(result),
                    Effect::Prepare => {
                        let (on_promise, promised) = oneshot::channel();
                        let event = |sent: Result<_, _>| {
                            sent.map_or(Event::Unpromised, |()| Event::Promised)
                        };
                        running.push(Box::pin(self.prepare(on_promise)));
                        running.push(Box::pin(promised.map(event)));
                    }
                    effect => running.push(Box::pin(self.execute(effect))),
                }
            }
            let Some(event) = running.next().await else { return };
            joined().into_iter().for_each(|key| driver.also_unlock(key));
            match event {
                Event::Promised => driver.on_promised(),
                Event::Unpromised => {}
                Event::Prepared => driver.on_prepared(&self.own().proposal.lock()),
                Event::Decided => {
                    let verdict = self.own().proposal.lock().take_ending().verdict();
                    self.timeout.allow_for(verdict.as_ref());
                    driver.on_decided(verdict);
                }
                Event::Overtaken(failure) => driver.on_overtaken(failure),
                Event::Computed(computed) => driver.on_computed(computed),
                Event::Replied(ticket, result) => driver.on_reply(ticket, result),
            }
        }
    }

    fn own(&self) -> &OwnAttempt<'_> {
        self.own.as_ref().expect("a resolver only sends steps")
    }

    async fn execute(&self, effect: Effect) -> Event {
        match effect {
            Effect::Send(ticket, key, step, sends) => {
                let (env, timeout) = (&self.node.env, *self.timeout.0.lock());
                let (began, result) = (env.mono(), self.send(key, &step, sends).await);
                match &result {
                    Ok(StepReply::Resolved(verdict)) => self.timeout.allow_for(verdict.as_ref()),
                    Err(_)
                        if matches!(step, Step::Resolve(_))
                            && env.mono().since(began) >= timeout / 2 =>
                    {
                        self.timeout.raise(RESOLVE_TIMEOUT_MAX.min(timeout * 2))
                    }
                    _ => {}
                }
                Event::Replied(ticket, result)
            }
            Effect::Decide(verdict) => {
                self.timeout.allow_for(verdict.as_ref());
                self.own().proposal.lock().decide(verdict);
                self.propose(self.step_deadline(), Event::Decided, None).await
            }
            Effect::Compute(cells, now) => {
                let OwnAttempt { transaction, limits, deadline, reply, .. } = self.own();
                let computed =
                    self.node.compute_program(transaction, cells, now, limits, *deadline).await;
                if let Results::Replied(replied) = &computed.results {
                    *reply.lock() = Some(replied.clone());
                }
                Event::Computed(computed)
            }
            _ => unreachable!("`run` takes the other effects"),
        }
    }

    async fn prepare(&self, on_promise: oneshot::Sender<()>) -> Event {
        let event = self.propose(self.own().deadline, Event::Prepared, Some(on_promise)).await;
        if let Some(measure) = self.own().measurement.lock().take() {
            measure(
                if let Event::Overtaken(failure) = &event { Some(failure) } else { None },
                self.node.env.mono(),
            );
        }
        event
    }

    /// Runs the next phase of the attempt's proposal. It bypasses the key's queue, so that resolvers never wait for it.
    async fn propose(
        &self,
        deadline: MonoTime,
        success: Event,
        on_offer: Option<oneshot::Sender<()>>,
    ) -> Event {
        let OwnAttempt { proposal, decision_key, .. } = self.own();
        let (local, arrival) = (self.node.cluster.own_dc(), self.arrival());
        let params = PutParams {
            level: Level::Quorum,
            local,
            quorum: QuorumKind::Strict,
            deadline,
            arrival,
        };
        let proposed =
            Box::pin(self.node.run_proposal(proposal, decision_key, params, on_offer)).await;
        proposed.map_or_else(Event::Overtaken, |_| success)
    }

    async fn send(
        &self,
        key: Bytes,
        step: &Step,
        earlier_sends: u32,
    ) -> Result<StepReply, Failure> {
        let env = &self.node.env;
        if let Some(repeats) = earlier_sends.checked_sub(1) {
            env.sleep(env.jitter(RESEND.delay(repeats))).await;
        }
        if let Some(lock) = step.taken_lock() {
            env.note_lock(lock, &key);
        }
        let target = self
            .node
            .locate_by_id(self.keyspace.id, key)
            .ok_or_else(|| Invalid::UnknownKeyspace { name: self.keyspace.name.clone() })?;
        let deadline =
            if step.taken_lock().is_some() { self.own().deadline } else { self.step_deadline() };
        // The driver still has the term of its decision key, so it proposes these steps itself.
        let hops = u8::from(
            self.own.is_some() && earlier_sends == 0 && transaction_of(&target.key).is_some(),
        );
        let (shared, arrival) = (Arc::new(step.clone()), self.arrival());
        let decided = answer_of(|answer| {
            self.node.send_step(target, shared, hops, deadline, arrival, answer)
        });
        let decided = decided.await.map_err(|_| Failure::nothing_acked(Level::Quorum))??;
        step.reply(decided.reply.outcome, decided.record.as_ref()).ok_or_else(|| {
            Failure::Internal { detail: "the proposer's reply to a step is malformed".to_owned() }
        })
    }

    fn arrival(&self) -> Arrival {
        Arrival {
            at: self.node.env.mono(),
            trace: self.own.as_ref().and_then(|own| own.arrival.trace),
        }
    }

    fn step_deadline(&self) -> MonoTime {
        self.node.env.mono().after(self.node.change_time_max.min(*self.timeout.0.lock()))
    }
}

impl KeyChanges {
    /// Locates `key` in the latest topology; `None` if its keyspace has been dropped.
    pub(super) fn locate_by_id(&self, keyspace: KeyspaceId, key: Bytes) -> Option<Target> {
        let view = self.cluster.view();
        let name = &view.in_use.by_id(keyspace)?.name;
        Target::locate(&self.cluster, name, key)
            .ok()
            .filter(|target| target.keyspace.id == keyspace)
    }

    /// Runs the program of `transaction` on the cells of its keys.
    pub(super) async fn compute_program(
        &self,
        transaction: &Arc<Transaction>,
        cells: Vec<Cell>,
        now: WallTime,
        limits: &Limits,
        deadline: MonoTime,
    ) -> Computed {
        let bytes: usize = cells.iter().filter_map(|cell| cell.body.value()).map(Bytes::len).sum();
        if !transaction.program.has_script() && bytes + transaction.payload.len() <= LIGHT_BYTES {
            return transaction.program.compute(cells, now, limits, &NoScripts);
        }
        let (transaction, limits) = (transaction.clone(), limits.clone());
        if transaction.program.has_script() {
            self.scripts()
                .with_engine(deadline, move |engine| {
                    transaction.program.compute(cells, now, &limits, engine)
                })
                .await
        } else {
            self.env
                .blocking(move || transaction.program.compute(cells, now, &limits, &NoScripts))
                .await
        }
    }
}
