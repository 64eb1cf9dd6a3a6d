//! The two workers of the index store: one follows, builds and sweeps, and the other flushes and compacts.
//!
//! 1. While indexed keys are written, a pass begins every [`PASS_INTERVAL`]. A query does not wait for it, and runs its own.
//! 2. Steps of builds alternate with passes, and yield to requests. Sweeps run when nothing is left to build.
//! 3. A damaged store is emptied and built again. The files are also removed when the last index is dropped.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_storage::{Budget, Progress};

use super::build::{Build, Goal};
use super::store::IndexError;
use super::writer::Writer;
use super::{Indexes, Open};
use crate::runtime::pacer::WorkClass;
use crate::runtime::workers::{Ending, Next, Report, Worker};

/// The time from a write to the pass that follows it. Keys that are written several times meanwhile are indexed once.
const PASS_INTERVAL: Duration = Duration::from_millis(10);

/// How often an idle worker stores its position, so that a restart need not list the writes of other keyspaces.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often all partitions are swept without a reason. A sweep looks up each indexed key once.
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);

/// The keys that one step of a build examines, and what a page counts beyond its keys.
const STEP_KEYS: usize = 512;
const PAGE_KEYS: usize = 4;

/// The most removed keys that one step reindexes.
const REMOVED_KEYS: usize = 1_024;

/// Builds and delays that last longer than this are reported as conditions.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// How often the compactor looks for work.
const COMPACTION_INTERVAL: Duration = Duration::from_millis(100);

/// How often it asks the engine whether deleted entries are worth reclaiming.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);

/// The worker that follows, builds and sweeps.
pub(super) struct Indexer {
    indexes: Indexes,
    schedule: Schedule,
    building_since: Option<MonoTime>,
    failing_since: Option<MonoTime>,
}

/// What is built and swept next.
#[derive(Default)]
pub(super) struct Schedule {
    /// Builds that have failed, and are not repeated before `retry_at`.
    failed: BTreeSet<(KeyspaceId, Partition)>,
    retry_at: MonoTime,
    /// Why the last of them has failed.
    failure: Option<String>,
    /// The sweep in progress continues with this partition, in the first indexed keyspace from this one on.
    sweeping: Option<(KeyspaceId, Partition)>,
    sweep_at: MonoTime,
    /// The pacer allows no step of a build before this time.
    rest_until: MonoTime,
}

/// What remains after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remaining {
    Writes,
    Builds,
    Nothing,
}

/// The worker that flushes and compacts.
pub(super) struct Compactor {
    pub(super) indexes: Indexes,
    pub(super) reclaim_at: MonoTime,
}

impl Indexer {
    pub(super) fn new(indexes: Indexes) -> Self {
        Self { indexes, schedule: Schedule::default(), building_since: None, failing_since: None }
    }

    /// Raises or clears the conditions. `failure` is that of the last step.
    fn report(&mut self, report: &Report, failure: Option<&IndexError>) {
        let (inner, now) = (&self.indexes.inner, self.indexes.inner.env.mono());
        let has_lasted =
            |since: Option<MonoTime>| since.is_some_and(|since| now.since(since) >= REPORT_AFTER);
        let unbuilt = self.indexes.unbuilt_count();
        report.pending(unbuilt);
        self.building_since = (unbuilt > 0).then(|| self.building_since.unwrap_or(now));
        self.failing_since = failure.map(|_| self.failing_since.unwrap_or(now));
        if has_lasted(self.building_since) {
            let cause = self
                .schedule
                .failure
                .as_ref()
                .map_or_else(String::new, |it| format!(". It is held up, because {it}"));
            let detail = format!(
                "{unbuilt} partitions of indexes remain to be built, so their queries need other replicas; `atoll index list` shows the progress{cause}"
            );
            inner.conditions.raise(ConditionKind::IndexBuilding, "", detail);
        } else {
            inner.conditions.clear(ConditionKind::IndexBuilding, "");
        }
        match failure {
            Some(error) if has_lasted(self.failing_since) => {
                let detail = format!(
                    "the indexes do not follow writes, so queries need other replicas: {error}; check the disk, or delete the folder `indexes` in the data directory, which is then built again"
                );
                inner.conditions.raise(ConditionKind::IndexBehind, "", detail);
            }
            _ if self.indexes.lag() >= REPORT_AFTER => {
                let detail = "the indexes are seconds behind the writes, so queries wait and writes are slowed down; drop unused indexes, or add nodes";
                inner.conditions.raise(ConditionKind::IndexBehind, "", detail);
            }
            _ => inner.conditions.clear(ConditionKind::IndexBehind, ""),
        }
    }
}

impl Worker for Indexer {
    const ENDING: Ending = Ending::AfterStep;

    async fn woken(&mut self) -> Duration {
        self.indexes.inner.replica.index_signals().changed.notified().await;
        PASS_INTERVAL
    }

    async fn step(&mut self, report: &Report) -> Next {
        let (indexes, mut schedule) = (self.indexes.clone(), std::mem::take(&mut self.schedule));
        let env = &self.indexes.inner.env;
        // Not at low priority, because queries wait for the writer's lock.
        let remaining;
        (remaining, self.schedule) =
            env.blocking(move || (indexes.advance(&mut schedule), schedule)).await;
        let rest = self.schedule.rest_until.since(env.mono());
        self.report(report, remaining.as_ref().err());
        match remaining {
            Ok(Remaining::Writes) => Next::Step,
            Ok(Remaining::Builds) if rest.is_zero() => Next::Step,
            Ok(Remaining::Builds) => Next::Rest(rest.min(PASS_INTERVAL)),
            Ok(Remaining::Nothing) => Next::Wait(IDLE_INTERVAL),
            Err(error) => {
                report.error(error.to_string());
                Next::Rest(RETRY_INTERVAL)
            }
        }
    }
}

impl Indexes {
    /// One step of the [`Indexer`]. Blocks on disk.
    pub(super) fn advance(&self, schedule: &mut Schedule) -> Result<Remaining, IndexError> {
        let advanced = self.prepare().and_then(|()| match &*self.inner.open.read() {
            Some(open) => self.advance_open(open, schedule),
            None => Ok(Remaining::Nothing),
        });
        advanced.map_err(|error| self.noted(error))
    }

    fn advance_open(&self, open: &Open, schedule: &mut Schedule) -> Result<Remaining, IndexError> {
        let (env, replica) = (&self.inner.env, &self.inner.replica);
        let mut writer = open.writer.lock();
        let sequence = writer.pass.as_ref().map_or_else(|| replica.sequence(), |pass| pass.target);
        let has_caught_up = self.follow(&mut writer, sequence)?;
        writer.mark_ingested();
        let (removed, has_more) = {
            let mut unlisted = replica.index_signals().unlisted.lock();
            if std::mem::take(&mut unlisted.needs_sweep) {
                schedule.sweep_at = MonoTime::default();
            }
            let removed: Vec<_> =
                (0..REMOVED_KEYS).map_while(|_| unlisted.removed.pop_first()).collect();
            (removed, !unlisted.removed.is_empty())
        };
        writer
            .reindex_some(&mut removed.into_iter(), usize::MAX)
            .inspect_err(|_| schedule.sweep_at = MonoTime::default())?;
        let now = env.mono();
        if now >= schedule.rest_until && schedule.begin_next(&mut writer, now) {
            let is_sweep = writer.build.as_ref().is_some_and(|build| build.goal == Goal::Sweep);
            let class = if is_sweep { WorkClass::Cleanup } else { WorkClass::Transfer };
            self.build_some(&mut writer, schedule, now);
            let ended = env.mono();
            let pause = replica.pacer().pause(class, ended, ended.since(now));
            schedule.rest_until = schedule.rest_until.max(ended.after(pause));
        }
        writer.save()?;
        Ok(if !has_caught_up || has_more {
            Remaining::Writes
        } else if schedule.begin_next(&mut writer, now) {
            Remaining::Builds
        } else {
            Remaining::Nothing
        })
    }

    /// Does one step of builds or sweeps. A partition that fails does not hold up the others.
    fn build_some(&self, writer: &mut Writer, schedule: &mut Schedule, now: MonoTime) {
        let mut examined = 0;
        while examined < STEP_KEYS && schedule.begin_next(writer, now) {
            let place = writer.build.as_ref().map(|build| (build.keyspace, build.partition));
            match writer.build_page() {
                Ok(keys) => examined += PAGE_KEYS + keys,
                Err(error) => {
                    let is_local = matches!(error, IndexError::Records(_));
                    if schedule.failed.is_empty() {
                        schedule.retry_at = now.after(RETRY_INTERVAL);
                    }
                    schedule.failed.extend(place);
                    schedule.failure = Some(self.noted(error).to_string());
                    if !is_local {
                        schedule.rest_until = now.after(RETRY_INTERVAL);
                    }
                    return;
                }
            }
        }
    }

    /// One step of the [`Compactor`]. Returns whether it has worked. Blocks on disk.
    pub(super) fn compact(&self, reclaim_at: MonoTime, now: MonoTime) -> Result<bool, IndexError> {
        let open = self.inner.open.read();
        let Some(engine) = open.as_ref().map(|open| &open.store.engine) else { return Ok(false) };
        if now >= reclaim_at
            && let Some(what) = engine.plan_reclaim()
        {
            engine.begin_reclaim(what)?;
        }
        Ok(engine.maintain(Budget::default())? != Progress::Idle)
    }
}

impl Schedule {
    /// Gives `writer` the next build or sweep, unless it has one. Returns whether it has one now.
    fn begin_next(&mut self, writer: &mut Writer, now: MonoTime) -> bool {
        if writer.build.is_some() {
            return true;
        }
        let indexes = writer.store.indexes();
        let find = |failed: &BTreeSet<_>| {
            indexes.iter().find_map(|local| {
                let unbuilt = local.unbuilt.lock();
                let mut places = unbuilt.iter().map(|partition| (local.index.keyspace, partition));
                places.find(|place| !failed.contains(place))
            })
        };
        let mut next = find(&self.failed);
        if next.is_none() && now >= self.retry_at {
            self.failed.clear();
            next = find(&self.failed);
            self.failure.take_if(|_| next.is_none());
        }
        if let Some((keyspace, partition)) = next {
            writer.build = Some(Build::new(Goal::Build, keyspace, partition, &indexes));
            return true;
        }
        if self.sweeping.is_none() && now >= self.sweep_at {
            (self.sweeping, self.sweep_at) =
                (Some((KeyspaceId(0), Partition(0))), now.after(SWEEP_INTERVAL));
        }
        let Some((from, partition)) = self.sweeping.take() else { return false };
        let mut keyspaces =
            indexes.iter().map(|local| local.index.keyspace).filter(|id| *id >= from);
        let Some(keyspace) = keyspaces.next() else { return false };
        let partition = if keyspace == from { partition } else { Partition(0) };
        let following =
            Some(Partition(partition.0 + 1)).filter(|it| writer.replica.partitions().contains(*it));
        let later_keyspace = || Some((keyspaces.find(|id| *id > keyspace)?, Partition(0)));
        self.sweeping = following.map(|following| (keyspace, following)).or_else(later_keyspace);
        writer.build = Some(Build::new(Goal::Sweep, keyspace, partition, &indexes));
        true
    }
}

impl Worker for Compactor {
    const ENDING: Ending = Ending::AfterStep;

    async fn step(&mut self, report: &Report) -> Next {
        let (indexes, env) = (self.indexes.clone(), &self.indexes.inner.env);
        if !indexes.has_files() {
            return Next::Wait(IDLE_INTERVAL);
        }
        let (reclaim_at, now) = (self.reclaim_at, env.mono());
        if now >= reclaim_at {
            self.reclaim_at = now.after(RECLAIM_INTERVAL);
        }
        match env
            .background(move || {
                indexes.compact(reclaim_at, now).map_err(|error| indexes.noted(error))
            })
            .await
        {
            Ok(true) => Next::Step,
            Ok(false) => Next::Wait(COMPACTION_INTERVAL),
            Err(error) => {
                report.error(error.to_string());
                Next::Rest(RETRY_INTERVAL)
            }
        }
    }
}
