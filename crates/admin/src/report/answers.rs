//! The full status of all nodes, fetched through the SDK.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::admin::{Condition, NodeReport, NodeState, Topology};
use atoll_client::{Client, Error, Name};
use atoll_protocol::report::NO_REPLY;
use atoll_protocol::wire::large::is_large;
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
    /// Each node's replication to other datacenters.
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
        let (mut statuses, conditions) = (statuses?, conditions?);
        // A node whose conditions are late may serve nothing, so it counts as silent.
        let reason = NO_REPLY.to_owned();
        let late = conditions.iter().filter(|report| report.told.as_ref().err() == Some(&reason));
        let late = BTreeSet::from_iter(late.map(|report| report.node.clone()));
        for status in &mut statuses {
            if matches!(status.state, NodeState::Up(_)) && late.contains(&status.node) {
                status.state = NodeState::Down { silent_for: None, reason: reason.clone() };
            }
        }
        let conditions =
            conditions.into_iter().filter_map(|report| Some((report.node, report.told.ok()?)));
        let replication =
            replication?.into_iter().filter_map(|reply| Some((reply.node, reply.result.ok()?)));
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
        let (states, witnesses) = (self.states(), self.witnesses());
        let member = |index| {
            let mut node = NodeHealth::down(topology, &topology.node(index)?.name)?;
            node.conditions = self.conditions.get(&node.name).cloned().unwrap_or_default();
            node.replication = self.replication.get(&node.name).cloned();
            match states.get(&node.name).copied() {
                Some(NodeState::Up(status)) => {
                    let missing = status.peers.iter().filter(|peer| peer.rtt.is_none());
                    let missing = missing.map(|peer| peer.node.clone()).collect();
                    node.liveness = Liveness::Up;
                    node.version = Some(status.version.clone());
                    node.commit = self.commits.get(&node.name).cloned();
                    node.connections = Some(Connections::Missing(missing));
                }
                // The released report has no state for this. A peer that is marked down has another reason.
                Some(NodeState::Down { silent_for: None, reason }) if reason == NO_REPLY => {
                    node.liveness = Liveness::Silent;
                }
                Some(NodeState::Down { silent_for, .. }) => {
                    node.silent_for = *silent_for;
                    node.heard_by = witnesses.get(&node.name).copied().cloned();
                }
                None => {}
            }
            Some(node)
        };
        topology.node_indices().filter_map(member).collect()
    }

    /// For each node, one that still hears it although another one does not. If all heard it, it has failed since they answered.
    fn witnesses(&self) -> BTreeMap<&Name, &Name> {
        let (mut witnesses, mut unheard) = (BTreeMap::new(), BTreeSet::new());
        for report in &self.statuses {
            let NodeState::Up(status) = &report.state else { continue };
            for peer in &status.peers {
                if peer.path.is_some_and(|path| path.silent_for < DETECTION_MAX / 2) {
                    witnesses.entry(&peer.node).or_insert(&report.node);
                } else {
                    unheard.insert(&peer.node);
                }
            }
        }
        witnesses.retain(|node, _| unheard.contains(node));
        witnesses
    }

    pub(crate) fn states(&self) -> BTreeMap<&Name, &NodeState> {
        self.statuses.iter().map(|status| (&status.node, &status.state)).collect()
    }

    /// Takes from `other` the nodes that are up there, but down here.
    pub(crate) fn merge(&mut self, mut other: Self) {
        let is_up = |status: &NodeReport| matches!(status.state, NodeState::Up(_));
        // A large cluster sums up the replication of each datacenter, so all of it must come from one answer.
        if is_large(self.statuses.len()) {
            let mut gains = BTreeMap::<&Name, i32>::new();
            for NodeReport { node, dc, .. } in &self.statuses {
                let [ours, theirs] = [&self.replication, &other.replication]
                    .map(|links| i32::from(links.contains_key(node)));
                *gains.entry(dc).or_default() += theirs - ours;
            }
            for status in self.statuses.iter().filter(|status| gains.get(&status.dc) > Some(&0)) {
                self.replication.remove(&status.node);
                self.replication.extend(other.replication.remove_entry(&status.node));
            }
            other.replication.clear();
        }
        let up = other.statuses.into_iter().filter(is_up);
        let mut up = BTreeMap::from_iter(up.map(|status| (status.node.clone(), status)));
        for own in self.statuses.iter_mut().filter(|own| !is_up(own)) {
            if let Some(status) = up.remove(&own.node) {
                self.conditions.extend(other.conditions.remove_entry(&status.node));
                self.commits.extend(other.commits.remove_entry(&status.node));
                self.replication.extend(other.replication.remove_entry(&status.node));
                *own = status;
            }
        }
    }
}
