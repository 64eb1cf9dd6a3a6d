//! Chooses the backup of each keyspace for a restore.
//!
//! One backup supplies the passwords and its keyspaces. If it is partial, the others come from earlier backups of its cluster.

use std::collections::BTreeSet;

use atoll_protocol::ids::Name;
use serde::Serialize;

use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest};
use crate::history::{History, Summary};
use crate::repository::{Repository, not_found};

pub(crate) const CHOOSE: &str =
    "choose a backup with --backup ID; `atoll backup list` shows the IDs";

/// What a restore reads.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Choice {
    /// The chosen backup, completed from earlier ones.
    pub manifest: Manifest,
    /// The backup of each requested keyspace.
    pub sources: Vec<KeyspaceSource>,
    /// The keyspaces that the chosen backup could not read, and that no earlier one has.
    pub unavailable: Vec<Name>,
    /// Reasons to check the choice.
    pub warnings: Vec<String>,
}

/// Where one keyspace is restored from.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct KeyspaceSource {
    /// Its name in the backup.
    pub keyspace: Name,
    /// The ID of that backup.
    pub backup: String,
    /// The backups of this keyspace that are newer or have a later date, newest first.
    pub passed_over: Vec<String>,
}

impl Repository {
    /// The manifest that [`choose`](Self::choose) selects by default.
    ///
    /// # Errors
    /// The same.
    pub async fn latest(&self, keyspaces: &[Name]) -> Result<Manifest, Error> {
        Ok(self.choose(None, keyspaces).await?.manifest)
    }

    /// Chooses the backup `id`, or else the newest one of `keyspaces`. If none are named, backups of all keyspaces are preferred.
    ///
    /// # Errors
    /// There is none, a newer manifest cannot be read, or it is unclear which cluster is meant.
    pub async fn choose(&self, id: Option<&str>, keyspaces: &[Name]) -> Result<Choice, Error> {
        let history = match History::read(self, |_| true).await {
            // Another backup may have a newer format.
            Err(error) if id.is_some() && error.kind != ErrorKind::Store => History::default(),
            history => history?,
        };
        let mut warnings = Vec::new();
        let id = match id {
            Some(id) => id,
            None => &history.default_choice(keyspaces, &mut warnings)?.id,
        };
        let mut manifest = self.manifest(id).await?;
        if manifest.is_in_future(self.host.wall()) {
            warnings.push(format!(
                "backup {id} is dated in the future; its machine's clock or this one is wrong"
            ));
        }
        let is_wanted = |name: &&Name| keyspaces.is_empty() || keyspaces.contains(name);
        let missing = manifest.missing().iter().map(|missing| &missing.name).filter(is_wanted);
        let mut unavailable = Vec::new();
        for name in missing.cloned().collect::<Vec<_>>() {
            match history.earlier_copy(id, &name) {
                Some(earlier) => manifest.keyspaces.extend(self.borrow(earlier, &name).await?),
                None => unavailable.push(name),
            }
        }
        let wanted =
            manifest.keyspaces.iter().filter(|keyspace| is_wanted(&&keyspace.definition.name));
        let sources = wanted.map(|keyspace| history.source(&manifest, keyspace)).collect();
        Ok(Choice { manifest, sources, unavailable, warnings })
    }

    /// The newest complete backup of `cluster` with exactly this selection of keyspaces, ignoring those with a future date.
    ///
    /// # Errors
    /// The store fails, or the key is wrong.
    pub async fn latest_of_series(
        &self,
        cluster: &Name,
        keyspaces: &[Name],
    ) -> Result<Option<Manifest>, Error> {
        for id in self.backups().await?.into_iter().rev() {
            match self.manifest(&id).await {
                Ok(found) if found.partial.is_some() || found.is_in_future(self.host.wall()) => {}
                Ok(found) if found.cluster == *cluster && found.has_selection(keyspaces) => {
                    return Ok(Some(found));
                }
                Err(error) if !matches!(error.kind, ErrorKind::Damaged | ErrorKind::NotFound) => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(None)
    }

    async fn borrow(&self, id: &str, name: &Name) -> Result<Option<KeyspaceBackup>, Error> {
        let copy = self.manifest(id).await?.keyspace(name).cloned();
        Ok(copy.map(|copy| KeyspaceBackup { borrowed_from: Some(id.to_owned()), ..copy }))
    }
}

impl History {
    pub(crate) fn default_choice(
        &self,
        keyspaces: &[Name],
        warnings: &mut Vec<String>,
    ) -> Result<&Manifest, Error> {
        let candidates: Vec<_> = self
            .backups
            .iter()
            .filter(|backup| self.can_supply(&backup.manifest, keyspaces))
            .collect();
        let preferred = candidates
            .iter()
            .find(|backup| !keyspaces.is_empty() || backup.manifest.requested().is_empty());
        if let Some((id, error)) = self.unreadable.last_key_value()
            && preferred.is_none_or(|backup| backup.manifest.id < *id)
        {
            return Err(error.clone().and_fix(CHOOSE));
        }
        let Some(chosen) = preferred.or(candidates.first()) else {
            let names: Vec<_> =
                keyspaces.iter().map(|name| format!(" of keyspace `{name}`")).collect();
            return Err(not_found(format!("the repository has no backup{}", names.join(" and"))));
        };
        let mut clusters = BTreeSet::from([chosen.cluster]);
        for other in candidates.iter().filter(|other| clusters.insert(other.cluster)) {
            warnings.push(self.check_other_cluster(chosen, &other.manifest, keyspaces)?);
        }
        Ok(&chosen.manifest)
    }

    /// Whether `manifest` has some of `keyspaces`, and can be completed with the others.
    fn can_supply(&self, manifest: &Manifest, keyspaces: &[Name]) -> bool {
        let has = |name: &Name| manifest.keyspace(name).is_some();
        let can_borrow = |name: &Name| {
            manifest.missing().iter().any(|missing| missing.name == *name)
                && self.earlier_copy(&manifest.id, name).is_some()
        };
        keyspaces.is_empty()
            || (keyspaces.iter().any(has)
                && keyspaces.iter().all(|name| has(name) || can_borrow(name)))
    }

    /// Refuses a default that may be a rebuilt cluster before its restore. Otherwise returns a warning.
    fn check_other_cluster(
        &self,
        chosen: &Summary,
        other: &Manifest,
        keyspaces: &[Name],
    ) -> Result<String, Error> {
        let Manifest { id, cluster, .. } = &chosen.manifest;
        if *cluster != other.cluster {
            let cause = format!(
                "the repository has backups of the clusters `{cluster}` and `{}`",
                other.cluster
            );
            return Err(Error::invalid(cause, CHOOSE));
        }
        let keys = |manifest: &Manifest| match keyspaces {
            [] => manifest.keys(),
            _ => keyspaces
                .iter()
                .filter_map(|name| manifest.keyspace(name))
                .map(KeyspaceBackup::keys)
                .sum(),
        };
        let notice = format!(
            "backup {id} has {} keys, and backup {} of another cluster that was also called `{cluster}` has {}",
            keys(&chosen.manifest),
            other.id,
            keys(other)
        );
        let mut own = self.backups.iter().filter(|backup| backup.cluster == chosen.cluster);
        if own.any(|backup| 2 * keys(&backup.manifest) >= keys(other)) {
            Ok(notice)
        } else {
            Err(Error::invalid(notice, CHOOSE))
        }
    }

    /// The newest backup before `id` that has the keyspace `name` of the same cluster.
    fn earlier_copy(&self, id: &str, name: &Name) -> Option<&str> {
        let mut earlier = self.backups.iter().skip_while(|backup| backup.manifest.id != id);
        let cluster = earlier.next()?.cluster;
        // Before a complete backup without it, the name belonged to another keyspace.
        let found = earlier
            .filter(|backup| backup.cluster == cluster)
            .map(|backup| &backup.manifest)
            .find(|manifest| manifest.keyspace(name).is_some() || manifest.selection.is_empty())?;
        found.keyspace(name).map(|_| found.id.as_str())
    }

    fn source(&self, chosen: &Manifest, keyspace: &KeyspaceBackup) -> KeyspaceSource {
        let backup = keyspace.borrowed_from.as_ref().unwrap_or(&chosen.id).clone();
        let keyspace = keyspace.definition.name.clone();
        let mut is_newer = true;
        let mut passed_over = Vec::new();
        for Summary { manifest, .. } in &self.backups {
            is_newer &= manifest.id != backup;
            if (is_newer || manifest.id > backup)
                && manifest.cluster == chosen.cluster
                && manifest.keyspace(&keyspace).is_some()
            {
                passed_over.push(manifest.id.clone());
            }
        }
        KeyspaceSource { keyspace, backup, passed_over }
    }
}
