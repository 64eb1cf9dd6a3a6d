//! The keyspace that a restore writes to: whether it may be used, its temporary name, and its settings.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::change::{Change, RestoreMarker, RestoreStep, RestoredKeyspace};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_KEYSPACE_ID, DEFAULT_KEYSPACE_NAME, Keyspace};
use atoll_protocol::limits::NAME_BYTES_MAX;
use atoll_protocol::scan::Segment;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::{Database, DatabaseEdit, KeyspaceSettings, Right};
use atoll_protocol::wire::methods::{AlterKeyspace, CreateIndex, CreateKeyspace};
use atoll_protocol::wire::{
    Call, Catalog, Failure, KeyspaceReport, KeyspaceRequest, RecordDetail, Request, to_json,
};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::placement::describe;
use super::{Job, OnExisting};
use crate::cluster::SendError;
use crate::error::{Error, ErrorKind};
use crate::format::KeyspaceBackup;
use crate::reader::Reader;

/// The fix when a keyspace in use is of another kind than the saved one.
pub(super) const RESTORE_ELSEWHERE: &str =
    "restore it under a new name with --as NAME, without --only-missing";

/// A keyspace of the backup, and where it goes.
pub(super) struct Target<'a> {
    pub(super) backup: &'a KeyspaceBackup,
    /// The name that it gets in the end.
    pub(super) name: Name,
    /// The keyspace in the cluster, under its temporary name.
    pub(super) keyspace: Keyspace,
    /// Its grants when this run began.
    pub(super) grants: Option<BTreeMap<Name, Right>>,
}

impl Job<'_> {
    /// Gives `target` its Redis database number, which serves no client before it is published. Returns why not, if it had one.
    pub(super) async fn number(&self, target: &Target<'_>) -> Result<Option<String>, Error> {
        let Some(database) = target.backup.database else { return Ok(None) };
        let (name, number) = (&target.name, database.number);
        let change = Change::Database(DatabaseEdit::Set(Database {
            keyspace: target.keyspace.id,
            ..database
        }));
        let reason = if *name == target.backup.definition.name {
            match self.cluster.send(Request::Change(change), Bytes::new()).await {
                Err(SendError::Failed(Failure::Invalid(refusal))) => refusal.to_string(),
                result => return Ok(result.map(|_| None)?),
            }
        } else {
            "it is restored under another name".to_owned()
        };
        Ok(Some(format!(
            "keyspace `{name}` did not get Redis database number {number} ({reason}); to serve it: atoll redis create NUMBER {name} --across-keys {} --if-absent {} --pipelines {}",
            database.modes.across_keys.name(),
            database.modes.if_absent.name(),
            target.backup.settings.pipelines.unwrap_or_default().name()
        )))
    }

    /// Gives `target` its extended settings. Returns a warning if the cluster refuses them.
    pub(super) async fn restore_settings(
        &self,
        target: &Target<'_>,
    ) -> Result<Option<String>, Error> {
        let mut settings = target.backup.settings.clone();
        // These were set before the first write.
        settings.residency = None;
        settings.version_floor = None;
        settings.data_types = None;
        settings.indexes = None;
        self.alter(target, &settings).await
    }

    /// Creates the saved indexes, so that the nodes index the keys as they arrive. Returns a warning for each that is refused.
    pub(super) async fn create_indexes(&self, target: &Target<'_>) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        for (index, definition) in target.backup.settings.index_definitions() {
            let create =
                CreateIndex::new(target.keyspace.name.clone(), index.clone(), definition.clone());
            match self.cluster.call(&create).await {
                Err(SendError::Failed(Failure::Invalid(reason))) => warnings.push(format!(
                    "keyspace `{}` did not get the index `{index}` ({reason}); create it with `atoll index create`: {}",
                    target.name,
                    to_json(definition)
                )),
                created => _ = created?,
            }
        }
        Ok(warnings)
    }

    async fn lacks_data_types(&self, target: &Target<'_>) -> Result<bool, Error> {
        Ok(target.backup.settings.is_merged()
            && !self
                .cluster
                .settings()
                .await?
                .get(&target.keyspace.id)
                .is_some_and(KeyspaceSettings::is_merged))
    }

    /// Fails with `fix` if the saved keyspace is merged and `target` is not.
    pub(super) async fn check_data_types(
        &self,
        target: &Target<'_>,
        fix: &str,
    ) -> Result<(), Error> {
        let name = &target.keyspace.name;
        if !self.lacks_data_types(target).await? {
            return Ok(());
        }
        Err(Error::invalid(
            format!("the saved keyspace is of the kind merged, but keyspace `{name}` is not"),
            fix,
        ))
    }

    /// Drops an unused temporary keyspace whose creation was interrupted before it got its data types. Returns whether it has.
    pub(super) async fn discard_without_data_types(
        &self,
        target: &Target<'_>,
    ) -> Result<bool, Error> {
        if target.is_resumed(self.marker) || !self.lacks_data_types(target).await? {
            return Ok(false);
        }
        self.discard(&target.keyspace).await?;
        Ok(true)
    }

    /// Drops the temporary keyspaces of other restores to the name that `target` has taken. Returns a warning for each that stays.
    pub(super) async fn discard_superseded(
        &self,
        target: &Target<'_>,
        catalog: &Catalog,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for KeyspaceReport { definition, grants, .. } in &catalog.keyspaces {
            let is_temporary = RestoreMarker::in_grants(grants.as_ref())
                .is_some_and(|marker| temporary_name(&target.name, marker) == definition.name);
            if is_temporary
                && definition.id != target.keyspace.id
                && let Err(error) = self.discard(definition).await
            {
                warnings.push(format!(
                    "keyspace `{}` of an interrupted restore was not dropped ({error}); {}",
                    definition.name,
                    how_to_discard(definition)
                ));
            }
        }
        warnings
    }

    async fn discard(&self, keyspace: &Keyspace) -> Result<(), Error> {
        let drop = Change::DropKeyspace { keyspace: keyspace.name.clone(), keep: Duration::ZERO };
        self.cluster.send(Request::Change(drop), Bytes::new()).await?;
        Ok(())
    }

    /// Makes the versions of a serial `target` exceed the saved ones. Without a saved bound, the backup's date is the best estimate.
    pub(super) async fn raise_versions(
        &self,
        target: &Target<'_>,
    ) -> Result<Option<String>, Error> {
        let mut settings = KeyspaceSettings::default();
        if target.keyspace.id.is_serial() {
            let saved = target.backup.version_max.unwrap_or(self.manifest.finished.as_micros());
            settings.version_floor = target.backup.settings.version_floor.max(Some(saved));
        }
        let warning = self.alter(target, &settings).await?;
        Ok(warning.map(|warning| {
            format!("{warning}. Until then, its fencing numbers depend on the clocks")
        }))
    }

    async fn alter(
        &self,
        target: &Target<'_>,
        settings: &KeyspaceSettings,
    ) -> Result<Option<String>, Error> {
        if settings.is_empty() {
            return Ok(None);
        }
        let alter = AlterKeyspace::new(target.keyspace.name.clone(), settings.clone());
        match self.cluster.call(&alter).await {
            Err(SendError::Failed(Failure::Invalid(reason))) => Ok(Some(format!(
                "keyspace `{0}` did not get the settings {1} ({reason}); finalize the upgrade, and set them with `atoll keyspace alter {0}`",
                target.name,
                to_json(settings)
            ))),
            result => Ok(result.map(|_| None)?),
        }
    }

    /// The keyspace in use that gets the missing keys of `backup`.
    pub(super) fn live_target<'a>(
        &self,
        backup: &'a KeyspaceBackup,
        catalog: &Catalog,
    ) -> Result<Target<'a>, Error> {
        let source = &backup.definition;
        let name = self.final_name(backup);
        let found = find(catalog, &name)
            .filter(|found| RestoreMarker::in_grants(found.grants.as_ref()).is_none());
        let Some(KeyspaceReport { definition: keyspace, grants, .. }) = found.cloned() else {
            return Err(Error::invalid(
                format!("the cluster has no keyspace `{name}` in use"),
                "restore it without --only-missing",
            ));
        };
        if (keyspace.conflict, keyspace.id.is_serial()) != (source.conflict, source.id.is_serial())
        {
            return Err(Error::invalid(
                format!("keyspace `{name}` has another conflict mode than the saved one"),
                RESTORE_ELSEWHERE,
            ));
        }
        self.check_placement(backup, &keyspace, catalog)?;
        Ok(Target { backup, name, keyspace, grants })
    }

    /// Checks that the final name is free, or is that of an empty `default`. Returns false if the keyspace is skipped.
    pub(super) async fn admit(
        &self,
        backup: &KeyspaceBackup,
        catalog: &Catalog,
    ) -> Result<bool, Error> {
        const SKIP: &str = "or restore the other keyspaces and the passwords with --skip-existing";
        let skips = self.options.on_existing == OnExisting::Skip;
        let (source, name) = (&backup.definition, self.final_name(backup));
        let Some(KeyspaceReport { definition: existing, grants, .. }) = find(catalog, &name) else {
            return self.factors(backup, catalog).map(|_| true);
        };
        let refuse = |reason: &str| {
            Error::invalid(
                format!("keyspace `{name}` {reason}; nothing was restored"),
                format!("restore it under another name: --keyspace {} --as NAME", source.name),
            )
        };
        let in_use = |reason| {
            refuse(reason).and_fix(SKIP).and_fix(format!(
                "or add only its missing keys: --keyspace {} --only-missing",
                source.name
            ))
        };
        if existing.id != DEFAULT_KEYSPACE_ID {
            if skips {
                return Ok(false);
            }
            return Err(in_use("already exists").and_fix(format!(
                "or drop it first: atoll keyspace drop {name} --confirm {name}"
            )));
        }
        if source.conflict != Conflict::Siblings || source.id.grouping() != Ok(Grouping::WholeKey) {
            return Err(refuse("cannot have the conflict mode or the key groups of the backup"));
        }
        if backup.settings.is_merged() {
            return Err(refuse("cannot have the kind merged of the backup"));
        }
        match RestoreMarker::in_grants(grants.as_ref()) {
            Some(marker) if marker == self.marker => return Ok(true),
            Some(_) => {
                let resume = "to resume that one, repeat its command with the same options and --backup ID or --at TIME";
                return Err(refuse("has another unfinished restore")
                    .and_fix(resume)
                    .and_fix(how_to_discard(existing)));
            }
            None => {}
        }
        if !self.has_values(existing).await? {
            if self.has_keys(backup) {
                self.check_placement(backup, existing, catalog)?;
            }
            return Ok(true);
        }
        // Skipping loses nothing then.
        let was_unused = !self.has_keys(backup)
            && backup.grants.as_ref().is_none_or(BTreeMap::is_empty)
            && backup.database.is_none();
        if skips || (was_unused && self.options.is_whole()) {
            return Ok(false);
        }
        Err(in_use("is not empty"))
    }

    /// Closes the target to clients. If one has written to it since the check, it gets its settings back.
    pub(super) async fn close(&self, target: &Target<'_>) -> Result<(), Error> {
        let (marker, Keyspace { id, name, ttl, record_bytes_max, .. }) =
            (self.marker, target.keyspace.clone());
        self.decide(RestoreStep::Begin { marker, id, name: name.clone() }).await?;
        if id != DEFAULT_KEYSPACE_ID
            || target.is_resumed(marker)
            || !self.has_values(&target.keyspace).await?
        {
            return Ok(());
        }
        let keyspaces = vec![RestoredKeyspace {
            id,
            name,
            ttl,
            record_bytes_max,
            grants: target.grants.clone(),
        }];
        self.decide(RestoreStep::Publish { marker, keyspaces, passwords: Vec::new() }).await?;
        Err(Error::invalid(
            "a client has just written to keyspace `default`; nothing was restored",
            "restore it under another name: --keyspace default --as NAME",
        ))
    }

    async fn has_values(&self, keyspace: &Keyspace) -> Result<bool, Error> {
        let mut pages = self.reader(keyspace).pages(Segment::default(), RecordDetail::Values);
        while let Some(page) = pages.next().await? {
            if page.iter().flat_map(|record| &record.values).any(|value| value.is_live(self.now)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds or creates the keyspace to write to.
    pub(super) async fn create_target<'a>(
        &self,
        backup: &'a KeyspaceBackup,
        catalog: &Catalog,
    ) -> Result<Target<'a>, Error> {
        let name = self.final_name(backup);
        let temporary = temporary_name(&name, self.marker);
        if let Some(existing) = find(catalog, &temporary) {
            return Ok(Target {
                backup,
                name,
                keyspace: existing.definition.clone(),
                grants: existing.grants.clone(),
            });
        }
        let source = &backup.definition;
        let grouping = source.id.grouping().map_err(|_| {
            Error::invalid(
                format!("keyspace `{}` is of a kind that this release does not know", source.name),
                "upgrade atoll",
            )
        })?;
        let request = KeyspaceRequest {
            name: temporary.clone(),
            replication_factor: self.factors(backup, catalog)?,
            conflict: source.conflict,
            ttl: source.ttl,
            record_bytes_max: Some(source.record_bytes_max),
        };
        let rule = self.rule(backup, catalog)?;
        let create = if backup.settings.is_merged() || rule.is_some() {
            let mut create = CreateKeyspace::from(request);
            create.grouping = grouping;
            create.serial = source.id.is_serial();
            create.settings.data_types = backup.settings.is_merged().then_some(true);
            create.settings.residency = rule;
            Request::Call(Call::new(&create))
        } else if source.id.is_serial() {
            Request::CreateSerialKeyspace(request, grouping)
        } else {
            Request::CreateGroupedKeyspace(request, grouping)
        };
        // A retry finds the name taken, so the catalog decides whether this has worked.
        let created = self.cluster.send(create, Bytes::new()).await;
        let Some(found) = find(&self.cluster.catalog(None).await?, &temporary).cloned() else {
            created?;
            return Err(Error::new(
                ErrorKind::Unavailable,
                format!("keyspace `{temporary}` has not reached the other nodes"),
                "repeat the command",
            ));
        };
        Ok(Target { backup, name, keyspace: found.definition, grants: found.grants })
    }

    pub(super) fn reader<'a>(&'a self, keyspace: &'a Keyspace) -> Reader<'a> {
        Reader::new(self.cluster, keyspace, &self.limiter)
    }

    pub(super) fn final_name(&self, backup: &KeyspaceBackup) -> Name {
        self.options.rename.as_ref().unwrap_or(&backup.definition.name).clone()
    }
}

impl Target<'_> {
    /// Whether an earlier run of this restore may have written to it.
    pub(super) fn is_resumed(&self, marker: RestoreMarker) -> bool {
        RestoreMarker::in_grants(self.grants.as_ref()) == Some(marker)
    }

    /// A warning, if the replication factors are not the saved ones.
    pub(super) fn changed_factors(&self) -> Option<String> {
        let [saved, now] = [&self.backup.definition, &self.keyspace]
            .map(|keyspace| describe(&keyspace.replication_factor));
        (saved != now).then(|| {
            format!(
                "keyspace `{}` has the replication factors {now}; in the backup it had {saved}",
                self.name
            )
        })
    }
}

/// The commands that undo an unfinished restore into `keyspace`.
pub(super) fn how_to_discard(keyspace: &Keyspace) -> String {
    match keyspace.id {
        DEFAULT_KEYSPACE_ID => "to discard it: atoll delete -k default --prefix '' --yes && atoll keyspace open default; then set its grants, TTL and size limit again".to_owned(),
        _ => format!("to discard it: atoll keyspace drop {0} --confirm {0}", keyspace.name),
    }
}

fn find<'a>(catalog: &'a Catalog, name: &Name) -> Option<&'a KeyspaceReport> {
    catalog.keyspaces.iter().find(|keyspace| keyspace.definition.name == *name)
}

/// `NAME.restoring-XXXXXXXX`. The digits also depend on the name, because a long one is cut.
fn temporary_name(name: &Name, marker: RestoreMarker) -> Name {
    let text = name.as_str();
    if text == DEFAULT_KEYSPACE_NAME {
        return name.clone();
    }
    let suffix =
        format!(".restoring-{:08x}", xxh3_64_with_seed(text.as_bytes(), marker.0.into()) >> 32);
    let stem = text.get(..NAME_BYTES_MAX - suffix.len()).unwrap_or(text);
    Name::new(&format!("{stem}{suffix}")).expect("a legal name with a legal suffix")
}
