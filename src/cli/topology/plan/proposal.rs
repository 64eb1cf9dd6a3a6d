//! Plans for changes that arrive as JSON.

use atoll_client::{Change, Client, Name, Topology, TopologyEdit};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{EditArgs, Plan, compute, edits, parse_addition, parse_factor, parse_share};
use crate::cli::exit::Error;
use crate::operator::{self, Incomplete};

/// The options of `atoll topology plan`, in the same syntax.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::cli) struct TopologyChanges {
    /// Datacenters to add.
    add_dc: Vec<String>,
    /// Nodes to add, as `DC/RACK/NODE=HOST:PORT`.
    add: Vec<String>,
    /// Weights, as `NODE=WEIGHT`.
    weigh: Vec<String>,
    /// Nodes to drain and remove.
    remove: Vec<String>,
    /// Replication factors, as `KEYSPACE:DC=N`.
    factor: Vec<String>,
    /// The epoch whose weights to restore.
    revert: Option<u64>,
}

/// Changes with their plan.
#[derive(Serialize)]
pub(in crate::cli) struct Proposal {
    epoch: u64,
    #[serde(flatten)]
    plan: Plan,
    #[serde(skip)]
    edits: Vec<TopologyEdit>,
    #[serde(skip)]
    remove: Vec<Name>,
}

impl Proposal {
    pub(in crate::cli) async fn new(
        client: &Client,
        changes: &TopologyChanges,
    ) -> Result<Self, Error> {
        let name = |text: &str| Name::new(text).map_err(|error| error.to_string());
        let args = EditArgs {
            add_dc: parse_all(&changes.add_dc, name)?,
            add: parse_all(&changes.add, parse_addition)?,
            weigh: parse_all(&changes.weigh, parse_share)?,
            remove: parse_all(&changes.remove, name)?,
            factor: parse_all(&changes.factor, parse_factor)?,
            revert: changes.revert,
        };
        let epoch = client.topology().await.map_err(Error::read)?.epoch().0;
        let edits = edits(client, &args).await?;
        if edits.is_empty() {
            return Err(Error::usage(
                "no change is named",
                "set add, weigh, remove, factor, add_dc or revert",
            ));
        }
        let plan = compute(client, &edits).await.map_err(Error::change)?;
        Ok(Self { epoch, plan, edits, remove: args.remove })
    }

    /// Makes the changes. The cluster then moves the data and completes the removals by itself.
    pub(in crate::cli) async fn apply(self, client: &Client) -> Result<Topology, Incomplete> {
        self.plan.refuse_full_disks().map_err(Incomplete::Failed)?;
        let (_, mut topology) =
            operator::send(client, &Change::Edits(self.edits)).await.map_err(Incomplete::Failed)?;
        for node in &self.remove {
            (_, topology) = operator::send(client, &operator::removal_of(node))
                .await
                .map_err(Incomplete::Unfinished)?;
        }
        Ok(topology)
    }
}

fn parse_all<T>(texts: &[String], parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, Error> {
    texts
        .iter()
        .map(|text| {
            parse(text).map_err(|fix| Error::usage(format!("`{text:.100}` is not valid"), fix))
        })
        .collect()
}
