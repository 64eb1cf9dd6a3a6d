//! Deletes old backups, and the data that no remaining backup needs. The order of the steps makes this safe beside `create`.
//!
//! 1. List the data. Objects that are written later are never deleted.
//! 2. Read all manifests and checkpoints, and delete those that are not kept. No later backup can build on them.
//! 3. List the locks. A backup that may build on a deleted manifest, or has written a listed object, still has its lock or has ended.
//! 4. List manifests and checkpoints again. One that has ended since step 2 shows up here.
//! 5. Delete the data that is not needed, but only if there was no lock and no new manifest.

mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde::Serialize;

use crate::error::{Error, ErrorKind};
use crate::format::Manifest;
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::{Folder, Repository, not_found};
pub use retention::Retention;
use retention::Selector;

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
    /// The IDs of the deleted backups, newest first.
    pub removed: Vec<String>,
    /// The number of deleted data objects.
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
        let unneeded = repository.inventory().await?.0;
        let mut job = Job {
            repository,
            options,
            unneeded,
            seen: BTreeSet::new(),
            report: PruneReport::default(),
        };
        let obsolete = job.select().await?;
        job.delete(obsolete).await?;
        job.report.deferred = job.find_running_backup().await?;
        if job.report.deferred.is_none() {
            (job.report.deleted_objects, job.report.freed_bytes) =
                (job.unneeded.len(), job.unneeded.values().sum());
            job.delete(job.unneeded.keys().cloned().collect()).await?;
        }
        Ok(job.report)
    })
}

impl Job<'_> {
    /// Notes what the kept manifests need, and returns the names of the others.
    async fn select(&mut self) -> Result<Vec<String>, Error> {
        let (mut series, mut obsolete) = (BTreeMap::new(), Vec::new());
        for folder in [Folder::Backups, Folder::Checkpoints] {
            for (id, object) in self.repository.list(folder).await?.into_iter().rev() {
                let manifest = self.repository.read_manifest(&object.name).await.map_err(|error| match error.kind {
                    ErrorKind::Damaged => error.and_fix("nothing was pruned; replace that object from a copy, or delete it to give up its backup"),
                    _ => error,
                })?;
                let Some(manifest) = manifest else { continue };
                // The backups of a cluster that has lost everything must not displace those with its data.
                let key =
                    (manifest.cluster.clone(), manifest.selection.clone(), manifest.keys() == 0);
                let is_kept = if folder == Folder::Backups {
                    let (_, selector) = series.entry(key).or_insert_with(|| {
                        (manifest.started, Selector::new(self.options.retention))
                    });
                    let is_kept = selector.keeps(manifest.started)
                        || self
                            .options
                            .series_of
                            .is_some_and(|own| own.id == id || own.series() != manifest.series());
                    if is_kept { &mut self.report.kept } else { &mut self.report.removed }.push(id);
                    is_kept
                } else {
                    series.get(&key).is_none_or(|(newest, _)| *newest < manifest.started)
                        && self.repository.host.wall() < object.modified.after(CHECKPOINT_TTL)
                };
                match is_kept {
                    true => {
                        manifest.objects().for_each(|needed| _ = self.unneeded.remove(&needed.name))
                    }
                    false => obsolete.push(object.name.clone()),
                }
                self.seen.insert(object.name);
            }
        }
        if self.report.kept.is_empty() {
            return Err(not_found("the repository has no backup"));
        }
        Ok(obsolete)
    }

    /// Removes expired locks, and says why no data may be deleted now.
    async fn find_running_backup(&self) -> Result<Option<String>, Error> {
        let timeout = self.options.lock_timeout;
        let (locks, now) =
            (self.repository.list(Folder::Locks).await?, self.repository.host.wall());
        if let Some(held) =
            locks.values().find(|lock| !timeout.is_zero() && now <= lock.modified.after(timeout))
            && !seeded_bug(Mutant::PruneIgnoresMarker)
        {
            let (name, timeout) = (&held.name, humantime::format_duration(timeout));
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
