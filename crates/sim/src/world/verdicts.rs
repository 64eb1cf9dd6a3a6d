//! Checks the failure detectors against the faults that were injected (I9).
//!
//! The suspicions that nodes publish are sampled four times a second.
//!
//! 1. A node is marked down only if it was recently dead, stopped or paused, or if the required number of observers
//!    had an impaired path to it.
//! 2. A node that resumes after a long pause does not immediately suspect its peers.
//! 3. When everything has healed, no node suspects another one, and all are members of their pools.
//!
//! Reports
//! - `I9 who stood still judges no node`: After a pause of two seconds or more, a node reports no
//!   peer as silent for a while.
//! - `I9 several observers mark a node down`: A node is marked down only if it was dead, stopped or
//!   paused, or two nodes had trouble on their path to it; one suffices for an observer that knows
//!   no third node. Loss below 30% counts only while the two ends of that path have no link to each
//!   other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::membership::Suspicions;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::SuspicionState;

use super::member::{Member, Stop};
use super::observations::Observations;
use super::{Command, World};
use crate::history::Verdict;

/// The sampling interval.
pub(super) const LOOK: Duration = Duration::from_millis(250);

/// How long a fault justifies marking a node down: twice the maximum detection time.
const CAUSE_AGE_MAX: Duration = Duration::from_secs(30);

/// A pause that a node is certain to detect: it reads its clock twice a second, and treats a delay of one second as a pause.
const PAUSE_SURE: Duration = Duration::from_secs(2);

/// The window after a pause in which a node must report no peer as silent. It starts once the node must have read its clock.
const AFTER_PAUSE: (Duration, Duration) = (Duration::from_millis(600), Duration::from_secs(3));

/// `describe_distrust` adds no further nodes once it has this many entries.
const DESCRIBED_MAX: usize = 30;

/// A node's actual state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Down,
    Paused,
    Running,
}

/// How often a node looks for records that it no longer owns.
const CLEANUP_POLL: Duration = Duration::from_secs(1);

impl World {
    /// Schedules the next sample.
    pub(super) fn watch_verdicts(&self) {
        self.later(LOOK, Command::Look);
    }

    /// Samples all nodes, runs the periodic checks, and schedules the next sample.
    pub(super) fn look(&mut self) {
        let mut observed = std::mem::take(&mut self.observations);
        self.note_causes(&mut observed);
        self.note_troubled_paths(&mut observed);
        let members: BTreeSet<NodeIndex> = self.nodes.iter().map(|member| member.own.0).collect();
        for member in &self.nodes {
            if let Some(suspicions) = self.suspicions_of(member) {
                self.compare(&mut observed, member.own.0, &suspicions, &members);
            } else {
                observed.believed.remove(&member.own.0);
            }
        }
        self.observations = observed;
        self.note_topologies();
        self.note_situations();
        self.sample_outages(LOOK);
        self.check_lag();
        self.check_finalization();
        self.watch_verdicts();
    }

    /// Shows the recorder the topologies that have changed, and always the newest one, because keys may have been added.
    fn note_topologies(&mut self) {
        for member in &self.nodes {
            let Some((_, node)) = &member.life else { continue };
            let topology = node.topology();
            let before = self.observations.topologies.insert(member.own.0, topology.clone());
            if before.as_ref().is_none_or(|before| !Arc::ptr_eq(before, &topology)) {
                if let Some(before) = &before {
                    self.note_clock_majority(before, &topology);
                    let adopted = self.observations.adopted.insert(member.own.0, self.exec.now());
                    if adopted.is_some_and(|at| self.exec.now().since(at) < CLEANUP_POLL) {
                        self.note_reversal(before, &topology);
                    }
                }
                self.recorder.note_topology(&topology);
                self.recorder.state().epochs_had.insert((topology.epoch(), member.own.0));
            }
        }
        if let Some(newest) = &self.newest_topology() {
            self.recorder.note_topology(newest);
        }
    }

    /// Called when a pause ends. Two short pauses must not count as a long one if no sample fell between them.
    pub(super) fn forget_short_pause(&mut self, node: u16) {
        let Some(member) = self.nodes.get(usize::from(node)) else { return };
        let (own, now) = (member.own.0, self.exec.now());
        self.observations
            .paused
            .retain(|node, began| *node != own || now.since(*began) >= PAUSE_SURE);
    }

    /// Describes which nodes suspect which. `None` if no node is suspected or missing from a pool.
    pub fn describe_distrust(&self) -> Option<String> {
        let mut distrust = Vec::new();
        for member in &self.nodes {
            if distrust.len() >= DESCRIBED_MAX {
                break;
            }
            let Some(suspicions) = self.suspicions_of(member) else { continue };
            let node = member.own.0.0;
            distrust.extend(
                suspicions.suspicions.iter().map(|suspicion| format!("node {node}: {suspicion:?}")),
            );
            distrust.extend(
                suspicions
                    .absent
                    .iter()
                    .map(|absent| format!("node {node}: {absent:?} is no member")),
            );
        }
        (!distrust.is_empty()).then(|| distrust.join("; "))
    }

    fn suspicions_of(&self, member: &Member) -> Option<Arc<Suspicions>> {
        let (_, node) = member.life.as_ref()?;
        let is_running = self.condition(member) == Condition::Running;
        // Ignore the suspicions of a removed node, because the other nodes refuse its connections.
        (is_running && !node.is_removed()).then(|| node.detection().suspicions())
    }

    fn condition(&self, member: &Member) -> Condition {
        // A node with frozen clocks counts as down: unlike a paused node, it cannot tell afterwards that it was not running.
        if member.life.is_none() || member.stop != Stop::No || self.exec.is_frozen(member.process) {
            Condition::Down
        } else if self.exec.is_paused(member.process) {
            Condition::Paused
        } else {
            Condition::Running
        }
    }

    fn note_causes(&self, observed: &mut Observations) {
        let now = self.exec.now();
        for member in &self.nodes {
            let node = member.own.0;
            // Count a new node as having been down until now, because it is in the topology before its machine starts.
            let is_newcomer = node.0 >= self.plan().shape.nodes();
            if is_newcomer && !observed.lives.contains_key(&node) {
                observed.disturbed.insert(node, now);
            }
            // If the node has restarted since the last sample, forget the pauses of its previous process.
            let life = member.life.as_ref().map(|(owner, _)| owner.life);
            if observed.lives.insert(node, life) != Some(life) {
                observed.ran.remove(&node);
                observed.paused.remove(&node);
                observed.woken.remove(&node);
            }
            match self.condition(member) {
                Condition::Down => {
                    observed.disturbed.insert(node, now);
                }
                Condition::Paused => {
                    observed.disturbed.insert(node, now);
                    if observed.ran.contains(&node) {
                        observed.paused.entry(node).or_insert(now);
                    }
                }
                Condition::Running => {
                    observed.ran.insert(node);
                    let began = observed.paused.remove(&node);
                    if began.is_some_and(|began| now.since(began) >= PAUSE_SURE) {
                        observed.woken.insert(node, now);
                    }
                }
            }
        }
    }

    fn note_troubled_paths(&self, observed: &mut Observations) {
        let (now, has_faults) = (self.exec.now(), self.net.has_faults());
        let last = self.nodes.iter().map(|member| usize::from(member.own.0.0)).max();
        for member in &self.nodes {
            // A path also counts as impaired if the peer is not in this node's topology yet, and is therefore refused.
            let known =
                member.life.as_ref().map_or(usize::MAX, |(_, node)| node.topology().nodes().len());
            if !has_faults && last < Some(known) {
                continue;
            }
            let node = member.own.0;
            for other in &self.nodes {
                let is_refused = usize::from(other.own.0.0) >= known;
                if is_refused || (node < other.own.0 && self.is_troubled(member, other)) {
                    observed.troubled.insert(pair(node, other.own.0), now);
                }
            }
        }
    }

    /// Whether a fault may keep two nodes from hearing each other. A little loss does so only while they connect to each
    /// other, because the message tier does not retransmit a lost handshake.
    fn is_troubled(&self, one: &Member, other: &Member) -> bool {
        let has_link = |from: &Member, to: &Member| self.recorder.has_link(from.own.0, to.process);
        self.net.is_troubled(one.process, other.process)
            || (self.net.is_lossy(one.process, other.process)
                && !(has_link(one, other) && has_link(other, one)))
    }

    fn compare(
        &self,
        observed: &mut Observations,
        observer: NodeIndex,
        seen: &Suspicions,
        members: &BTreeSet<NodeIndex>,
    ) {
        let now = self.exec.now();
        let woken = observed.woken.get(&observer).map(|&woken| now.since(woken));
        let is_fresh = woken.is_some_and(|span| span >= AFTER_PAUSE.0 && span < AFTER_PAUSE.1);
        if is_fresh && !seen.silent.is_empty() {
            self.recorder.find(
                "I9 who stood still judges no node",
                format!(
                    "node {} goes on after a pause and holds {:?} silent",
                    observer.0, seen.silent
                ),
            );
        }
        let suspicions =
            seen.suspicions.iter().filter(|suspicion| members.contains(&suspicion.node));
        let believed: BTreeMap<_, _> =
            suspicions.map(|suspicion| (suspicion.node, suspicion.state)).collect();
        let before = observed.believed.remove(&observer).unwrap_or_default();
        let cleared =
            before.keys().filter(|node| members.contains(node) && !believed.contains_key(node));
        for &node in believed.keys().chain(cleared) {
            let state = believed.get(&node).copied();
            if before.get(&node).copied() == state {
                continue;
            }
            let verdict = Verdict { observer, node, state, at: now };
            self.recorder.state().history.verdicts.push(verdict);
            if state == Some(SuspicionState::Convicted) {
                self.recorder.reach("node marked down");
                self.judge_down(observed, (observer, node), seen);
            }
        }
        observed.believed.insert(observer, believed);
    }

    fn judge_down(
        &self,
        observed: &Observations,
        (observer, node): (NodeIndex, NodeIndex),
        seen: &Suspicions,
    ) {
        if !self.has_cause(observed, observer, node) {
            self.recorder.find(
                "I9 several observers mark a node down",
                format!(
                    "node {} marks node {} down, which others hear: {seen:?}",
                    observer.0, node.0
                ),
            );
        }
    }

    /// Whether a recent fault justifies that `observer` marks `node` down.
    fn has_cause(&self, observed: &Observations, observer: NodeIndex, node: NodeIndex) -> bool {
        let now = self.exec.now();
        let is_recent =
            |at: Option<&MonoTime>| at.is_some_and(|at| now.since(*at) <= CAUSE_AGE_MAX);
        let others = self.nodes.iter().map(|member| member.own.0).filter(|other| *other != node);
        let troubled = others.filter(|&other| is_recent(observed.troubled.get(&pair(node, other))));
        // The number of required observers, computed independently of the node's code. A node that has never heard of a third one,
        // such as a lost machine that returns, can only judge alone.
        let own = self.nodes.iter().find(|member| member.own.0 == observer);
        let known = own
            .and_then(|member| member.life.as_ref())
            .map(|(_, life)| life.topology().nodes().len());
        let needed = if known.unwrap_or(usize::MAX).min(self.nodes.len()) > 2 { 2 } else { 1 };
        if needed == 1 && self.nodes.len() > 2 {
            self.recorder.reach("node marked down by one that knows no third");
        }
        is_recent(observed.disturbed.get(&node)) || troubled.count() >= needed
    }
}

fn pair(a: NodeIndex, b: NodeIndex) -> (NodeIndex, NodeIndex) {
    (a.min(b), a.max(b))
}

#[cfg(test)]
mod tests {
    use crate::plan::{Fault, FaultKind};
    use crate::run::tests::{plan, run_for, started};

    #[test]
    fn a_little_loss_impairs_only_a_path_without_a_link() {
        let loss = FaultKind::Degrade {
            from: vec![0],
            to: vec![1, 2],
            loss_per_mille: 1,
            duplicate_per_mille: 0,
            jitter_ms: 0,
            bytes_per_second: 0,
        };
        let cut = |from, to| FaultKind::Cut { from: vec![from], to: vec![to] };
        let mut plan = plan(3, 3);
        plan.faults = [loss, cut(0, 2), cut(2, 0)]
            .map(|kind| Fault { at_ms: 0, for_ms: 60_000, kind })
            .to_vec();
        let mut world = started(&plan);
        world.schedule_faults();
        run_for(&mut world, atoll_quic::IDLE_TIMEOUT.as_secs() + 3);
        // End the cut, but leave no time to reconnect.
        world.end(1);
        world.end(2);
        let is_troubled = |other: usize| world.is_troubled(&world.nodes[0], &world.nodes[other]);
        assert_eq!([1, 2].map(is_troubled), [false, true]);
    }
}
