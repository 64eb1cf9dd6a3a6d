//! Creates Redis databases, for `atoll redis create`, `atoll app create` and `atoll dev env`: first the keyspace, then its
//! settings, and then its number. No client therefore sees a new database in another mode.
//!
//! Invariant: after a failure in between, repeating the command finishes it.

use std::time::Duration;

use atoll_client::admin::{
    AlterKeyspace, Change, CreateKeyspace, Database, DatabaseEdit, DatabaseModes, DatabaseReport,
    KeyspaceReport, KeyspaceSettings,
};
use atoll_client::{Client, Conflict, Error, Invalid, KeyspaceDefinition, Name};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::topology::{Datacenters, Pipelines, Reads};
use atoll_protocol::types::Kind;

/// The mode of a new database of any kind. It is stored, because a keyspace without the setting has concurrent pipelines.
pub(crate) const NEW_PIPELINES: Pipelines = Pipelines::Ordered;

/// The keyspace of a database, if it has to be created.
pub(crate) struct NewKeyspace {
    pub(crate) name: Name,
    pub(crate) kind: Kind,
    pub(crate) factors: Vec<(Name, u8)>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) residency: Option<Datacenters>,
}

/// The keyspace `name`, unless it is missing or dropped.
pub(crate) async fn find(client: &Client, name: &Name) -> Result<Option<KeyspaceReport>, Error> {
    let reports = client.keyspace_reports().await?;
    Ok(reports
        .into_iter()
        .find(|report| report.definition.name == *name && report.dropped_until.is_none()))
}

/// Changes `params` to create a keyspace of this kind.
pub(crate) fn with_kind(mut params: CreateKeyspace, kind: Kind) -> CreateKeyspace {
    match kind {
        Kind::Siblings => params.conflict = Conflict::Siblings,
        Kind::Lww => params.conflict = Conflict::Lww,
        Kind::Merged => params.settings.data_types = Some(true),
        Kind::Serial => params.serial = true,
    }
    params
}

/// Creates the keyspace, unless one of that name exists.
pub(crate) async fn ensure_keyspace(
    client: &Client,
    new: NewKeyspace,
) -> Result<KeyspaceDefinition, Error> {
    let NewKeyspace { name, kind, factors, ttl, residency } = new;
    let mut found = find(client, &name).await?;
    if found.is_none() {
        let mut params = with_kind(CreateKeyspace::new(name.clone()), kind);
        params.replication_factor = factors;
        params.settings.ttl = ttl.map(Some);
        params.settings.record_bytes_max = u32::try_from(RECORD_BYTES_MAX_CEILING).ok();
        params.settings.residency = residency;
        client.create_keyspace(params).await?;
        found = find(client, &name).await?;
    }
    Ok(found.ok_or(Error::Invalid(Invalid::UnknownKeyspace { name }))?.definition)
}

/// Makes `new` a database with the default modes, under the lowest number that is not among the `existing` ones.
pub(crate) async fn create_default(
    client: &Client,
    existing: &[DatabaseReport],
    new: NewKeyspace,
) -> Result<DatabaseReport, Error> {
    let number = (0..u16::MAX)
        .find(|number| existing.iter().all(|report| report.database.number != *number))
        .unwrap_or(u16::MAX);
    let keyspace = ensure_keyspace(client, new).await?;
    set_modes(client, &keyspace, Some(NEW_PIPELINES), None).await?;
    define(client, number, keyspace, DatabaseModes::default()).await
}

/// Sets those modes of the database on `keyspace` that are keyspace settings. `None` keeps one.
pub(crate) async fn set_modes(
    client: &Client,
    keyspace: &KeyspaceDefinition,
    pipelines: Option<Pipelines>,
    reads: Option<Reads>,
) -> Result<(), Error> {
    let mut settings = KeyspaceSettings::default();
    (settings.pipelines, settings.reads) = (pipelines, reads);
    if settings.is_empty() {
        return Ok(());
    }
    let params = AlterKeyspace::new(keyspace.name.clone(), settings);
    client.alter_keyspace(&params).await.map(drop)
}

/// Gives `keyspace` its number and modes.
pub(crate) async fn define(
    client: &Client,
    number: u16,
    keyspace: KeyspaceDefinition,
    modes: DatabaseModes,
) -> Result<DatabaseReport, Error> {
    let database = Database { number, keyspace: keyspace.id, modes };
    client.change(Change::Database(DatabaseEdit::Set(database))).await?;
    Ok(DatabaseReport { database, keyspace })
}
