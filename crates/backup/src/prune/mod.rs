//! Deletes old backups, and the data that no remaining backup needs. The order of the steps makes this safe beside `create`.
//!
//! 1. List the data. Objects that are written later are never deleted.
//! 2. Read all manifests and checkpoints, and delete those that are not kept. No later backup can build on them.
//! 3. List the locks. A backup that may build on a deleted manifest, or has written a listed object, still has its lock or has ended.
//! 4. List manifests and checkpoints again. One that has ended since step 2 shows up here.
//! 5. Delete the data that is not needed, but only if there was no lock and no new manifest.
//!
//! Old changes are deleted before the manifests, regardless of locks (`changes.rs`).

mod changes;
mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::time::WallTime;
use atoll_protocol::units::format_span;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde::Serialize;

use crate::chain::Chain;
use crate::error::{Error, ErrorKind};
use crate::format::Manifest;
use crate::history::{History, Summary};
use crate::host::Event;
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::{Folder, Repository, damage_marker, not_found};
pub use retention::Retention;

/// How long an unfinished backup can be resumed.
const CHECKPOINT_TTL: Duration = Duration::from_hours(7 * 24);

/// Deletions in flight.
const DELETES_IN_FLIGHT: usize = 16;

/// What is pruned.
#[derive(Clone, Copy, Debug)]
pub struct PruneOptions<'a> {
    /// Delete only other backups of the same series as this one. Other schedules may share the repository.
    pub series_of: Option<&'a Manifest>,
    /// Which backups stay.
    pub retention: Retention,
    /// A lock that was not renewed for this long belongs to a killed process, and is removed.
    pub lock_timeout: Duration,
    /// Whether anything is deleted.
    pub mode: PruneMode,
}

/// Whether anything is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PruneMode {
    /// Delete.
    Delete,
    /// Only report what would be deleted.
    DryRun,
}

/// What was pruned.
#[derive(Clone, Debug, Default, Serialize)]
pub struct PruneReport {
    /// The IDs of the remaining backups, newest first.
    pub kept: Vec<String>,
    /// Those of them that are from an earlier cluster with the same name. New backups do not displace them.
    pub of_former_clusters: Vec<String>,
    /// The IDs of the deleted backups, newest first.
    pub removed: Vec<String>,
    /// The number of deleted objects with data or changes.
    pub deleted_objects: usize,
    /// Their size.
    pub freed_bytes: u64,
    /// Why the data is left to a later prune.
    pub deferred: Option<String>,
}

/// A prune in progress.
struct Job<'a> {
    repository: &'a Repository,
    options: PruneOptions<'a>,
    /// The time by which locks and checkpoints expire: this machine's, less any lead that the newest backup has measured.
    now: WallTime,
    /// Data objects, with their sizes, that no manifest so far needs.
    unneeded: BTreeMap<String, u64>,
    /// The names of the manifests and checkpoints of step 2.
    seen: BTreeSet<String>,
    report: PruneReport,
}

/// Prunes a repository.
///
/// # Errors
/// The store fails, the key is wrong, or a manifest is damaged. In the last two cases nothing is deleted.
pub fn prune<'a>(
    repository: &'a Repository,
    options: PruneOptions<'a>,
) -> BoxFuture<'a, Result<PruneReport, Error>> {
    Box::pin(async move {
        // Before the inventory, so that a marked object that it lacks is gone.
        let damaged = repository.damaged().await?;
        let inventory = repository.inventory().await?;
        let mut history =
            History::read(repository, |object| inventory.check_usable(object, &damaged).is_ok())
                .await?;
        if let Some((_, error)) = history.unreadable.pop_last() {
            return Err(nothing_pruned(error));
        }
        let newest =
            history.backups.first().ok_or_else(|| not_found("the repository has no backup"))?;
        let chains = repository.chains().await?;
        let mut gone = damaged;
        gone.retain(|name| !inventory.0.contains_key(name));
        for link in chains.values().flat_map(Chain::links) {
            gone.remove(&link.name());
        }
        let mut obsolete: Vec<_> = gone.iter().filter_map(|name| damage_marker(name)).collect();
        let mut job = Job {
            repository,
            options,
            now: newest.manifest.earliest(repository.host.wall()),
            unneeded: inventory.0,
            seen: BTreeSet::new(),
            report: PruneReport::default(),
        };
        let own = options.series_of.map(|own| own.id.as_str());
        let changes = changes::Plan::new(&chains, &history, own, repository.host.wall());
        obsolete
            .extend(job.select_backups(&history, &changes.bases).await.map_err(nothing_pruned)?);
        obsolete.extend(job.select_checkpoints(&history).await.map_err(nothing_pruned)?);
        job.report.deleted_objects = changes.anchors.len() + changes.objects.len();
        job.report.freed_bytes = changes.bytes;
        job.delete(changes.anchors).await?;
        job.delete(changes.objects).await?;
        job.delete(obsolete).await?;
        job.report.deferred = job.find_running_backup().await?;
        if job.report.deferred.is_none() {
            job.report.deleted_objects += job.unneeded.len();
            job.report.freed_bytes += job.unneeded.values().sum::<u64>();
            job.delete(job.unneeded.keys().cloned().collect()).await?;
        }
        Ok(job.report)
    })
}

/// Deletes the backups `ids`, even if they are damaged or the last copies. The next prune frees their data.
///
/// # Errors
/// The store fails, or one of them does not exist. In the latter case nothing is deleted.
pub async fn remove(repository: &Repository, ids: &[String]) -> Result<(), Error> {
    let mut bases = BTreeSet::new();
    for id in ids {
        match repository.manifest(id).await {
            Err(error) if error.kind != ErrorKind::Damaged => return Err(error),
            Ok(manifest) if manifest.anchor.is_some() => _ = bases.insert(id),
            Ok(_) | Err(_) => {}
        }
    }
    for id in ids {
        repository.delete(&Folder::Backups.name(id)).await?;
        if bases.contains(id) {
            let notice = format!(
                "backup {id} was a base for recorded changes; `atoll backup list --windows` shows the times that remain restorable"
            );
            repository.host.report(Event::Notice(&notice));
        }
    }
    Ok(())
}

fn nothing_pruned(error: Error) -> Error {
    match error.kind {
        ErrorKind::Damaged => error.and_fix("nothing was pruned; replace that object from a copy, or delete it to give up its backup"),
        _ => error,
    }
}

impl Job<'_> {
    /// Notes what the kept backups need, and returns the names of the other manifests.
    async fn select_backups(
        &mut self,
        history: &History,
        bases: &BTreeSet<String>,
    ) -> Result<Vec<String>, Error> {
        let retained = self.options.retention.apply(history, self.repository.host.wall());
        let own = self.options.series_of;
        let own_cluster = own
            .and_then(|own| history.backups.iter().find(|backup| backup.manifest.id == own.id))
            .map(|own| own.cluster);
        let mut current_clusters = BTreeMap::new();
        let mut obsolete = Vec::new();
        for Summary { manifest, cluster, .. } in &history.backups {
            let id = &manifest.id;
            let name = Folder::Backups.name(id);
            self.seen.insert(name.clone());
            let is_former =
                *current_clusters.entry(&manifest.cluster).or_insert(cluster) != cluster;
            let is_exempt = own.is_some_and(|own| {
                own.id == *id || own.series() != manifest.series() || own_cluster != Some(*cluster)
            });
            if !is_exempt && !retained.contains(id.as_str()) && !bases.contains(id) {
                self.report.removed.push(id.clone());
                obsolete.push(name);
            } else if let Some(manifest) = self.repository.read_manifest(&name).await? {
                self.keep_objects(&manifest);
                self.report.kept.push(id.clone());
                self.report.of_former_clusters.extend(is_former.then(|| id.clone()));
            }
        }
        Ok(obsolete)
    }

    /// The same for checkpoints.
    async fn select_checkpoints(&mut self, history: &History) -> Result<Vec<String>, Error> {
        let now = self.now;
        let mut obsolete = Vec::new();
        for object in self.repository.list(Folder::Checkpoints).await?.into_values() {
            let Some(checkpoint) = self.repository.read_manifest(&object.name).await? else {
                continue;
            };
            let is_superseded = history.backups.iter().any(|Summary { manifest, .. }| {
                manifest.series() == checkpoint.series()
                    && manifest.started >= checkpoint.started
                    && !manifest.is_in_future(now)
            });
            if is_superseded || now >= object.modified.after(CHECKPOINT_TTL) {
                obsolete.push(object.name.clone())
            } else {
                self.keep_objects(&checkpoint)
            }
            self.seen.insert(object.name);
        }
        Ok(obsolete)
    }

    fn keep_objects(&mut self, manifest: &Manifest) {
        manifest.objects().for_each(|needed| _ = self.unneeded.remove(&needed.name));
    }

    /// Removes expired locks, and says why no data may be deleted now.
    async fn find_running_backup(&self) -> Result<Option<String>, Error> {
        let timeout = self.options.lock_timeout;
        let locks = self.repository.list(Folder::Locks).await?;
        if let Some(held) = locks
            .values()
            .find(|lock| !timeout.is_zero() && self.now <= lock.modified.after(timeout))
            && !seeded_bug(Mutant::PruneIgnoresMarker)
        {
            let (name, timeout) = (&held.name, format_span(timeout));
            return Ok(Some(format!(
                "the backup with {name} is running, or was killed within the last {timeout} (--lock-timeout)"
            )));
        }
        self.delete(locks.into_values().map(|lock| lock.name).collect()).await?;
        // In this order, because a manifest replaces a checkpoint.
        for folder in [Folder::Checkpoints, Folder::Backups] {
            if self
                .repository
                .list(folder)
                .await?
                .values()
                .any(|object| !self.seen.contains(&object.name))
            {
                return Ok(Some("a backup ran at the same time".to_owned()));
            }
        }
        Ok(None)
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), Error> {
        if self.options.mode == PruneMode::DryRun {
            return Ok(());
        }
        let deletes =
            stream::iter(names).map(|name| async move { self.repository.delete(&name).await });
        deletes.buffer_unordered(DELETES_IN_FLIGHT).try_collect().await
    }
}
