//! A set of changes with its plan and the topology that the plan is based on.

use std::time::Duration;

use atoll_client::admin::{Change, Rejection, RejectionReason, Topology, TopologyEdit};
use atoll_client::{Client, Error as ClientError};
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::wire::methods::CheckEdits;
use schemars::JsonSchema;
use serde::Serialize;

use super::changes::{ChangeSet, edits};
use super::rows::target_factors;
use super::{Plan, compute};
use crate::{Error, operator};

/// Retries while moves advance the epoch. Each takes two round trips.
const RETRIES_MAX: u32 = 50;

/// The wait for a node that has not yet received the latest epoch.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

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
    next: Topology,
    #[serde(skip)]
    edits: Vec<TopologyEdit>,
    #[serde(skip)]
    remove: Vec<Name>,
}

impl Proposal {
    /// Plans `changes` for the current topology. Fails if they could not be applied.
    pub async fn new(client: &Client, changes: &ChangeSet) -> Result<Self, Error> {
        let base = client.topology().await.map_err(Error::Change)?;
        let edits = edits(client, changes).await?;
        let (plan, next) =
            compute(client, base.clone(), edits.clone()).await.map_err(Error::Change)?;
        match client.call(&CheckEdits::new(edits.clone())).await {
            // A node of release 0.1.4 checks a change only when it is applied.
            Err(error) if !error.is_not_understood() => return Err(Error::Change(error)),
            _ => {}
        }
        plan.refuse_full_disks().map_err(Error::Change)?;
        Ok(Self { epoch: base.epoch().0, plan, base, next, edits, remove: changes.remove.clone() })
    }

    /// The name of the cluster.
    pub fn cluster(&self) -> &Name {
        self.base.cluster()
    }

    /// Applies the changes only if the topology is at `epoch`. Nodes that are to be removed are only drained.
    pub async fn apply_at(&self, client: &Client, epoch: Epoch) -> Result<Topology, Error> {
        let applied = client.change_at(epoch, Change::Edits(self.edits.clone())).await;
        applied.map(|(_, topology)| topology).map_err(|error| match error {
            ClientError::Rejected(Rejection { reason: RejectionReason::StalePlan, .. }) => {
                Error::StalePlan(error)
            }
            _ => Error::Change(error),
        })
    }

    /// Applies the changes at the plan's epoch. Every step of a running move also advances the epoch, so it retries at a later one as
    /// long as no other change has altered the nodes, weights or replication factors.
    pub async fn apply(&self, client: &Client) -> Result<Topology, Error> {
        let mut epoch = self.base.epoch();
        for _ in 0..RETRIES_MAX {
            let stale = match self.apply_at(client, epoch).await {
                Err(stale @ Error::StalePlan(_)) => stale,
                result => return result,
            };
            let (view, current) =
                tokio::try_join!(client.cluster(), client.topology()).map_err(Error::Read)?;
            // It equals `next` if an attempt succeeded unnoticed. Repeating the edits is safe.
            let is_expected = [&self.base, &self.next]
                .iter()
                .any(|known| has_same_layout(known, &current, &view.keyspaces));
            if current.epoch() <= epoch {
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            } else if is_expected {
                epoch = current.epoch();
            } else {
                return Err(stale);
            }
        }
        self.apply_at(client, epoch).await
    }

    /// Starts the removals of an applied plan, which the cluster then completes. Returns the resulting topology, if there are any.
    pub async fn start_removals(&self, client: &Client) -> Result<Option<Topology>, Error> {
        let mut topology = None;
        for node in &self.remove {
            let started = client.change(operator::removal_of(node)).await;
            topology = Some(started.map_err(Error::Unfinished)?.1);
        }
        Ok(topology)
    }
}

/// Whether both have the same datacenters, nodes, weights and target replication factors.
fn has_same_layout(one: &Topology, other: &Topology, keyspaces: &KeyspaceMap) -> bool {
    one.dcs() == other.dcs()
        && one.nodes() == other.nodes()
        && keyspaces
            .iter()
            .all(|keyspace| target_factors(keyspace, one) == target_factors(keyspace, other))
}
