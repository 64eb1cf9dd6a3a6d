//! The default of a restore: each keyspace gets its latest point or its newest backup, whichever is newer.
//!
//! 1. Choose the backups as if there were no changes. That also refuses a rebuilt cluster that is nearly empty.
//! 2. Find the latest points whose marks are not older than the keyspace's newest backup.
//! 3. Refuse a name that has passed to another keyspace since its newest backup (`successor.rs`).
//! 4. Add the other keyspaces from their backups. The newer list of all keyspaces supplies the passwords, and shows what was dropped.
//!
//! Invariant (I54): changes after the backup of a keyspace are applied, or named as left out.

use std::collections::BTreeSet;

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use futures_util::future::BoxFuture;

use super::choose::Stop;
use super::whole::LEFT_OUT_MAX;
use super::{RestorePoint, Span, Timeline};
use crate::choice::{CHOOSE, Choice, KeyspaceSource};
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest};
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::{Repository, not_found};
use crate::timestamp::format_time;

const WITH_CHANGES: &str =
    "to include the changes that were recorded after it, also add --at latest";

impl Repository {
    /// Chooses the newest state of `keyspaces`, or of all, that backups and recorded changes can restore.
    ///
    /// # Errors
    /// Those of [`choose`](Self::choose); or the newest changes and the newest backup are of different clusters, or have
    /// different keyspaces of one name.
    pub fn choose_newest<'a>(
        &'a self,
        keyspaces: &'a [Name],
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        self.newest(keyspaces, Stop::Point)
    }

    pub(super) fn newest<'a>(
        &'a self,
        keyspaces: &'a [Name],
        stop: Stop,
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        Box::pin(async move {
            let saved = self.choose(None, keyspaces).await;
            let timeline = Timeline::read(self).await?;
            if timeline.branches.is_empty() || seeded_bug(Mutant::RestoreIgnoresChanges) {
                return saved.map(RestorePoint::from);
            }
            let is_newer = |name: &Name, span: &Span<'_>| {
                let newest = timeline.newest_backup(&span.branch.header.catalog, name, keyspaces);
                let mark = if stop == Stop::Time { span.mark() } else { span.restorable_mark() };
                newest.is_none_or(|backup| !span.branch.precedes(mark, backup))
            };
            let recorded = timeline.latest_of(self, keyspaces, &is_newer).await?;
            let mut point =
                timeline.combine(recorded, saved, keyspaces).map_err(|error| match error.kind {
                    ErrorKind::Invalid => error.and_fix(WITH_CHANGES),
                    _ => error,
                })?;
            for keyspace in &point.keyspaces {
                let (manifest, name) = (&point.choice.manifest, &keyspace.name);
                if let Some(backup) = timeline.newest_backup(manifest, name, keyspaces) {
                    timeline.check_successor(manifest, backup, name)?;
                }
            }
            timeline.use_newest_backups(&mut point, keyspaces);
            let restored = &point.choice.manifest;
            if let Some(name) = keyspaces.iter().find(|name| restored.keyspace(name).is_none()) {
                return Err(not_found(format!(
                    "the repository has no backup of keyspace `{name}`"
                )));
            }
            point.choice.unavailable.retain(|name| restored.keyspace(name).is_none());
            if stop != Stop::Time {
                point.stop_at_points();
            }
            point.trim_links();
            point.add_saved_keys(self).await?;
            Ok(point)
        })
    }
}

impl Timeline {
    fn combine(
        &self,
        recorded: Option<RestorePoint>,
        saved: Result<Choice, Error>,
        wanted: &[Name],
    ) -> Result<RestorePoint, Error> {
        let Some(mut point) = recorded else { return saved.map(RestorePoint::from) };
        match saved {
            Ok(saved) if saved.manifest.is_of_cluster_of(&point.choice.manifest) => {
                point.complete_from(saved, wanted);
            }
            // The changes of a lost cluster, whose successor has no follower.
            Ok(saved) if began(&point.choice.manifest) < began(&saved.manifest) => {
                return Ok(saved.into());
            }
            Ok(saved) => {
                let id = saved.manifest.id;
                let cause = format!("backup {id} and the newest changes are of different clusters");
                return Err(Error::invalid(cause, CHOOSE));
            }
            // A keyspace that was created after the last backup.
            Err(error) if error.kind == ErrorKind::NotFound => {
                self.history.default_choice(&[], &mut point.choice.warnings)?;
            }
            Err(error) => return Err(error),
        }
        Ok(point)
    }

    /// Gives a keyspace its newest backup if it has none, or if changes follow the one that it has. Names any changes after that.
    fn use_newest_backups(&self, point: &mut RestorePoint, wanted: &[Name]) {
        let Choice { sources, unavailable, .. } = &point.choice;
        let names = sources.iter().map(|source| &source.keyspace).chain(unavailable).chain(wanted);
        let mut names: BTreeSet<Name> = names.cloned().collect();
        names.retain(|name| point.keyspaces.iter().all(|keyspace| keyspace.name != *name));
        for name in names {
            let source = point.choice.sources.iter().find(|source| source.keyspace == name);
            let current =
                source.and_then(|source| self.backups().find(|backup| backup.id == source.backup));
            if current.is_some_and(|backup| self.changes_after(backup, &name).is_none()) {
                continue;
            }
            let newest = self.newest_backup(&point.choice.manifest, &name, wanted);
            let Some(backup) = newest.filter(|newest| newest.keyspace(&name).is_some()).or(current)
            else {
                continue;
            };
            if let Some(keyspace) = backup.keyspace(&name)
                && current.is_none_or(|current| current.id != backup.id)
            {
                let (backup, passed_over) = (backup.id.clone(), Vec::new());
                point.set_saved(
                    keyspace,
                    KeyspaceSource { keyspace: name.clone(), backup, passed_over },
                );
            }
            if let Some(time) = self.changes_after(backup, &name) {
                let (time, id) = (format_time(time), &backup.id);
                let changes =
                    format!("the changes up to {time}, which cannot be applied to backup {id}");
                point.left_out.insert(name, changes);
            }
        }
    }

    /// The newest backup of the cluster of `other` that has `name`. In a restore of all keyspaces, a later one can show its drop.
    fn newest_backup(&self, other: &Manifest, name: &Name, wanted: &[Name]) -> Option<&Manifest> {
        self.backups().filter(|backup| backup.is_of_cluster_of(other)).find(|backup| {
            backup.keyspace(name).is_some() || (wanted.is_empty() && backup.selection.is_empty())
        })
    }

    /// The last mark of the keyspace `name`, if it is after the end of `backup`.
    fn changes_after(&self, backup: &Manifest, name: &Name) -> Option<WallTime> {
        let end = backup.on_cluster_clock(backup.finished);
        let spans = self.spans().into_iter().filter(|span| {
            let catalog = &span.branch.header.catalog;
            // Any restore of a serial keyspace leaves out the changes after its last whole point.
            let awaits_point = span.feed.points.is_some()
                && catalog.on_cluster_clock(span.restorable_mark()) <= end;
            let end = if awaits_point { end.after(LEFT_OUT_MAX) } else { end };
            span.name == name
                && catalog.is_of_cluster_of(backup)
                && catalog.on_cluster_clock(span.mark()) > end
        });
        spans.map(|span| span.mark()).max()
    }

    /// Newest first.
    fn backups(&self) -> impl Iterator<Item = &Manifest> {
        self.history.backups.iter().map(|backup| &backup.manifest)
    }
}

impl RestorePoint {
    /// Adds the keyspaces of `saved` that it lacks, unless they were dropped since.
    fn complete_from(&mut self, saved: Choice, wanted: &[Name]) {
        let Choice { manifest, sources, mut unavailable, warnings } = saved;
        let catalog_has_all = self.choice.manifest.requested().is_empty();
        let catalog_is_newer = began(&manifest) < began(&self.choice.manifest);
        let shows_drops = wanted.is_empty() && catalog_has_all && catalog_is_newer;
        self.choice.warnings.extend(warnings);
        for source in sources {
            let (name, own) = (&source.keyspace, &self.choice.manifest);
            let Some(keyspace) = manifest.keyspace(name) else { continue };
            if own.keyspace(name).or(own.keyspace_by_id(keyspace.definition.id)).is_some() {
                continue;
            }
            if shows_drops && !self.choice.unavailable.contains(name) {
                self.choice.warnings.push(format!(
                    "keyspace `{name}` is not restored, because it was dropped or excluded after backup {}; to restore it, use --keyspace {name}",
                    source.backup
                ));
            } else {
                self.set_saved(keyspace, source);
            }
        }
        let backup_has_all = manifest.requested().is_empty();
        if backup_has_all && !catalog_is_newer {
            self.choice.unavailable.clear();
        }
        if !shows_drops {
            let known = &mut self.choice.unavailable;
            unavailable.retain(|name| !known.contains(name));
            known.extend(unavailable);
        }
        if backup_has_all && !(catalog_has_all && catalog_is_newer) {
            let keyspaces = std::mem::take(&mut self.choice.manifest.keyspaces);
            self.choice.manifest = Manifest { keyspaces, ..manifest };
            self.resume = None;
        }
    }

    /// Restores `keyspace` from the backup of `source`, without changes.
    fn set_saved(&mut self, keyspace: &KeyspaceBackup, source: KeyspaceSource) {
        let Choice { manifest, sources, .. } = &mut self.choice;
        manifest.keyspaces.retain(|other| other.definition.name != source.keyspace);
        sources.retain(|other| other.keyspace != source.keyspace);
        let borrowed_from = Some(source.backup.clone());
        manifest.keyspaces.push(KeyspaceBackup { borrowed_from, ..keyspace.clone() });
        sources.push(source);
        self.resume = None;
    }
}

/// The start of a backup, or the time of a follower's catalog, by the cluster's clock.
fn began(manifest: &Manifest) -> WallTime {
    manifest.on_cluster_clock(manifest.started)
}
