//! An agent is one process of a run. It connects, sends its share of the requests, and reports its measurements every second.
//!
//! ```text
//! pacer (thread): execute, first poll ─▶ SDK ─▶ cluster
//!        └──begun──▶ runtime: execute ◀─ SDK ◀──┘
//!                              │
//!                           shards ◀──every second── collect (thread) ──▶ intervals
//! ```
//!
//! `timeline` tracks the phases, `inflight` limits requests in flight, `memory` caches contexts, `callers` runs the closed loop,
//! `dry_run` simulates replies, and `precedence` sets thread priorities.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use atoll_client::{Client, ProfileFile, Role};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::arrivals::Arrivals;
use crate::clock;
use crate::draws::{self, Draws};
use crate::error::Error;
use crate::measure::{Interval, Phase};
use crate::plan::{Answers, Pace, Plan};
use crate::units;
use crate::workload::mix::Op;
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
mod dry_run;
mod scan;
mod timeline;

pub(crate) use precedence::raise_worker;

/// The request timeout if neither the plan nor the profile sets one. Matches the SDK's default.
const DEADLINE: Duration = Duration::from_secs(1);

/// A connected load-generating process.
pub(crate) struct Agent {
    plan: Arc<Plan>,
    number: u64,
    clients: Vec<Client>,
    drain_timeout: Duration,
}

impl Agent {
    /// Connects process `number` of `plan`, if there is a cluster.
    pub(crate) async fn connect(plan: Arc<Plan>, number: u64) -> Result<Self, Error> {
        let asked = plan.target.deadline_seconds.map(Duration::from_secs_f64);
        if plan.target.answers == Answers::Generator {
            let drain_timeout = drain_timeout(asked.unwrap_or(DEADLINE));
            return Ok(Self { plan, number, clients: Vec::new(), drain_timeout });
        }
        let file = ProfileFile::load(&plan.target.profile)?;
        let deadline = asked.or(file.deadline).unwrap_or(DEADLINE);
        let mut clients = Vec::new();
        for dc in &plan.target.dcs {
            clients.push(connect(&file, Some(dc), asked).await?);
        }
        if let Some(client) = clients.first().filter(|_| plan.workload.mix.has(Op::Scan)) {
            scan::check_grouping(client, &plan.target.keyspace).await?;
        }
        Ok(Self { plan, number, clients, drain_timeout: drain_timeout(deadline) })
    }

    /// Runs the plan, starting at the Unix time `start`.
    pub(crate) async fn run(
        self,
        start: Duration,
        sink: mpsc::Sender<Interval>,
    ) -> Result<(), Error> {
        let timeline = Timeline::new(&self.plan, clock::instant_of(start));
        let name = &self.plan.target.keyspace;
        let spaces = self.clients.iter().map(|client| client.keyspace(name)).collect();
        let executor = Arc::new(Executor::new(&self.plan, self.number, spaces, timeline));
        tokio::time::sleep_until(timeline.instant(0).into()).await;
        let is_over = Arc::new(AtomicBool::new(false));
        let collector = Collector {
            executor: Arc::clone(&executor),
            clients: self.clients.clone(),
            sink,
            is_over: Arc::clone(&is_over),
        };
        let collector = start_thread("collector", || collector.run())?;
        let paced = self.send(&executor).await;
        is_over.store(true, Ordering::Release);
        collector.thread().unpark();
        let collected = Handle::current().spawn_blocking(move || collector.join()).await;
        for client in &self.clients {
            client.close().await;
        }
        paced?;
        match collected {
            Ok(Ok(())) => Ok(()),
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
        let place = (self.number, plan.processes);
        let bound = plan.share(plan.inflight_max, self.number);
        let inflight = Arc::new(Inflight::new(bound));
        let tasks = TaskTracker::new();
        let prng = draws::arrival_prng(plan, self.number);
        let pacer = Pacer {
            arrivals: Arrivals::new(spacing, rate, place, prng),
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
        if tokio::time::timeout(self.drain_timeout, tasks.wait()).await.is_err() {
            executor.shards.abandoned(Phase::Measured, inflight.count());
        }
        Ok(())
    }
}

/// Connects a client with the profile `file`. `dc` defaults to the profile's datacenter, or else the nearest.
pub(crate) async fn connect(
    file: &ProfileFile,
    dc: Option<&str>,
    deadline: Option<Duration>,
) -> Result<Client, Error> {
    let mut builder = Client::from_profile(file, Role::Client)?;
    if let Some(dc) = dc {
        builder = builder.dc(dc);
    }
    if let Some(deadline) = deadline {
        builder = builder.deadline(deadline);
    }
    let shown = dc.or(file.dc.as_ref().map(|dc| dc.as_str())).unwrap_or("nearest").to_owned();
    let failed = |error| Error::Client { dc: shown, error: Box::new(error) };
    builder.connect().await.map_err(failed)
}

fn start_thread(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map_err(Error::io(format!("start the thread `{name}`")))
}
