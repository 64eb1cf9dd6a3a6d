//! Checks that a node is ready, and confirms the trees that were repaired with it.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use serde::{Deserialize, Serialize};

use super::Syncs;
use crate::cluster::net::PeerMethod;
use crate::deps::Deps;
use crate::store::replica::Replica;

/// A peer-only call that checks whether a node is ready.
#[derive(Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(super) planned: Epoch,
    /// The trees that were just repaired with the receiver. It must confirm that they are durable and have not been handed over.
    pub(super) repaired: Option<(PlacementGroup, Vec<Partition>)>,
}

/// The answer of a node that serves reads.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ready {
    pub(super) run: u64,
    /// The replying node's `View::sets_digest`, by which the caller checks that both nodes have the same keyspaces.
    pub(super) keyspaces: u64,
    /// The repaired partitions that are durable, and have not been handed over.
    pub(super) confirmed: Vec<Partition>,
}

impl PeerMethod for Probe {
    const NAME: &'static str = "repair.sync_probe";
    type Reply = Result<Ready, String>;
}

impl Syncs {
    /// Probes `node`, which may be this one.
    pub(super) async fn probe(
        &self,
        node: NodeIndex,
        probe: &Probe,
        deadline: MonoTime,
    ) -> Result<Ready, String> {
        if node == self.deps.cluster.own() {
            self.answer_probe(probe).await
        } else {
            self.call_peer(node, probe, deadline).await
        }
    }

    pub(crate) async fn answer_probe(&self, probe: &Probe) -> Result<Ready, String> {
        let Deps { env, cluster, replica, .. } = &self.deps;
        let mut confirmed: Vec<Partition> = Vec::new();
        if let Some((group, partitions)) = &probe.repaired {
            let replica: Replica = replica.clone();
            env.blocking(move || replica.sync()).await.map_err(|error| error.to_string())?;
            let view = cluster.view();
            let mut keyspaces: Vec<KeyspaceId> = view.keyspaces_of(*group);
            keyspaces.retain(|id| !view.topology.is_erased(*id));
            confirmed.extend(partitions.iter().filter(|partition| {
                keyspaces.iter().all(|id| cluster.admits(*id, **partition, probe.planned))
            }));
        }
        let run = self.initiator.local.salt ^ replica.incarnation().0;
        match replica.standing() {
            ServingState::Serving => {
                Ok(Ready { run, keyspaces: cluster.view().sets_digest(), confirmed })
            }
            ServingState::Filling => Err("it is rebuilding its data directory".to_owned()),
            ServingState::Undecided | ServingState::Unconfirmed => {
                Err("it is verifying its data directory".to_owned())
            }
        }
    }
}
