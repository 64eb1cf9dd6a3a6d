//! Tests continuous backup and point-in-time restore (I27). The *follower* is the process that records the change feed.
//!
//! 1. Under faults, the follower is killed and restarted while an application writes. One time is restored.
//! 2. Once everything has healed, the last write must become restorable, and the repository must verify.
//! 3. The latest time and some within each window must restore correctly.
//! 4. In half of the runs, an object is lost. A restore must say so (I54), and the follower must take a new backup.
//!
//! One run in four keeps no deletions, so that cursors expire.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{
    CreateOptions, Error, ErrorKind, FollowOptions, Follower, Key, MemoryStore, PruneMode,
    PruneOptions, Repository, RestoreOptions, RestorePoint, RestoreTime, Retention, Scratch, Store,
    Window,
};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::KeyspaceSettings;
use atoll_protocol::wire::methods::AlterKeyspace;
use atoll_protocol::wire::{Call, Failure, Invalid, Reply, Request};
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::{join, select};
use parking_lot::Mutex;

use super::Operator;
use super::machine::STORE_TIMEOUT;
use super::writer::Writer;
use crate::check::backups::{INVARIANT, OMISSIONS};

/// How many times the follower (the process that backs up the change feed) is started under faults.
const ROUNDS: u32 = 4;

/// The number of writes under faults.
const WRITES: u32 = 40;

/// The maximum number of restorable time ranges that are tested at the end.
const WINDOWS_MAX: usize = 3;

/// How long the process that backs up the change feed usually stays down. It exceeds the simulated `purge_after`.
const OUTAGE: Duration = Duration::from_secs(6);

/// The keyspace's `keep_deletions` setting. It is longer than any outage of the follower.
pub(super) const KEEP_DELETIONS: Duration = Duration::from_secs(300);

pub(super) struct Journal<'a> {
    operator: &'a Operator,
    store: MemoryStore,
    pub(super) repository: Repository,
    writer: Writer,
    pub(super) options: FollowOptions,
}

impl<'a> Journal<'a> {
    /// Records `keyspaces`. Its own application writes to the first.
    pub(super) fn new(operator: &'a Operator, keyspaces: Vec<Name>, span: Duration) -> Self {
        let keyspace = keyspaces.first().expect("there is one").clone();
        let machine = operator.machine.clone();
        let mut options = FollowOptions::new(CreateOptions {
            keyspaces,
            segment_bytes: 200,
            object_bytes: 300,
            ..CreateOptions::default()
        });
        options.pass_interval = Duration::from_millis(300);
        options.keep = if machine.below(2) == 0 { span / 4 } else { 100 * span };
        let store = machine.store();
        Self {
            operator,
            repository: Repository::new(
                Arc::new(store.clone()),
                machine.clone(),
                Key::parse(&"7a".repeat(32)),
                STORE_TIMEOUT,
            ),
            store,
            writer: Writer { machine, keyspace, written: Mutex::default() },
            options,
        }
    }

    /// Uses the default interval of passes, on which the patience for a linked keyspace depends.
    pub(super) fn at_default_pace(mut self) -> Self {
        self.options.pass_interval = FollowOptions::new(CreateOptions::default()).pass_interval;
        self
    }

    pub(super) async fn run(self, span: Duration) -> Result<(), Error> {
        let Operator { machine, recorder, .. } = self.operator;
        self.operator.create_keyspace(&self.writer.keyspace, Conflict::Siblings).await;
        if machine.below(4) > 0 {
            self.keep_deletions(KEEP_DELETIONS).await;
        }
        join(self.write(span), Box::pin(self.under_faults(span))).await;
        while machine.has_faults() {
            self.operator.pause().await;
        }
        if !self.keep_deletions(KEEP_DELETIONS).await {
            return Ok(());
        }
        let follower = Follower::new(&self.repository, self.options.clone());
        let catch_up = async {
            for _ in 0..2 {
                self.writer.step().await;
                let written = machine.env.wall();
                while follower.mark() <= Some(written) {
                    self.operator.pause().await;
                }
            }
        };
        select(Box::pin(self.follow(&follower, 100 * span)), Box::pin(catch_up)).await;
        self.keep_deletions(Duration::ZERO).await;
        for problem in atoll_backup::verify(&self.repository, None, 100).await?.problems {
            recorder.find(INVARIANT, problem.detail);
        }
        if self.restore(RestoreTime::Latest, "latest").await? < follower.mark() {
            recorder.find(
                INVARIANT,
                "the latest time lacks the mark that the follower reports".to_owned(),
            );
        }
        for (number, window) in
            self.repository.windows().await?.iter().take(WINDOWS_MAX).enumerate()
        {
            if number > 0 {
                recorder.reach("gap in the change log");
            }
            self.restore(self.within(window), &format!("time-{number}")).await?;
        }
        if machine.below(2) == 0 {
            Box::pin(self.lose_object(&follower)).await?;
        }
        Ok(())
    }

    /// Follows the keyspaces while the faults last, with restarts at random times.
    pub(super) async fn follow_with_kills(&self, span: Duration) {
        let machine = &self.operator.machine;
        while machine.has_faults() {
            let follower = Follower::new(&self.repository, self.options.clone());
            machine
                .env
                .until(
                    machine.env.mono().after(machine.env.jitter(span)),
                    Box::pin(self.follow(&follower, span)),
                )
                .await;
        }
    }

    /// Deletes the second-to-last object of the change log.
    async fn lose_object(&self, follower: &Follower<'_>) -> Result<(), Error> {
        let Operator { machine, recorder, .. } = self.operator;
        let latest = || self.repository.choose_at(RestoreTime::Latest, None, &[]);
        let recorded = latest().await?.keyspaces.first().map(|keyspace| keyspace.mark);
        let objects: Vec<_> = self.store.list("changes").try_collect().await.expect("no faults");
        let [.., lost, _] = objects.as_slice() else { return Ok(()) };
        self.store.delete(&lost.name).await.expect("no faults");
        match latest().await {
            Ok(point) => {
                let mark = self.restore(RestoreTime::Latest, "after-loss").await?;
                if mark < recorded && point.left_out.is_empty() {
                    recorder.find(
                        OMISSIONS,
                        format!("without {}, it silently ends at {mark:?}", lost.name),
                    );
                }
            }
            Err(error) if error.kind == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        self.keep_deletions(KEEP_DELETIONS).await;
        let now = machine.env.wall();
        let repaired = async {
            let is_current = |window: &Window| window.mark > now;
            while !self.repository.windows().await.unwrap_or_default().iter().any(is_current) {
                self.operator.pause().await;
            }
        };
        // With an interval of one hour, no scheduled backup can close the gap: the follower must notice the loss.
        select(Box::pin(self.follow(follower, Duration::from_hours(1))), Box::pin(repaired)).await;
        self.keep_deletions(Duration::ZERO).await;
        Ok(())
    }

    async fn keep_deletions(&self, span: Duration) -> bool {
        self.operator.keep_deletions(&self.writer.keyspace, span).await
    }

    async fn write(&self, span: Duration) {
        let machine = &self.operator.machine;
        for _ in 0..WRITES {
            if machine.has_faults() {
                self.writer.step().await;
                machine.env.sleep(machine.env.jitter(span / WRITES)).await;
            }
        }
    }

    async fn under_faults(&self, span: Duration) {
        let Operator { machine, recorder, .. } = self.operator;
        let env = &machine.env;
        for round in (0..ROUNDS).take_while(|_| machine.has_faults()) {
            let follower = Follower::new(&self.repository, self.options.clone());
            let kill = env.mono().after(env.jitter(span / ROUNDS));
            env.until(kill, Box::pin(self.follow(&follower, span / (2 * ROUNDS)))).await;
            if round == ROUNDS / 2
                && let Some(window) = self.repository.windows().await.unwrap_or_default().pop()
                && let Err(error) = self.restore(self.within(&window), "time-early").await
                && error.kind != ErrorKind::Store
            {
                recorder.find(INVARIANT, error.cause);
            }
            if machine.below(2) == 0 {
                env.sleep(env.jitter(OUTAGE)).await;
            }
        }
    }

    /// Does what `atoll backup create --every --follow --keep-last 1` does, and never ends.
    pub(super) async fn follow(&self, follower: &Follower<'_>, every: Duration) {
        let Operator { machine, cluster, .. } = self.operator;
        let record = async {
            loop {
                self.operator.run(follower.run(cluster)).await;
                self.operator.pause().await;
            }
        };
        let back_up = async {
            loop {
                machine
                    .env
                    .until(machine.env.mono().after(every), Box::pin(follower.backup_needed()))
                    .await;
                let manifest = self
                    .operator
                    .run(Box::pin(follower.back_up(cluster, Box::pin(pending()))))
                    .await;
                let options = PruneOptions {
                    series_of: manifest.as_ref(),
                    retention: Retention::default(),
                    lock_timeout: Duration::ZERO,
                    mode: PruneMode::Delete,
                };
                self.operator.run(atoll_backup::prune(&self.repository, options)).await;
                self.operator.pause().await;
            }
        };
        select(Box::pin(record), Box::pin(back_up)).await.factor_first().0
    }

    pub(super) fn within(&self, window: &Window) -> RestoreTime {
        let offset =
            self.operator.machine.below(window.to.as_micros() - window.from.as_micros() + 1);
        RestoreTime::At(window.from.after(Duration::from_micros(offset)))
    }

    /// Restores the state at `time` into the keyspace `name`, retrying until that exists, and checks its values. Returns the
    /// restore's mark: the time before which all acknowledged writes are restored.
    async fn restore(&self, time: RestoreTime, name: &str) -> Result<Option<WallTime>, Error> {
        let operator = self.operator;
        let point = self.repository.choose_at(time, None, &[]).await?;
        let name = Name::new(name).expect("a legal name");
        operator.restore_point(&self.repository, &point, None, &name).await;
        let mark = point.keyspaces.first().map(|keyspace| keyspace.mark);
        let during = mark.unwrap_or(point.time)..point.time;
        operator
            .check_values(&self.writer, &name, &during, &format!("the changes of {during:?}"))
            .await;
        operator.recorder.reach("time restored");
        Ok(mark)
    }
}

impl Operator {
    /// Repeats the restore of `keyspace`, or of the only one, until the keyspace `name` exists.
    pub(super) async fn restore_point(
        &self,
        repository: &Repository,
        point: &RestorePoint,
        keyspace: Option<&Name>,
        name: &Name,
    ) {
        let (keyspaces, rename) = (keyspace.into_iter().cloned().collect(), Some(name.clone()));
        let options = RestoreOptions { keyspaces, rename, ..RestoreOptions::default() };
        let restore = || {
            let scratch = Scratch::new(Arc::new(MemoryStore::new(self.machine.clone())), 1_000);
            atoll_backup::restore_at(&self.cluster, repository, point, &options, scratch)
        };
        while self.run(restore()).await.is_none() && self.look(name).await.is_none() {
            self.pause().await;
        }
    }

    /// Sets `keep_deletions` of `keyspace` to `span`. Returns false if a node does not support change feeds.
    pub(super) async fn keep_deletions(&self, keyspace: &Name, span: Duration) -> bool {
        let mut settings = KeyspaceSettings::default();
        settings.keep_deletions = Some(span);
        let request = Request::Call(Call::new(&AlterKeyspace::new(keyspace.clone(), settings)));
        loop {
            match self.machine.ask(&request, Bytes::new()).await {
                Some((Reply::Call(_), _)) => return true,
                Some((Reply::Failed(Failure::Invalid(reason)), _))
                    if !matches!(reason, Invalid::UnknownKeyspace { .. }) =>
                {
                    return false;
                }
                _ => self.pause().await,
            }
        }
    }
}
