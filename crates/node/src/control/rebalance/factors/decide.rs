//! Coordination of replication factor changes: the first live voter, which also coordinates moves, proposes each keyspace's next
//! step.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{KeyspaceProgress, MoveReply, MoveRequest};

use crate::control::rebalance::Moves;
use crate::control::rebalance::mover::{JOINT_AWAY_MAX, POLL_INTERVAL};
use crate::runtime::workers::{Next, Report, Worker};

/// The worker that proposes the steps of factor changes to the voters.
pub(in crate::control::rebalance) struct FactorDecider {
    moves: Moves,
    /// When this node first saw each keyspace in its joint phase, in which quorums include both old and new replicas.
    seen: BTreeMap<(KeyspaceId, Epoch), MonoTime>,
}

impl FactorDecider {
    pub(in crate::control::rebalance) fn new(moves: Moves) -> Self {
        Self { moves, seen: BTreeMap::new() }
    }

    /// The step that can be taken now. One keyspace is joint at a time.
    async fn next_step(
        &mut self,
        topology: &Arc<Topology>,
        reported: &BTreeMap<NodeIndex, KeyspaceProgress>,
    ) -> Option<Edit> {
        let walked = topology.clone();
        let inspect = move || {
            let has_joint = walked.moves().any(|(_, next)| next.joint().is_some());
            (has_joint, walked.moves().any(|(place, _)| walked.replaces_lost(place)))
        };
        let (has_joint_moves, replaces_lost) =
            self.moves.inner.deps.env.walk(topology.moves().len(), inspect).await;
        let holders: Vec<NodeIndex> =
            topology.holders().filter(|node| !topology.is_lost(*node)).collect();
        let is_whole = holders.iter().all(|node| self.moves.inner.deps.lives(*node));
        let all = |has: &dyn Fn(&KeyspaceProgress) -> bool| {
            holders.iter().all(|node| reported.get(node).is_some_and(has))
        };
        let joint = topology.factor_changes().find_map(|(id, next)| Some((id, next.joint?)));
        // Roll back while a lost node is being replaced. It may be one of the future replicas, and its successor must copy from
        // the current replicas before they drop their data.
        if let Some((keyspace, since)) = joint {
            if replaces_lost {
                return Some(Edit::TakeBackKeyspace(keyspace, since));
            }
            if all(&|of| of.complete.contains(&(keyspace, since))) {
                return Some(Edit::SettleKeyspace(keyspace, since));
            }
            let now = self.moves.inner.deps.env.mono();
            self.seen.retain(|of, _| *of == (keyspace, since));
            let seen = *self.seen.entry((keyspace, since)).or_insert(now);
            let is_late = !is_whole && now.since(seen) >= JOINT_AWAY_MAX;
            return is_late.then_some(Edit::TakeBackKeyspace(keyspace, since));
        }
        // Joint partition moves must finish first, because a request counts quorums in at most two replica sets.
        if !is_whole || topology.is_paused() || replaces_lost || has_joint_moves {
            return None;
        }
        let mut changing = topology.factor_changes().map(|(id, _)| id);
        changing.find(|id| all(&|of| of.left.contains(&(*id, 0)))).map(Edit::JoinKeyspace)
    }
}

impl Worker for FactorDecider {
    async fn step(&mut self, report: &Report) -> Next {
        let topology = self.moves.inner.deps.cluster.view().topology.clone();
        let count = topology.factor_changes().count();
        report.pending(count as u64);
        if count == 0 || !self.moves.inner.deps.is_first_live_voter(&topology) {
            return Next::Wait(POLL_INTERVAL);
        }
        let read = |reply| match reply {
            MoveReply::KeyspaceProgress(progress) => Some(progress),
            _ => None,
        };
        let request = MoveRequest::KeyspaceProgress;
        let reported = self.moves.ask_all(topology.holders(), &request, read).await;
        let edit = self.next_step(&topology, &reported).await;
        if let Err(error) = self.moves.decide(&topology, edit.into_iter().collect()).await {
            report.error(format!("the next step of a keyspace is not decided: {error}"));
        }
        Next::Wait(POLL_INTERVAL)
    }
}
