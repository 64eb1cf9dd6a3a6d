//! The full status of all nodes, fetched through the SDK.

use std::collections::BTreeMap;

use atoll_client::{Client, Condition, Error, ErrorKind, Name, NodeReport, NodeState, Topology};
use atoll_node::cluster::net::CallError;
use atoll_protocol::wire::methods::{GetReplication, ReplicationLink};

use super::reachability::DETECTION_MAX;
use super::{Connections, Liveness, NodeHealth};

/// What the nodes report about themselves.
#[derive(Default)]
pub struct Answers {
    /// The status of each node.
    pub statuses: Vec<NodeReport>,
    /// Conditions by node.
    pub conditions: BTreeMap<Name, Vec<Condition>>,
    /// The commit of each node's build, where known.
    pub commits: BTreeMap<Name, String>,
    /// Each node's replication to other datacenters. Older releases do not report it.
    pub replication: BTreeMap<Name, Vec<ReplicationLink>>,
}

impl Answers {
    /// Asks one node, which queries all others.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        let request = GetReplication::default();
        let (statuses, conditions, builds, replication) = tokio::join!(
            client.status(),
            client.conditions(),
            client.builds(),
            client.call(&request)
        );
        let statuses = statuses?;
        let conditions =
            optional(conditions)?.into_iter().filter_map(|of| Some((of.node, of.told.ok()?)));
        let replication =
            optional(replication)?.into_iter().filter_map(|of| Some((of.node, of.result.ok()?)));
        // The health of the cluster does not depend on builds.
        let commits =
            builds.into_iter().flatten().filter_map(|(node, build)| Some((node, build.commit?)));
        Ok(Self {
            statuses,
            commits: commits.collect(),
            conditions: conditions.collect(),
            replication: replication.collect(),
        })
    }

    /// The state of each member of `topology`. One without a status counts as down.
    pub fn nodes(&self, topology: &Topology) -> Vec<NodeHealth> {
        let member = |index| {
            let mut node = NodeHealth::down(topology, &topology.node(index)?.name)?;
            node.conditions = self.conditions.get(&node.name).cloned().unwrap_or_default();
            node.replication = self.replication.get(&node.name).cloned();
            match self.state_of(&node.name) {
                Some(NodeState::Up(status)) => {
                    let missing = status.peers.iter().filter(|peer| peer.rtt.is_none());
                    let missing = missing.map(|peer| peer.node.clone()).collect();
                    node.liveness = Liveness::Up;
                    node.version = Some(status.version.clone());
                    node.commit = self.commits.get(&node.name).cloned();
                    node.connections = Some(Connections::Missing(missing));
                }
                // The released report has no state for this. A peer that is marked down has another reason.
                Some(NodeState::Down { silent_for: None, reason })
                    if *reason == CallError::Deadline.to_string() =>
                {
                    node.liveness = Liveness::Silent;
                }
                Some(NodeState::Down { silent_for, .. }) => {
                    node.silent_for = *silent_for;
                    node.heard_by = self.witness(&node.name).cloned();
                }
                None => {}
            }
            Some(node)
        };
        topology.node_indices().filter_map(member).collect()
    }

    /// A node that still hears `node` although another one does not. If all heard it, it has failed since they answered.
    fn witness(&self, node: &Name) -> Option<&Name> {
        let mut views = self.statuses.iter().filter_map(|report| {
            let NodeState::Up(status) = &report.state else { return None };
            let path = status.peers.iter().find(|peer| peer.node == *node)?.path;
            Some(path.filter(|path| path.silent_for < DETECTION_MAX / 2).map(|_| &report.node))
        });
        let witness = views.clone().flatten().next()?;
        views.any(|view| view.is_none()).then_some(witness)
    }

    pub(crate) fn state_of(&self, node: &Name) -> Option<&NodeState> {
        self.statuses.iter().find(|status| status.node == *node).map(|status| &status.state)
    }

    /// Takes from `other` the nodes that are up there, but down here.
    pub(crate) fn merge(&mut self, mut other: Self) {
        let is_up = |status: &NodeReport| matches!(status.state, NodeState::Up(_));
        for status in other.statuses.into_iter().filter(is_up) {
            if let Some(own) =
                self.statuses.iter_mut().find(|own| own.node == status.node && !is_up(own))
            {
                self.conditions.extend(other.conditions.remove_entry(&status.node));
                self.commits.extend(other.commits.remove_entry(&status.node));
                self.replication.extend(other.replication.remove_entry(&status.node));
                *own = status;
            }
        }
    }
}

/// Treats a report that an older release does not support as empty.
pub(crate) fn optional<T>(reports: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    match reports {
        Err(error) if error.kind() == ErrorKind::Invalid => Ok(Vec::new()),
        reports => reports,
    }
}
