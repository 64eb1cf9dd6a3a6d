//! Background workers: a common trait for their loops, a runner, and status reporting.
//!
//! 1. A worker runs one step at a time ([`Worker::step`]), and then continues, pauses to yield to requests, or waits to be woken.
//! 2. The runner ([`Workers::start`]) sleeps, wakes and stops it, and notes its state for `atoll status --workers`.
//! 3. Failures are reported ([`Report::error`]) and retried at a time that the worker chooses.
//!
//! Invariant: a worker stops with its [`Tasks`], as specified by its [`Ending`].

#[cfg(test)]
mod tests;

use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{WorkerError, WorkerStatus, cut_reason};
use parking_lot::Mutex;

use crate::runtime::env::{BoxFuture, Env};
use crate::runtime::tasks::Tasks;

/// A loop of background work.
pub trait Worker: Send + 'static {
    /// The worker's behaviour at shutdown.
    const ENDING: Ending = Ending::AtOnce;

    /// The pause before the first step; none by default.
    fn first(&self) -> Next {
        Next::Step
    }

    /// Runs the next step, if any work is pending.
    fn step(&mut self, report: &Report) -> impl Future<Output = Next> + Send;

    /// Resolves when there may be new work, with a delay to apply before the next step. It is polled only during `Next::Wait`,
    /// and dropped when that wait ends.
    fn woken(&mut self) -> impl Future<Output = Duration> + Send {
        pending()
    }
}

/// A [`Worker`] as a trait object, so that the runner is compiled once.
trait AnyWorker: Send {
    fn ending(&self) -> Ending;
    fn first_pause(&self) -> Next;
    fn boxed_step<'a>(&'a mut self, report: &'a Report) -> BoxFuture<'a, Next>;
    fn boxed_woken(&mut self) -> BoxFuture<'_, Duration>;
}

impl<W: Worker> AnyWorker for W {
    fn ending(&self) -> Ending {
        W::ENDING
    }

    fn first_pause(&self) -> Next {
        self.first()
    }

    fn boxed_step<'a>(&'a mut self, report: &'a Report) -> BoxFuture<'a, Next> {
        Box::pin(self.step(report))
    }

    fn boxed_woken(&mut self) -> BoxFuture<'_, Duration> {
        Box::pin(self.woken())
    }
}

/// When a worker's next step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Run the next step immediately.
    Step,
    /// Run the next step after this pause, which a wakeup does not interrupt.
    Rest(Duration),
    /// The worker is idle. Run the next step after this timeout, or earlier if the worker is woken.
    Wait(Duration),
    /// Stop the worker.
    End,
}

/// How a worker ends when the node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The worker stops immediately, and its current step is cancelled.
    AtOnce,
    /// The worker stops after its current step.
    AfterStep,
    /// The worker continues until it is idle, and then stops.
    WhenIdle,
}

/// The workers of one node. Cheap to clone.
#[derive(Clone)]
pub struct Workers {
    env: Env,
    reports: Arc<Mutex<Vec<Report>>>,
}

/// The handle through which a worker reports its status. Cheap to clone.
#[derive(Clone)]
pub struct Report {
    name: &'static str,
    env: Env,
    state: Arc<Mutex<ReportState>>,
}

#[derive(Default)]
struct ReportState {
    activity: Activity,
    pending: u64,
    steps: u64,
    errors: u64,
    last_error: Option<(MonoTime, String)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Activity {
    #[default]
    Waiting,
    Working,
    Resting,
}

impl Workers {
    /// Creates an empty registry.
    pub fn new(env: Env) -> Self {
        Self { env, reports: Arc::default() }
    }

    /// Runs `worker` until `tasks` stop. Workers of one kind share a `name`.
    pub fn start(&self, tasks: &Tasks, name: &'static str, worker: impl Worker) {
        self.start_any(tasks, name, Box::new(worker));
    }

    fn start_any(&self, tasks: &Tasks, name: &'static str, worker: Box<dyn AnyWorker>) {
        let report = Report { name, env: self.env.clone(), state: Arc::default() };
        self.reports.lock().push(report.clone());
        tasks.spawn(name, run(worker, report, tasks.clone()));
    }

    /// The status of the workers, aggregated by name, in start order.
    pub fn list(&self) -> Vec<WorkerStatus> {
        let mut kinds: Vec<WorkerStatus> = Vec::new();
        let now = self.env.mono();
        for report in self.reports.lock().iter() {
            match kinds.iter_mut().find(|kind| kind.name == report.name) {
                Some(kind) => report.add_to(kind, now),
                None => {
                    let mut kind =
                        WorkerStatus { name: report.name.to_owned(), ..WorkerStatus::default() };
                    report.add_to(&mut kind, now);
                    kinds.push(kind);
                }
            }
        }
        kinds
    }
}

impl Report {
    /// Sets the number of pending work items.
    pub fn pending(&self, pending: u64) {
        self.state.lock().pending = pending;
    }

    /// Records a failure that the worker will retry.
    pub fn error(&self, error: impl Into<String>) {
        let (now, detail) = (self.env.mono(), cut_reason(error.into()));
        let mut state = self.state.lock();
        state.errors += 1;
        state.last_error = Some((now, detail));
    }

    fn begin_step(&self) {
        let mut state = self.state.lock();
        state.activity = Activity::Working;
        state.steps += 1;
    }

    fn end_step(&self, next: Next) {
        self.state.lock().activity = match next {
            Next::Step => return,
            Next::Rest(_) => Activity::Resting,
            Next::Wait(_) | Next::End => Activity::Waiting,
        };
    }

    fn add_to(&self, kind: &mut WorkerStatus, now: MonoTime) {
        let state = self.state.lock();
        kind.count += 1;
        kind.working += u32::from(state.activity == Activity::Working);
        kind.resting += u32::from(state.activity == Activity::Resting);
        kind.pending += state.pending;
        kind.steps += state.steps;
        kind.errors += state.errors;
        if let Some((at, detail)) = &state.last_error {
            let ago_ms = u64::try_from(now.since(*at).as_millis()).unwrap_or(u64::MAX);
            if kind.last_error.as_ref().is_none_or(|last| ago_ms < last.ago_ms) {
                kind.last_error = Some(WorkerError { detail: detail.clone(), ago_ms });
            }
        }
    }
}

/// Takes one step after the other until `tasks` stop.
async fn run(mut worker: Box<dyn AnyWorker>, report: Report, tasks: Tasks) {
    let (ending, mut next) = (worker.ending(), worker.first_pause());
    loop {
        tokio::select! {
            biased;
            () = tasks.cancelled() => {}
            () = pause(&mut *worker, &report.env, next) => {}
        }
        if tasks.is_stopping() && ending != Ending::WhenIdle {
            return;
        }
        report.begin_step();
        let step = worker.boxed_step(&report);
        next = if ending == Ending::AtOnce {
            tokio::select! {
                biased;
                () = tasks.cancelled() => return,
                next = step => next,
            }
        } else {
            step.await
        };
        report.end_step(next);
        if next == Next::End || tasks.is_stopping() && matches!(next, Next::Wait(_)) {
            return;
        }
    }
}

/// Sleeps until the next step is due.
async fn pause(worker: &mut dyn AnyWorker, env: &Env, next: Next) {
    match next {
        Next::Step | Next::End => {}
        Next::Rest(span) => env.sleep(span).await,
        Next::Wait(span) => {
            if let Some(settle) = env.until(env.mono().after(span), worker.boxed_woken()).await
                && !settle.is_zero()
            {
                env.sleep(settle).await;
            }
        }
    }
}
