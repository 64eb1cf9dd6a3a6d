//! Checks the objects of backups, and compares a backup with the cluster.

mod changes;

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::wire::methods::RecordsUse;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};
use serde::Serialize;

use crate::cluster::Cluster;
use crate::create::CreateOptions;
use crate::diff::Diff;
use crate::error::{Error, ErrorKind};
use crate::format::{Anchor, Manifest, ObjectRef, Part};
use crate::host::Event;
use crate::rate::RateLimiter;
use crate::reader::Reader;
use crate::repository::{Folder, Repository, damage_marker, not_found};
use crate::runs::decode;

/// Objects that are read at once.
const READS_IN_FLIGHT: usize = 4;

/// The result of [`verify`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct VerifyReport {
    /// The IDs of the backups without a problem.
    pub intact: Vec<String>,
    /// The data objects whose existence and size were checked.
    pub objects: usize,
    /// Those that were also read.
    pub read_objects: usize,
    /// Their size.
    pub read_bytes: u64,
    /// Missing and damaged objects.
    pub problems: Vec<Problem>,
}

/// A missing or damaged object.
#[derive(Clone, Debug, Serialize)]
pub struct Problem {
    /// Its name.
    pub object: String,
    /// What is wrong.
    pub detail: String,
    /// The IDs of the backups that need it. Empty for an object of the change log.
    pub backups: Vec<String>,
}

/// An object, and the indices of the backups that need it.
struct Needed {
    object: ObjectRef,
    part: Part,
    backups: Vec<usize>,
}

/// Checks that all objects of one backup, or of all, exist, and reads a random `percent` of them. Damaged ones are marked.
/// The changes that were recorded after these backups are checked too.
///
/// # Errors
/// There is no such backup, the store fails, or the key is wrong. Damage is in the report.
pub fn verify<'a>(
    repository: &'a Repository,
    only: Option<&'a str>,
    percent: u8,
) -> BoxFuture<'a, Result<VerifyReport, Error>> {
    Box::pin(async move {
        let (mut ids, host) = (repository.backups().await?, &repository.host);
        ids.retain(|id| only.is_none_or(|only| only == id));
        if ids.is_empty() {
            return Err(not_found(
                format!("the repository has no backup {}", only.unwrap_or_default()).trim_end(),
            ));
        }
        let mut report = VerifyReport::default();
        let mut anchors = Vec::new();
        let mut needed = needed_objects(repository, &ids, &mut anchors, &mut report).await?;
        needed.sort_by_cached_key(|_| host.random());
        let sample = (needed.len() * usize::from(percent)).div_ceil(100);
        (report.objects, report.read_objects) = (needed.len(), sample);
        report.read_bytes = needed.iter().take(sample).map(|needed| needed.object.bytes).sum();
        host.report(Event::Begin(report.read_bytes));
        let sampled: Vec<_> =
            needed.iter().take(sample).map(|needed| needed.object.name.clone()).collect();
        let inventory = &repository.inventory().await?;
        let checks =
            stream::iter(needed.into_iter().enumerate()).map(|(index, needed)| async move {
                match inventory.check(&needed.object) {
                    Ok(()) if index < sample => (read(repository, &needed).await, needed),
                    listed => (listed, needed),
                }
            });
        let mut checks = checks.buffer_unordered(READS_IN_FLIGHT);
        while let Some((result, Needed { object, backups, .. })) = checks.next().await {
            if let Err(error) = result {
                report.add(
                    object.name,
                    error,
                    backups.iter().filter_map(|index| ids.get(*index).cloned()).collect(),
                )?;
            }
        }
        // A backup that was pruned meanwhile is neither intact nor damaged.
        let remaining = repository.backups().await?;
        report
            .problems
            .iter_mut()
            .for_each(|problem| problem.backups.retain(|id| remaining.contains(id)));
        report.problems.retain(|problem| !problem.backups.is_empty());
        report.problems.sort_by(|left, right| left.object.cmp(&right.object));
        ids.retain(|id| {
            remaining.contains(id)
                && !report.problems.iter().any(|problem| problem.backups.contains(id))
        });
        let damaged = report.problems.iter().map(|problem| &problem.object).collect();
        if let Err(error) = mark_damage(repository, &sampled, &damaged).await {
            host.report(Event::Notice(&format!("the result was not recorded, so only `atoll backup create --full` replaces damaged data: {error}")));
        }
        changes::verify(repository, &anchors, percent, &mut report).await?;
        Ok(VerifyReport { intact: ids, ..report })
    })
}

/// For each keyspace of a backup, the number of keys whose record in the cluster is new, changed or purged. Keyspaces that were
/// dropped or restored since are left out, with a notice.
///
/// # Errors
/// The cluster or the store fails.
pub fn compare<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    manifest: &'a Manifest,
) -> BoxFuture<'a, Result<BTreeMap<Name, usize>, Error>> {
    Box::pin(async move {
        *cluster.records_use.lock() = RecordsUse::Comparison;
        let (limiter, mut counts) =
            (&RateLimiter::new(CreateOptions::default().bytes_per_second), BTreeMap::new());
        for backup in &manifest.keyspaces {
            let Keyspace { name, id, .. } = &backup.definition;
            match cluster.catalog(Some(name.clone())).await {
                Ok(catalog) if catalog.keyspaces.iter().any(|now| now.definition.id == *id) => {}
                Err(error) if error.kind != ErrorKind::Invalid => return Err(error),
                Ok(_) | Err(_) => {
                    cluster.host.report(Event::Notice(&format!("keyspace `{name}` is not compared: it was dropped or restored since the backup")));
                    continue;
                }
            }
            let count = counts.entry(name.clone()).or_default();
            for segment in &backup.segments {
                let mut diff = Diff::new(
                    repository,
                    Reader::new(cluster, &backup.definition, limiter),
                    segment,
                );
                while let Some(differences) = diff.next().await? {
                    *count += differences.len();
                }
            }
        }
        Ok(counts)
    })
}

/// Marks the `damaged` objects, so that backups and followers stop relying on them. Unmarks the others that were `read`.
async fn mark_damage(
    repository: &Repository,
    read: &[String],
    damaged: &BTreeSet<&String>,
) -> Result<(), Error> {
    let marked = repository.damaged().await?;
    for name in BTreeSet::from_iter(read.iter().chain(damaged.iter().copied())) {
        match (damage_marker(name), marked.contains(name), damaged.contains(name)) {
            (Some(marker), false, true) => _ = repository.write(&marker, &[]).await?,
            (Some(marker), true, false) => repository.delete(&marker).await?,
            _ => {}
        }
    }
    Ok(())
}

async fn needed_objects(
    repository: &Repository,
    ids: &[String],
    anchors: &mut Vec<Anchor>,
    report: &mut VerifyReport,
) -> Result<Vec<Needed>, Error> {
    let mut needed = BTreeMap::new();
    for (index, id) in ids.iter().enumerate() {
        let name = Folder::Backups.name(id);
        let manifest = repository
            .read_manifest(&name)
            .await
            .or_else(|error| report.add(name, error, vec![id.clone()]).map(|()| None))?;
        anchors.extend(manifest.as_ref().and_then(|manifest| manifest.anchor.clone()));
        let segments = manifest
            .into_iter()
            .flat_map(|manifest| manifest.keyspaces)
            .flat_map(|keyspace| keyspace.segments);
        for (part, objects) in segments
            .flat_map(|segment| segment.runs)
            .flat_map(|run| [(Part::Keys, run.keys), (Part::Values, run.values)])
        {
            for object in objects {
                needed
                    .entry(object.name.clone())
                    .or_insert(Needed { object, part, backups: Vec::new() })
                    .backups
                    .push(index);
            }
        }
    }
    Ok(needed.into_values().collect())
}

async fn read(repository: &Repository, Needed { object, part, .. }: &Needed) -> Result<(), Error> {
    let mut content = repository.read_data(object).await?;
    while !content.is_empty() {
        decode(*part, &object.name, &mut content)?;
    }
    repository.host.report(Event::Advance { units: object.bytes, bytes: object.bytes });
    Ok(())
}

impl VerifyReport {
    /// Records damage, and passes any other error on.
    fn add(&mut self, object: String, error: Error, backups: Vec<String>) -> Result<(), Error> {
        if error.kind != ErrorKind::Damaged {
            return Err(error);
        }
        self.problems.push(Problem { object, detail: error.cause, backups });
        Ok(())
    }
}
