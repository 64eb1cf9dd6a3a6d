//! Who gets access to restored data.
//!
//! Invariant: in the cluster that a backup came from, a restore revives no grant, and no password unless it is asked to.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::change::{RestoreMarker, RestoredKeyspace};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::topology::{Right, StoredPassword};
use atoll_protocol::wire::{Catalog, KeyspaceReport};

use super::Job;
use super::target::Target;
use crate::error::{Error, ErrorKind};
use crate::format::{KeyspaceBackup, Manifest};
use crate::history::{History, fingerprint};
use crate::mutants::{Mutant, seeded_bug};

/// `None` is open to all clients.
type Grants = Option<BTreeMap<Name, Right>>;

/// The cluster of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// The one that the backup came from.
    Origin,
    Other,
}

impl Job<'_> {
    pub(super) async fn destination(&self, catalog: &Catalog) -> Result<Destination, Error> {
        if catalog.cluster != self.manifest.cluster || seeded_bug(Mutant::RestoreRevivesAccess) {
            return Ok(Destination::Other);
        }
        let directories = self.cluster.identity().await?.directories;
        let present =
            fingerprint(directories, catalog.keyspaces.iter().map(|report| &report.definition));
        let is_present = |backup: &Manifest| !backup.fingerprint().is_disjoint(&present);
        if is_present(self.manifest) {
            return Ok(Destination::Origin);
        }
        // If all machines were replaced since, only later backups show that the cluster is the same.
        let history = match History::read(self.repository, |_| true).await {
            // Another backup may have a newer format.
            Err(error) if error.kind != ErrorKind::Store => History::default(),
            history => history?,
        };
        let mut backups = history.backups.iter().map(|backup| &backup.manifest);
        let is_origin =
            backups.any(|backup| is_present(backup) && backup.is_of_cluster_of(self.manifest));
        Ok(if is_origin { Destination::Origin } else { Destination::Other })
    }

    /// The passwords to restore. Warns of clients that are left without one.
    pub(super) fn passwords(
        &self,
        destination: Destination,
        catalog: &Catalog,
        warnings: &mut Vec<String>,
    ) -> Vec<StoredPassword> {
        let Self { options, manifest, .. } = self;
        if options.skips_passwords {
            return Vec::new();
        }
        if options.adds_passwords || (options.is_whole() && destination == Destination::Other) {
            if !manifest.requested().is_empty() {
                warnings.push(
                    "this backup has no passwords, because it is not one of all keyspaces"
                        .to_owned(),
                );
            }
            return manifest.passwords.clone();
        }
        let lacking: BTreeSet<&str> = manifest
            .passwords
            .iter()
            .filter(|saved| catalog.passwords.iter().all(|current| current.name != saved.name))
            .map(|saved| saved.name.as_str())
            .collect();
        let repeat = "repeat the command with --skip-existing --passwords";
        match destination {
            _ if lacking.is_empty() => {}
            Destination::Origin => warnings.push(format!(
                "the passwords of {} stay revoked; to make them valid again, {repeat}",
                lacking.into_iter().collect::<Vec<_>>().join(", ")
            )),
            Destination::Other => {
                warnings.push(format!("passwords were not restored; to add them, {repeat}"));
            }
        }
        Vec::new()
    }

    /// The final state of `targets`. It reads the present grants last, because a restore can take hours.
    pub(super) async fn published(
        &self,
        targets: &[Target<'_>],
        destination: Destination,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<RestoredKeyspace>, Error> {
        let mut present = self.cluster.catalog(None).await?.keyspaces;
        // The restore has closed `default`, which may be the saved keyspace itself.
        present.retain(|report| {
            targets.iter().all(|target| target.keyspace.id != report.definition.id)
        });
        if destination == Destination::Origin {
            present.extend(self.cluster.dropped_keyspaces().await?);
            present.extend(targets.iter().map(|target| KeyspaceReport {
                definition: target.keyspace.clone(),
                grants: target.grants.clone(),
                dropped_until: None,
            }));
        }
        let publish = |target: &Target<'_>| {
            let (saved, name) = (target.backup, &target.name);
            let grants = grants(saved, &present, destination);
            warnings.extend(withheld(name, saved, grants.as_ref()));
            let Keyspace { ttl, record_bytes_max, .. } = saved.definition;
            RestoredKeyspace {
                id: target.keyspace.id,
                name: name.clone(),
                ttl,
                record_bytes_max,
                grants,
            }
        };
        Ok(targets.iter().map(publish).collect())
    }
}

/// The grants of a copy of the keyspace `saved`.
///
/// A keyspace that now has its name may be an earlier restore of it, on which grants were revoked. So that one limits them too.
fn grants(saved: &KeyspaceBackup, present: &[KeyspaceReport], destination: Destination) -> Grants {
    let closed = || Some(BTreeMap::new());
    let of = |report: &KeyspaceReport| match RestoreMarker::in_grants(report.grants.as_ref()) {
        Some(_) => closed(),
        None => report.grants.clone(),
    };
    let own = match destination {
        Destination::Origin => present
            .iter()
            .find(|report| report.definition.id == saved.definition.id)
            .map_or_else(closed, of),
        Destination::Other => saved.grants.clone(),
    };
    let namesake = present
        .iter()
        .filter(|report| report.definition.name == saved.definition.name)
        .max_by_key(|report| (report.dropped_until.is_none(), report.definition.created));
    match (own, namesake.and_then(of)) {
        (Some(own), Some(limit)) => {
            let lower = |(client, right): (Name, Right)| {
                limit.get(&client).map(|most| (client, right.min(*most)))
            };
            Some(own.into_iter().filter_map(lower).collect())
        }
        (own, limit) => own.or(limit),
    }
}

/// A warning with the commands that give `keyspace` what it lacks of the `saved` grants.
fn withheld(
    keyspace: &Name,
    saved: &KeyspaceBackup,
    given: Option<&BTreeMap<Name, Right>>,
) -> Option<String> {
    let given = given?;
    let commands: Vec<String> = match &saved.grants {
        None => vec![format!("atoll keyspace open {keyspace}")],
        Some(saved) => saved
            .iter()
            .filter(|(client, right)| given.get(*client) < Some(*right))
            .map(|(client, right)| {
                format!("atoll keyspace grant {keyspace} {client} {}", right.as_str())
            })
            .collect(),
    };
    (!commands.is_empty()).then(|| format!(
        "keyspace `{keyspace}` was restored with less access than in the backup, because this cluster no longer grants that access. \
         To grant it again, run: {}",
        commands.join("; ")
    ))
}
