//! Recognizes situations in the state of the nodes: the coincidences that once caused bugs, and that saved plans must still contain.
//!
//! The recorder gets a sample of each node, for the situations that it sees in frames (`record/situations.rs`).

use std::time::Duration;

use atoll_node::server::node::Node;
use atoll_protocol::directory::ServingState;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Topology;

use super::World;
use super::member::Member;
use crate::record::Sample;

/// Clocks agree if they differ by less than this: more than any drift, and less than a correction.
const CLOCKS_AGREE: Duration = Duration::from_secs(10);

impl World {
    /// Samples every node.
    pub(super) fn note_situations(&self) {
        for member in &self.nodes {
            let Some((_, node)) = &member.life else {
                self.recorder.note_sample(member.own.0, Sample::default());
                continue;
            };
            let topology = node.topology();
            self.recorder.note_sample(member.own.0, sample(member, node, &topology));
            if self.exec.is_paused(member.process) {
                self.recorder.note_paused(member.own.0);
            }
            if member.damaged_files > 0 && topology.factor_changes().next().is_some() {
                self.recorder.reach("factors change during a salvage");
            }
            let is_refilled =
                node.refills() > 0 && node.replica().standing() == ServingState::Serving;
            if is_refilled && self.plan.knobs.steady_puts.is_some() && !self.is_healing {
                self.recorder.reach("refill ended beside traffic");
            }
            self.note_hidden_isolation(member, &topology);
        }
    }

    /// Called when a node has adopted the topology `after`.
    pub(super) fn note_clock_majority(&self, before: &Topology, after: &Topology) {
        if before.node_indices().all(|node| !before.has(node) || after.has(node)) {
            return;
        }
        let earlier = self.majority_time(before);
        if self.majority_time(after).is_some_and(|now| earlier.is_none_or(|at| !agree(at, now))) {
            self.recorder.reach("removal changed the majority of the clocks");
        }
    }

    /// Called when a node has replaced the topology `brief` by `after` within a second of adopting it.
    pub(super) fn note_reversal(&self, brief: &Topology, after: &Topology) {
        let is_reverted = |(id, next)| {
            after.factors_of(id) == brief.factors_of(id)
                && !after.factor_changes().any(|change| change == (id, next))
        };
        if brief.factor_changes().any(is_reverted) {
            self.recorder.reach("factor change reverted within a second");
        }
    }

    /// Recognizes a founder that is cut off from all other founders, but is connected to nodes that joined later and hold data.
    fn note_hidden_isolation(&self, member: &Member, topology: &Topology) {
        let founders = usize::from(self.plan.shape.nodes());
        let Some((old, new)) = self.nodes.split_at_checked(founders) else { return };
        if new.is_empty() || founders < 3 || !self.net.has_faults() {
            return;
        }
        let is_cut = |other: &&Member| self.net.is_troubled(member.process, other.process);
        if old.iter().filter(is_cut).count() + 1 < founders {
            return;
        }
        let is_reached = |other: &&Member| {
            self.recorder.has_link(member.own.0, other.process)
                && topology.holders().any(|holder| holder == other.own.0)
        };
        let reached = new.iter().filter(is_reached).count();
        if reached > 0 {
            self.recorder.reach("founder reaches only new nodes");
        }
        if reached >= founders {
            self.recorder.reach("founder reaches only a majority of new nodes");
        }
    }

    /// The time on which the machines of most members of `topology` agree.
    fn majority_time(&self, topology: &Topology) -> Option<WallTime> {
        let members = self.nodes.iter().filter(|member| topology.has(member.own.0));
        let times: Vec<_> = members.map(|member| self.exec.wall(member.process)).collect();
        let support = |time: WallTime| times.iter().filter(|other| agree(time, **other)).count();
        times.iter().copied().find(|time| 2 * support(*time) > times.len())
    }
}

fn sample(member: &Member, node: &Node, topology: &Topology) -> Sample {
    Sample {
        standing: Some(node.replica().standing()),
        dc: topology.dcs().get(usize::from(member.own.1.0)).map(|dc| dc.name.clone()),
        epoch: topology.epoch(),
        is_full: node.replica().is_refusing(),
        damaged_files: member.damaged_files,
    }
}

fn agree(one: WallTime, other: WallTime) -> bool {
    one.max(other) < one.min(other).after(CLOCKS_AGREE)
}
