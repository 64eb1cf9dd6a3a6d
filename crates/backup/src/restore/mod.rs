//! Restores a backup into any cluster.
//!
//! 1. Check that the objects exist, and that no target keyspace is in use.
//! 2. Create each keyspace under a temporary name, and close it (`target.rs`). `default` cannot be renamed, and is closed in place.
//! 3. Put the values (`write.rs`), and count the keys that arrived.
//! 4. Publish all keyspaces with their settings, grants and passwords in one decision.
//!
//! Values get new dots. With their old ones, a purge frontier could cover them, and replicas would acknowledge and drop them.

mod write;
mod target;

use atoll_protocol::change::{Change, RestoreMarker, RestoreStep};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::Feature;
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::cluster::Cluster;
use crate::error::Error;
use crate::format::{KeyspaceBackup, Manifest};
use crate::host::Event;
use crate::rate::RateLimiter;
use crate::repository::{Repository, not_found};
use target::Target;

/// What is restored, and how.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The keyspaces; empty for all.
    pub keyspaces: Vec<Name>,
    /// Another name for the one keyspace.
    pub rename: Option<Name>,
    /// Only the keys that begin with this.
    pub prefix: Bytes,
    /// Replication factors in place of the saved ones.
    pub factors: Vec<(Name, u8)>,
    /// Leave out the passwords. They are restored only with the whole backup.
    pub skips_passwords: bool,
    /// A limit for the rate of puts.
    pub bytes_per_second: Option<u64>,
}

/// What was restored.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RestoreReport {
    /// The ID of the backup.
    pub backup: String,
    /// The keyspaces.
    pub keyspaces: Vec<RestoredCounts>,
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
}

/// A restore in progress.
struct Job<'a> {
    cluster: &'a Cluster,
    repository: &'a Repository,
    options: &'a RestoreOptions,
    marker: RestoreMarker,
    /// The cluster's time at the start. A wrong clock on this machine must not expire values.
    now: WallTime,
    limiter: RateLimiter,
    /// Whether nodes take many puts in one message.
    has_batches: bool,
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
    Box::pin(async move {
        let (selected, inventory) = (select(manifest, options)?, repository.inventory().await?);
        selected
            .iter()
            .flat_map(|keyspace| &keyspace.segments)
            .flat_map(|segment| &segment.runs)
            .flat_map(|run| &run.values)
            .try_for_each(|object| inventory.check(object))?;
        let catalog = cluster.catalog(None).await?;
        let limiter = RateLimiter::new(options.bytes_per_second.unwrap_or(u64::MAX));
        let job = Job {
            has_batches: cluster.supports(Feature::Bulk).await?,
            cluster,
            repository,
            options,
            marker: marker_of(manifest, options),
            now: catalog.now,
            limiter,
        };
        for backup in &selected {
            job.check_unused(backup, &catalog).await?;
        }
        let mut targets = Vec::new();
        for backup in selected {
            targets.push(job.create_target(backup, &catalog).await?);
        }
        for target in &targets {
            job.close(target).await?;
        }
        Box::pin(job.fill_and_publish(manifest, &targets)).await.map_err(|error| {
            let resume = format!(
                "the restore is not finished; to resume it, repeat the command with --backup {}",
                manifest.id
            );
            targets.iter().fold(error.and_fix(resume), |error, target| {
                error.and_fix(target::how_to_discard(&target.keyspace))
            })
        })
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
    let selected = Vec::from_iter(manifest.keyspaces.iter().filter(is_selected));
    if selected.len() > 1 && options.rename.is_some() {
        return Err(Error::invalid(
            format!("--as gives one name to {} keyspaces", selected.len()),
            "select one with --keyspace NAME",
        ));
    }
    Ok(selected)
}

/// Depends on everything that decides which records a target gets, and where they are placed.
fn marker_of(manifest: &Manifest, options: &RestoreOptions) -> RestoreMarker {
    let renamed = options.rename.as_ref().map(|_| &options.keyspaces);
    let inputs =
        serde_json::json!([manifest.id, renamed, options.prefix, options.factors, write::BATCHING]);
    RestoreMarker((xxh3_64(inputs.to_string().as_bytes()) >> 32) as u32)
}

impl Job<'_> {
    async fn fill_and_publish(
        &self,
        manifest: &Manifest,
        targets: &[Target<'_>],
    ) -> Result<RestoreReport, Error> {
        let Self { marker, options, .. } = *self;
        let mut report = RestoreReport { backup: manifest.id.clone(), ..RestoreReport::default() };
        self.repository
            .host
            .report(Event::Begin(targets.iter().map(|target| target.backup.bytes()).sum()));
        for target in targets {
            report.keyspaces.push(self.fill(target).await?);
            report.warnings.extend(target.changed_factors());
            report.warnings.extend(self.number(target).await?);
            report.warnings.extend(self.restore_settings(target).await?);
        }
        if report.keyspaces.iter().all(|counts| counts.keys == 0) {
            report.warnings.push("no key was restored; check --prefix, and the number of keys in `atoll backup list`".to_owned());
        }
        let is_whole =
            options.keyspaces.is_empty() && options.rename.is_none() && options.prefix.is_empty();
        let passwords = if is_whole && !options.skips_passwords {
            manifest.passwords.clone()
        } else {
            Vec::new()
        };
        let (offered, keyspaces) =
            (passwords.len(), targets.iter().map(Target::published).collect());
        let skipped = self.decide(RestoreStep::Publish { marker, keyspaces, passwords }).await?;
        report.passwords = offered.saturating_sub(skipped.len());
        report.warnings.extend(skipped);
        Ok(report)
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
