//! Upgrades and rollbacks. As with a package, installing a release takes effect when the node next starts.
//!
//! Reports
//! - `I46 finalization needs every member upgraded`: Every member supports the cluster version that
//!   the topology has.

use std::time::Duration;

use atoll_protocol::topology::ClusterVersion;

use super::{Command, World};
use crate::plan::Release;

impl World {
    /// Schedules the installations of the plan, counting from now.
    pub(super) fn schedule_upgrades(&self) {
        for old in &self.plan.knobs.old_nodes {
            for (at_ms, release) in
                [(old.upgrade_ms, Release::Current), (old.rollback_ms, Release::Previous)]
            {
                let Some(at_ms) = at_ms else { continue };
                self.later(
                    Duration::from_millis(at_ms),
                    Command::Install(old.node.into(), release),
                );
            }
        }
    }

    pub(crate) fn install(&mut self, number: usize, release: Release) {
        if let Some(member) = self.nodes.get_mut(number) {
            member.installed = release;
        }
    }

    /// Whether every node supports the latest cluster version.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.present().all(|member| member.release.cluster_version() == ClusterVersion::LATEST)
    }

    /// When a node first reaches a higher cluster version, checks that this was permitted and that every member supports it
    /// (I46).
    pub(crate) fn check_finalization(&mut self) {
        let finalized = self.nodes.iter().find_map(|member| {
            let topology = member.life.as_ref()?.1.topology();
            let is_new = Some(topology.cluster_version()) > self.observations.version;
            is_new.then_some((member.own.0, topology))
        });
        let Some((node, topology)) = finalized else { return };
        let version = topology.cluster_version();
        self.observations.version = Some(version);
        self.recorder.check_may_finalize(node, version);
        let mut members = self.nodes.iter().filter(|member| topology.has(member.own.0));
        if let Some(old) = members.find(|member| member.release.cluster_version() < version) {
            let detail =
                format!("node {} runs {} at cluster version {version}", old.own.0.0, old.release);
            self.recorder.find("I46 finalization needs every member upgraded", detail);
        }
    }

    /// Upgrades and restarts the nodes that run an older release.
    pub(crate) fn upgrade_all(&mut self) {
        for number in 0..self.nodes.len() {
            if self.nodes.get(number).is_some_and(|member| member.release < Release::Current) {
                self.install(number, Release::Current);
                self.stop(number);
            }
        }
    }
}
