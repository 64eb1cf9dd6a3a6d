//! A set of changes with its plan and the topology that the plan is based on.

use atoll_client::{Change, Client, Topology, TopologyEdit};
use atoll_protocol::ids::{Epoch, Name};
use schemars::JsonSchema;
use serde::Serialize;

use super::changes::{ChangeSet, edits};
use super::{Plan, compute};
use crate::{Error, operator};

/// A plan, and the epoch that it was made for.
#[derive(Serialize, JsonSchema)]
pub struct Proposal {
    epoch: u64,
    /// The estimated effect.
    #[serde(flatten)]
    pub plan: Plan,
    #[serde(skip)]
    base: Topology,
    #[serde(skip)]
    edits: Vec<TopologyEdit>,
    #[serde(skip)]
    remove: Vec<Name>,
}

impl Proposal {
    /// Plans `changes` for the current topology.
    pub async fn new(client: &Client, changes: &ChangeSet) -> Result<Self, Error> {
        let base = client.topology().await.map_err(Error::Change)?;
        let edits = edits(client, changes).await?;
        let plan = compute(client, base.clone(), edits.clone()).await.map_err(Error::Change)?;
        Ok(Self { epoch: base.epoch().0, plan, base, edits, remove: changes.remove.clone() })
    }

    /// The name of the cluster.
    pub fn cluster(&self) -> &Name {
        self.base.cluster()
    }

    /// The epoch of the plan.
    pub fn epoch(&self) -> Epoch {
        self.base.epoch()
    }

    /// Applies the changes. Nodes that are to be removed are only drained.
    pub async fn apply(&self, client: &Client) -> Result<Topology, Error> {
        self.plan.refuse_full_disks().map_err(Error::Change)?;
        let change = Change::Edits(self.edits.clone());
        Ok(operator::send(client, &change).await.map_err(Error::Change)?.1)
    }

    /// Starts the removals of an applied plan, which the cluster then completes. Returns the resulting topology, if there are any.
    pub async fn start_removals(&self, client: &Client) -> Result<Option<Topology>, Error> {
        let mut topology = None;
        for node in &self.remove {
            let started = operator::send(client, &operator::removal_of(node)).await;
            topology = Some(started.map_err(Error::Unfinished)?.1);
        }
        Ok(topology)
    }
}
