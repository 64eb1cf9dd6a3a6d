//! An agent is one process of a run. It connects, sends its share of the requests, and reports its measurements every second.
//!
//! ```text
//! pacer (thread): execute, first poll ─▶ driver ─▶ store
//!        └──begun──▶ runtime: execute ◀─ driver ◀──┘
//!                              │
//!                           shards ◀──every second── collect (thread) ──▶ intervals
//! ```
//!
//! `timeline` tracks the phases, `inflight` limits requests in flight, `memory` caches contexts, `callers` runs the closed loop,
//! `verify` reads the writes back, and `precedence` sets thread priorities.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::arrivals::Arrivals;
use crate::clock;
use crate::draws::{self, Draws};
use crate::driver::{self, Driver};
use crate::error::Error;
use crate::interrupt;
use crate::measure::{Interval, Phase, Verification};
use crate::plan::{Kind, Pace, Plan, RUN_EPOCH};
use crate::units;
use collect::Collector;
use execute::{Executor, drain_timeout};
use inflight::Inflight;
use pacer::Pacer;
use timeline::Timeline;

mod callers;
mod collect;
mod execute;
mod inflight;
mod insertions;
mod memory;
mod write_order;
mod pacer;
mod precedence;
mod reads;
mod retry;
mod timeline;
mod verify;
mod writes;

#[cfg(test)]
mod tests;

pub(crate) use precedence::raise_worker;

/// A connected load-generating process.
pub(crate) struct Agent {
    plan: Arc<Plan>,
    /// Its index among the processes of all machines.
    number: u64,
    drivers: Vec<Arc<dyn Driver>>,
    drain_timeout: Duration,
}

impl Agent {
    /// Connects this machine's `process` of `plan`.
    pub(crate) async fn connect(plan: Arc<Plan>, process: u64) -> Result<Self, Error> {
        let connections = usize::try_from(plan.target.connections).unwrap_or(1);
        let mut drivers = Vec::new();
        for index in 0..plan.target.dcs.len() {
            drivers.push(driver::connect(&plan, index, connections).await?);
        }
        let drain_timeout = drain_timeout(plan.target.deadline());
        Ok(Self { number: plan.agent(process), plan, drivers, drain_timeout })
    }

    /// Runs the plan, starting at the Unix time `start`. The read-back of `--verify` waits for `events_ended`, which is first
    /// polled after the last request.
    pub(crate) async fn run(
        self,
        start: Duration,
        sink: mpsc::Sender<Interval>,
        events_ended: impl Future<Output = ()>,
    ) -> Result<Option<Verification>, Error> {
        let timeline = Timeline::new(&self.plan, clock::instant_of(start));
        // The steps of a sweep, and runs that begin within a second, share a run number. A process writes less than once per
        // microsecond, so this keeps their values in order.
        let elapsed = start.saturating_sub(RUN_EPOCH + Duration::from_secs(self.plan.run.into()));
        let sequence = units::nanos(elapsed) / 1_000 + 1;
        let executor = Arc::new(Executor::new(
            &self.plan,
            self.number,
            self.drivers.clone(),
            timeline,
            sequence,
        ));
        tokio::time::sleep_until(timeline.instant(0).into()).await;
        let is_over = Arc::new(AtomicBool::new(false));
        let collector =
            Collector { executor: Arc::clone(&executor), sink, is_over: Arc::clone(&is_over) };
        let collector = start_thread("collector", || collector.run())?;
        let paced = self.send(&executor).await;
        is_over.store(true, Ordering::Release);
        collector.thread().unpark();
        let collected = Handle::current().spawn_blocking(move || collector.join()).await;
        if paced.is_ok() {
            events_ended.await;
        }
        let verification = if self.plan.workload.verify && !interrupt::is_requested() {
            Some(executor.verify(verify::ROUND_PAUSE).await)
        } else {
            None
        };
        for driver in &self.drivers {
            driver.close().await;
        }
        paced?;
        match collected {
            Ok(Ok(())) => Ok(verification),
            _ => Err(Error::io("collect")(std::io::Error::other("its thread panicked"))),
        }
    }

    /// Sends all requests, and waits for their answers.
    async fn send(&self, executor: &Arc<Executor>) -> Result<(), Error> {
        let plan = &self.plan;
        let (rate, spacing) = match plan.pace {
            Pace::Closed { callers } => {
                let callers = plan.share(callers, self.number);
                callers::run(executor, plan, self.number, callers).await;
                return Ok(());
            }
            Pace::Open { rate, spacing } => (rate, spacing),
        };
        let place = (self.number, plan.agents());
        let bound = plan.share(plan.inflight_max, self.number);
        let inflight = Arc::new(Inflight::new(bound));
        let tasks = TaskTracker::new();
        let prng = draws::arrival_prng(plan, self.number);
        let schedule = plan.traffic.as_ref().map(|traffic| traffic.schedule(plan.warmup_seconds));
        let pacer = Pacer {
            arrivals: Arrivals::new(spacing, rate, place, prng).following(schedule),
            draws: Draws::new(plan, self.number),
            executor: Arc::clone(executor),
            inflight: Arc::clone(&inflight),
            runtime: Handle::current(),
            tasks: tasks.clone(),
            ops: plan.ops_of(self.number),
            waiting_max: usize::try_from(bound).unwrap_or(usize::MAX),
            drain_timeout: units::nanos(self.drain_timeout),
        };
        let (done_sender, ended) = oneshot::channel();
        let run = move || {
            pacer.run();
            // Ignore a failed send: the receiver is dropped only when the process is exiting.
            let _ = done_sender.send(());
        };
        start_thread("pacer", run)?;
        ended.await.map_err(|_| Error::io("pace")(std::io::Error::other("its thread panicked")))?;
        tasks.close();
        if plan.kind == Kind::Load {
            // Its retries have their own limit.
            tasks.wait().await;
        } else if tokio::time::timeout(self.drain_timeout, tasks.wait()).await.is_err() {
            executor.shards.abandoned(Phase::Measured, inflight.count());
        }
        Ok(())
    }
}

fn start_thread(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map_err(Error::io(format!("start the thread `{name}`")))
}
