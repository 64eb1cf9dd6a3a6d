//! Backs up the keyspaces of the transaction workload together, and restores them (I81).
//!
//! 1. Under faults, backups run beside a follower that is restarted at random.
//! 2. Once everything has healed, transactions run without a pause. A backup and the follower must reach whole points meanwhile.
//! 3. Some backups and times are restored. The workload judges each keyspace that is not reported as possibly torn.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_backup::{
    CreateOptions, Follower, KeyspacePoint, Repository, RestorePoint, RestoreTime, Tear,
};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::ClusterVersion;
use futures_util::future::{OptionFuture, join, select};

use super::Operator;
use super::follow::{Journal, KEEP_DELETIONS};
use super::machine::PageTimeout;
use crate::check::fields::Reach;
use crate::check::snapshots::Snapshot;
use crate::check::transactions::WHOLE;
use crate::exec::Exec;
use crate::run::serial::{Load, Transactions};
use crate::world::World;

/// The default `--timeout` of the commands.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The time for a whole point after the faults: 30 s in which parts name earlier readers, a backup that times out, and another one.
const WHOLE_WITHIN: Duration = Duration::from_secs(150);

/// What a restore reads.
struct Source {
    point: RestorePoint,
    /// For each keyspace, the nanoseconds before which it has all writes, and after which it has none.
    times: BTreeMap<Name, Range<u64>>,
}

struct Archivist<'a> {
    operator: &'a Operator,
    /// `None` if the plan has no feeds.
    journal: Option<Journal<'a>>,
    transactions: &'a Transactions,
    exec: Exec,
}

/// Starts the operator, if the plan has backups of transactions.
pub(in crate::run) fn restore_transactions(
    world: &World,
    transactions: &Arc<Transactions>,
    span: Duration,
) -> Option<Arc<Operator>> {
    let (data, version) = (world.plan().workload.data, world.plan().knobs.founding_version());
    if data.backups == 0 || data.linked_keyspaces() == 0 || version < ClusterVersion::V7 {
        return None;
    }
    let location = transactions.linked.home.clone().map(|(_, dc)| dc);
    let (operator, owner) = Operator::with_timeout(world, TIMEOUT, location)?;
    transactions.prepare_load(world);
    let (running, transactions, exec) =
        (operator.clone(), transactions.clone(), world.exec.clone());
    let work = async move {
        let names = transactions.linked.names.clone();
        let journal =
            (data.feeds > 0).then(|| Journal::new(&running, names, span).at_default_pace());
        let archivist =
            Archivist { operator: &running, journal, transactions: &transactions, exec };
        let mut backups = Box::pin(archivist.under_faults(span)).await;
        if version >= ClusterVersion::V8 {
            backups.extend(Box::pin(archivist.reach_whole_points()).await);
        }
        Box::pin(archivist.restore_backups(&backups)).await;
        Box::pin(archivist.restore_times()).await;
        running.is_done.store(true, Ordering::Relaxed);
    };
    world.exec.spawn(owner, "backups", Box::pin(work));
    Some(operator)
}

impl Archivist<'_> {
    /// Returns the backups that have a whole keyspace.
    async fn under_faults(&self, span: Duration) -> Vec<Source> {
        let machine = &self.operator.machine;
        let back_up = async {
            let mut backups = Vec::new();
            while machine.has_faults() {
                machine.env.sleep(machine.env.jitter(span / 2)).await;
                let backup = self.back_up().await;
                backups.extend(backup.filter(|backup| !backup.whole_sets().is_empty()));
            }
            backups
        };
        let follow = self.journal.as_ref().map(|journal| Box::pin(journal.follow_with_kills(span)));
        join(back_up, OptionFuture::from(follow)).await.0
    }

    /// Returns the backup that is whole in all keyspaces.
    async fn reach_whole_points(&self) -> Option<Source> {
        let (Operator { machine, recorder, .. }, names) = (self.operator, self.names());
        self.keep_deletions(KEEP_DELETIONS).await;
        self.transactions.set_load(Load::Steady);
        // Points need passes of a few seconds. Between distant regions, pages with the short timeout are too small for that.
        *machine.page_timeout.lock() = PageTimeout::ShortUntilMissed;
        *self.operator.last_error.lock() = None;
        let end = machine.env.mono().after(WHOLE_WITHIN);
        let back_up = async {
            loop {
                self.operator.pause().await;
                match self.back_up().await {
                    Some(backup) if backup.is_whole(names) => return backup,
                    _ => recorder.reach("backup after the faults repeated"),
                }
            }
        };
        let (backup, followed) = join(
            machine.env.until(end, Box::pin(back_up)),
            machine.env.until(end, Box::pin(self.follow_until_whole())),
        )
        .await;
        self.transactions.set_load(Load::Over);
        if *machine.page_timeout.lock() == PageTimeout::Shipped {
            recorder.reach("page timed out under steady transactions");
        }
        self.keep_deletions(Duration::ZERO).await;
        for (who, has_point) in [("backup", backup.is_some()), ("follower", followed.is_some())] {
            if !has_point {
                let error = self.operator.last_error.lock();
                let detail =
                    format!("no {who} has a whole point after {WHOLE_WITHIN:?}: {error:?}");
                recorder.find(WHOLE, detail);
            }
        }
        backup
    }

    /// Runs a follower until a time among the steady transactions can be restored in all keyspaces.
    async fn follow_until_whole(&self) {
        let Some(journal) = &self.journal else { return };
        let follower = Follower::new(&journal.repository, journal.options.clone());
        let is_reached = async {
            // The second point has a full pass of transactions behind it.
            for _ in 0..2 {
                let (now, nanos) = (self.operator.machine.env.wall(), self.exec.now().as_nanos());
                let is_recent = |latest: Source| {
                    latest.is_whole(self.names())
                        && latest.times.values().all(|times| times.start > nanos)
                };
                while follower.mark() <= Some(now)
                    || !self
                        .choose_at(&journal.repository, RestoreTime::Latest)
                        .await
                        .is_some_and(is_recent)
                {
                    self.operator.pause().await;
                }
            }
        };
        select(Box::pin(journal.follow(&follower, 2 * WHOLE_WITHIN)), Box::pin(is_reached)).await;
    }

    /// Restores the first and the last of `backups`.
    async fn restore_backups(&self, backups: &[Source]) {
        let chosen = backups.first().into_iter().chain(backups.iter().skip(1).next_back());
        for (number, backup) in chosen.enumerate() {
            self.restore(&self.operator.repository, backup, "backup", number).await;
        }
    }

    /// Restores a random time of the first window and of the last, and the latest time.
    async fn restore_times(&self) {
        let Some(journal) = &self.journal else { return };
        let windows = journal.repository.windows().await.unwrap_or_default();
        let times = [windows.first(), windows.last()].into_iter().flatten();
        let times: Vec<_> = times.map(|window| journal.within(window)).collect();
        for (number, time) in times.into_iter().chain([RestoreTime::Latest]).enumerate() {
            if let Some(source) = self.choose_at(&journal.repository, time).await {
                self.restore(&journal.repository, &source, "point", number).await;
            }
        }
    }

    /// Restores the whole keyspaces of `source` under new names, and hands their contents to the workload.
    async fn restore(
        &self,
        repository: &Repository,
        source: &Source,
        kind: &'static str,
        number: usize,
    ) {
        let operator = self.operator;
        for set in source.whole_sets() {
            let mut copies = BTreeMap::new();
            for (keyspace, during) in set {
                let copy = Name::new(&format!("{keyspace}-{kind}-{number}")).expect("it is a name");
                operator.restore_point(repository, &source.point, Some(&keyspace), &copy).await;
                let values = operator.scan_copy(&copy).await;
                copies.insert(
                    keyspace,
                    Snapshot { source: kind, during, reach: Reach::Quorum, values },
                );
            }
            operator.recorder.reach(&format!("whole {kind} restored"));
            if copies.len() > 1 {
                operator.recorder.reach("linked keyspaces restored together");
            }
            self.transactions.note_restore(copies);
        }
    }

    /// Takes a backup, and chooses it. Keyspaces that it borrows from earlier ones are not restored.
    async fn back_up(&self) -> Option<Source> {
        let Operator { cluster, repository, .. } = self.operator;
        let options = CreateOptions { keyspaces: self.names().to_vec(), ..Default::default() };
        let begin = self.exec.now().as_nanos();
        let create = atoll_backup::create(cluster, repository, &options, Box::pin(pending()));
        let manifest = self.operator.run(create).await?;
        let during = begin..self.exec.now().as_nanos();
        let own = manifest.keyspaces.iter().map(|keyspace| keyspace.definition.name.clone());
        let times = own.map(|name| (name, during.clone())).collect();
        Some(Source { point: repository.choose(Some(&manifest.id), &[]).await.ok()?.into(), times })
    }

    async fn choose_at(&self, repository: &Repository, time: RestoreTime) -> Option<Source> {
        let point = repository.choose_at(time, None, &[]).await.ok()?;
        let times = |KeyspacePoint { name, mark, time, .. }: &KeyspacePoint| {
            (name.clone(), self.nanos_at(*mark)..self.nanos_at(*time))
        };
        Some(Source { times: point.keyspaces.iter().map(times).collect(), point })
    }

    async fn keep_deletions(&self, span: Duration) {
        for keyspace in self.names() {
            self.operator.keep_deletions(keyspace, span).await;
        }
    }

    fn names(&self) -> &[Name] {
        &self.transactions.linked.names
    }

    /// The simulated time at which this machine's clock showed `past`.
    fn nanos_at(&self, past: WallTime) -> u64 {
        let micros = self.operator.machine.env.wall().as_micros().saturating_sub(past.as_micros());
        self.exec.now().as_nanos().saturating_sub(micros.saturating_mul(1_000))
    }
}

impl Source {
    /// The sets of keyspaces that must be whole together: all that are not reported, and each that only lacks a common point.
    fn whole_sets(&self) -> Vec<BTreeMap<Name, Range<u64>>> {
        let tears: BTreeMap<_, _> = self.point.may_be_torn().into_iter().collect();
        let (mut together, mut sets) = (BTreeMap::new(), Vec::new());
        for (name, times) in self.times.clone() {
            match tears.get(&name) {
                None => drop(together.insert(name, times)),
                Some(Tear::NoCommonPoint | Tear::RecordedApart) => {
                    sets.push([(name, times)].into())
                }
                Some(_) => {}
            }
        }
        sets.extend(Some(together).filter(|together| !together.is_empty()));
        sets
    }

    fn is_whole(&self, keyspaces: &[Name]) -> bool {
        self.whole_sets().iter().any(|set| set.len() == keyspaces.len())
    }
}
