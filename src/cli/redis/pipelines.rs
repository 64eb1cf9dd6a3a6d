//! Reads, sets and explains the pipeline mode of a database, which is a setting of its keyspace.

use std::collections::BTreeMap;

use atoll_client::admin::{AlterKeyspace, KeyspaceSettings};
use atoll_client::{Client, KeyspaceDefinition, KeyspaceId};
use atoll_protocol::topology::Pipelines;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{Failure, Invalid};

use crate::cli::exit::Error;
use crate::cli::keyspace::kind;

/// The modes of the keyspaces that a client may use.
pub(super) struct PipelineModes(BTreeMap<KeyspaceId, KeyspaceSettings>);

/// The result of [`set`].
pub(super) enum Outcome {
    Set,
    /// Some node lacks the setting, so the mode is concurrent. It has the cluster's reason.
    Unsupported(String),
}

impl PipelineModes {
    pub(super) async fn read(client: &Client) -> Result<Self, Error> {
        client.keyspace_settings().await.map(Self).map_err(Error::read)
    }

    /// The kind of a database on `keyspace`, which also depends on a setting.
    pub(super) fn kind(&self, keyspace: &KeyspaceDefinition) -> Kind {
        kind::of(keyspace, &self.0)
    }

    pub(super) fn of(&self, keyspace: &KeyspaceDefinition) -> Pipelines {
        self.0.get(&keyspace.id).and_then(|settings| settings.pipelines).unwrap_or_default()
    }
}

pub(super) async fn set(
    client: &Client,
    keyspace: &KeyspaceDefinition,
    mode: Pipelines,
) -> Result<Outcome, Error> {
    let mut settings = KeyspaceSettings::default();
    settings.pipelines = Some(mode);
    let Err(error) =
        client.alter_keyspace(&AlterKeyspace::new(keyspace.name.clone(), settings)).await
    else {
        return Ok(Outcome::Set);
    };
    let is_unknown_setting = matches!(
        error.failure(),
        Some(Failure::Invalid(Invalid::Keyspace { detail })) if detail.contains("has no keyspace setting")
    );
    if is_unknown_setting || error.is_not_understood() {
        return Ok(Outcome::Unsupported("the node that answered runs an older release".to_owned()));
    }
    match error.failure() {
        Some(Failure::Invalid(Invalid::Message { detail })) => {
            Ok(Outcome::Unsupported(detail.clone()))
        }
        _ => Err(Error::change(error)),
    }
}

/// What `mode` guarantees, and what it costs.
pub(super) fn explain(kind: Kind, mode: Pipelines) -> &'static str {
    match (mode, kind) {
        (Pipelines::Ordered, Kind::Serial) => {
            "ordered pipelines: a connection's commands take effect in order, as in Redis; across regions, each further key of a pipeline adds its own round trips"
        }
        (Pipelines::Ordered, _) => {
            "ordered pipelines outside a serial database: a connection's commands run in order, with round trips within the region for each key; other regions may see another order"
        }
        _ => {
            "concurrent pipelines: commands for different keys share their round trips, but can overtake each other; never pipeline a lock with the data that it protects"
        }
    }
}
