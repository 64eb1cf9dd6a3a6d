//! An operator who backs up, prunes and restores one keyspace with `crates/backup`, while an application writes to it.
//!
//! 1. Under faults, each backup runs beside repeated prunes, and any command may be killed. One backup is restored.
//! 2. Once everything has healed, a key is deleted and purged, the keyspace gets a TTL, and a last backup is taken.
//! 3. The repository must verify, and every backup that it lists must restore correctly (I27).
//!
//! A second repository tests partial backups and retention (`schedule.rs`). In runs with feeds, a third has a change log (`follow.rs`).

mod whole;
mod typed;
mod follow;
mod schedule;
mod writer;
mod machine;

use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_backup::{
    Cluster, CreateOptions, Error, ErrorKind, Key, Manifest, PruneMode, PruneOptions, Repository,
    RestoreOptions, Retention,
};
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX, Keyspace};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::KeyspaceEdit;
use atoll_protocol::wire::{KeyspaceRequest, PutBody, Reply, Request};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join, join3};
use parking_lot::Mutex;

use super::admin::Admin;
use super::keyspaces::wanted;
use super::visitor::PATIENCE;
use crate::check::backups::{INVARIANT, judge};
use crate::exec::Owner;
use crate::record::Recorder;
use crate::world::World;
use follow::Journal;
use machine::{Machine, STORE_TIMEOUT, WithoutChanges};
use schedule::Schedule;
use writer::{LONG_TTL, Writer};

pub(super) use typed::read_typed;
pub(super) use whole::restore_transactions;

/// The pause before a failed step is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// How long a command retries one request.
const RETRY_FOR: Duration = Duration::from_secs(3);

/// The longest wait for the purge of a deletion.
const PURGE_WAIT: Duration = Duration::from_secs(30);

/// The maximum time, in milliseconds, from the start of a backup command until it is killed, if it is chosen to be.
const KILL_WITHIN_MS: u64 = 1_000;

/// The average number of application writes per backup.
const WRITES_PER_BACKUP: u32 = 8;

/// The operators of a run.
pub(super) type Backups = Vec<Arc<Operator>>;

pub(super) struct Operator {
    machine: Arc<Machine>,
    writer: Writer,
    cluster: Cluster,
    repository: Repository,
    recorder: Recorder,
    keyspace: Keyspace,
    last_error: Mutex<Option<Error>>,
    is_done: AtomicBool,
}

/// Starts the backups of the workload, spread over `span`.
pub(super) fn take_backups(world: &World, span: Duration) -> Option<Arc<Operator>> {
    let count = Some(world.plan().workload.data.backups).filter(|count| *count > 0)?;
    let (operator, owner) = Operator::new(world)?;
    let (running, purge_wait) = (
        operator.clone(),
        world.plan().knobs.purge_after_ms.map_or(Duration::ZERO, |_| PURGE_WAIT),
    );
    let has_feeds = world.plan().workload.data.feeds > 0;
    world.exec.spawn(
        owner,
        "backups",
        Box::pin(async move {
            running.create_keyspace(&running.keyspace.name, Conflict::Siblings).await;
            let archive = async {
                join(
                    running.write(count * WRITES_PER_BACKUP, span),
                    Box::pin(running.under_faults(count, span)),
                )
                .await;
                Box::pin(running.take_last_backup(purge_wait)).await;
                Box::pin(running.check_repository()).await
            };
            let Some(schedule) = Schedule::new(&running) else { return };
            let journal = async {
                match Name::new("journal").ok().filter(|_| has_feeds) {
                    Some(name) => {
                        Box::pin(Journal::new(&running, vec![name], span).run(span)).await
                    }
                    None => Ok(()),
                }
            };
            let (archived, scheduled, followed) =
                join3(archive, Box::pin(schedule.run(count, span)), journal).await;
            if let Err(error) = archived.and(scheduled).and(followed) {
                running.recorder.find(INVARIANT, error.cause);
            }
            running.is_done.store(true, Ordering::Relaxed);
        }),
    );
    Some(operator)
}

/// Lets the operators finish, now that everything has healed.
pub(super) fn check_backups(world: &mut World, backups: &Backups) {
    backups.iter().for_each(|operator| operator.machine.is_healed.store(true, Ordering::Relaxed));
    let unfinished = || backups.iter().find(|operator| !operator.is_done.load(Ordering::Relaxed));
    world.run_until(world.exec.now().after(4 * PATIENCE), |_| unfinished().is_none());
    if let Some(operator) = unfinished() {
        world.recorder.find(
            "I13 liveness",
            format!("a backup or restore does not end: {:?}", operator.last_error.lock()),
        );
    }
}

impl Operator {
    fn new(world: &World) -> Option<(Arc<Self>, Owner)> {
        Self::with_timeout(world, RETRY_FOR, None)
    }

    /// An operator whose commands have this `--timeout` and `--location`.
    fn with_timeout(
        world: &World,
        timeout: Duration,
        location: Option<Name>,
    ) -> Option<(Arc<Self>, Owner)> {
        let (admin, owner) = Admin::new(world)?;
        let (machine, name) =
            (Machine::new(admin, world.members().len()), Name::new("archive").ok()?);
        let operator = Arc::new(Self {
            keyspace: wanted(
                &world.topology,
                name.clone(),
                (Conflict::Siblings, DEFAULT_RECORD_BYTES_MAX),
            ),
            writer: Writer { machine: machine.clone(), keyspace: name, written: Mutex::default() },
            cluster: Cluster::new(machine.clone(), machine.clone(), None, timeout)
                .ok()?
                .with_location(location),
            repository: Repository::new(
                Arc::new(WithoutChanges(machine.store())),
                machine.clone(),
                Key::parse(&"5e".repeat(32)),
                STORE_TIMEOUT,
            ),
            recorder: world.recorder.clone(),
            last_error: Mutex::default(),
            is_done: AtomicBool::new(false),
            machine,
        });
        Some((operator, owner))
    }

    async fn create_keyspace(&self, name: &Name, conflict: Conflict) {
        // Only the original keyspace gets explicit replication factors. Later ones use the defaults, because the datacenters may
        // have changed.
        let factors = self.keyspace.replication_factor.clone().into_iter();
        let replication_factor = factors.filter(|_| *name == self.keyspace.name).collect();
        let request = Request::CreateKeyspace(KeyspaceRequest {
            name: name.clone(),
            replication_factor,
            conflict,
            ttl: None,
            record_bytes_max: None,
        });
        // As the manual advises, rely on the keyspace only once a second node has it: a single disk may be lost.
        loop {
            let is_safe = match self.machine.ask(&request, Bytes::new()).await {
                Some((Reply::KeyspaceCreated { known_by }, _)) => {
                    let is_safe = usize::from(known_by) >= self.machine.safe_copies();
                    if !is_safe {
                        self.recorder.reach("keyspace for backups created on one node only");
                    }
                    is_safe
                }
                _ => self.machine.has_spread(name).await,
            };
            if is_safe {
                return;
            }
            self.pause().await;
        }
    }

    async fn write(&self, count: u32, span: Duration) {
        for number in 0..count {
            self.writer.step().await;
            if self.machine.has_faults() && number >= WRITES_PER_BACKUP {
                self.machine.env.sleep(self.machine.env.jitter(span / count)).await;
            }
        }
    }

    async fn under_faults(&self, count: u32, span: Duration) {
        let env = &self.machine.env;
        for round in 0..count {
            if self.machine.has_faults() {
                env.sleep(env.jitter(span / (2 * count))).await;
            }
            let is_running = AtomicBool::new(true);
            let backup = self.back_up().inspect(|_| is_running.store(false, Ordering::Relaxed));
            let prune = async {
                while is_running.load(Ordering::Relaxed) {
                    self.prune(LONG_TTL).await;
                    env.sleep(env.jitter(RETRY_DELAY / 10)).await;
                }
            };
            match join(backup, prune).await.0 {
                Some(manifest) if round == count / 2 => self.restore(&manifest, "early").await,
                Some(_) => {}
                None => self.prune(Duration::ZERO).await,
            }
        }
        while self.machine.has_faults() {
            self.pause().await;
        }
    }

    async fn take_last_backup(&self, purge_wait: Duration) {
        let key = self.writer.written.lock().keys().next().cloned();
        if let Some(key) = key {
            self.writer.replace(key.clone(), PutBody::Tombstone).await;
            let (stored, end) =
                (StoredKey::new(self.keyspace.id, &key), self.machine.env.mono().after(purge_wait));
            while self.machine.env.mono() < end && self.recorder.any_holder(&stored).is_some() {
                self.pause().await;
            }
        }
        let alter = Request::ChangeKeyspace {
            keyspace: self.keyspace.name.clone(),
            edit: KeyspaceEdit::Ttl(Some(LONG_TTL)),
        };
        self.machine.ask(&alter, Bytes::new()).await;
        while self.back_up().await.is_none() {
            self.pause().await;
        }
        self.prune(Duration::ZERO).await;
    }

    async fn check_repository(&self) -> Result<(), Error> {
        let report = atoll_backup::verify(&self.repository, None, 100).await?;
        report
            .problems
            .into_iter()
            .for_each(|problem| self.recorder.find(INVARIANT, problem.detail));
        for (number, id) in report.intact.iter().enumerate() {
            self.restore(&self.repository.manifest(id).await?, &format!("copy-{number}")).await;
        }
        Ok(())
    }

    async fn back_up(&self) -> Option<Manifest> {
        // Use tiny size limits, so that the backup has several segments, and a segment's entries span several objects.
        let options = CreateOptions {
            keyspaces: vec![self.keyspace.name.clone()],
            segment_bytes: 200,
            object_bytes: 100,
            ..CreateOptions::default()
        };
        let manifest = self
            .run(atoll_backup::create(
                &self.cluster,
                &self.repository,
                &options,
                Box::pin(pending()),
            ))
            .await?;
        if manifest.added_bytes < manifest.stored_bytes() {
            self.recorder.reach("incremental backup");
        }
        Some(manifest)
    }

    async fn prune(&self, lock_timeout: Duration) {
        let options = PruneOptions {
            series_of: None,
            retention: Retention { last: 2, ..Retention::default() },
            lock_timeout,
            mode: PruneMode::Delete,
        };
        if self
            .run(atoll_backup::prune(&self.repository, options))
            .await
            .is_some_and(|report| report.deferred.is_some())
        {
            self.recorder.reach("prune beside a backup");
        }
    }

    /// Restores the archive as `name`, and checks its values.
    async fn restore(&self, manifest: &Manifest, name: &str) {
        let Ok(name) = Name::new(name) else { return };
        self.restore_as(manifest, &name).await;
        let source = format!("backup {}", manifest.id);
        self.check_values(&self.writer, &name, &(manifest.started..manifest.finished), &source)
            .await;
        self.recorder.reach("backup restored");
    }

    /// Repeats the restore until the keyspace `name` exists.
    async fn restore_as(&self, manifest: &Manifest, name: &Name) {
        let options = RestoreOptions { rename: Some(name.clone()), ..RestoreOptions::default() };
        while self
            .run(atoll_backup::restore(&self.cluster, &self.repository, manifest, &options))
            .await
            .is_none()
            && self.look(name).await.is_none()
        {
            self.recorder.reach("restore repeated");
            self.pause().await;
        }
    }

    /// Checks the restored keyspace `name` against the history of `writer`, for a backup `source` that ran `during` this time.
    async fn check_values(
        &self,
        writer: &Writer,
        name: &Name,
        during: &Range<WallTime>,
        source: &str,
    ) {
        let written = writer.written.lock().clone();
        for (key, lives) in written {
            let restored = loop {
                match writer.read(name, &key).await {
                    Some((_, values)) => break values,
                    None => self.pause().await,
                }
            };
            if let Some(fault) = judge(&lives, during, &restored) {
                self.recorder.find(INVARIANT, format!("{key:?} from {source} {fault}"));
            }
        }
    }

    /// Runs a command, and under faults sometimes kills it. Nothing damages the store, so no command may find damage.
    async fn run<T>(&self, command: BoxFuture<'_, Result<T, Error>>) -> Option<T> {
        let Machine { env, .. } = &*self.machine;
        let result = if self.machine.has_faults() && self.machine.below(3) == 0 {
            env.until(
                env.mono().after(Duration::from_millis(self.machine.below(KILL_WITHIN_MS))),
                command,
            )
            .await?
        } else {
            command.await
        };
        let note = |error: Error| {
            if error.kind == ErrorKind::Damaged {
                self.recorder.find(INVARIANT, error.cause.clone());
            }
            *self.last_error.lock() = Some(error);
        };
        result.map_err(note).ok()
    }

    /// The keyspace that some node knows under `name`.
    async fn look(&self, name: &Name) -> Option<Keyspace> {
        let (Reply::Keyspaces(reports), _) =
            self.machine.ask(&Request::Keyspaces, Bytes::new()).await?
        else {
            return None;
        };
        reports.into_iter().map(|report| report.definition).find(|keyspace| keyspace.name == *name)
    }

    async fn pause(&self) {
        self.machine.env.sleep(RETRY_DELAY).await;
    }
}
