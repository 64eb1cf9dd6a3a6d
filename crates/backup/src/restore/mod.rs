//! Restores a backup into any cluster.
//!
//! 1. Check that the objects exist, and that no target keyspace is in use.
//! 2. Create each keyspace under a temporary name, and close it (`target.rs`). `default` cannot be renamed, and is closed in place.
//! 3. Put the values (`write.rs`), and count the keys that arrived.
//! 4. Publish all keyspaces with their settings, grants and passwords (`access.rs`) in one decision.
//! 5. Drop what interrupted restores of other data have left for the same names.
//!
//! Alternatively, only missing keys are added to keyspaces in use (`missing.rs`).
//! A restore to a time first sorts the recorded changes (`replay.rs`), which then replace the saved keys.
//!
//! Values get new dots. With their old ones, a purge frontier could cover them, and replicas would acknowledge and drop them.

mod missing;
mod access;
mod write;
mod source;
mod target;
mod placement;
pub(crate) mod replay;

use atoll_protocol::change::{Change, RestoreMarker, RestoreStep};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::StoredPassword;
use atoll_protocol::wire::methods::ResidencyReport;
use atoll_protocol::wire::{Catalog, Reply, Request};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest};
use crate::host::Event;
use crate::rate::RateLimiter;
use crate::repository::{Repository, not_found};
use crate::sorter::Scratch;
use crate::timeline::RestorePoint;
use access::Destination;
use replay::Replay;
use target::Target;

/// What is restored, and how.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "`skips_passwords` is a released field")]
pub struct RestoreOptions {
    /// The keyspaces; empty for all.
    pub keyspaces: Vec<Name>,
    /// Another name for the one keyspace.
    pub rename: Option<Name>,
    /// Only the keys that begin with this.
    pub prefix: Bytes,
    /// Replication factors in place of the saved ones. Other datacenters keep theirs.
    pub factors: Vec<(Name, u8)>,
    /// Leave out the passwords. By default they are restored with the whole backup, into another cluster.
    pub skips_passwords: bool,
    /// A limit for the rate of puts.
    pub bytes_per_second: Option<u64>,
    /// Restore the passwords even with a part of the backup, or into the cluster that it came from.
    pub adds_passwords: bool,
    /// What happens to a keyspace that is in use.
    pub on_existing: OnExisting,
    /// What happens at a missing or damaged object.
    pub on_damage: OnDamage,
}

/// What a restore does with a keyspace that is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnExisting {
    /// It restores nothing.
    #[default]
    Fail,
    /// It restores the others.
    Skip,
    /// It adds the keys that have no value. All keyspaces must be in use, and nothing else is restored.
    AddMissingKeys,
}

/// What a restore does at a missing or damaged object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDamage {
    /// It stops.
    #[default]
    Fail,
    /// It restores all other data, and reports each lost key.
    Salvage,
}

/// What was restored.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RestoreReport {
    /// The ID of the backup.
    pub backup: String,
    /// The keyspaces.
    pub keyspaces: Vec<RestoredCounts>,
    /// The keyspaces that were left alone because they are in use.
    pub skipped: Vec<Name>,
    /// The number of passwords.
    pub passwords: usize,
    /// What differs from the backup.
    pub warnings: Vec<String>,
}

/// What became of the keys of one keyspace.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RestoredCounts {
    /// Its name in the cluster.
    pub name: String,
    /// Restored keys.
    pub keys: u64,
    /// Those of them that an interrupted restore had already written.
    pub resumed_keys: u64,
    /// Those of them that had more siblings than a key can be given, and lost the oldest.
    pub truncated_keys: u64,
    /// Keys that were left out because all their values have expired.
    pub expired_keys: u64,
    /// Keys that a salvage could not read.
    pub lost_keys: u64,
    /// Keys that were left alone because they have a value.
    pub existing_keys: u64,
    /// Missing keys that the keyspace in use did not accept.
    pub refused_keys: u64,
}

/// A restore in progress.
struct Job<'a> {
    cluster: &'a Cluster,
    repository: &'a Repository,
    manifest: &'a Manifest,
    options: &'a RestoreOptions,
    replay: Option<&'a Replay<'a>>,
    marker: RestoreMarker,
    /// The cluster's time at the start. A wrong clock on this machine must not expire values.
    now: WallTime,
    limiter: RateLimiter,
    /// The cluster's residency rules.
    rules: Vec<ResidencyReport>,
}

/// Restores the backup of `manifest`. Repeating an interrupted restore resumes it.
///
/// # Errors
/// A target keyspace is in use, the backup is damaged, or the cluster or the store fails. Clients then see nothing of the restore.
pub fn restore<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    manifest: &'a Manifest,
    options: &'a RestoreOptions,
) -> BoxFuture<'a, Result<RestoreReport, Error>> {
    run(cluster, repository, manifest, options, None)
}

/// Restores to a time. Repeating an interrupted restore with the same time resumes it.
///
/// # Errors
/// Those of [`restore`]; a change is damaged, or `scratch` fails.
pub fn restore_at<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    point: &'a RestorePoint,
    options: &'a RestoreOptions,
    scratch: Scratch,
) -> BoxFuture<'a, Result<RestoreReport, Error>> {
    Box::pin(async move {
        let replay =
            Replay::sort(repository, point, &options.prefix, scratch).await.map_err(|error| {
                let id = &point.choice.manifest.id;
                error.and_fix(format!(
                    "or restore the backup without its changes: --backup {id}, and no --at"
                ))
            })?;
        run(cluster, repository, &point.choice.manifest, options, Some(&replay)).await
    })
}

fn run<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    manifest: &'a Manifest,
    options: &'a RestoreOptions,
    replay: Option<&'a Replay<'a>>,
) -> BoxFuture<'a, Result<RestoreReport, Error>> {
    Box::pin(async move {
        let selected = select(manifest, options)?;
        let catalog = cluster.catalog(None).await?;
        let limiter = RateLimiter::new(options.bytes_per_second.unwrap_or(u64::MAX));
        let job = Job {
            rules: cluster.residency().await?,
            cluster,
            repository,
            manifest,
            options,
            replay,
            marker: marker_of(manifest, options, replay),
            now: catalog.now,
            limiter,
        };
        let mut report = RestoreReport { backup: manifest.id.clone(), ..RestoreReport::default() };
        let result = if options.on_existing == OnExisting::AddMissingKeys {
            Box::pin(job.add_missing_keys(&selected, &catalog))
                .await
                .map(|counts| report.keyspaces = counts)
        } else {
            Box::pin(job.create_keyspaces(&selected, &catalog, &mut report)).await
        };
        result.map_err(|error| match (error.kind, options.on_damage) {
            (ErrorKind::Damaged, OnDamage::Fail) => {
                error.and_fix("to restore all undamaged keys, repeat the command with --salvage")
            }
            _ => error,
        })?;
        if report.skipped.is_empty()
            && report.keyspaces.iter().all(|counts| counts.keys + counts.existing_keys == 0)
        {
            report.warnings.push("no key was restored; check --prefix, and the number of keys in `atoll backup list`".to_owned());
        }
        Ok(report)
    })
}

fn select<'a>(
    manifest: &'a Manifest,
    options: &RestoreOptions,
) -> Result<Vec<&'a KeyspaceBackup>, Error> {
    if let Some(name) = options.keyspaces.iter().find(|name| manifest.keyspace(name).is_none()) {
        return Err(not_found(format!("backup {} has no keyspace `{name}`", manifest.id)));
    }
    let is_selected = |backup: &&KeyspaceBackup| {
        options.keyspaces.is_empty() || options.keyspaces.contains(&backup.definition.name)
    };
    let selected: Vec<_> = manifest.keyspaces.iter().filter(is_selected).collect();
    if selected.len() > 1 && options.rename.is_some() {
        return Err(Error::invalid(
            format!("--as gives one name to {} keyspaces", selected.len()),
            "select one with --keyspace NAME",
        ));
    }
    Ok(selected)
}

/// Depends on everything that decides which records a target gets, and where they are placed.
fn marker_of(
    manifest: &Manifest,
    options: &RestoreOptions,
    replay: Option<&Replay<'_>>,
) -> RestoreMarker {
    let renamed = options.rename.as_ref().map(|_| &options.keyspaces);
    let borrowed =
        manifest.keyspaces.iter().filter_map(|keyspace| keyspace.borrowed_from.as_deref());
    let mut ids = String::from_iter(borrowed.chain([manifest.id.as_str()]));
    if let Some(replay) = replay {
        let times = replay.point.keyspaces.iter().map(|keyspace| replay.last_change(keyspace.id));
        ids.extend(times.map(|time| format!("+{}", time.as_micros())));
    }
    let inputs =
        serde_json::json!([ids, renamed, options.prefix, options.factors, write::BATCHING]);
    RestoreMarker((xxh3_64(inputs.to_string().as_bytes()) >> 32) as u32)
}

impl RestoreOptions {
    fn is_whole(&self) -> bool {
        self.keyspaces.is_empty() && self.rename.is_none() && self.prefix.is_empty()
    }
}

impl Job<'_> {
    async fn create_keyspaces(
        &self,
        selected: &[&KeyspaceBackup],
        catalog: &Catalog,
        report: &mut RestoreReport,
    ) -> Result<(), Error> {
        let mut admitted = Vec::new();
        for backup in selected {
            if self.admit(backup, catalog).await? {
                admitted.push(*backup)
            } else {
                report.skipped.push(backup.definition.name.clone())
            }
        }
        if self.options.on_damage == OnDamage::Fail {
            let inventory = self.repository.inventory().await?;
            let runs = admitted
                .iter()
                .flat_map(|keyspace| &keyspace.segments)
                .flat_map(|segment| &segment.runs);
            runs.flat_map(|run| &run.values).try_for_each(|object| inventory.check(object))?;
        }
        let destination = self.destination(catalog).await?;
        let mut targets = Vec::new();
        for backup in admitted {
            let mut target = self.create_target(backup, catalog).await?;
            if self.discard_without_data_types(&target).await? {
                target = self.create_target(backup, &self.cluster.catalog(None).await?).await?;
            }
            let discard = target::how_to_discard(&target.keyspace);
            self.check_data_types(&target, &format!("{discard}; then repeat the restore")).await?;
            report.warnings.extend(self.raise_versions(&target).await?);
            report.warnings.extend(self.create_indexes(&target).await?);
            targets.push(target);
        }
        for target in &targets {
            self.close(target).await?;
        }
        let passwords = self.passwords(destination, catalog, &mut report.warnings);
        Box::pin(self.fill_and_publish(&targets, destination, passwords, report)).await.map_err(
            |error| {
                let option = match self.replay {
                    Some(replay) => replay.point.resume.clone(),
                    None => Some(format!("--backup {}", self.manifest.id)),
                };
                let how = option.map_or("before the repository changes".to_owned(), |option| {
                    format!("with {option}")
                });
                let resume =
                    format!("the restore is not finished; to resume it, repeat the command {how}");
                targets.iter().fold(error.and_fix(resume), |error, target| {
                    error.and_fix(target::how_to_discard(&target.keyspace))
                })
            },
        )?;
        for target in &targets {
            report.warnings.extend(self.discard_superseded(target, catalog).await);
        }
        Ok(())
    }

    async fn fill_and_publish(
        &self,
        targets: &[Target<'_>],
        destination: Destination,
        passwords: Vec<StoredPassword>,
        report: &mut RestoreReport,
    ) -> Result<(), Error> {
        if targets.is_empty() && passwords.is_empty() {
            return Ok(());
        }
        self.repository
            .host
            .report(Event::Begin(targets.iter().map(|target| self.bytes(target.backup)).sum()));
        for target in targets {
            report.keyspaces.push(self.fill(target).await?);
            report.warnings.extend(target.changed_factors());
            report.warnings.extend(self.number(target).await?);
            report.warnings.extend(self.restore_settings(target).await?);
        }
        let offered = passwords.len();
        let keyspaces = self.published(targets, destination, &mut report.warnings).await?;
        let skipped =
            self.decide(RestoreStep::Publish { marker: self.marker, keyspaces, passwords }).await?;
        report.passwords = offered.saturating_sub(skipped.len());
        report.warnings.extend(skipped);
        Ok(())
    }

    /// The size of the entries that are read for `backup`.
    fn bytes(&self, backup: &KeyspaceBackup) -> u64 {
        backup.bytes() + self.replay.map_or(0, |replay| replay.bytes(backup.definition.id))
    }

    /// Whether `backup` or its changes may have a key.
    fn has_keys(&self, backup: &KeyspaceBackup) -> bool {
        backup.keys() > 0
            || self.replay.is_some_and(|replay| replay.has_values(backup.definition.id))
    }

    fn notify(&self, notice: &str) {
        self.repository.host.report(Event::Notice(notice));
    }

    /// Has the cluster decide `step`; returns its remarks on passwords that it left out.
    async fn decide(&self, step: RestoreStep) -> Result<Vec<String>, Error> {
        match self.cluster.send(Request::Change(Change::Restore(step)), Bytes::new()).await? {
            (Reply::Changed(Ok(report)), _) => {
                Ok(report.actions.into_iter().map(|action| action.detail).collect())
            }
            _ => Err(Error::bad_reply()),
        }
    }
}
