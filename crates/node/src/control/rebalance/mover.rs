//! Move coordination: the first live voter proposes the next step of each moving partition (include both owners in quorums,
//! complete the move, or roll it back).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{DcPartition, Edit, Topology};
use atoll_protocol::wire::{MoveProgress, MoveReply, MoveRequest};

use super::Moves;
use super::readiness::Readiness;
use crate::cluster::net::variant;
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

/// How often the topology is checked for moves. Their progress is polled more often.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The lower bound of [`joint_limit`], the number of partitions that may be joint at once. They are limited because their
/// requests involve an extra replica, and are more exposed to a node failure.
const JOINT_LIMIT_MIN: usize = 256;
/// The upper bound on the number of partitions that may be joint at once. With this many, a topology vote takes about 50 kB.
const JOINT_LIMIT_MAX: usize = 4_096;

/// The minimum time between the mover's topology changes, per node of the cluster. Every node fetches and syncs each new
/// topology, so this limits the cluster to 250 fetches per second.
const PAUSE_PER_NODE: Duration = Duration::from_millis(4);

/// The minimum time between the mover's topology changes, per pending move. Every poll and every change visits all moves, which
/// takes a few microseconds each.
const PAUSE_PER_MOVE: Duration = Duration::from_micros(10);

/// How long a partition may stay joint if an owner is down. It is then rolled back, so that requests need only its old owners.
pub(super) const JOINT_AWAY_MAX: Duration = Duration::from_secs(5);

/// The worker that proposes the steps of moves to the voters.
pub(super) struct Mover {
    moves: Moves,
    observations: Observations,
}

/// What the mover remembers between polls.
#[derive(Default)]
struct Observations {
    planner: StepPlanner,
    readiness: Readiness,
}

/// Chooses the next step of each moving partition.
#[derive(Default)]
pub(super) struct StepPlanner {
    /// When this node first saw each joint partition.
    seen: BTreeMap<(DcPartition, Epoch), MonoTime>,
}

impl Mover {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, observations: Observations::default() }
    }
}

impl StepPlanner {
    /// The steps that are possible `now`, given the progress reported by the new owners. A step waits for an owner that
    /// `is_missing`.
    pub(super) fn next_steps(
        &mut self,
        topology: &Topology,
        reported: &VecMap<NodeIndex, MoveProgress>,
        is_missing: impl Fn(NodeIndex, DcPartition) -> bool,
        now: MonoTime,
    ) -> Vec<Edit> {
        let (mut join, mut settle, mut take_back) = (Vec::new(), Vec::new(), Vec::new());
        let (mut copied, mut complete) = (BTreeSet::new(), BTreeSet::new());
        for (&node, progress) in reported {
            copied.extend(progress.copied.iter().map(|partition| (node, *partition)));
            complete.extend(progress.complete.iter().map(|partition| (node, *partition)));
        }
        let mut joint_now = BTreeSet::new();
        for (place, next) in topology.moves() {
            let newcomers = topology.newcomers(place);
            let is_copied = newcomers.iter().all(|node| copied.contains(&(*node, place.1)));
            let is_complete =
                |since| newcomers.iter().all(|node| complete.contains(&(*node, (place.1, since))));
            let mut owners = topology.owners_of(place).into_iter();
            let is_whole = owners.all(|node| topology.is_lost(node) || !is_missing(node, place));
            match next.joint() {
                None if is_whole && is_copied => join.push(place),
                None => {}
                Some(since) if is_complete(since) => {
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
        self.seen.retain(|place, _| joint_now.contains(place));
        if topology.is_paused() {
            join.clear();
        }
        join.truncate(joint_limit(topology).saturating_sub(joint_now.len()));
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

/// How many partitions may be joint at once: an eighth of all partitions, so that a rebalance with more partitions does not need
/// more epochs.
fn joint_limit(topology: &Topology) -> usize {
    (topology.partitions().count() as usize / 8).clamp(JOINT_LIMIT_MIN, JOINT_LIMIT_MAX)
}

/// The shortest time between two epochs of the mover. All steps that become possible meanwhile share the next one.
fn epoch_interval(topology: &Topology) -> Duration {
    let times = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    (PAUSE_PER_NODE * times(topology.node_indices().count()))
        .max(PAUSE_PER_MOVE * times(topology.moves().len()))
}

impl Observations {
    /// Returns the topology edits that advance the moves, and how long to wait before polling again.
    fn plan(
        &mut self,
        deps: &Deps,
        view: &View,
        mut reported: VecMap<NodeIndex, MoveProgress>,
        stood_in: VecMap<NodeIndex, MoveProgress>,
    ) -> (Vec<Edit>, Duration) {
        let Self { planner, readiness } = self;
        let (topology, now) = (&view.topology, deps.env.mono());
        readiness.observe(view, deps.env.thresholds(), |node| deps.lives(node), now);
        for (&newcomer, progress) in reported.iter_mut() {
            let mut peers = topology
                .node_indices()
                .filter(|node| *node != newcomer && *node != deps.cluster.own());
            let hears = |peer| !deps.peers.is_cut_off_from(peer, newcomer, now);
            if !progress.copied.is_empty() && !readiness.is_reached(newcomer, || peers.all(hears)) {
                progress.copied.clear();
            }
        }
        reported.extend(stood_in);
        let copies: usize =
            topology.moves().map(|(place, _)| topology.newcomers(place).len()).sum();
        let is_missing = |node, place| readiness.is_missing(view, node, place);
        let edits = planner.next_steps(topology, &reported, is_missing, now);
        // Poll faster once everything is copied, because from then on each pause delays the end of the change.
        let is_copied =
            reported.values().map(|progress| progress.copied.len()).sum::<usize>() >= copies;
        (edits, epoch_interval(topology).max(POLL_INTERVAL / if is_copied { 10 } else { 4 }))
    }
}

impl Worker for Mover {
    async fn step(&mut self, report: &Report) -> Next {
        let deps = &self.moves.inner.deps;
        let topology = deps.cluster.view().topology.clone();
        let count = topology.moves().len();
        let observations = std::mem::take(&mut self.observations);
        report.pending(count as u64);
        if count == 0 || !deps.is_first_live_voter(&topology) {
            return Next::Wait(POLL_INTERVAL);
        }
        let epoch = topology.epoch();
        let find = move || {
            let newcomers = topology.moves().flat_map(|(place, _)| topology.newcomers(place));
            (
                BTreeSet::from_iter(newcomers),
                observations.readiness.empty_moves(&topology),
                observations,
            )
        };
        let (mut newcomers, empty, mut observations) = deps.env.walk(count, find).await;
        newcomers.retain(|node| deps.lives(*node));
        let read = variant!(MoveReply::Progress(progress) => progress);
        let reported = self.moves.ask_all(newcomers, &MoveRequest::Progress, read).await;
        let stood_in = self.moves.stand_in(&empty, epoch).await;
        let moves = self.moves.clone();
        let view = deps.cluster.view();
        let planned = view.topology.clone();
        let plan =
            move || (observations.plan(&moves.inner.deps, &view, reported, stood_in), observations);
        let ((edits, pause), observations) = deps.env.walk(count, plan).await;
        self.observations = observations;
        if let Err(error) = self.moves.decide(&planned, edits).await {
            report.error(format!("the next step of a move is not decided: {error}"));
            return Next::Wait(pause.max(POLL_INTERVAL));
        }
        Next::Wait(pause)
    }
}
