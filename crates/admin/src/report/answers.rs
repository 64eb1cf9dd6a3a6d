//! The full status of all nodes, fetched through the SDK.

use std::collections::BTreeMap;

use atoll_client::{Client, Condition, Error, ErrorKind, Name, NodeReport, NodeState, Topology};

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
}

impl Answers {
    /// Asks one node, which queries all others.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        let (statuses, conditions, builds) =
            tokio::join!(client.status(), client.conditions(), client.builds());
        let statuses = statuses?;
        let conditions =
            optional(conditions)?.into_iter().filter_map(|of| Some((of.node, of.told.ok()?)));
        // The health of the cluster does not depend on builds.
        let commits =
            builds.into_iter().flatten().filter_map(|(node, build)| Some((node, build.commit?)));
        Ok(Self { statuses, commits: commits.collect(), conditions: conditions.collect() })
    }

    /// The state of each member of `topology`. One without a status counts as down.
    pub fn nodes(&self, topology: &Topology) -> Vec<NodeHealth> {
        let member = |index| {
            let mut node = NodeHealth::down(topology, &topology.node(index)?.name)?;
            node.conditions = self.conditions.get(&node.name).cloned().unwrap_or_default();
            match self.state_of(&node.name) {
                Some(NodeState::Up(status)) => {
                    let missing = status.peers.iter().filter(|peer| peer.rtt.is_none());
                    let missing = missing.map(|peer| peer.node.clone()).collect();
                    node.liveness = Liveness::Up;
                    node.version = Some(status.version.clone());
                    node.commit = self.commits.get(&node.name).cloned();
                    node.connections = Some(Connections::Missing(missing));
                }
                Some(NodeState::Down { silent_for, .. }) => node.silent_for = *silent_for,
                None => {}
            }
            Some(node)
        };
        topology.node_indices().filter_map(member).collect()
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
