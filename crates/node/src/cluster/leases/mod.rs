//! The leases of local reads (`protocol::local_reads`): this node as a grantor (`granting.rs`) and as a holder (`holding.rs`).
//!
//! A lease is between two nodes, and covers all partitions that its holder holds in the topology epoch of the lease. The coordinator
//! marks keys, answers gets, and waits for the holders that replicas name.
//!
//! Invariant: a node sends nothing for leases unless a keyspace has or had local reads, and renewals end with the gets (I89).

mod holding;
mod granting;

use std::sync::Arc;

use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::methods::LocalReads;
use parking_lot::RwLock;

use super::net::Peers;
use super::state::Cluster;
use crate::runtime::env::Env;
use crate::runtime::sharded::Sharded;
use crate::runtime::tasks::Tasks;
use crate::telemetry::conditions::Conditions;

use granting::Granting;
pub(crate) use granting::{Exclude, Renew, Stop};
pub(crate) use holding::{Answerer, Forget, Marking};
use holding::{Holding, Shard};

/// The leases that this node has granted and those that it holds, with its marks.
pub struct Leases {
    env: Env,
    tasks: Tasks,
    conditions: Conditions,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    granting: RwLock<Granting>,
    holding: RwLock<Holding>,
    /// The marks, by the hashes of their keys.
    shards: Sharded<Shard>,
}

impl Leases {
    /// The state of a process that has just started.
    pub(crate) fn new(
        env: &Env,
        tasks: &Tasks,
        conditions: &Conditions,
        cluster: &Arc<Cluster>,
        peers: &Arc<Peers>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            tasks: tasks.clone(),
            conditions: conditions.clone(),
            cluster: cluster.clone(),
            peers: peers.clone(),
            granting: RwLock::new(Granting::new(env.mono())),
            holding: RwLock::default(),
            shards: Sharded::new(env.sizing()),
        })
    }

    /// This node's part in each keyspace with local reads. Cost: looks up the replicas of all their partitions.
    pub fn report(&self) -> Vec<LocalReads> {
        let (view, now, own) = (self.cluster.view(), self.env.mono(), self.cluster.own());
        let grantors: VecSet<_> = self.holding.read().held.grantors(now).collect();
        let excluded: VecSet<_> =
            view.topology.node_indices().filter(|node| self.refuses(*node)).collect();
        let names = |nodes: &VecSet<NodeIndex>, among: &VecSet<NodeIndex>| {
            let nodes = nodes.iter().filter(|node| among.contains(*node));
            nodes.filter_map(|node| view.node_name(*node).cloned()).collect()
        };
        let mut reports = Vec::new();
        for keyspace in view.in_use.iter().filter(|its| view.topology.has_local_reads(its.id)) {
            let mut report = LocalReads::new(keyspace.name.clone());
            let (mut its_grantors, mut its_holders) = (VecSet::new(), VecSet::new());
            for partition in view.topology.partitions().iter() {
                let replicas = view.replicas(keyspace, partition);
                if replicas.holders().any(|(holder, _)| holder == own) {
                    report.partitions += 1;
                    its_grantors.extend(replicas.nodes.iter().map(|(node, _)| *node));
                }
                if replicas.is_complete(own) {
                    its_holders.extend(replicas.holders().map(|(holder, _)| holder));
                }
            }
            report.leases_from = names(&grantors, &its_grantors);
            report.left_out = names(&excluded, &its_holders);
            for shard in self.shards.each() {
                let (local, quorum) = shard.gets.get(&keyspace.id).copied().unwrap_or_default();
                report.local_gets += local;
                report.quorum_gets += quorum;
            }
            reports.push(report);
        }
        reports
    }
}
