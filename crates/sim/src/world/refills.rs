//! Checks that no node refills a data directory that has lost nothing (I9).
//!
//! Reports
//! - `I9 a sound data directory is not filled again`: A node whose disk had no faults, and that
//!   syncs every write, never refills its directory.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;

use super::World;
use super::member::Member;
use crate::plan::{FaultKind, Incident, Plan};

impl World {
    /// The running nodes that are being refilled.
    pub(crate) fn filling(&self) -> Vec<NodeIndex> {
        let is_filling = |member: &&Member| {
            member
                .life
                .as_ref()
                .is_some_and(|(_, node)| node.replica().standing() == ServingState::Filling)
        };
        self.nodes.iter().filter(is_filling).map(|member| member.own.0).collect()
    }

    /// Checks every running node, unless a fault may have destroyed data or cloned a node.
    pub fn judge_refills(&self) {
        let Plan { knobs, faults, .. } = &self.plan;
        let may_lose = |kind: &FaultKind| {
            kind.loses_data()
                || matches!(kind, FaultKind::Clone { .. } | FaultKind::DiskErrors { .. })
        };
        if knobs.periodic_ms.is_some() || faults.iter().any(|fault| may_lose(&fault.kind)) {
            return;
        }
        // Exempt an initial node that was lost and added again under the same name: its peers still remember the lost data
        // directory.
        let founders = self.plan.shape.nodes();
        let is_added_again =
            |slot: usize, index: NodeIndex| slot < usize::from(founders) && index.0 >= founders;
        let members = self.nodes.iter().enumerate();
        let was_emptied = |slot: usize| {
            slot == 0 && self.plan.workload.incident == Some(Incident::EmptiedFounder)
        };
        let judged = members
            .filter(|(slot, member)| !is_added_again(*slot, member.own.0) && !was_emptied(*slot));
        let lives = judged.filter_map(|(_, member)| member.life.as_ref());
        let refills: Vec<u64> = lives.map(|(_, node)| node.refills()).collect();
        if refills.iter().any(|times| *times > 0) {
            let detail = format!("nodes have filled theirs {refills:?} times");
            self.recorder.find("I9 a sound data directory is not filled again", detail);
        }
    }
}
