//! Coordination of replication factor changes: the first live voter, which also coordinates moves, proposes each keyspace's next
//! step.

use std::collections::BTreeSet;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{ClusterVersion, Edit};
use atoll_protocol::wire::{KeyspaceProgress, MoveReply, MoveRequest};

use crate::cluster::net::variant;
use crate::cluster::state::View;
use crate::control::rebalance::Moves;
use crate::control::rebalance::mover::{JOINT_AWAY_MAX, POLL_INTERVAL};
use crate::runtime::workers::{Next, Report, Worker};

/// The worker that proposes the steps of factor changes to the voters.
pub(in crate::control::rebalance) struct FactorDecider {
    moves: Moves,
    /// The epoch of the latest joint phase, and when this node first saw it.
    seen: Option<(Epoch, MonoTime)>,
}

impl FactorDecider {
    pub(in crate::control::rebalance) fn new(moves: Moves) -> Self {
        Self { moves, seen: None }
    }

    /// Returns the steps that are possible now. All keyspaces that are ready enter the joint phase together.
    async fn next_steps(
        &mut self,
        view: &View,
        reported: &VecMap<NodeIndex, KeyspaceProgress>,
    ) -> Vec<Edit> {
        let topology = &view.topology;
        let walked = topology.clone();
        let inspect = move || {
            let has_joint = walked.moves().any(|(_, next)| next.joint().is_some());
            (has_joint, walked.moves().any(|(place, _)| walked.replaces_lost(place)))
        };
        let (has_joint_moves, replaces_lost) =
            self.moves.inner.deps.env.walk(topology.moves().len(), inspect).await;
        let deps = &self.moves.inner.deps;
        let needed = |keyspace: KeyspaceId| needed_nodes(view, keyspace, |node| deps.lives(node));
        let is_whole = |keyspace: KeyspaceId| needed(keyspace).iter().all(|node| deps.lives(*node));
        // Reports are sorted by keyspace.
        let all = |keyspace: KeyspaceId, has: &dyn Fn(&KeyspaceProgress) -> bool| {
            needed(keyspace).iter().all(|node| reported.get(node).is_some_and(has))
        };
        let joint = topology.factor_changes().filter_map(|(id, next)| Some((id, next.joint?)));
        let joint: Vec<_> = joint.collect();
        if let Some(&(_, since)) = joint.first() {
            let now = deps.env.mono();
            let seen = self.seen.filter(|(epoch, _)| *epoch == since).map_or(now, |(_, at)| at);
            self.seen = Some((since, seen));
            let step = |(keyspace, since)| {
                // Roll back while a lost node is being replaced. It may be one of the future replicas, and its successor must
                // copy from the current replicas before they drop their data.
                if replaces_lost {
                    return Some(Edit::TakeBackKeyspace(keyspace, since));
                }
                if all(keyspace, &|progress| {
                    progress.complete.binary_search(&(keyspace, since)).is_ok()
                }) {
                    return Some(Edit::SettleKeyspace(keyspace, since));
                }
                let is_late = now.since(seen) >= JOINT_AWAY_MAX && !is_whole(keyspace);
                is_late.then_some(Edit::TakeBackKeyspace(keyspace, since))
            };
            return joint.into_iter().filter_map(step).collect();
        }
        // Joint partition moves must finish first, because a request counts quorums in at most two replica sets.
        if topology.is_paused() || replaces_lost || has_joint_moves {
            return Vec::new();
        }
        let most = if topology.cluster_version() >= ClusterVersion::V6 { usize::MAX } else { 1 };
        let changing = topology.factor_changes().map(|(id, _)| id);
        changing
            .filter(|id| {
                all(*id, &|progress| progress.left.binary_search(&(*id, 0)).is_ok())
                    && is_whole(*id)
            })
            .take(most)
            .map(Edit::JoinKeyspace)
            .collect()
    }
}

/// The nodes whose reports the change of `keyspace` waits for. A node that is down is left out if its datacenter has neither
/// current nor future replicas: it has nothing to copy or hand over, and the replicas reject its outdated requests.
fn needed_nodes(
    view: &View,
    keyspace: KeyspaceId,
    lives: impl Fn(NodeIndex) -> bool,
) -> Vec<NodeIndex> {
    let topology = &view.topology;
    // All partitions of a keyspace have their replicas in the same datacenters.
    let dcs: Option<BTreeSet<DcIndex>> = view.keyspaces.by_id(keyspace).map(|definition| {
        let current = view.replicas(definition, Partition(0)).nodes;
        let next = view.next_replicas(definition, Partition(0));
        current.into_iter().chain(next).map(|(_, dc)| dc).collect()
    });
    let is_involved = |node: NodeIndex| {
        dcs.as_ref().zip(topology.node(node)).is_none_or(|(dcs, node)| dcs.contains(&node.dc))
    };
    let holders = topology.holders().filter(|node| !topology.is_lost(*node));
    holders.filter(|node| is_involved(*node) || lives(*node)).collect()
}

impl Worker for FactorDecider {
    async fn step(&mut self, report: &Report) -> Next {
        let view = self.moves.inner.deps.cluster.view();
        let topology = view.topology.clone();
        let count = topology.factor_changes().count();
        report.pending(count as u64);
        if count == 0 || !self.moves.inner.deps.is_first_live_voter(&topology) {
            return Next::Wait(POLL_INTERVAL);
        }
        let read = variant!(MoveReply::KeyspaceProgress(progress) => progress);
        let request = MoveRequest::KeyspaceProgress;
        let asked = topology.holders().filter(|node| !topology.is_lost(*node));
        let reported =
            self.moves.ask_all(asked.into_iter().collect::<Vec<_>>(), &request, read).await;
        let steps = self.next_steps(&view, &reported).await;
        if let Err(error) = self.moves.decide(&topology, steps).await {
            report.error(format!("the next step of a keyspace is not decided: {error}"));
        }
        Next::Wait(POLL_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::keyspace::DEFAULT_KEYSPACE_ID;

    use super::*;
    use crate::deps::tests::first_of;
    use crate::healing::data_dir::tests::change;

    #[tokio::test]
    async fn a_dead_node_is_needed_only_in_a_datacenter_with_current_or_future_replicas() {
        let folder = tempfile::tempdir().unwrap();
        let deps = first_of(&folder, include_str!("../../../../../../topology/two-dcs.toml"));
        let keyspace: KeyspaceId = DEFAULT_KEYSPACE_ID;
        let needed = || needed_nodes(&deps.cluster.view(), keyspace, |_| false).len();
        for (eu, us, expected) in [(3, 0, 6), (2, 0, 3), (2, 1, 6)] {
            let factors = vec![("eu".parse().unwrap(), eu), ("us".parse().unwrap(), us)];
            change(&deps, Edit::Replicate { keyspace, factors });
            assert_eq!(needed(), expected, "copying to eu={eu}, us={us}");
            change(&deps, Edit::JoinKeyspace(keyspace));
            assert_eq!(needed(), expected, "joint with eu={eu}, us={us}");
            change(&deps, Edit::SettleKeyspace(keyspace, deps.cluster.view().topology.epoch()));
        }
    }
}
