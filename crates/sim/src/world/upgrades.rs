//! Upgrades. As with a package, installing the current release takes effect when the node next starts.

use std::time::Duration;

use super::{Command, World};
use crate::plan::Release;

impl World {
    /// Schedules the installations of the plan, counting from now.
    pub(super) fn schedule_upgrades(&self) {
        for old in &self.plan.knobs.old_nodes {
            if let Some(at_ms) = old.upgrade_ms {
                self.later(Duration::from_millis(at_ms), Command::Install(old.node.into()));
            }
        }
    }

    pub(super) fn install_current(&mut self, number: usize) {
        if let Some(member) = self.nodes.get_mut(number) {
            member.installed = Release::Current;
        }
    }

    /// Upgrades and restarts the nodes that run a release older than `oldest`.
    pub(crate) fn upgrade_older_than(&mut self, oldest: Release) {
        for number in 0..self.nodes.len() {
            if self.nodes.get(number).is_some_and(|member| member.release < oldest) {
                self.install_current(number);
                self.stop(number);
            }
        }
    }
}
