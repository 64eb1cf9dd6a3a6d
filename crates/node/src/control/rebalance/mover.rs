//! Move coordination: the first live voter proposes the next step of each moving partition (make it joint, settle it, or roll
//! back).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{DcPartition, Edit, Topology};
use atoll_protocol::wire::{MoveProgress, MoveReply, MoveRequest};

use super::Moves;
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

/// How often the topology is checked for moves. Their progress is polled more often.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of joint partitions. Their requests involve an extra replica, and are more exposed to a node failure.
const JOINT_MAX: usize = 256;

/// How long a partition may stay joint if an owner is down. It is then rolled back, so that requests need only its old owners.
pub(super) const JOINT_AWAY_MAX: Duration = Duration::from_secs(5);

/// The worker that proposes the steps of moves to the voters.
pub(super) struct Mover {
    moves: Moves,
    planner: StepPlanner,
}

/// Chooses the next steps.
#[derive(Default)]
pub(super) struct StepPlanner {
    /// When this node first saw each joint partition.
    seen: BTreeMap<(DcPartition, Epoch), MonoTime>,
}

impl Mover {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, planner: StepPlanner::default() }
    }
}

impl StepPlanner {
    /// The steps that are possible `now`, given the progress reported by the new owners. A step waits for an owner that
    /// `is_missing`.
    pub(super) fn next_steps(
        &mut self,
        topology: &Topology,
        reported: &BTreeMap<NodeIndex, MoveProgress>,
        is_missing: impl Fn(NodeIndex, DcPartition) -> bool,
        now: MonoTime,
    ) -> Vec<Edit> {
        let (mut join, mut settle, mut take_back) = (Vec::new(), Vec::new(), Vec::new());
        let mut joint_now = BTreeSet::new();
        for (place, next) in topology.moves() {
            let newcomers = topology.newcomers(place);
            let all = |has: &dyn Fn(&MoveProgress) -> bool| {
                newcomers.iter().all(|node| reported.get(node).is_some_and(has))
            };
            let mut owners = topology.owners_of(place).into_iter();
            let is_whole = owners.all(|node| topology.is_lost(node) || !is_missing(node, place));
            match next.joint() {
                None if is_whole && all(&|of| of.copied.contains(&place.1)) => join.push(place),
                None => {}
                Some(since) if all(&|of| of.complete.contains(&(place.1, since))) => {
                    settle.push((place, since));
                }
                Some(since) => {
                    joint_now.insert((place, since));
                    let seen = *self.seen.entry((place, since)).or_insert(now);
                    if !is_whole && now.since(seen) >= JOINT_AWAY_MAX {
                        take_back.push((place, since));
                    }
                }
            }
        }
        self.seen.retain(|of, _| joint_now.contains(of));
        if topology.is_paused() {
            join.clear();
        }
        join.truncate(JOINT_MAX.saturating_sub(joint_now.len()));
        let mut edits = Vec::new();
        if !settle.is_empty() {
            edits.push(Edit::Settle(settle));
        }
        if !take_back.is_empty() && !seeded_bug(Mutant::JointNeverTakenBack) {
            edits.push(Edit::TakeBack(take_back));
        }
        if !join.is_empty() {
            edits.push(Edit::Join(join));
        }
        edits
    }
}

/// Whether the move of `place` needs `node`, as a new owner or as a replica of some keyspace. The topology also lists owners for
/// unused replication factors, and these may include a node that has never started.
pub(super) fn is_needed(view: &View, node: NodeIndex, place: DcPartition) -> bool {
    let replicas = view.keyspaces.iter().flat_map(|of| view.replicas(of, place.1).nodes);
    replicas.map(|(replica, _)| replica).chain(view.topology.newcomers(place)).any(|of| of == node)
        || seeded_bug(Mutant::UnusedOwnerAwaited)
}

impl Worker for Mover {
    async fn step(&mut self, report: &Report) -> Next {
        let view = self.moves.inner.deps.cluster.view();
        let topology = view.topology.clone();
        report.pending(topology.moves().len() as u64);
        if topology.moves().len() == 0 || !self.moves.inner.deps.is_first_live_voter(&topology) {
            return Next::Wait(POLL_INTERVAL);
        }
        let newcomers: BTreeSet<NodeIndex> =
            topology.moves().flat_map(|(place, _)| topology.newcomers(place)).collect();
        let read = |reply| match reply {
            MoveReply::Progress(progress) => Some(progress),
            _ => None,
        };
        let reported = self.moves.ask_all(newcomers, &MoveRequest::Progress, read).await;
        let is_missing =
            |node, place| !self.moves.inner.deps.lives(node) && is_needed(&view, node, place);
        let now = self.moves.inner.deps.env.mono();
        let edits = self.planner.next_steps(&topology, &reported, is_missing, now);
        if let Err(error) = self.moves.decide(edits).await {
            report.error(format!("the next step of a move is not decided: {error}"));
            return Next::Wait(POLL_INTERVAL);
        }
        // At the end of a change, each wait delays its completion.
        let is_copied = |(place, _): (DcPartition, _)| {
            topology
                .newcomers(place)
                .iter()
                .all(|node| reported.get(node).is_some_and(|of| of.copied.contains(&place.1)))
        };
        Next::Wait(POLL_INTERVAL / if topology.moves().all(is_copied) { 10 } else { 4 })
    }
}
