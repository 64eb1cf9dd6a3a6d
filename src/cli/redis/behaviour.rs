//! Reads and explains what a database takes from its keyspace: the kind, the pipeline mode, and where reads are answered.

use std::collections::BTreeMap;

use atoll_client::admin::{KeyspaceId, KeyspaceSettings, Pipelines, Reads};
use atoll_client::{Client, KeyspaceDefinition};
use atoll_protocol::types::Kind;

use crate::cli::exit::Error;
use crate::cli::keyspace::kind;

const LOCAL_READS: &str = "local reads: a region answers repeated reads of a key itself; writes wait for every region that reads, and clocks must run within 2% of the true rate";

/// The settings of the keyspaces that a client may use.
pub(super) struct Behaviours(BTreeMap<KeyspaceId, KeyspaceSettings>);

/// What a database takes from its keyspace.
#[derive(Clone, Copy)]
pub(super) struct Behaviour {
    pub(super) kind: Kind,
    pub(super) pipelines: Pipelines,
    /// `None` unless the database is serial.
    pub(super) reads: Option<Reads>,
}

impl Behaviours {
    pub(super) async fn read(client: &Client) -> Result<Self, Error> {
        client.keyspace_settings().await.map(Self).map_err(Error::read)
    }

    pub(super) fn of(&self, keyspace: &KeyspaceDefinition) -> Behaviour {
        let (kind, settings) = (kind::of(keyspace, &self.0), self.0.get(&keyspace.id));
        let reads = settings.and_then(|settings| settings.reads).unwrap_or_default();
        Behaviour {
            kind,
            pipelines: settings.and_then(|settings| settings.pipelines).unwrap_or_default(),
            reads: (kind == Kind::Serial).then_some(reads),
        }
    }
}

impl Behaviour {
    /// What the modes guarantee, and what they cost.
    pub(super) fn explain(self) -> impl Iterator<Item = &'static str> {
        let pipelines = match (self.pipelines, self.kind) {
            (Pipelines::Ordered, Kind::Serial) => {
                "ordered pipelines: a connection's commands take effect in order, as in Redis; the commands of a pipeline share their round trips between regions"
            }
            (Pipelines::Ordered, _) => {
                "ordered pipelines outside a serial database: a connection's commands run in order, and each write adds its round trips within the region; other regions may see another order"
            }
            _ => {
                "concurrent pipelines: commands for different keys share their round trips, but can overtake each other; never pipeline a lock with the data that it protects"
            }
        };
        std::iter::once(pipelines).chain((self.reads == Some(Reads::Local)).then_some(LOCAL_READS))
    }
}
