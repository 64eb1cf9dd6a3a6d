//! The workers that flush and compact, and sync on an interval.
//!
//! 1. There are two identical workers, so one can flush sealed memtables while the other compacts. A large node also has
//!    helpers, which the engine wakes to run pieces of that compaction in parallel.
//! 2. An idle worker wakes when enough has been written, or after [`IDLE_PAUSE`].
//! 3. After each unit of work, `pace` computes how long compaction and relocation pause. After a failure, only flushes run for a
//!    while. Value rewriting also yields to requests, unless it is overdue.
//! 4. Every [`RECLAIM_EVERY`] a worker asks the engine whether deleted data is worth reclaiming; the first two do the work.
//! 5. Under `periodic` durability another worker syncs the log on its interval.
//!
//! Invariants
//! - While compaction pauses, at most one worker is in the engine, and only to flush: two would share one memtable, and
//!   the second one would compact.
//! - An error that leaves the log in doubt stops the process.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_storage::{Budget, Debt, Engine, Error, Pending, Progress, Work};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::pace::{Pacing, Pauses, Turn, plan_pause, plan_turn};
use crate::runtime::env::{Env, IoKind, Sizing};
use crate::runtime::pacer::{Pacer, WorkClass};
use crate::runtime::tasks::Tasks;
use crate::runtime::workers::{Ending, Next, Report, Worker, Workers};
use crate::server::config::Durability;
use crate::store::replica::WriteSignal;

/// The longest sleep of a helper. It need not poll, because the engine wakes it.
const HELPER_PAUSE: Duration = Duration::from_secs(60 * 60);

/// The longest sleep of an idle or paused worker. A write rate too low to wake it needs seconds to fill a memtable.
const IDLE_PAUSE: Duration = Duration::from_millis(100);

/// Pause after an error: long enough not to fill the log with it.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Interval of the check for deleted data. The engine starts a pass at most every third interval, which leaves most of a
/// minute for the pass itself.
const RECLAIM_EVERY: Duration = Duration::from_secs(5);

/// Values that expire within this time are not worth sorting and compressing.
const EXPIRY_HORIZON: Duration = Duration::from_secs(60 * 60);

/// Background work of one engine. Cheap to clone.
#[derive(Clone)]
pub(super) struct Maintenance {
    pub(super) env: Env,
    pub(super) engine: Arc<Engine>,
    pub(super) writes: Arc<WriteSignal>,
    pub(super) pacing: Pacing,
    pub(super) pacer: Arc<Pacer>,
}

/// State shared by the compaction workers.
#[derive(Default)]
struct Shared {
    held: Pauses,
    /// Whether a worker flushes while compaction is held back.
    is_flushing: bool,
    /// Bytes that compaction and relocation have written, as last seen.
    seen_bytes: u64,
    /// When value rewriting may resume.
    rewrite_at: MonoTime,
}

/// The result of one maintenance call to the engine.
struct JobResult {
    progress: Result<Progress, Error>,
    /// The total bytes rewritten, and the remaining flush and compaction backlog. Read only after compaction or relocation,
    /// because it iterates over all files.
    after: Option<(u64, Debt)>,
}

impl Maintenance {
    /// Starts the workers; they end with `tasks`.
    pub(super) fn start(self, workers: &Workers, tasks: &Tasks, durability: Durability) {
        let shared = Arc::new(Mutex::new(Shared::default()));
        for _ in 0..Sizing::COMPACTORS {
            let compactor = Compactor { maintenance: self.clone(), shared: shared.clone() };
            workers.start(tasks, "compaction", compactor);
        }
        self.start_helpers(workers, tasks);
        workers.start(tasks, "reclaim", Reclaimer { maintenance: self.clone() });
        if let Durability::Periodic(interval) = durability {
            let Self { env, engine, .. } = self;
            workers.start(tasks, "log-sync", LogSync { env, engine, interval });
        }
    }

    fn start_helpers(&self, workers: &Workers, tasks: &Tasks) {
        let allowed = self.pacing.helpers_max(self.engine.options());
        let count = self.env.sizing().compaction_helpers().min(allowed);
        let offered = Arc::new(Notify::new());
        for _ in 0..count {
            let helper = Helper { maintenance: self.clone(), offered: offered.clone() };
            workers.start(tasks, "compaction", helper);
        }
        self.engine.set_helpers(count, move || offered.notify_one());
    }
}

/// Flushes and compacts.
struct Compactor {
    maintenance: Maintenance,
    shared: Arc<Mutex<Shared>>,
}

impl Worker for Compactor {
    const ENDING: Ending = Ending::AfterStep;

    async fn step(&mut self, report: &Report) -> Next {
        self.maintenance.step(&self.shared, report).await
    }

    async fn woken(&mut self) -> Duration {
        self.maintenance.writes.wait().await;
        Duration::ZERO
    }
}

/// A worker that runs parts of the compaction that a [`Compactor`] has begun. The compactor accounts for their bytes and reports
/// their errors.
struct Helper {
    maintenance: Maintenance,
    offered: Arc<Notify>,
}

impl Worker for Helper {
    const ENDING: Ending = Ending::AfterStep;

    fn first(&self) -> Next {
        Next::Wait(HELPER_PAUSE)
    }

    async fn step(&mut self, _report: &Report) -> Next {
        let engine = self.maintenance.engine.clone();
        let has_helped = self.maintenance.run_job(move || engine.help()).await;
        if has_helped { Next::Step } else { Next::Wait(HELPER_PAUSE) }
    }

    async fn woken(&mut self) -> Duration {
        self.offered.notified().await;
        Duration::ZERO
    }
}

/// Starts a reclamation pass when one is due.
struct Reclaimer {
    maintenance: Maintenance,
}

impl Worker for Reclaimer {
    const ENDING: Ending = Ending::AfterStep;

    fn first(&self) -> Next {
        Next::Rest(RECLAIM_EVERY)
    }

    async fn step(&mut self, report: &Report) -> Next {
        if let Err(error) = self.maintenance.reclaim().await {
            if error.may_have_applied() {
                self.maintenance.env.exit(&format!("storage maintenance failed: {error}"));
            }
            report.error(format!("cannot start reclaiming disk space: {error}"));
        }
        Next::Rest(RECLAIM_EVERY)
    }
}

/// Syncs the log on an interval.
struct LogSync {
    env: Env,
    engine: Arc<Engine>,
    interval: Duration,
}

impl Worker for LogSync {
    const ENDING: Ending = Ending::AfterStep;

    async fn step(&mut self, _report: &Report) -> Next {
        let engine = self.engine.clone();
        if let Err(error) = self.env.disk_io(IoKind::Sync, move || engine.sync()).await {
            self.env.exit(&format!("periodic sync failed: {error}"));
        }
        Next::Rest(self.interval)
    }
}

impl Maintenance {
    async fn step(&self, shared: &Mutex<Shared>, report: &Report) -> Next {
        let turn = self.take_turn(shared);
        if let Turn::Wait(span) = turn {
            return Next::Wait(span.min(IDLE_PAUSE));
        }
        let begun = self.env.mono();
        let rewrite_at = shared.lock().rewrite_at;
        let visit = self.visit(rewrite_at).await;
        if turn == Turn::Flush {
            shared.lock().is_flushing = false;
        }
        match visit.progress {
            Ok(Progress::Idle) => {
                report.pending(0);
                Next::Wait(IDLE_PAUSE)
            }
            Ok(Progress::Worked { did, pending }) => {
                if let Some((bytes, debt)) = visit.after {
                    report.pending(debt.tables_l0 + debt.memtables_sealed);
                    self.account(shared, self.env.mono().since(begun), (bytes, debt));
                }
                if did == Work::Relocation && begun >= rewrite_at {
                    let now = self.env.mono();
                    shared.lock().rewrite_at =
                        now.after(self.pacer.pause(WorkClass::Rewrite, now, now.since(begun)));
                }
                if did == Work::Flush && pending == Pending::More {
                    self.writes.wake();
                }
                Next::Step
            }
            // Stop the process, because the state of the write-ahead log is unknown.
            Err(error) if error.may_have_applied() => {
                self.env.exit(&format!("storage maintenance failed: {error}"));
            }
            // A damaged table or a full disk. Nothing has changed and the other data is still served. A restart would only hit
            // the same table again.
            Err(error) => {
                tracing::error!(%error, "storage maintenance failed; trying again");
                report.error(error.to_string());
                shared.lock().held.failed_until = self.env.mono().after(RETRY_PAUSE);
                Next::Rest(RETRY_PAUSE)
            }
        }
    }

    async fn reclaim(&self) -> Result<(), Error> {
        let engine = self.engine.clone();
        let Some(what) = self.env.background(move || engine.plan_reclaim()).await else {
            return Ok(());
        };
        // Use normal priority: this call takes the lock that writers wait for.
        let engine = self.engine.clone();
        self.env.blocking(move || engine.begin_reclaim(what)).await?;
        tracing::debug!(
            everything = what == atoll_storage::Reclaim::Everything,
            "reclaiming the disk space of deleted data"
        );
        self.writes.wake();
        Ok(())
    }

    /// What this worker does next. [`Turn::Flush`] is given to one worker at a time.
    fn take_turn(&self, shared: &Mutex<Shared>) -> Turn {
        let mut shared = shared.lock();
        match plan_turn(self.env.mono(), shared.held, self.engine.debt(), &self.pacing) {
            Turn::Flush if shared.is_flushing => Turn::Wait(IDLE_PAUSE),
            Turn::Flush => {
                shared.is_flushing = true;
                Turn::Flush
            }
            turn => turn,
        }
    }

    async fn visit(&self, rewrite_at: MonoTime) -> JobResult {
        let may_rewrite = self.env.mono() >= rewrite_at;
        let horizon = self.env.wall().after(EXPIRY_HORIZON);
        self.engine.set_expires_soon(move |record| expires_by(record, horizon));
        let is_overdue = self.engine.is_rewrite_overdue();
        let engine = self.engine.clone();
        let job = move || {
            let progress = if may_rewrite || is_overdue {
                engine.maintain(Budget::default())
            } else {
                engine.maintain_without_rewrite(Budget::default())
            };
            let is_paced = matches!(
                progress,
                Ok(Progress::Worked { did: Work::Compaction | Work::Relocation, .. })
            );
            let after = is_paced.then(|| {
                let statistics = engine.statistics();
                let bytes = statistics.compacted_bytes + statistics.relocated_bytes;
                (bytes, engine.debt())
            });
            JobResult { progress, after }
        };
        self.run_job(job).await
    }

    async fn run_job<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        // Use normal priority if writers are about to stall on this job: under load, a low-priority job takes ten times as long.
        if self.engine.is_rewrite_overdue() || self.pacing.is_near_bound(self.engine.debt()) {
            self.env.blocking(job).await
        } else {
            self.env.background(job).await
        }
    }

    /// Charges the bytes just written to the rate limit, extending any current compaction pause.
    fn account(&self, shared: &Mutex<Shared>, took: Duration, (bytes, debt): (u64, Debt)) {
        let mut shared = shared.lock();
        let written = bytes.saturating_sub(shared.seen_bytes);
        shared.seen_bytes = shared.seen_bytes.max(bytes);
        let pause = plan_pause(written, took, debt, &self.pacing);
        shared.held.paced_until = shared.held.paced_until.max(self.env.mono()).after(pause);
    }
}

/// Whether all values of an encoded record have expired by `horizon`.
fn expires_by(record: &Bytes, horizon: WallTime) -> bool {
    Record::decode(record.clone()).is_ok_and(|record| record.value_bytes(horizon).is_none())
}
