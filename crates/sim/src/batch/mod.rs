//! Batches: many seeds in several processes, a summary, and the proof that runs are deterministic.
//!
//! ```text
//! command ─▶ batch ─▶ agenda (which seed next?)
//!              │  ▲
//!          job │  │ verdict            one thread for each worker,
//!              ▼  │                    one process for each thread
//!            worker ─ one JSON line each way ─▶ process ─▶ run
//! ```
//!
//! 1. `agenda.rs` hands out the seeds in order, and some of them a second time, always to another process.
//! 2. `worker.rs` runs jobs in a separate process, so a panic, abort or hang kills only that process and is attributed to its
//!    seed.
//! 3. [`batch`] aggregates the results (`summary.rs`) and reports each failure immediately (`describe.rs`).
//! 4. `mutants/` runs batches with a seeded bug enabled in every worker, and counts the seeds needed to find it.
//!
//! Invariants
//! - Every seed that was handed out is accounted for: clean, violated, died or hung.
//! - A second run never happens in the process of the first one.
//! - Batches that stop at the first failure still finish every lower seed, so that the lowest failing one is known.

pub mod mutants;
pub mod own_tests;
mod summary;
mod situations;
mod describe;
mod worker;
mod job;
pub mod candidates;
mod evidence;
mod agenda;

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use crate::plan::{Plan, Tier};

use agenda::{Agenda, Turn};

pub use agenda::Repeat;
pub use describe::{describe_failure, describe_outcome, invariants, invariants_of_failure};
pub use job::{Job, Outcome, RunFailure, Verdict, ViolationText, execute};
pub use situations::{KNOWN, KNOWN_FAULTS};
pub use summary::Summary;
pub use worker::{Launch, Process, Worker};

/// The options of a batch.
#[derive(Clone, Debug)]
pub struct Options {
    /// The first seed.
    pub from: u64,
    /// The number of seeds; `None` runs until the time limit.
    pub seeds: Option<u64>,
    /// No new seed starts after this time; `None` runs all seeds.
    pub time: Option<Duration>,
    /// The layer at which the network is simulated.
    pub tier: Tier,
    /// The faults and features that every plan must include ([`Plan::draw_with`]).
    pub needs: &'static [&'static str],
    /// Which seeds run twice.
    pub repeat: Repeat,
    /// Whether the batch goes on after a failure.
    pub stop: Stop,
}

/// Whether a batch goes on after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Continue after failures.
    AtTheEnd,
    /// Stop at the first failure.
    AtFirstFailure,
    /// Stop at the first violation of this invariant.
    AtViolationOf(&'static str),
}

impl Stop {
    fn is_at(self, failure: &Failure) -> bool {
        match self {
            Self::AtTheEnd => false,
            Self::AtFirstFailure => true,
            Self::AtViolationOf(name) => {
                invariants_of_failure(failure).iter().any(|invariant| invariant == name)
            }
        }
    }
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// How it failed.
    pub defect: Defect,
}

/// How a seed failed.
#[derive(Clone, Debug)]
pub enum Defect {
    /// The run violated invariants.
    Violated(Outcome),
    /// The run crashed or hung.
    RunFailure(RunFailure),
    /// Two runs of the seed had different traces.
    Unequal {
        /// The trace hash of the first run.
        first: u64,
        /// The trace hash of the second run, which used another process.
        second: u64,
    },
}

impl Failure {
    /// A description of each violation.
    pub fn violations(&self) -> Vec<String> {
        match &self.defect {
            Defect::Violated(outcome) => {
                outcome.violations.iter().map(ViolationText::to_string).collect()
            }
            Defect::RunFailure(broken) => vec![broken.to_string()],
            Defect::Unequal { first, second } => {
                vec![format!("determinism: {first:016x} and {second:016x}")]
            }
        }
    }
}

/// An event reported by a running batch.
#[derive(Debug)]
pub enum Event<'a> {
    /// A seed failed.
    Failed(&'a Failure),
    /// One more run is done.
    Progress(&'a Summary),
}

/// The result of one run.
#[derive(Debug)]
struct Done {
    worker: usize,
    process: u64,
    turn: Turn,
    verdict: Verdict,
    took: Duration,
}

/// Runs the seeds on `workers`; `elapsed` is the time since the batch began.
///
/// The failures are in order of their seeds.
pub fn batch<W: Worker + Send>(
    options: &Options,
    workers: Vec<W>,
    elapsed: impl Fn() -> Duration + Sync,
    mut tell: impl FnMut(Event<'_>),
) -> (Summary, Vec<Failure>) {
    let mut state = Batch::new(options, workers.len());
    let elapsed = &elapsed;
    std::thread::scope(|scope| {
        // One slot per worker is enough, because each has at most one job and one result in flight.
        let (results, inbox) = sync_channel(workers.len().max(1));
        let mut queues = Vec::new();
        for (index, worker) in workers.into_iter().enumerate() {
            let (turns, jobs) = sync_channel(1);
            let results = results.clone();
            let (tier, needs) = (options.tier, options.needs);
            scope.spawn(move || {
                serve_turns(WorkerThread { index, tier, needs, worker }, &jobs, &results, elapsed)
            });
            queues.push(turns);
        }
        drop(results);
        loop {
            state.close_when_over(options, elapsed());
            state.hand_out(&queues);
            if state.idle.len() < queues.len() {
                let Ok(done) = inbox.recv() else { break };
                state.note(done, options.stop, &mut tell);
                state.summary.took = elapsed();
                tell(Event::Progress(&state.summary));
            } else if !state.agenda.top_up() {
                break;
            }
        }
    });
    state.failures.sort_by_key(|failure| failure.seed);
    (state.summary, state.failures)
}

/// The state of one worker's thread.
struct WorkerThread<W> {
    index: usize,
    tier: Tier,
    needs: &'static [&'static str],
    worker: W,
}

/// Executes scheduled runs until none remain.
fn serve_turns<W: Worker>(
    mut thread: WorkerThread<W>,
    turns: &Receiver<Turn>,
    results: &SyncSender<Done>,
    elapsed: &(impl Fn() -> Duration + Sync),
) {
    while let Ok(turn) = turns.recv() {
        if turn.avoid.is_some_and(|process| process == thread.worker.process()) {
            thread.worker.renew();
        }
        let began = elapsed();
        let (seed, tier) = (turn.seed, thread.tier);
        let job = match thread.needs {
            [] => Job::Seed { seed, tier },
            needs => Job::Plan(Box::new(Plan::draw_with(seed, tier, needs))),
        };
        let verdict = thread.worker.execute(&job);
        let took = elapsed().saturating_sub(began);
        let process = thread.worker.process();
        debug_assert_ne!(turn.avoid, Some(process), "a second run needs another process");
        if results.send(Done { worker: thread.index, process, turn, verdict, took }).is_err() {
            return;
        }
    }
}

/// The state of a running batch.
#[derive(Debug)]
struct Batch {
    agenda: Agenda,
    summary: Summary,
    failures: Vec<Failure>,
    /// The index of each idle worker, with the number of the process that ran its last job.
    idle: Vec<(usize, u64)>,
}

impl Batch {
    fn new(options: &Options, workers: usize) -> Self {
        Self {
            agenda: Agenda::new(options.from, options.seeds, options.repeat),
            summary: Summary::new(options.from, workers),
            failures: Vec::new(),
            idle: (0..workers).map(|worker| (worker, 0)).collect(),
        }
    }

    fn close_when_over(&mut self, options: &Options, elapsed: Duration) {
        if options.time.is_some_and(|time| elapsed >= time) {
            self.agenda.close();
        }
    }

    fn hand_out(&mut self, queues: &[SyncSender<Turn>]) {
        let agenda = &mut self.agenda;
        self.idle.retain(|&(worker, process)| {
            let Some(queue) = queues.get(worker) else { return false };
            match agenda.next(process) {
                Some(turn) => queue.send(turn).is_err(),
                None => true,
            }
        });
    }

    fn note(&mut self, done: Done, stop: Stop, tell: &mut impl FnMut(Event<'_>)) {
        let Done { worker, process, turn, verdict, took } = done;
        self.idle.push((worker, process));
        self.summary.busy += took;
        let seed = turn.seed;
        let defect = match (turn.avoid, verdict) {
            (None, Ok(outcome)) => {
                self.summary.add(&outcome);
                self.agenda.on_first(seed, process, outcome.trace_hash);
                (!outcome.violations.is_empty()).then_some(Defect::Violated(outcome))
            }
            (None, Err(broken)) => {
                self.summary.seeds += 1;
                Some(Defect::RunFailure(broken))
            }
            (Some(_), verdict) => self.compare(seed, verdict),
        };
        let Some(defect) = defect else { return };
        let failure = Failure { seed, defect };
        self.summary.add_failure(&failure);
        tell(Event::Failed(&failure));
        if stop.is_at(&failure) {
            self.agenda.close();
            self.agenda.forget_repeats();
        }
        self.failures.push(failure);
    }

    /// Compares the second run of a seed with the first.
    fn compare(&mut self, seed: u64, verdict: Verdict) -> Option<Defect> {
        self.summary.compared += 1;
        let first = self.agenda.first_hash(seed)?;
        match verdict {
            Ok(outcome) if outcome.trace_hash == first => {
                self.summary.equal += 1;
                None
            }
            Ok(outcome) => Some(Defect::Unequal { first, second: outcome.trace_hash }),
            Err(broken) => Some(Defect::RunFailure(broken)),
        }
    }
}

#[cfg(test)]
mod tests;
