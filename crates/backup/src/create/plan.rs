//! Decides how the keyspaces of a backup are cut into segments, and which earlier runs it builds on.

use atoll_protocol::scan::Segment;
use atoll_protocol::wire::RecordDetail;
use futures_util::future::join_all;

use super::{Job, backup_id};
use crate::clock::CLOCK_TOLERANCE;
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest, SegmentBackup};
use crate::reader::cost_of;
use crate::repository::Folder;

/// The most segments of a keyspace. Each one that has changed adds two objects to a backup.
const SEGMENTS_MAX: u32 = 4_096;

/// The most runs of a segment. A restore holds one object of each in memory.
const RUNS_MAX: usize = 16;

/// Keyspaces that are probed at once, so that those of a dead region time out together.
const PROBES_IN_FLIGHT: usize = 16;

impl Job<'_> {
    /// Gives each keyspace its segments, and queues them. The lock must be held.
    pub(super) async fn plan(&self) -> Result<(), Error> {
        let mut manifest = self.manifest();
        self.inherit(&mut manifest).await?;
        let damaged = self.repository.damaged().await?;
        let inventory = self.repository.inventory().await?;
        let mut probes = Vec::new();
        for keyspaces in manifest.keyspaces.chunks(PROBES_IN_FLIGHT) {
            probes.extend(join_all(keyspaces.iter().map(|keyspace| self.probe(keyspace))).await);
        }
        let mut waiting = Vec::new();
        for (index, (keyspace, probe)) in manifest.keyspaces.iter_mut().zip(probes).enumerate() {
            if let Err(error) =
                keyspace.objects().try_for_each(|object| inventory.check_usable(object, &damaged))
            {
                self.warn_of_damage(&error);
            }
            for mut segment in std::mem::take(&mut keyspace.segments) {
                if self.options.is_full
                    || is_fragmented(&segment)
                    || segment
                        .objects()
                        .any(|object| inventory.check_usable(object, &damaged).is_err())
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
            match probe {
                Ok(bytes) if keyspace.segments.is_empty() => {
                    keyspace.segments = self.split(Segment::default(), bytes)
                }
                Ok(_) => {}
                Err(error) => {
                    self.state.lock().failed.insert(index, error);
                    continue;
                }
            }
            waiting.extend((0..keyspace.segments.len()).map(|segment| (index, segment)));
        }
        waiting.reverse();
        let state = &mut *self.state.lock();
        state.manifest.keyspaces = manifest.keyspaces;
        state.manifest.origin = manifest.origin;
        state.waiting = waiting;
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
        let later_ids =
            earlier.iter().filter(|(id, folder)| *folder == Folder::Backups && *id > manifest.id);
        let follows = later_ids.map(|(id, _)| id.clone()).collect();
        manifest.origin.get_or_insert_default().follows = follows;
        let future = backup_id(manifest.started.after(CLOCK_TOLERANCE), 0);
        // The ID of a checkpoint begins with that of its backup, which supersedes it.
        earlier.sort_by_cached_key(|(id, folder)| {
            (*id < future, id.get(..manifest.id.len()).map(str::to_owned), *folder)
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
            let is_same_cluster = base.is_of_cluster_of(manifest);
            if is_same_cluster && manifest.first_backup() == manifest.id {
                base.first_backup()
                    .clone_into(&mut manifest.origin.get_or_insert_default().first_backup);
            }
            for keyspace in
                manifest.keyspaces.iter_mut().filter(|keyspace| keyspace.segments.is_empty())
            {
                let same = base
                    .keyspaces
                    .iter()
                    .find(|other| other.definition.id == keyspace.definition.id);
                let points = same.iter().flat_map(|same| &same.point);
                let linked = points.flat_map(|point| point.linked.iter().copied());
                self.state.lock().links.push(linked.chain([keyspace.definition.id]).collect());
                // The versions of unchanged keys are known only from the base.
                if let Some(same) =
                    same.filter(|same| same.version_max.is_some() || keyspace.version_max.is_none())
                {
                    keyspace.segments.clone_from(&same.segments);
                    keyspace.version_max = same.version_max;
                }
            }
            match (base.series() == manifest.series(), folder) {
                (true, Folder::Checkpoints) => self.state.lock().obsolete.push(folder.name(&id)),
                (true, _) if is_same_cluster && base.partial.is_none() => break,
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that the keyspace can be read, and extrapolates the size of a new one from its first page. A wrong estimate affects only
    /// parallelism and the work lost in a kill.
    async fn probe(&self, keyspace: &KeyspaceBackup) -> Result<u64, Error> {
        const RESOLUTION: u64 = 1 << 30;
        let detail =
            if keyspace.segments.is_empty() { RecordDetail::Values } else { RecordDetail::Digests };
        let mut pages = self.reader(&keyspace.definition).pages(Segment::default(), detail);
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
