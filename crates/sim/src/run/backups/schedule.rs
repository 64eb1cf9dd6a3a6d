//! A schedule that keeps only the last backup, through outages, drops and wrong clocks.
//!
//! 1. After each backup and prune, a restore must choose the newest copy that was ever made of each keyspace, and it must be intact.
//! 2. Once everything has healed, a backup lacks only the keyspace whose datacenter is down.
//! 3. At the end a deleted key is restored beside a write, which must win.
//!
//! Besides the faults of the plan, an outage makes the reads of one keyspace fail at this machine.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{
    Cluster, CreateOptions, Error, Event, Host, Manifest, MemoryStore, OnExisting, PruneMode,
    PruneOptions, Repository, RestoreOptions, Retention, SendError, Transport,
};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::{Failure, Invalid, PutBody, Reply, Request};
use bytes::Bytes;
use futures_util::future::{BoxFuture, join};
use parking_lot::Mutex;

use super::machine::{Machine, STORE_TIMEOUT};
use super::writer::{LONG_TTL, Writer};
use super::{Operator, RETRY_FOR};
use crate::check::backups::INVARIANT;

/// How far a wrong clock is off: 20 days.
const CLOCK_ERROR_MICROS: i64 = 20 * 24 * 3_600 * 1_000_000;

/// The backup attempts after healing, one of which must contain the expected keyspaces. Disks and moves can still delay the first
/// attempts.
const ATTEMPTS: usize = 8;

/// The fault injected during one backup.
#[derive(Clone, Debug)]
enum Trouble {
    None,
    /// The datacenter of this keyspace is down.
    Outage(Name),
    /// This keyspace is dropped before its first page is read.
    Drop(Name),
    /// The clock is ahead by this many microseconds.
    Clock(i64),
}

/// Wraps the backup machine to inject the current backup's fault.
struct Troubled {
    machine: Arc<Machine>,
    trouble: Mutex<Trouble>,
}

pub(super) struct Schedule<'a> {
    operator: &'a Operator,
    host: Arc<Troubled>,
    cluster: Cluster,
    repository: Repository,
    /// Writes to the keyspace that the simulated outages affect.
    regional: Writer,
    /// The ID of the newest backup of each keyspace.
    newest: BTreeMap<Name, String>,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(operator: &'a Operator) -> Option<Self> {
        let machine = operator.machine.clone();
        let host =
            Arc::new(Troubled { machine: machine.clone(), trouble: Mutex::new(Trouble::None) });
        let store = Arc::new(MemoryStore::new(machine.clone()));
        Some(Self {
            operator,
            cluster: Cluster::new(host.clone(), host.clone(), Some(Level::Quorum), RETRY_FOR)
                .ok()?,
            repository: Repository::new(store, host.clone(), None, STORE_TIMEOUT),
            regional: Writer {
                machine,
                keyspace: Name::new("regional").ok()?,
                written: Mutex::default(),
            },
            newest: BTreeMap::new(),
            host,
        })
    }

    /// Takes up to `count` backups within `span`, and more after the healing.
    pub(super) async fn run(mut self, count: u32, span: Duration) -> Result<(), Error> {
        let operator = self.operator;
        let machine = &operator.machine;
        operator.create_keyspace(&self.regional.keyspace, Conflict::Lww).await;
        for _ in 0..count {
            if machine.has_faults() {
                self.regional.step().await;
                self.back_up(self.draw_trouble()).await?;
                machine.env.sleep(machine.env.jitter(span / count)).await;
            }
        }
        while machine.has_faults() {
            operator.pause().await;
        }
        let key = Bytes::from_static(b"restored");
        self.write(&key, PutBody::Value).await;
        self.expect_backup(Trouble::None).await?;
        match machine.below(3) {
            0 => self.drop_during_backup().await?,
            _ => self.expect_backup(self.draw_trouble()).await?,
        }
        self.restore_beside_write(&key).await
    }

    fn draw_trouble(&self) -> Trouble {
        match self.operator.machine.below(5) {
            0 => Trouble::None,
            1 => Trouble::Clock(CLOCK_ERROR_MICROS),
            2 => Trouble::Clock(-CLOCK_ERROR_MICROS),
            _ => Trouble::Outage(self.regional.keyspace.clone()),
        }
    }

    async fn expect_backup(&mut self, trouble: Trouble) -> Result<(), Error> {
        let expected = if let Trouble::Outage(name) = &trouble { Some(name) } else { None };
        for _ in 0..ATTEMPTS {
            let manifest = self.back_up(trouble.clone()).await?;
            if manifest.is_some_and(|manifest| {
                manifest.missing().iter().map(|missing| &missing.name).eq(expected)
            }) {
                return Ok(());
            }
            self.operator.pause().await;
        }
        self.operator
            .recorder
            .find(INVARIANT, format!("no backup has the readable keyspaces during {trouble:?}"));
        Ok(())
    }

    async fn drop_during_backup(&mut self) -> Result<(), Error> {
        for name in
            (0..ATTEMPTS).filter_map(|attempt| Name::new(&format!("scratch-{attempt}")).ok())
        {
            self.operator.create_keyspace(&name, Conflict::Siblings).await;
            if self
                .back_up(Trouble::Drop(name))
                .await?
                .is_some_and(|manifest| manifest.partial.is_none())
            {
                self.operator.recorder.reach("drop during a backup");
                return Ok(());
            }
        }
        self.operator
            .recorder
            .find(INVARIANT, "no backup is complete if a keyspace is dropped meanwhile".to_owned());
        Ok(())
    }

    /// Takes a backup, prunes, and checks the repository. `None` if the cluster failed.
    async fn back_up(&mut self, trouble: Trouble) -> Result<Option<Manifest>, Error> {
        let recorder = &self.operator.recorder;
        let keyspaces = vec![self.operator.keyspace.name.clone(), self.regional.keyspace.clone()];
        let mut options = CreateOptions { keyspaces, ..CreateOptions::default() };
        match &trouble {
            Trouble::Drop(name) => options.keyspaces.push(name.clone()),
            Trouble::Clock(_) => recorder.reach("backup with a wrong clock"),
            Trouble::None | Trouble::Outage(_) => {}
        }
        *self.host.trouble.lock() = trouble;
        let created =
            atoll_backup::create(&self.cluster, &self.repository, &options, Box::pin(pending()))
                .await;
        let Ok(manifest) = created else { return Ok(None) };
        if manifest.partial.is_some() {
            recorder.reach("partial backup");
        }
        self.newest.extend(
            manifest
                .keyspaces
                .iter()
                .map(|keyspace| (keyspace.definition.name.clone(), manifest.id.clone())),
        );
        let keep_last = PruneOptions {
            series_of: None,
            retention: Retention::default(),
            lock_timeout: Duration::ZERO,
            mode: PruneMode::Delete,
        };
        atoll_backup::prune(&self.repository, keep_last).await?;
        *self.host.trouble.lock() = Trouble::None;
        atoll_backup::prune(&self.repository, keep_last).await?;
        for (name, newest) in &self.newest {
            let chosen = self.repository.latest(std::slice::from_ref(name)).await?.id;
            if chosen != *newest {
                recorder.find(
                    INVARIANT,
                    format!("a restore of `{name}` chooses backup {chosen} instead of {newest}"),
                );
            }
        }
        for problem in atoll_backup::verify(&self.repository, None, 0).await?.problems {
            recorder.find(INVARIANT, problem.detail);
        }
        Ok(Some(manifest))
    }

    async fn restore_beside_write(&self, key: &Bytes) -> Result<(), Error> {
        let Operator { machine, recorder, cluster, .. } = self.operator;
        let options = RestoreOptions {
            keyspaces: vec![self.regional.keyspace.clone()],
            prefix: key.clone(),
            on_existing: OnExisting::AddMissingKeys,
            ..RestoreOptions::default()
        };
        let manifest = self.repository.latest(&options.keyspaces).await?;
        self.write(key, PutBody::Tombstone).await;
        // Give the new value an expiry time, so that the check below can tell it from the restored value, which has none.
        let expiry = machine.env.wall().after(LONG_TTL);
        let write = async {
            machine
                .env
                .sleep(machine.env.jitter(Duration::from_millis(1 << machine.below(11))))
                .await;
            self.write(key, PutBody::ValueUntil(expiry)).await;
        };
        let (restored, ()) =
            join(atoll_backup::restore(cluster, &self.repository, &manifest, &options), write)
                .await;
        if restored.is_ok_and(|report| report.keyspaces.iter().any(|counts| counts.keys > 0)) {
            recorder.reach("missing key restored");
        }
        if let Some((_, values)) = self.regional.read(&self.regional.keyspace, key).await
            && values.values().any(Option::is_none)
        {
            recorder.find(
                INVARIANT,
                format!("a restored value has replaced a newer write: {values:?}"),
            );
        }
        Ok(())
    }

    async fn write(&self, key: &Bytes, body: PutBody) {
        while self.regional.replace(key.clone(), body).await.is_none() {
            self.operator.pause().await;
        }
    }
}

impl Transport for Troubled {
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>> {
        let trouble = self.trouble.lock().clone();
        Box::pin(async move {
            match (&request, trouble) {
                (Request::Records(read), Trouble::Outage(name)) if read.keyspace == name => {
                    Err(SendError::Transient("its datacenter is down".to_owned()))
                }
                (Request::Records(read), Trouble::Drop(keyspace)) if read.keyspace == keyspace => {
                    self.machine
                        .ask(
                            &Request::DropKeyspace { keyspace, keep: Duration::from_hours(1) },
                            Bytes::new(),
                        )
                        .await;
                    match self.machine.send(request, payload).await? {
                        answer @ (
                            Reply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })),
                            _,
                        ) => Ok(answer),
                        _ => Err(SendError::Transient(
                            "the drop has not reached this node".to_owned(),
                        )),
                    }
                }
                _ => self.machine.send(request, payload).await,
            }
        })
    }
}

impl Host for Troubled {
    fn wall(&self) -> WallTime {
        let error = if let Trouble::Clock(micros) = *self.trouble.lock() { micros } else { 0 };
        WallTime::from_micros(self.machine.wall().as_micros().saturating_add_signed(error))
    }

    fn mono(&self) -> MonoTime {
        self.machine.mono()
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        self.machine.sleep(span)
    }

    fn random(&self) -> u64 {
        self.machine.random()
    }

    fn report(&self, _event: Event<'_>) {}
}
