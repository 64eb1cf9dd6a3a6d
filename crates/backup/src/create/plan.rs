//! Decides what a backup covers, how its keyspaces are cut into segments, and which earlier runs it builds on.

use std::collections::BTreeSet;

use atoll_protocol::change::RestoreMarker;
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::scan::Segment;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{KeyspaceReport, RecordDetail};

use super::{CreateOptions, Job};
use crate::cluster::{Cluster, cost_of};
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest, SegmentBackup};
use crate::repository::Folder;

/// The most segments of a keyspace. Each one that has changed adds two objects to a backup.
const SEGMENTS_MAX: u32 = 4_096;

/// The most runs of a segment. A restore holds one object of each in memory.
const RUNS_MAX: usize = 16;

/// A manifest with the cluster's definitions, and no segments yet.
pub(super) async fn describe(
    cluster: &Cluster,
    options: &CreateOptions,
    id: String,
    started: WallTime,
) -> Result<Manifest, Error> {
    let selection = Vec::from_iter(BTreeSet::from_iter(options.keyspaces.clone()));
    let first = cluster.catalog(selection.first().cloned()).await?;
    let (name, passwords) = (first.cluster.clone(), first.passwords.clone());
    let mut catalogs = vec![first];
    for keyspace in selection.iter().skip(1) {
        catalogs.push(cluster.catalog(Some(keyspace.clone())).await?);
    }
    let (mut keyspaces, mut warnings) = (Vec::new(), Vec::new());
    let databases = cluster.databases().await?;
    let settings = cluster.settings().await?;
    for catalog in catalogs {
        for KeyspaceReport { definition, grants, .. } in catalog.keyspaces {
            let name = &definition.name;
            if RestoreMarker::in_grants(grants.as_ref()).is_some() {
                // Backups without it would in time displace those that have it.
                if definition.id == DEFAULT_KEYSPACE_ID {
                    return Err(Error::invalid(
                        "the restore of keyspace `default` is not finished",
                        "finish or discard it, or select other keyspaces with --keyspace",
                    ));
                }
                warnings.push(format!(
                    "keyspace `{name}` was left out, because its restore is not finished"
                ));
                continue;
            }
            if catalog.hides_grants {
                warnings.push(format!("this certificate may not see the grants of keyspace `{name}`; after a restore it is closed to all clients"));
            }
            let database =
                databases.iter().copied().find(|database| database.keyspace == definition.id);
            let settings =
                settings.get(&definition.id).map(|all| all.extended()).unwrap_or_default();
            keyspaces.push(KeyspaceBackup {
                definition,
                grants,
                database,
                settings,
                segments: Vec::new(),
            });
        }
    }
    if keyspaces.is_empty() {
        return Err(Error::invalid(
            "every selected keyspace is still being restored",
            "finish the restore first",
        ));
    }
    Ok(Manifest {
        id,
        cluster: name,
        selection,
        level: cluster.level.to_string(),
        started,
        finished: started,
        added_bytes: 0,
        warnings,
        keyspaces,
        passwords,
    })
}

impl Job<'_> {
    /// Gives each keyspace its segments, and queues them. The lock must be held.
    pub(super) async fn plan(&self) -> Result<(), Error> {
        let mut manifest = self.manifest();
        self.inherit(&mut manifest).await?;
        let (inventory, mut waiting) = (self.repository.inventory().await?, Vec::new());
        for (index, keyspace) in manifest.keyspaces.iter_mut().enumerate() {
            if let Err(error) = keyspace.objects().try_for_each(|object| inventory.check(object)) {
                self.warn_of_damage(&error);
            }
            for mut segment in std::mem::take(&mut keyspace.segments) {
                if self.options.is_full
                    || is_fragmented(&segment)
                    || segment.objects().any(|object| inventory.check(object).is_err())
                {
                    keyspace.segments.extend(self.split(segment.segment, segment.totals.bytes));
                    continue;
                }
                if segment.runs.len() >= RUNS_MAX {
                    // The next run then has all changes since the first one.
                    segment.runs.truncate(1);
                }
                keyspace.segments.push(segment);
            }
            if keyspace.segments.is_empty() {
                keyspace.segments = self
                    .split(Segment::default(), self.estimate_bytes(&keyspace.definition).await?);
            }
            waiting.extend((0..keyspace.segments.len()).map(|segment| (index, segment)));
        }
        waiting.reverse();
        let state = &mut *self.state.lock();
        (state.manifest.keyspaces, state.waiting) = (manifest.keyspaces, waiting);
        Ok(())
    }

    pub(super) fn warn_of_damage(&self, error: &Error) {
        self.warn(format!(
            "{error}; this backup does not need it, but earlier ones may: run `atoll backup verify`"
        ));
    }

    /// Copies the segments of each keyspace from the newest backup or checkpoint that has it. This also checks the key.
    async fn inherit(&self, manifest: &mut Manifest) -> Result<(), Error> {
        let mut earlier = Vec::new();
        for folder in [Folder::Checkpoints, Folder::Backups] {
            earlier.extend(self.repository.list(folder).await?.into_keys().map(|id| (id, folder)));
        }
        // The ID of a checkpoint begins with that of its backup, which supersedes it.
        earlier.sort_by_cached_key(|(id, folder)| {
            (id.get(..manifest.id.len()).map(str::to_owned), *folder)
        });
        while let Some((id, folder)) = earlier.pop() {
            let base = match self.repository.read_manifest(&folder.name(&id)).await {
                Ok(Some(base)) if base.cluster == manifest.cluster => base,
                Ok(_) => continue,
                Err(error) if error.kind == ErrorKind::Damaged => {
                    self.warn_of_damage(&error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            for keyspace in
                manifest.keyspaces.iter_mut().filter(|keyspace| keyspace.segments.is_empty())
            {
                let same = base
                    .keyspaces
                    .iter()
                    .find(|other| other.definition.id == keyspace.definition.id);
                keyspace.segments = same.map(|same| same.segments.clone()).unwrap_or_default();
            }
            match (base.series() == manifest.series(), folder) {
                (true, Folder::Checkpoints) => self.state.lock().obsolete.push(folder.name(&id)),
                (true, _) => break,
                (false, _) => {}
            }
        }
        Ok(())
    }

    /// Extrapolates from the first page. A wrong estimate affects only parallelism and the work lost in a kill.
    async fn estimate_bytes(&self, keyspace: &Keyspace) -> Result<u64, Error> {
        const RESOLUTION: u64 = 1 << 30;
        let mut pages = self.reader(keyspace).pages(Segment::default(), RecordDetail::Values);
        let bytes = cost_of(&pages.next().await?.unwrap_or_default());
        Ok(bytes.saturating_mul(RESOLUTION) / pages.progress(RESOLUTION).max(1))
    }

    /// Empty segments that together cover one with `bytes` of data. Their number is a power of two, so the boundaries stay.
    fn split(&self, Segment { index, of }: Segment, bytes: u64) -> Vec<SegmentBackup> {
        let wanted = u32::try_from(bytes / self.options.segment_bytes).unwrap_or(u32::MAX);
        let parts = wanted.min(SEGMENTS_MAX / of).next_power_of_two();
        (0..parts)
            .map(|part| SegmentBackup {
                segment: Segment { index: index * parts + part, of: of * parts },
                ..SegmentBackup::default()
            })
            .collect()
    }
}

/// Whether more than half of the stored bytes are obsolete, or are changes on top of the first run.
fn is_fragmented(segment: &SegmentBackup) -> bool {
    let stored: u64 = segment.runs.iter().map(|run| run.bytes).sum();
    segment.runs.first().is_some_and(|first| stored > 2 * first.bytes.min(segment.totals.bytes))
}
