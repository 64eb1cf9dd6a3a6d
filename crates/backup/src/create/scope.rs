//! Decides which keyspaces a backup covers, and accounts for those that it could not read.
//!
//! Invariant: a backup without a requested keyspace is partial, unless the cluster has confirmed that the keyspace was dropped,
//! or a backup of all keyspaces has declared a location that the keyspace's residency rule excludes.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::change::RestoreMarker;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::methods::RecordsUse;
use atoll_protocol::wire::{Catalog, KeyspaceReport};

use crate::clock::{self, CLOCK_TOLERANCE};
use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest, MissingKeyspace, Origin, PartialBackup, unnamed};
use crate::mutants::{Mutant, seeded_bug};

/// The definitions of the requested keyspaces.
struct Catalogs {
    found: Vec<Catalog>,
    /// Requested names that the cluster does not have, or does not show to this client.
    refused: Vec<(Name, Error)>,
    /// Differs from the backup's level if only a local majority has answered.
    level: Level,
}

/// A manifest with the definitions of `keyspaces`, and no segments yet.
pub(crate) async fn describe(
    cluster: &Cluster,
    keyspaces: &[Name],
    id: String,
    started: WallTime,
) -> Result<Manifest, Error> {
    let selection: Vec<_> = BTreeSet::from_iter(keyspaces.iter().cloned()).into_iter().collect();
    let Catalogs { found, refused, level } = Catalogs::read(cluster, &selection).await?;
    let Some(latest) = found.last() else {
        return Err(refused.into_iter().next().map_or_else(Error::bad_reply, |(_, error)| error));
    };
    let clock_offset = Some(clock::offset(started, cluster.host.wall(), latest.now));
    check_location(cluster, latest)?;
    let identity = cluster.identity().await?;
    let mut manifest = Manifest {
        origin: Some(Origin {
            first_backup: id.clone(),
            directories: identity.directories,
            datacenters: latest.datacenters.iter().map(|(dc, _)| dc.clone()).collect(),
            follows: BTreeSet::new(),
            clock_offset,
        }),
        id,
        cluster: latest.cluster.clone(),
        selection,
        level: cluster.level.to_string(),
        started,
        finished: started,
        added_bytes: 0,
        warnings: Vec::new(),
        keyspaces: Vec::new(),
        passwords: latest.passwords.clone(),
        partial: None,
        uncovered: BTreeSet::new(),
        anchor: None,
        unrecorded: Vec::new(),
        excluded: Vec::new(),
        has_readers: false,
    };
    if let Some(doubt) = manifest.clock_doubt(CLOCK_TOLERANCE) {
        manifest.warnings.push(format!(
            "the clock of the backup's machine is {doubt}, so its date may be wrong"
        ));
    }
    if level != cluster.level {
        manifest.make_partial();
        manifest.warnings.push("only a local majority of nodes answered, so the list of keyspaces, grants and passwords may be outdated".to_owned());
    }
    refused.into_iter().for_each(|(name, error)| manifest.add_missing(name, error.cause));
    found.into_iter().for_each(|catalog| manifest.add_keyspaces(catalog));
    if manifest.keyspaces.is_empty() {
        return Err(Error::invalid(
            "the restore of the selected keyspaces is not finished",
            "finish or discard it first",
        ));
    }
    add_settings(cluster, &mut manifest).await?;
    let declared = cluster.location.clone().map_or(RecordsUse::Undeclared, RecordsUse::Storage);
    // Also without a rule, because a keyspace may adopt one during the backup.
    *cluster.records_use.lock() = declared.clone();
    obey_residency(&declared, &mut manifest)?;
    Ok(manifest)
}

/// Adds what the catalog does not say about the keyspaces.
async fn add_settings(cluster: &Cluster, manifest: &mut Manifest) -> Result<(), Error> {
    let databases = cluster.databases().await?;
    let settings = cluster.settings().await?;
    for keyspace in &mut manifest.keyspaces {
        let id = keyspace.definition.id;
        keyspace.database = databases.iter().copied().find(|database| database.keyspace == id);
        keyspace.settings = settings.get(&id).map(|all| all.extended()).unwrap_or_default();
        keyspace.version_max = id.is_serial().then_some(0);
    }
    let has_serial = manifest.keyspaces.iter().any(|keyspace| keyspace.definition.id.is_serial());
    manifest.has_readers = has_serial && cluster.has_readers().await?;
    Ok(())
}

/// A misspelled location would leave out every keyspace with a residency rule.
fn check_location(cluster: &Cluster, catalog: &Catalog) -> Result<(), Error> {
    let known: Vec<&str> = catalog.datacenters.iter().map(|(dc, _)| dc.as_str()).collect();
    match &cluster.location {
        Some(location) if !known.contains(&location.as_str()) => Err(Error::invalid(
            format!("the location `{location}` is not a datacenter of the cluster"),
            format!("name the one in which the repository is stored: {}", known.join(", ")),
        )),
        _ => Ok(()),
    }
}

/// Takes the keyspaces out of `manifest` whose residency rule does not permit the backup's location.
fn obey_residency(declared: &RecordsUse, manifest: &mut Manifest) -> Result<(), Error> {
    let mut refusals = Vec::new();
    for keyspace in std::mem::take(&mut manifest.keyspaces) {
        let checked =
            keyspace.settings.residency.as_ref().map_or(Ok(()), |rule| declared.check(rule));
        match checked {
            Ok(()) => manifest.keyspaces.push(keyspace),
            Err(refusal) => refusals.push((keyspace.definition.name, refusal.to_string())),
        }
    }
    for (name, reason) in refusals {
        if manifest.keyspaces.is_empty() {
            return Err(Error {
                kind: ErrorKind::Invalid,
                cause: format!("keyspace `{name}` cannot be backed up: {reason}"),
                fixes: Vec::new(),
            });
        }
        if *declared != RecordsUse::Undeclared && manifest.requested().is_empty() {
            manifest.warnings.push(format!("keyspace `{name}` was left out: {reason}"));
            manifest.excluded.push(name);
        } else {
            manifest.add_missing(name, reason);
        }
    }
    Ok(())
}

/// Takes the keyspaces that have `failed`, by index, out of `manifest`. If none is left, returns the first error.
pub(super) async fn remove_failed(
    cluster: &Cluster,
    manifest: &mut Manifest,
    failed: BTreeMap<usize, Error>,
) -> Result<(), Error> {
    for (index, error) in failed.into_iter().rev() {
        let keyspace = manifest.keyspaces.remove(index).definition;
        if manifest.keyspaces.is_empty() {
            return Err(error);
        }
        if error.kind == ErrorKind::Invalid
            && is_dropped(cluster, &keyspace).await
            && !seeded_bug(Mutant::DropFailsBackup)
        {
            manifest
                .warnings
                .push(format!("keyspace `{}` was dropped during the backup", keyspace.name));
        } else {
            manifest.add_missing(keyspace.name, error.cause);
        }
    }
    if manifest.partial.is_some() {
        manifest.selection =
            BTreeSet::from_iter(manifest.names().cloned()).into_iter().collect::<Vec<_>>();
    }
    Ok(())
}

/// Names the linked keyspaces, and warns of those that the backup lacks.
pub(super) async fn name_links(cluster: &Cluster, manifest: &mut Manifest) {
    let points = manifest.keyspaces.iter().flat_map(|keyspace| &keyspace.point);
    let linked = points.flat_map(|point| point.linked.iter().copied()).collect();
    let names = names_of(cluster, manifest, linked).await;
    let saved: Vec<_> = manifest.keyspaces.iter().map(|keyspace| keyspace.definition.id).collect();
    for keyspace in &mut manifest.keyspaces {
        for id in keyspace.point.iter().flat_map(|point| &point.linked) {
            let name = names.get(id).cloned().flatten();
            if let Some(other) = name.as_ref().filter(|_| !saved.contains(id)) {
                manifest.warnings.push(format!(
                    "transactions link keyspace `{}`, directly or through others, with `{other}`, which this backup lacks; separate backups have no common point",
                    keyspace.definition.name
                ));
            }
            keyspace.linked.push(name);
        }
    }
}

/// How the messages of `manifest` call each of `ids`; `None` for a dropped keyspace.
pub(crate) async fn names_of(
    cluster: &Cluster,
    manifest: &Manifest,
    ids: BTreeSet<KeyspaceId>,
) -> BTreeMap<KeyspaceId, Option<String>> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    let reports = cluster.keyspaces().await;
    // A backup of some keyspaces may lack the right to see the others.
    let sees_all = reports.is_ok() && manifest.requested().is_empty();
    let name = |id| match reports.iter().flatten().find(|report| report.definition.id == id) {
        Some(report) => report.dropped_until.is_none().then(|| report.definition.name.to_string()),
        None => (!sees_all).then(|| unnamed(id)),
    };
    ids.into_iter().map(|id| (id, name(id))).collect()
}

/// A stale node and a revoked grant give the same error as a drop, so only the full catalog can tell.
async fn is_dropped(cluster: &Cluster, keyspace: &Keyspace) -> bool {
    let catalog = cluster.catalog(None).await;
    catalog.is_ok_and(|catalog| {
        catalog.keyspaces.iter().all(|other| other.definition.id != keyspace.id)
    })
}

impl Catalogs {
    async fn read(cluster: &Cluster, selection: &[Name]) -> Result<Self, Error> {
        let mut catalogs = Self { found: Vec::new(), refused: Vec::new(), level: cluster.level };
        if selection.is_empty() {
            catalogs.add(cluster, None).await?;
        }
        for name in selection {
            match catalogs.add(cluster, Some(name)).await {
                Err(error) if error.kind == ErrorKind::Invalid => {
                    catalogs.refused.push((name.clone(), error))
                }
                result => result?,
            }
        }
        Ok(catalogs)
    }

    /// Without a majority of all nodes, the keyspaces of the local datacenter can still be read.
    async fn add(&mut self, cluster: &Cluster, keyspace: Option<&Name>) -> Result<(), Error> {
        let catalog = match cluster.catalog_at(keyspace.cloned(), self.level).await {
            Err(error) if error.kind == ErrorKind::Unavailable && !self.level.is_local() => {
                self.level = Level::LocalQuorum;
                cluster.catalog_at(keyspace.cloned(), self.level).await?
            }
            result => result?,
        };
        self.found.push(catalog);
        Ok(())
    }
}

impl Manifest {
    /// Each keyspace with a residency rule that a new backup was asked for, and whether the rule permits its location.
    pub fn resident_keyspaces(&self) -> impl Iterator<Item = (&Name, bool)> {
        let included =
            self.keyspaces.iter().filter(|keyspace| keyspace.settings.residency.is_some());
        included
            .map(|keyspace| (&keyspace.definition.name, true))
            .chain(self.excluded.iter().map(|name| (name, false)))
    }

    /// Records how far a scan at the default level has got. The catalogs of a follower keep the level of its feeds.
    pub(super) fn set_uncovered(&mut self, uncovered: BTreeSet<Name>) {
        if uncovered.is_empty() {
            self.level = Level::EachQuorum.to_string();
        }
        self.warnings.extend(uncovered.iter().map(|dc| format!(
            "the backup fell back to QUORUM, and may lack writes at LOCAL_QUORUM in datacenter `{dc}`"
        )));
        self.uncovered = uncovered;
    }

    fn add_keyspaces(&mut self, catalog: Catalog) {
        for KeyspaceReport { definition, grants, .. } in catalog.keyspaces {
            let name = &definition.name;
            if RestoreMarker::in_grants(grants.as_ref()).is_some() {
                match definition.id {
                    DEFAULT_KEYSPACE_ID => {
                        self.add_missing(name.clone(), "its restore is not finished".to_owned())
                    }
                    _ => self.warnings.push(format!(
                        "keyspace `{name}` was left out, because its restore is not finished"
                    )),
                }
                continue;
            }
            if catalog.hides_grants {
                self.warnings.push(format!("this certificate may not see the grants of keyspace `{name}`; after a restore into another cluster it is closed to all clients"));
            }
            self.keyspaces.push(KeyspaceBackup {
                definition,
                grants,
                database: None,
                settings: Default::default(),
                version_max: None,
                point: None,
                is_torn: false,
                linked: Vec::new(),
                borrowed_from: None,
                segments: Vec::new(),
            });
        }
    }

    /// Earlier releases show only the warning.
    fn add_missing(&mut self, name: Name, reason: String) {
        self.warnings.push(format!("the backup lacks keyspace `{name}`: {reason}"));
        self.make_partial().missing.push(MissingKeyspace { name, reason });
    }

    fn make_partial(&mut self) -> &mut PartialBackup {
        self.partial.get_or_insert_with(|| PartialBackup {
            requested: self.selection.clone(),
            missing: Vec::new(),
        })
    }
}
