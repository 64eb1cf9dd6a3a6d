//! I38: the replication lag that a node reports is never below the age of a write of its own that a datacenter lacks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use atoll_node::server::node::Node;

use super::World;
use crate::history::{Affected, Outage};

/// Four times a second, a node's lag is at least the age of each write that it has coordinated and
/// stored, and that a datacenter never had.
const INVARIANT: &str = "I38 the reported lag is never too low";

impl World {
    /// The running members. A removed machine that still runs is refused by all nodes, so its hints and its lag stay forever.
    pub(crate) fn running_members(&self) -> impl Iterator<Item = &Node> {
        let newest = self.newest_topology();
        self.nodes
            .iter()
            .filter(move |member| {
                newest.as_ref().is_some_and(|topology| topology.has(member.own.0))
            })
            .filter_map(|member| Some(&member.life.as_ref()?.1))
    }

    /// The number of pending hints on the running members.
    pub(crate) fn hinted_by_members(&self) -> u64 {
        self.running_members().map(|node| node.handoff().waiting()).sum()
    }

    /// The greatest lag that a running member reports.
    pub(crate) fn reported_lag(&self) -> Duration {
        self.running_members()
            .flat_map(|node| node.coordinator().replication_lag())
            .map(|(_, lag)| lag)
            .max()
            .unwrap_or_default()
    }

    /// Records an outage of all links between datacenters, in milliseconds from now.
    pub(crate) fn note_congested_links(&self, ms: Range<u64>) {
        let [from, to] =
            [ms.start, ms.end].map(|ms| self.exec.now().after(Duration::from_millis(ms)));
        let members = self.members();
        for (a, here) in &members {
            let remote = members.iter().filter(|(_, there)| there > here);
            let outages = remote.map(|(b, _)| Outage { of: Affected::Link(*a, *b), from, to });
            self.recorder.state().history.outages.extend(outages);
        }
    }

    pub(super) fn check_lag(&self) {
        self.note_incarnations();
        let mut reports = BTreeMap::new();
        for write in self.recorder.unreplicated(&self.members()) {
            let number = self
                .nodes
                .iter()
                .position(|member| member.own.0 == write.coordinator && member.is_up());
            let Some((number, (_, node))) =
                number.and_then(|at| Some((at, self.nodes.get(at)?.life.as_ref()?)))
            else {
                continue;
            };
            let lags =
                reports.entry(number).or_insert_with(|| node.coordinator().replication_lag());
            let reported = lags
                .iter()
                .find(|(dc, _)| *dc == write.dc)
                .map(|(_, lag)| *lag)
                .unwrap_or_default();
            let age = self.exec.now().since(write.since);
            // Allow for the node's measurement error: its clock drifts, and it measures in whole microseconds.
            let drift = self.plan.knobs.drift_ppm.get(number).map_or(0, |ppm| ppm.unsigned_abs());
            let error = age * drift / 1_000_000 + Duration::from_micros(2);
            self.recorder.reach("lag compared with a missing write");
            if age >= Duration::from_secs(12) {
                self.recorder.reach("write unreplicated for 12 s");
            }
            if reported + error >= age || node.is_removed() {
                continue;
            }
            if self
                .recorder
                .state()
                .history
                .findings
                .iter()
                .all(|found| found.invariant != INVARIANT)
            {
                let detail = format!(
                    "node {number} reports {reported:?}, but datacenter {} has lacked {} of key {} for {age:?}",
                    write.dc.0, write.dot, write.key.0
                );
                self.recorder.find(INVARIANT, detail);
            }
        }
    }
}
