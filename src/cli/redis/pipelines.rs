//! Reads, sets and explains the pipeline mode of a database, which is a setting of its keyspace.

use std::collections::BTreeMap;

use atoll_client::admin::{AlterKeyspace, KeyspaceId, KeyspaceSettings};
use atoll_client::{Client, KeyspaceDefinition};
use atoll_protocol::topology::Pipelines;
use atoll_protocol::types::Kind;

use crate::cli::exit::Error;
use crate::cli::keyspace::kind;

/// The modes of the keyspaces that a client may use.
pub(super) struct PipelineModes(BTreeMap<KeyspaceId, KeyspaceSettings>);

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
) -> Result<(), Error> {
    let mut settings = KeyspaceSettings::default();
    settings.pipelines = Some(mode);
    let params = AlterKeyspace::new(keyspace.name.clone(), settings);
    client.alter_keyspace(&params).await.map(drop).map_err(Error::change)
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
