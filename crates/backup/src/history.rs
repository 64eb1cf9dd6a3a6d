//! The backups of a repository in the order in which they were taken, grouped by cluster.
//!
//! An ID is only as good as the clock that made it, and a rebuilt cluster can have the old name. So each manifest lists the earlier
//! backups that have greater IDs, and names the cluster's data directories.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::time::WallTime;

use crate::clock::CLOCK_TOLERANCE;
use crate::error::{Error, ErrorKind};
use crate::format::{Manifest, ObjectRef};
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::{Folder, Repository};

/// All backups of a repository.
#[derive(Default)]
pub(crate) struct History {
    /// Newest first.
    pub(crate) backups: Vec<Summary>,
    /// The damaged manifests by ID.
    pub(crate) unreadable: BTreeMap<String, Error>,
}

/// One backup.
pub(crate) struct Summary {
    /// Without its runs, which can be large.
    pub(crate) manifest: Manifest,
    /// Equal for the backups of one cluster.
    pub(crate) cluster: usize,
    /// The keyspaces that need a missing or damaged object.
    pub(crate) damaged: BTreeSet<Name>,
}

impl History {
    /// Reads all manifests. `is_usable` says whether a data object is intact, as far as that is known.
    pub(crate) async fn read(
        repository: &Repository,
        is_usable: impl Fn(&ObjectRef) -> bool,
    ) -> Result<Self, Error> {
        let mut history = Self::default();
        for id in repository.backups().await? {
            match repository.read_manifest(&Folder::Backups.name(&id)).await {
                Ok(Some(manifest)) => history.add(manifest, &is_usable),
                // It was pruned meanwhile.
                Ok(None) => {}
                Err(error) if error.kind == ErrorKind::Damaged => {
                    _ = history.unreadable.insert(id, error)
                }
                Err(error) => return Err(error),
            }
        }
        history.sort(repository.host.wall());
        Ok(history)
    }

    fn add(&mut self, mut manifest: Manifest, is_usable: impl Fn(&ObjectRef) -> bool) {
        let mut damaged = BTreeSet::new();
        for keyspace in &mut manifest.keyspaces {
            if !keyspace.objects().all(&is_usable) {
                damaged.insert(keyspace.definition.name.clone());
            }
            keyspace.segments.iter_mut().for_each(|segment| segment.runs = Vec::new());
        }
        let mut related = BTreeSet::new();
        for other in &self.backups {
            if !related.contains(&other.cluster) && other.manifest.is_of_cluster_of(&manifest) {
                related.insert(other.cluster);
            }
        }
        let cluster = self.backups.len();
        for other in self.backups.iter_mut().filter(|other| related.contains(&other.cluster)) {
            other.cluster = cluster;
        }
        self.backups.push(Summary { manifest, cluster, damaged });
    }

    /// Turns ascending IDs into the true order. The newest backup has the greatest ID among those that no other one follows.
    fn sort(&mut self, now: WallTime) {
        let mut left = std::mem::take(&mut self.backups);
        // Earlier releases recorded no order.
        left.sort_by_key(|backup| {
            backup.manifest.origin.is_some() || !backup.manifest.is_in_future(now)
        });
        while let Some(last) = left.len().checked_sub(1) {
            let is_followed = |backup: &Summary| {
                let mut origins = left.iter().filter_map(|other| other.manifest.origin.as_ref());
                origins.any(|origin| origin.follows.contains(&backup.manifest.id))
                    && !seeded_bug(Mutant::BackupsOrderedByClock)
            };
            let newest = left.iter().rposition(|backup| !is_followed(backup)).unwrap_or(last);
            self.backups.push(left.remove(newest));
        }
    }
}

impl Manifest {
    pub(crate) fn is_in_future(&self, now: WallTime) -> bool {
        self.started > now.after(CLOCK_TOLERANCE)
    }

    /// Whether both were taken from one cluster. In doubt they were not, so that neither displaces the other.
    pub(crate) fn is_of_cluster_of(&self, other: &Self) -> bool {
        if self.cluster != other.cluster {
            return false;
        }
        if self.first_backup() == other.first_backup() {
            return true;
        }
        let [ours, theirs] = [self, other].map(Self::fingerprint);
        !ours.is_disjoint(&theirs) || (ours.is_empty() && theirs.is_empty())
    }

    pub(crate) fn fingerprint(&self) -> BTreeSet<u64> {
        let directories = self.origin.as_ref().map(|origin| origin.directories.clone());
        let definitions = self.keyspaces.iter().map(|keyspace| &keyspace.definition);
        fingerprint(directories.unwrap_or_default(), definitions)
    }
}

/// Numbers that no rebuilt cluster has: the IDs of data directories, and the creation times of keyspaces.
pub(crate) fn fingerprint<'a>(
    mut directories: BTreeSet<u64>,
    keyspaces: impl Iterator<Item = &'a Keyspace>,
) -> BTreeSet<u64> {
    let named = keyspaces.filter(|keyspace| keyspace.id != DEFAULT_KEYSPACE_ID);
    directories.extend(named.map(|keyspace| keyspace.created));
    directories
}
