//! Reads and explains the pipeline mode of a database, which is a setting of its keyspace.

use std::collections::BTreeMap;

use atoll_client::admin::{KeyspaceId, KeyspaceSettings};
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

/// What `mode` guarantees, and what it costs.
pub(super) fn explain(kind: Kind, mode: Pipelines) -> &'static str {
    match (mode, kind) {
        (Pipelines::Ordered, Kind::Serial) => {
            "ordered pipelines: a connection's commands take effect in order, as in Redis; the commands of a pipeline share their round trips between regions"
        }
        (Pipelines::Ordered, _) => {
            "ordered pipelines outside a serial database: a connection's commands run in order, and each write adds its round trips within the region; other regions may see another order"
        }
        _ => {
            "concurrent pipelines: commands for different keys share their round trips, but can overtake each other; never pipeline a lock with the data that it protects"
        }
    }
}
