//! Creates Redis databases, for `atoll redis create` and `atoll dev env`: first the keyspace, and then its number.
//!
//! Invariant: after a failure in between, repeating the command finishes it.

use std::time::Duration;

use atoll_client::admin::{
    Change, CreateKeyspace, Database, DatabaseEdit, DatabaseModes, DatabaseReport, KeyspaceReport,
};
use atoll_client::{Client, Conflict, Error, Invalid, KeyspaceDefinition, Name};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::topology::Datacenters;
use atoll_protocol::types::Kind;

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
