//! Records the change feeds of a cluster between and during its backups.
//!
//! Four kinds of loops share a log (`log.rs`): one reads the catalog, one for each keyspace reads its feed, one writes
//! objects, and one checks that they can still be restored (`audit.rs`). So an unavailable keyspace does not delay the others.
//!
//! Serial keyspaces also get whole points (`crate::whole`). Those that share transactions wait for each other after each pass.
//!
//! Invariants
//! - An object is written only after its predecessor.
//! - No page is requested while the buffer is full, so a stalled store costs bounded memory.
//!
//! Source: `docs/internals/decisions/0063-point-in-time-restore.md`.

mod audit;
mod log;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use atoll_protocol::feed::FeedStart;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::cluster::Cluster;
use crate::create::{CreateOptions, backup_id, create_anchored, describe, names_of};
use crate::error::{Error, ErrorKind};
use crate::feed;
use crate::format::changes::End;
use crate::format::{Anchor, Manifest};
use crate::host::{Event, race, timeout};
use crate::repository::Repository;
use crate::timeline::Timeline;
use audit::LastAudit;
use log::Log;

/// The time between two reads of the catalog, in pass intervals.
const CATALOG_INTERVALS: u32 = 2;

/// The longest time between two objects, in pass intervals.
const OBJECT_INTERVALS: u32 = 5;

/// How long keyspaces wait for a page of one with which they share transactions, in pass intervals.
const PATIENCE_INTERVALS: u32 = 5;

/// Pages that are read at once. Each can exceed the buffer by its size.
const PAGES_IN_FLIGHT: usize = 16;

/// A feed is reported after this many failures in a row. That leaves time to notice that its keyspace was dropped.
const FAILURES_BEFORE_NOTICE: u64 = 4;

/// How changes are recorded.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FollowOptions {
    /// The options of the backups. Their keyspaces and object size also apply to changes.
    pub backups: CreateOptions,
    /// Pruning keeps this period before the newest backup restorable.
    pub keep: Duration,
    /// The time from one pass over a keyspace to the next.
    pub pass_interval: Duration,
}

/// Records changes, and takes the backups to which they apply.
pub struct Follower<'a> {
    repository: &'a Repository,
    options: FollowOptions,
    /// `None` until the cluster has answered.
    log: Mutex<Option<Log>>,
    changed: Notify,
    pages: Semaphore,
    mark: Mutex<Option<WallTime>>,
    last_audit: Mutex<LastAudit>,
    /// The requested keyspaces that are not recorded.
    missing: Mutex<Vec<Name>>,
}

/// What a feed does after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Page,
    Pass,
    End,
}

impl FollowOptions {
    /// The defaults: a pass every second, kept for a day.
    pub fn new(backups: CreateOptions) -> Self {
        Self { backups, keep: Duration::from_hours(24), pass_interval: Duration::from_secs(1) }
    }
}

impl<'a> Follower<'a> {
    /// A follower that will continue the newest chain of its cluster and keyspaces, or begin one.
    pub fn new(repository: &'a Repository, options: FollowOptions) -> Self {
        Self {
            repository,
            options,
            log: Mutex::default(),
            changed: Notify::new(),
            pages: Semaphore::new(PAGES_IN_FLIGHT),
            mark: Mutex::default(),
            last_audit: Mutex::default(),
            missing: Mutex::default(),
        }
    }

    /// Records changes until it fails or is dropped. A later call continues without loss. Only one may run at a time.
    ///
    /// # Errors
    /// The store fails, or the catalog cannot be read.
    pub fn run<'b>(&'b self, cluster: &'b Cluster) -> BoxFuture<'b, Result<Infallible, Error>> {
        let read = async move {
            self.open(cluster).await?;
            let watch =
                race(Box::pin(self.watch_catalog(cluster)), Box::pin(self.watch_repository()));
            race(watch, self.read_feeds(cluster)).await
        };
        Box::pin(race(Box::pin(self.write_objects()), Box::pin(read)))
    }

    /// Writes the buffered changes after [`run`](Self::run) has ended.
    ///
    /// # Errors
    /// The store fails.
    pub async fn flush(&self) -> Result<(), Error> {
        while self.write_object().await? {}
        Ok(())
    }

    /// Resolves once recorded changes lack a backup: at the start of a chain, after a gap, and after a loss in the repository.
    pub async fn backup_needed(&self) {
        self.until(Log::needs_backup).await;
    }

    /// Takes a backup like [`create`](crate::create()), to which later changes can be applied.
    ///
    /// # Errors
    /// The same.
    pub async fn back_up(
        &self,
        cluster: &Cluster,
        stop: BoxFuture<'_, ()>,
    ) -> Result<Manifest, Error> {
        let stored = self.log.lock().as_ref().and_then(|log| log.stored.clone());
        let anchor = stored.map(|(link, header)| {
            (Anchor { chain: link.chain, time: link.time, keep: self.options.keep }, header.catalog)
        });
        let known = || self.log.lock().as_ref().map(|log| log.points.fork()).unwrap_or_default();
        let options = &self.options.backups;
        let manifest =
            create_anchored(cluster, self.repository, options, anchor, &known, stop).await?;
        self.update(|log| log.add_backup(&manifest));
        Ok(manifest)
    }

    /// The writes to all keyspaces that were acknowledged before this time can be restored.
    pub fn mark(&self) -> Option<WallTime> {
        *self.mark.lock()
    }

    /// The number of requested keyspaces whose changes are not recorded. The [mark](Self::mark) does not cover them.
    pub fn missing_keyspaces(&self) -> usize {
        self.missing.lock().len()
    }

    /// The datacenters whose `LOCAL_QUORUM` writes the [mark](Self::mark) does not cover, each with the last mark that did, or zero.
    pub fn uncovered(&self) -> BTreeMap<Name, WallTime> {
        let mut uncovered = self.log.lock().as_ref().map(Log::uncovered).unwrap_or_default();
        let mark = self.mark().unwrap_or_default();
        uncovered.values_mut().for_each(|covered| *covered = mark.min(*covered));
        uncovered
    }

    /// Chooses the chain, and reads the catalog.
    pub(crate) async fn open(&self, cluster: &Cluster) -> Result<(), Error> {
        let catalog = self.catalog(cluster).await?;
        if self.set_catalog(&catalog) {
            return Ok(());
        }
        let mut branches = Timeline::read(self.repository).await?.branches;
        let now = self.now();
        branches.retain(|branch| branch.header.catalog.cluster == catalog.cluster);
        let mut ends: Vec<_> = self.log.lock().as_ref().map(Log::end).into_iter().collect();
        ends.extend(branches.iter().map(|branch| (branch.head.chain.clone(), branch.head.time)));
        branches.retain(|branch| branch.head.time < now);
        let resumed = branches.into_iter().map(Log::resume).find(|log| log.accepts(&catalog, now));
        let mut log = resumed.unwrap_or_else(|| Log::new(catalog.clone()));
        log.succeed(ends, &catalog, now);
        *self.log.lock() = Some(log);
        *self.mark.lock() = self.update(|log| log.mark()).flatten();
        self.set_catalog(&catalog);
        Ok(())
    }

    async fn catalog(&self, cluster: &Cluster) -> Result<Manifest, Error> {
        let now = self.now();
        let id = backup_id(now, self.repository.host.random());
        let mut catalog =
            Box::pin(describe(cluster, &self.options.backups.keyspaces, id, now)).await?;
        let linked = self.log.lock().as_ref().map(|log| log.linked_outside(&catalog));
        let names = Box::pin(names_of(cluster, &catalog, linked.unwrap_or_default())).await;
        catalog.unrecorded = names.into_iter().collect();
        let known = std::mem::replace(
            &mut *self.missing.lock(),
            catalog.missing().iter().map(|missing| missing.name.clone()).collect(),
        );
        for missing in catalog.missing().iter().filter(|missing| !known.contains(&missing.name)) {
            self.notify(&format!(
                "the changes of keyspace `{}` are not recorded: {}",
                missing.name, missing.reason
            ));
        }
        Ok(catalog)
    }

    /// Returns false if the catalog needs another chain.
    fn set_catalog(&self, catalog: &Manifest) -> bool {
        let now = self.now();
        let set = |log: &mut Log| {
            log.accepts(catalog, now).then(|| log.set_catalog(catalog.clone(), now))
        };
        self.update(set).flatten().is_some()
    }

    async fn watch_catalog(&self, cluster: &Cluster) -> Result<Infallible, Error> {
        loop {
            self.repository.host.sleep(CATALOG_INTERVALS * self.options.pass_interval).await;
            if !self.set_catalog(&self.catalog(cluster).await?) {
                return Err(Error::new(
                    ErrorKind::Interrupted,
                    "the cluster was rebuilt, or this machine's clock was set back",
                    "recording continues with a new backup",
                ));
            }
        }
    }

    /// The IDs and keyspace names of the current feeds, oldest first.
    pub(crate) fn feeds(&self) -> Vec<(WallTime, Name)> {
        let log = self.log.lock();
        log.iter().flat_map(Log::feeds).map(|feed| (feed.id, feed.name.clone())).collect()
    }

    async fn read_feeds(&self, cluster: &Cluster) -> Result<Infallible, Error> {
        let mut running = FuturesUnordered::new();
        let mut newest = WallTime::default();
        loop {
            for (id, name) in self.feeds() {
                if id > newest {
                    newest = id;
                    running.push(self.read_feed(cluster, id, name));
                }
            }
            let drive = async {
                while running.next().await.is_some() {}
                std::future::pending().await
            };
            race(self.until(|log| log.feeds().any(|feed| feed.id > newest)), drive).await;
        }
    }

    async fn read_feed(&self, cluster: &Cluster, id: WallTime, name: Name) {
        let host = &self.repository.host;
        let mut failures: u64 = 0;
        loop {
            let due = host.mono().after(self.options.pass_interval);
            let mut next = Ok(Next::Page);
            while next == Ok(Next::Page) {
                next = Box::pin(self.read_page(cluster, id)).await;
            }
            match &next {
                Ok(Next::End) => return,
                Ok(_) if failures >= FAILURES_BEFORE_NOTICE => {
                    self.notify(&format!("the changes of keyspace `{name}` are recorded again"));
                }
                Err(error) if failures + 1 == FAILURES_BEFORE_NOTICE => {
                    self.notify(&format!(
                        "cannot read the changes of keyspace `{name}`; retrying: {error}"
                    ));
                }
                Ok(_) | Err(_) => {}
            }
            failures = if next.is_ok() { 0 } else { failures + 1 };
            while self.end_round(id) {
                let is_released = |log: &Log| {
                    log.feeds().all(|feed| feed.id != id || !log.points.is_waiting(feed.keyspace))
                };
                timeout(&**host, self.options.pass_interval, self.until(is_released)).await;
            }
            host.sleep(due.since(host.mono())).await;
        }
    }

    /// Adds the next page of the feed `id` to the log.
    pub(crate) async fn read_page(&self, cluster: &Cluster, id: WallTime) -> Result<Next, Error> {
        if self.end_round(id) {
            return Ok(Next::Pass);
        }
        let _permit = self.pages.acquire().await;
        self.until(|log| !self.is_full(log)).await;
        let found = self.log.lock().as_mut().and_then(|log| {
            let feed = log.feed(id)?.clone();
            let keyspace = log.header.catalog.keyspace(&feed.name)?.definition.clone();
            let first = if feed.from_start { FeedStart::Beginning } else { FeedStart::Now };
            let start = feed.cursor.map_or(first, FeedStart::Cursor);
            let reads_parts = log.header.catalog.has_readers
                && keyspace.id.is_serial()
                && start != FeedStart::Now;
            let reader = reads_parts.then(|| log.points.reader(|| self.repository.host.random()));
            Some((keyspace, start, reader))
        });
        let Some((keyspace, start, reader)) = found else { return Ok(Next::End) };
        match feed::read(cluster, &keyspace, start, reader).await {
            Ok(page) => {
                let next = if page.ends_pass { Next::Pass } else { Next::Page };
                self.update(|log| log.add_page(id, page, self.now(), self.repository.host.mono()));
                self.end_round(id);
                Ok(next)
            }
            Err(error) => {
                let reason = feed::gap_reason(&error).ok_or(error)?;
                self.notify(&format!(
                    "the changes of keyspace `{}` have a gap until the next backup: {reason}",
                    keyspace.name
                ));
                self.update(|log| {
                    log.feed(id)?.end = Some(End::Gap);
                    log.points.close(keyspace.id);
                    Some(())
                });
                Ok(Next::End)
            }
        }
    }

    /// Ends the round of the feed `id` if it can. Returns whether that feed must wait for others.
    fn end_round(&self, id: WallTime) -> bool {
        let waiting = self.log.lock().as_mut().and_then(|log| {
            let keyspace = log.feed(id)?.keyspace;
            log.points.is_waiting(keyspace).then_some(keyspace)
        });
        let Some(keyspace) = waiting else { return false };
        let (mono, patience) =
            (self.repository.host.mono(), PATIENCE_INTERVALS * self.options.pass_interval);
        self.update(|log| log.end_round(keyspace, self.now(), mono, patience)) == Some(true)
    }

    async fn write_objects(&self) -> Result<Infallible, Error> {
        let interval = OBJECT_INTERVALS * self.options.pass_interval;
        loop {
            let is_due = self.until(|log| self.is_full(log) || log.is_urgent());
            timeout(&*self.repository.host, interval, is_due).await;
            self.write_object().await?;
        }
    }

    /// Returns false if there was nothing to write.
    async fn write_object(&self) -> Result<bool, Error> {
        let Some(sealed) = self.update(|log| log.seal(self.now())).flatten() else {
            return Ok(false);
        };
        let (link, changes) = &*sealed;
        self.repository.write(&link.name(), &changes.encode()).await?;
        self.update(|log| {
            log.confirm(link);
            let mut mark = self.mark.lock();
            *mark = log.mark().or(*mark);
        });
        Ok(true)
    }

    fn is_full(&self, log: &Log) -> bool {
        log.body.len() + size_of_val(log.header.pages.as_slice())
            >= self.options.backups.object_bytes.max(1)
    }

    fn update<T>(&self, change: impl FnOnce(&mut Log) -> T) -> Option<T> {
        let result = self.log.lock().as_mut().map(change);
        self.changed.notify_waiters();
        result
    }

    async fn until(&self, holds: impl Fn(&Log) -> bool) {
        loop {
            let changed = self.changed.notified();
            if self.log.lock().as_ref().is_some_and(&holds) {
                return;
            }
            changed.await;
        }
    }

    fn now(&self) -> WallTime {
        self.repository.host.wall()
    }

    fn notify(&self, notice: &str) {
        self.repository.host.report(Event::Notice(notice));
    }
}
