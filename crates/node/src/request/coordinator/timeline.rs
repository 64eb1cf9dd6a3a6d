//! Records the timing of an operation's replica calls, for traces and the slow request log.
//!
//! It reuses the timestamps of the machine's inputs, so it reads no clock. `report.rs` turns them into spans and log lines when
//! the operation ends.
//!
//! Cost: an operation that is neither traced nor watched for slowness pays a branch for each message.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wire::Failure;
use smallvec::SmallVec;

use crate::telemetry::{Arrival, OpenSpan, Tracer};

/// The number of replica calls that are stored without allocating: enough for three replicas in each of three datacenters.
const STEPS_INLINE: usize = 9;

/// The maximum number of calls recorded. A put whose relays fail one after another can make more.
const STEPS_MAX: usize = 64;

/// The times of one operation.
pub(super) struct Timeline {
    pub(super) began: MonoTime,
    /// When the machine got its last input.
    pub(super) now: MonoTime,
    pub(super) span: Option<OpenSpan>,
    pub(super) steps: SmallVec<Step, STEPS_INLINE>,
    pub(super) end: Option<End>,
    recording: Recording,
}

/// Whether replica calls are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recording {
    Nothing,
    Steps,
}

/// When the client got its answer.
pub(super) struct End {
    pub(super) at: MonoTime,
    /// Why the operation failed, if that was the cluster's fault.
    pub(super) failure: Option<String>,
}

/// One call to one replica. Limited to 16 bytes, because every operation stores several.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) node: NodeIndex,
    /// The node that passed the message on.
    pub(super) relay: Option<NodeIndex>,
    pub(super) what: CallKind,
    outcome: Option<CallOutcome>,
    /// The send time, in microseconds since the operation began.
    asked: u32,
    /// The reply time, in microseconds since the operation began; 0 without a reply.
    answered: u32,
}

const _: () = assert!(size_of::<Step>() <= 16, "every operation keeps some");

/// The purpose of a replica call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Apply a record.
    Apply,
    /// Store a record as a fallback for another node.
    Hold,
    /// Read the record.
    Read,
    /// Read the record speculatively, because another replica is slow.
    Speculate,
    /// Apply the joined record in a read repair.
    Repair,
}

/// The outcome of a replica call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallOutcome {
    /// The call succeeded.
    Done,
    /// The replica refused or failed, or its connection broke.
    Failed,
}

impl Timeline {
    pub(super) fn new(tracer: &Tracer, arrival: Arrival) -> Self {
        let span = arrival.trace.map(|trace| tracer.open(trace, arrival.at));
        let is_watched = span.is_some() || tracer.settings().slow_request.is_some();
        Self {
            began: arrival.at,
            now: arrival.at,
            span,
            steps: SmallVec::new(),
            end: None,
            recording: if is_watched { Recording::Steps } else { Recording::Nothing },
        }
    }

    /// Records a call to `node`, optionally through `relay`. Returns the trace context to send, if the operation is traced.
    /// Reading a large record in pieces counts as one call.
    pub(super) fn ask(
        &mut self,
        what: CallKind,
        node: NodeIndex,
        relay: Option<NodeIndex>,
    ) -> Option<TraceContext> {
        if self.recording == Recording::Nothing || self.steps.len() >= STEPS_MAX {
            return None;
        }
        let is_same_read = |step: &Step| step.node == node && step.outcome.is_none();
        let begun = self.steps.iter().position(is_same_read).filter(|_| what.is_read());
        let index = begun.unwrap_or(self.steps.len());
        if begun.is_none() {
            let asked = self.micros();
            self.steps.push(Step { node, relay, what, outcome: None, asked, answered: 0 });
        }
        self.open_step(index).map(|span| span.context())
    }

    /// Records a copy for `to`, and for the replicas that it forwards it to. Returns the trace context to send.
    pub(super) fn ask_with_relay(
        &mut self,
        to: NodeIndex,
        relay_to: &[NodeIndex],
    ) -> Option<TraceContext> {
        let trace = self.ask(CallKind::Apply, to, None);
        for &neighbour in relay_to {
            self.ask(CallKind::Apply, neighbour, Some(to));
        }
        trace
    }

    /// Records the reply of `node`. It completes all pending calls to that node, including retries through other relays.
    pub(super) fn hear(&mut self, node: NodeIndex, outcome: CallOutcome) {
        let answered = self.micros();
        let is_asked = |step: &&mut Step| step.node == node && step.outcome.is_none();
        for step in self.steps.iter_mut().filter(is_asked) {
            (step.outcome, step.answered) = (Some(outcome), answered);
        }
    }

    /// When the replica of `step` was asked.
    pub(super) fn asked(&self, step: &Step) -> MonoTime {
        self.began.after(Duration::from_micros(step.asked.into()))
    }

    /// The time and outcome of the reply to `step`.
    pub(super) fn answered(&self, step: &Step) -> Option<(MonoTime, CallOutcome)> {
        let at = self.began.after(Duration::from_micros(step.answered.into()));
        step.outcome.map(|outcome| (at, outcome))
    }

    /// The microseconds since the operation began.
    fn micros(&self) -> u32 {
        u32::try_from(self.now.since(self.began).as_micros()).unwrap_or(u32::MAX)
    }

    /// Records that the client is being answered.
    pub(super) fn finish(&mut self, failure: Option<&Failure>) {
        if self.recording == Recording::Steps && self.end.is_none() {
            let failure = failure.filter(|failure| is_fault_of_cluster(failure));
            self.end = Some(End { at: self.now, failure: failure.map(ToString::to_string) });
        }
    }

    /// The span of the step with this index, if the operation is traced.
    pub(super) fn open_step(&self, index: usize) -> Option<OpenSpan> {
        let (span, step) = (self.span.as_ref()?, self.steps.get(index)?);
        Some(span.child(u16::try_from(index).unwrap_or(u16::MAX), self.asked(step)))
    }

    /// The span of the call to the local replica `own`, if the operation is traced.
    pub(super) fn open_own(&self, own: NodeIndex) -> Option<OpenSpan> {
        self.span.as_ref()?;
        self.open_step(self.steps.iter().position(|step| step.node == own)?)
    }
}

impl CallKind {
    fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::Speculate)
    }
}

/// Whether this is a server-side failure that should be logged. Client errors are not, and overload is reported separately.
fn is_fault_of_cluster(failure: &Failure) -> bool {
    match failure {
        Failure::Unavailable { .. }
        | Failure::Unknown { .. }
        | Failure::Deadline { .. }
        | Failure::Storage { .. }
        | Failure::Internal { .. }
        | Failure::SessionBehind { .. } => true,
        Failure::Invalid(_)
        | Failure::Denied { .. }
        | Failure::Overloaded { .. }
        | Failure::NotServing { .. } => false,
    }
}
