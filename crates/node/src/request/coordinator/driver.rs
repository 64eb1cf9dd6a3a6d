//! Drives one operation: a state machine of `atoll-protocol` behind a lock, not a task (decision 0015).
//!
//! ```text
//! answer, lost connection, timer ─input─▶ Running::handle ─▶ machine ─effects─▶ Operation::execute
//!                                             ▲                                       │
//!                                             └─── inputs that are known at once ─────┘
//! ```
//!
//! The thread that receives a reply feeds it to the machine and executes the resulting effects. `running_put.rs` and
//! `running_get.rs` implement the effects of puts and gets.
//!
//! Invariants
//! - The machine gets its inputs one at a time, in the order of their arrival. Nothing blocks or waits meanwhile.
//! - The client gets exactly one answer, even if the node stops first.
//! - No timer is set for a machine that is closed, so that nothing keeps its operation in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;
use parking_lot::{Mutex, MutexGuard};

use super::report::Subject;
use super::slots::OperationSlot;
use super::timeline::{CallOutcome, Timeline};
use super::timers::{Deadlines, OnTimer, TimerQueue};
use super::{Answer, Coordinator};

/// A state machine of `atoll-protocol`.
pub(super) trait Machine: Send {
    type Input: Send;
    type Effect: Send;

    /// The input for an expired timer.
    const TICK: Self::Input;

    fn handle(&mut self, now: MonoTime, input: Self::Input, effects: &mut Vec<Self::Effect>);

    /// The replica and call outcome that `input` reports, if any.
    fn call_outcome(input: &Self::Input) -> Option<(NodeIndex, CallOutcome)>;

    fn is_closed(&self) -> bool;
}

/// The behaviour specific to a put or a get. The implementor's fields are immutable while the operation runs.
pub(super) trait Operation: Sized + Send + Sync + 'static {
    type Machine: Machine;
    /// Mutable state outside the machine.
    type State: Default + Send;
    /// The result for the client.
    type Output: 'static;

    /// Describes the operation for logs and traces.
    fn subject(&self) -> Subject<'_>;

    fn execute(
        running: &Arc<Running<Self>>,
        run: &mut Run<Self>,
        effect: <Self::Machine as Machine>::Effect,
    );

    /// Called when the machine closes, and again for each later input.
    fn on_closed(running: &Running<Self>, run: &mut Run<Self>);

    /// Called when one of the deadlines has passed.
    fn on_timer(running: &Arc<Running<Self>>, run: &mut Run<Self>) {
        running.handle(run, Self::Machine::TICK);
    }
}

/// An operation in flight.
pub(super) struct Running<O: Operation> {
    pub(super) coordinator: Coordinator,
    pub(super) operation: O,
    run: Mutex<Run<O>>,
    _slot: OperationSlot,
}

/// The mutable state of an operation.
pub(super) struct Run<O: Operation> {
    pub(super) machine: O::Machine,
    pub(super) state: O::State,
    pub(super) timeline: Timeline,
    /// The first input that executing an effect has queued for the state machine. There is rarely a second, so storing it inline
    /// avoids an allocation.
    next_input: Option<<O::Machine as Machine>::Input>,
    /// The inputs queued after `next_input`.
    later_inputs: VecDeque<<O::Machine as Machine>::Input>,
    /// A reusable buffer for the effects that the state machine produces. It is empty between inputs.
    effects: Vec<<O::Machine as Machine>::Effect>,
    deadlines: Deadlines,
    /// The callback that answers the client; `None` once it has been called.
    answer: Option<Answer<O::Output>>,
}

impl<O: Operation> Running<O> {
    /// An operation whose machine has had no input yet.
    pub(super) fn new(
        coordinator: Coordinator,
        slot: OperationSlot,
        operation: O,
        machine: O::Machine,
        answer: Answer<O::Output>,
    ) -> Arc<Self> {
        let timeline = Timeline::new(&coordinator.inner.tracer, operation.subject().arrival);
        let run = Run {
            machine,
            state: O::State::default(),
            timeline,
            next_input: None,
            later_inputs: VecDeque::new(),
            effects: Vec::new(),
            deadlines: Deadlines::default(),
            answer: Some(answer),
        };
        Arc::new(Self { coordinator, operation, run: Mutex::new(run), _slot: slot })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Run<O>> {
        self.run.lock()
    }

    /// Feeds `input` to the machine and executes the resulting effects.
    pub(super) fn take(self: &Arc<Self>, input: <O::Machine as Machine>::Input) {
        self.handle(&mut self.lock(), input);
    }

    /// [`take`](Self::take) for a caller that holds the lock.
    pub(super) fn handle(
        self: &Arc<Self>,
        run: &mut Run<O>,
        input: <O::Machine as Machine>::Input,
    ) {
        self.handle_at(run, input, || self.coordinator.inner.env.mono());
    }

    /// Like [`handle`](Self::handle) with a custom clock, for replaying past events.
    pub(super) fn handle_at(
        self: &Arc<Self>,
        run: &mut Run<O>,
        input: <O::Machine as Machine>::Input,
        clock: impl Fn() -> MonoTime,
    ) {
        let mut effects = std::mem::take(&mut run.effects);
        let mut next = Some(input);
        while let Some(input) = next.filter(|_| !run.machine.is_closed()) {
            let now = clock();
            run.deadlines.drop_passed(now);
            run.timeline.now = now;
            if let Some((node, outcome)) = O::Machine::call_outcome(&input) {
                run.timeline.hear(node, outcome);
            }
            run.machine.handle(now, input, &mut effects);
            for effect in effects.drain(..) {
                O::execute(self, run, effect);
            }
            next = run.next_input.take().or_else(|| run.later_inputs.pop_front());
        }
        run.effects = effects;
        if run.machine.is_closed() {
            run.deadlines.clear(self.timers());
            O::on_closed(self, run);
        } else {
            self.set_timer(run);
        }
    }

    fn timers(&self) -> &TimerQueue {
        self.coordinator.timer_queue(self.operation.subject().target.partition)
    }

    /// Sets the timer for the next deadline of `run`.
    pub(super) fn set_timer(self: &Arc<Self>, run: &mut Run<O>) {
        run.deadlines.set_timer(self.timers(), self);
    }

    /// Fails an operation whose state machine will receive no more input.
    pub(super) fn fail(&self, run: &mut Run<O>, failure: Failure) {
        run.deadlines.clear(self.timers());
        run.timeline.now = self.coordinator.inner.env.mono();
        run.answer(Err(failure));
    }
}

impl<O: Operation> Run<O> {
    /// Queues the immediate result of an effect. The machine receives it after all effects of the current input.
    pub(super) fn push(&mut self, input: Option<<O::Machine as Machine>::Input>) {
        if self.next_input.is_none() && self.later_inputs.is_empty() {
            self.next_input = input;
        } else {
            self.later_inputs.extend(input);
        }
    }

    /// Adds a wakeup at `at`, which takes effect at the next [`set_timer`](Running::set_timer).
    pub(super) fn wake_at(&mut self, at: MonoTime) {
        self.deadlines.add(at);
    }

    /// Answers the client, unless it has already been answered.
    pub(super) fn answer(&mut self, result: Result<O::Output, Failure>) {
        if let Some(answer) = self.take_answer(result.as_ref().err()) {
            answer(result);
        }
    }

    /// Records the outcome and takes the client's callback, which the caller must invoke. Returns `None` if it was already taken.
    pub(super) fn take_answer(&mut self, failure: Option<&Failure>) -> Option<Answer<O::Output>> {
        let answer = self.answer.take()?;
        self.timeline.finish(failure);
        Some(answer)
    }

    pub(super) fn is_answered(&self) -> bool {
        self.answer.is_none()
    }
}

impl<O: Operation> OnTimer for Running<O> {
    fn on_timer(self: Arc<Self>) {
        let mut run = self.lock();
        run.deadlines.on_timer();
        O::on_timer(&self, &mut run);
    }
}

impl<O: Operation> Drop for Running<O> {
    fn drop(&mut self) {
        let run = self.run.get_mut();
        if !run.is_answered() {
            run.answer(Err(self.coordinator.stopping()));
        }
        let subject = self.operation.subject();
        if let Some(end) = run.timeline.end.as_mut().filter(|_| subject.is_round()) {
            end.failure = None;
        }
        self.coordinator.report(subject, &run.timeline);
    }
}
